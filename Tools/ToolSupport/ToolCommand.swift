public import ArgumentParser
import Cryptography
import Glibc
public import KafkaClient
import KafkaProtocol
import Model
import Settings

/// How a tool ends; the numbers are those of sysexits.h where it has one.
public enum ToolStatus: Int32, Sendable {
    /// Everything was done.
    case done = 0
    /// The cluster refused, a partition has no leader, or something was found wrong.
    case refused = 1
    /// Clients cannot use a part of the cluster, or all of it: `martlet cluster health`.
    case down = 2
    /// The command line makes no sense.
    case usage = 64
    /// No broker could be reached, or one that was needed did not answer in time.
    case unreachable = 69
    /// The tool itself is wrong.
    case bug = 70
    /// Not all of the cluster can be seen, so that nothing can be said of its health.
    case hidden = 77
}

/// Why a tool gives up: what happened, and what to do about it.
public struct ToolFailure: Error {
    /// How the tool ends.
    public let status: ToolStatus
    /// What happened.
    public let message: String
    /// What a person may do; nil when there is nothing to say.
    public let advice: String?

    /// Describes a failure.
    public init(_ status: ToolStatus, _ message: String, advice: String? = nil) {
        self.status = status
        self.message = message
        self.advice = advice
    }
}

/// A verb of `martlet` as executables see it.
public struct Verb: Sendable {
    /// The name of its own executable: `martlet-topic`.
    public let executable: String
    /// Does what the command line says, and ends the process if that fails.
    public let main: @Sendable () async -> Void

    /// Joins a name, such as `topic`, and what it does.
    public init(_ name: String, main: @escaping @Sendable () async -> Void) {
        executable = "martlet-\(name)"
        self.main = main
    }
}

/// The command of a verb: parsed by ArgumentParser, ended with the house's exit codes.
public protocol ToolCommand: AsyncParsableCommand {
    /// Does the work; a `KafkaClientError` or `ToolFailure` that is thrown is explained.
    func perform() async throws

    /// The shell words that are put into the commands which it advises.
    var advisedCluster: [String] { get }
}

extension ToolCommand {
    /// Those of its ``ClusterOptions``, which are looked for so that verbs need not name them.
    public var advisedCluster: [String] {
        let all = Mirror(reflecting: self).children.map(\.value)
        let options = all.compactMap { $0 as? OptionGroup<ClusterOptions> }
        return options.first?.wrappedValue.choice ?? []
    }

    /// Does the work and turns failures into words on stderr and an exit code.
    public func run() async throws {
        try await AdvisedCommands.$clusterWords.withValue(advisedCluster) {
            try await performAndExplain()
        }
    }

    private func performAndExplain() async throws {
        do {
            try await perform()
            try Self.finishPrintingAfterWork()
        } catch let failure as ToolFailure {
            throw Self.explain(failure)
        } catch let error as KafkaClientError {
            let status: ToolStatus = error.isUnreachable ? .unreachable : .refused
            throw Self.explain(ToolFailure(status, error.description, advice: error.advice))
        }
    }

    /// The status alone would let people think that nothing was changed.
    private static func finishPrintingAfterWork() throws(ToolFailure) {
        do throws(ToolFailure) {
            try Terminal.finishPrinting()
        } catch {
            let done = "The command itself was carried out: only its output has failed."
            let advice = error.advice.map { "\($0) \(done)" } ?? done
            throw ToolFailure(error.status, error.message, advice: advice)
        }
    }

    private static func explain(_ failure: ToolFailure) -> ExitCode {
        // A subcommand knows its own name only; its tool's is martlet-VERB.
        var name = _commandName
        if !name.hasPrefix("martlet") {
            let tool = CommandLine.arguments.first?.split(separator: "/").last ?? "martlet"
            name = "\(tool.split(separator: "-", maxSplits: 1).joined(separator: " ")) \(name)"
        }
        Terminal.say("\(name): \(failure.message)")
        if let advice = failure.advice { Terminal.say("  \(advice)") }
        return ExitCode(failure.status.rawValue)
    }

    /// Runs the tool: what each ``Verb`` does.
    ///
    /// `--summary` prints one line for `martlet help`, and `--contexts` the clusters that the
    /// client file names, for the shells' completion.
    public static func start() async {
        // A reader that went away ends the tool quietly, as it ends cat.
        signal(SIGPIPE, SIG_DFL)
        Libcrypto.keepUntilTheEnd()
        if CommandLine.arguments.dropFirst() == ["--summary"] {
            print(configuration.abstract)
            return
        }
        if CommandLine.arguments.dropFirst() == ["--contexts"] {
            for name in ClusterOptions.contextNames { print(name) }
            return
        }
        if let refusal = ArgumentBytes.refusal(CommandLine.argc, CommandLine.unsafeArgv) {
            Terminal.say("\(_commandName): \(refusal)")
            Glibc.exit(ToolStatus.usage.rawValue)
        }
        refuseUnknownSubcommand()
        await parseAndRun()
    }

