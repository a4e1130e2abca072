public import ArgumentParser
import Glibc
public import KafkaClient
public import Model
import NIOCore
import Settings

/// The options of every tool that talks to a cluster.
public struct ClusterOptions: ParsableArguments {
    /// Brokers to ask first, separated by commas.
    @Option(
        help: ArgumentHelp(
            "Brokers to ask first, separated by commas; else those of the context.",
            valueName: "host:port"
        )
    )
    public var bootstrap: String?

    /// The name of a context in the client file.
    @Option(
        help: ArgumentHelp("A cluster that ~/.config/martlet/client.yaml names.", valueName: "name")
    )
    public var context: String?

    /// Seconds to try before giving up, if that was said.
    @Option(
        name: .customLong("timeout"),
        help: ArgumentHelp(
            "How long to try: 30, 5 while no broker answers, 10 for a change without controllers.",
            valueName: "seconds"
        )
    )
    public var givenTimeout: Double?

    /// The defaults.
    public init() {}

    /// Seconds to try before giving up.
    public var timeout: Double { givenTimeout ?? 30 }

    /// Checks the addresses.
    public func validate() throws {
        _ = try addresses()
        guard timeout > 0, timeout <= 86_400 else {
            throw ValidationError("--timeout must be more than 0 and at most 86400 seconds")
        }
    }

    /// The brokers to ask first.
    public func addresses() throws -> [Address] {
        guard let given = givenBootstrap else {
            return try chosenContext()?.bootstrap ?? [Address(host: "127.0.0.1", port: 9092)]
        }
        let parts = given.split(separator: ",")
        guard !parts.isEmpty else {
            throw ValidationError("--bootstrap needs an address such as 127.0.0.1:9092")
        }
        return try parts.map { part in
            guard let address = Address(part) else {
                throw ValidationError(
                    "'\(part)' is no address; one looks like 127.0.0.1:9092 or [::1]:9092"
                )
            }
            return address
        }
    }

    /// The shell words with which another command reaches the same cluster in the same way.
    public var choice: [String] {
        let brokers = givenBootstrap.map { ["--bootstrap", $0] } ?? []
        let named = (try? usedContext()).map { ["--context", $0.name] } ?? []
        return (brokers + named).map(ShellWord.of)
    }

    /// What names brokers and not a context.
    private var givenBootstrap: String? {
        bootstrap ?? (context == nil ? Terminal.environment("MARTLET_BOOTSTRAP") : nil)
    }

    /// Whether listings are printed as JSON where no option says so: as `MARTLET_OUTPUT` or the
    /// context wants it.
    var prefersJSON: Bool {
        if let wanted = Terminal.environment("MARTLET_OUTPUT") { return wanted == "json" }
        return (try? usedContext())?.output == .json
    }

    /// The context that counts: with `--bootstrap`, only one that is named as well.
    ///
    /// So no password goes to a cluster that it was not made for.
    func usedContext() throws -> ClientSettings.Context? {
        givenBootstrap == nil || context != nil ? try chosenContext() : nil
    }

    /// The context of `--context` or `MARTLET_CONTEXT`, or the file's own choice; nil for none.
    private func chosenContext() throws -> ClientSettings.Context? {
        let name = context ?? Terminal.environment("MARTLET_CONTEXT")
        let path = Self.clientFile
        guard access(path, F_OK) == 0 else {
            // The file may well be there, and name another cluster than the one on this machine.
            guard !path.unicodeScalars.contains("\u{FFFD}") else {
                throw ValidationError(
                    "the path \(path) is not UTF-8: set XDG_CONFIG_HOME, or give --bootstrap"
                )
            }
            guard let name else { return nil }
            throw ValidationError("there is no context '\(name)': \(path) does not exist")
        }
        let settings: ClientSettings
        do throws(SettingsError) {
            settings = try .load(path: path)
        } catch {
            throw ValidationError(error.description)
        }
        guard let name = name ?? settings.current else { return nil }
        switch settings.context(name) {
        case .success(let context): return context
        case .failure(let unknown):
            let hint = unknown.nearest.map { ", did you mean '\($0)'?" } ?? ""
            throw ValidationError("\(path) has no context '\(name)'\(hint)")
        }
    }

    /// The names of all contexts; none if the file cannot be read.
    static var contextNames: [String] {
        ((try? ClientSettings.load(path: clientFile))?.contexts ?? []).map(\.name)
    }