    /// As the parser's own `main`, which would not notice that its help could not be written.
    private static func parseAndRun() async {
        do {
            var command = try await asyncParseAsRoot()
            if var tool = command as? any AsyncParsableCommand {
                refuseRepeatedOption(of: type(of: command))
                try await tool.run()
            } else {
                try command.run()
            }
            return
        } catch {
            guard exitCode(for: error).isSuccess else { Self.exit(withError: error) }
            let text = fullMessage(for: error, columns: nil)
            if !text.isEmpty { print(text) }
        }
        do throws(ToolFailure) {
            try Terminal.finishPrinting()
        } catch {
            Self.exit(withError: explain(error))
        }
    }
}

extension ToolCommand {
    /// Ends a tool that has got two values for an option that takes one.
    private static func refuseRepeatedOption(of command: any ParsableCommand.Type) {
        let words = Array(CommandLine.arguments.dropFirst())
        guard let name = RepeatedOptions.first(in: words, of: command) else { return }
        Terminal.say("\(_commandName): \(name) is given twice, but takes one value: see --help")
        Glibc.exit(ToolStatus.usage.rawValue)
    }

    /// Ends a tool whose first word is none of its subcommands, and names the nearest one.
    ///
    /// The parser alone would call it an unexpected argument.
    private static func refuseUnknownSubcommand() {
        let names = configuration.subcommands.map { $0._commandName }
        guard !names.isEmpty, let word = CommandLine.arguments.dropFirst().first,
            !word.hasPrefix("-"), word != "help", !names.contains(word)
        else { return }
        Terminal.say("\(_commandName): there is no '\(word)'")
        if let near = NearestName.of(word, among: names) {
            Terminal.say("  Did you mean '\(near)'?")
        }
        Terminal.say("  `\(_commandName) --help` lists what there is.")
        Glibc.exit(ToolStatus.usage.rawValue)
    }
}

extension KafkaClientError {
    /// What a person may do about it.
    public var advice: String? {
        switch self {
        case .unreachable:
            "Is a broker running there? Name another with --bootstrap HOST:PORT or --context NAME."
        case .noCluster:
            "Does a controller run? The broker says what it waits for: journalctl -u brokerd"
        case .timedOut, .disconnected:
            "Look at `martlet cluster status`, and at the brokers' journal: journalctl -u brokerd"
        case .unknownTopic: "`martlet topic list` shows what there is."
        case .unknownPartition(let topic, _):
            "`martlet topic describe \(ShellWord.topic(topic))` shows what there is."
        case .encryption:
            """
            `tls` of a context in ~/.config/martlet/client.yaml says how: man martlet. With \
            --bootstrap or MARTLET_BOOTSTRAP, that file is read only if you add --context NAME.
            """
        case .login:
            """
            User, password and mechanism, or a token_file, stand in \
            ~/.config/martlet/client.yaml: man martlet
            """
        case .refused(.topicAuthorizationFailed, _), .refused(.groupAuthorizationFailed, _),
            .refused(.clusterAuthorizationFailed, _):
            "An administrator can ask which rule decides: "
                + "martlet acl explain --context ADMIN USER OPERATION RESOURCE"
        case .refused(.transactionalIDAuthorizationFailed, _):
            "An administrator can allow it: "
                + "martlet acl allow --context ADMIN USER --transactional-id ID"
        case .refused(.topicAlreadyExists, _):
            "Delete it (martlet topic delete NAME), or keep it (topic create --if-not-exists)."
        case .refused(.invalidConfig, let message?) where message.hasPrefix("Unknown topic config"):
            "`martlet topic describe NAME --defaults` lists all."
        case .refused(.invalidConfig, let message?) where message.contains("of milliseconds"):
            "Here it may have a unit: 500ms, 30s, 10min, 12h, 7d"
        case .refused(.invalidConfig, let message?) where message.contains("number of bytes"):
            "Here it may have a unit: 64KiB, 100MiB, 1GiB"
        case .refused(.invalidReplicationFactor, _):
            "Each replica needs a broker, and most of them must run: see martlet cluster status"
        case .refused(.noReassignmentInProgress, _):
            "`martlet cluster status` shows what is under way."
        case .refused(.invalidReplicaAssignment, _):
            "`martlet cluster status` shows which brokers there are."
        case .refused(.corruptMessage, _):
            "If the broker's journal names damaged records, `martlet topic trim` deletes them."
        case .refused(.voterNotFound, _):
            "`martlet cluster status` shows which controllers there are."
        case .refused(.brokerNotAvailable, _):
            "Its journal says whether it runs and what it waits for: journalctl -u controllerd"
        case .refused(.leaderNotAvailable, _):
            "`martlet cluster doctor` names the partitions without a leader, and says why."
        case .refused(.notController, _):
            "The controllers have no leader yet; try again in a moment."
        default: nil
        }
    }
}

extension KafkaClientError {
    /// The same error, or one that says which partition was meant.
    ///
    /// `martlet cluster status` and the brokers' journals write `orders-0`; a command line takes
    /// `orders/0`, because `orders-0` may be a topic too.
    public var namingPartition: any Error {
        guard case .unknownTopic(let name) = self, let dash = name.lastIndex(of: "-"),
            dash > name.startIndex, let number = UInt16(name[name.index(after: dash)...])
        else { return self }
        return ToolFailure(
            .refused,
            description,
            advice: "Is partition \(name[..<dash])/\(number) meant?"
        )
    }
}