    /// Where the contexts stand.
    static var clientFile: String {
        let folder = Terminal.environment("XDG_CONFIG_HOME") ?? (Terminal.home() ?? "") + "/.config"
        return folder + "/martlet/client.yaml"
    }

    /// Says so if an exported `MARTLET_BOOTSTRAP` wins over `MARTLET_CONTEXT`: nothing on the
    /// command line shows that.
    private func warnOfIdleContext() {
        guard bootstrap == nil, let brokers = givenBootstrap,
            let name = Terminal.environment("MARTLET_CONTEXT")
        else { return }
        Terminal.say(
            "martlet: warning: MARTLET_CONTEXT=\(name) does not count, since "
                + "MARTLET_BOOTSTRAP is set: this goes to \(brokers)"
        )
    }

    /// Makes a client, lends it to `body` and closes it.
    ///
    /// While nobody takes a connection, it says so after a second and ends after five, or after
    /// `--timeout`.
    ///
    /// - Parameter adjust: has the last word on the client's options.
    public func withClient<T: Sendable>(
        _ clientID: String,
        adjust: (inout ClientOptions) -> Void = { _ in },
        _ body: (ClusterClient) async throws -> T
    ) async throws -> T {
        // Whoever talks to a cluster may have to wait for it.
        Terminal.printLineByLine()
        warnOfIdleContext()
        var options = ClientOptions()
        options.clientID = clientID
        options.staysInOneCluster = true
        options.deadline = .nanoseconds(Int64(timeout * 1e9))
        options.connectTimeout = min(options.connectTimeout, options.deadline)
        options.requestTimeout = min(options.requestTimeout, options.deadline)
        if let context = try usedContext() {
            try ContextSecurity(context: context, file: Self.clientFile).apply(to: &options)
        }
        let contact = FirstContact(
            tool: clientID.replacing("-", with: " ", maxReplacements: 1),
            limit: givenTimeout ?? FirstContact.limit
        )
        let limit = Words.seconds(timeout)
        options.onDelay = { contact.tell("\($0); trying for \(limit) (--timeout)") }
        adjust(&options)
        let client = ClusterClient(bootstrap: try addresses(), options: options)
        let watch = Task { await contact.watch(client) }
        var result: Result<T, any Error>
        do { result = .success(try await body(client)) } catch { result = .failure(error) }
        watch.cancel()
        if case .failure(let error as KafkaClientError) = result,
            await client.isAboutOneBroker(error)
        {
            // The usual advice, another --bootstrap, would lead to the same broker.
            let advice = "The cluster names that broker: `martlet cluster status` shows if it runs."
            result = .failure(ToolFailure(.unreachable, error.description, advice: advice))
        }
        if await client.mayHaveRemovedUnseen() {
            Terminal.say(
                "martlet: warning: an answer was lost, so this command may have done more than "
                    + "it says"
            )
        } else if case .failure = result, await client.mayHaveChangedUnseen() {
            Terminal.say(
                "martlet: warning: a change was not confirmed, but may be made all the same: "
                    + "look before you go on"
            )
        }
        await client.close()
        if case .failure = result, let failure = contact.failure { throw failure }
        return try result.get()
    }
}

/// The option of every verb that lists or describes something.
public struct OutputOptions: ParsableArguments {
    /// Whether JSON was asked for.
    @Flag(help: "Print JSON, whose names stay the same in later releases.")
    public var json = false

    /// The defaults.
    public init() {}

    /// Refuses a `MARTLET_OUTPUT` that names no format, unless `--json` wins over it.
    public func validate() throws {
        guard !json, let wanted = Terminal.environment("MARTLET_OUTPUT"),
            ClientSettings.Output(rawValue: wanted) == nil
        else { return }
        throw ValidationError("MARTLET_OUTPUT must be text or json, not '\(printable(wanted))'")
    }

    /// Whether to print JSON: as asked for, or because the context says so.
    public func isJSON(_ cluster: ClusterOptions) -> Bool { json || cluster.prefersJSON }

    /// The same for verbs that ask no cluster.
    public var isJSON: Bool { json || Terminal.environment("MARTLET_OUTPUT") == "json" }

    /// Says that a change was made; with `--json` on standard error, since the text is not JSON.
    public func confirm(_ text: String) {
        if json { Terminal.say(text) } else { print(text) }
    }
}
