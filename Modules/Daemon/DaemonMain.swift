import Glibc
import Logging
import Model
public import Settings
public import Systemd

/// How a daemon was started: its name, its settings, and where its log lines go.
public struct DaemonStart<RoleSettings: DaemonSettings>: Sendable {
    /// The daemon's name: `brokerd`.
    public let name: String
    /// What the settings file and the command line say.
    public let settings: RoleSettings
    /// The way of log lines; its level can be changed.
    public let pipeline: LogPipeline

    private let arguments: DaemonArguments

    init(
        name: String,
        settings: RoleSettings,
        pipeline: LogPipeline,
        arguments: DaemonArguments
    ) {
        self.name = name
        self.settings = settings
        self.pipeline = pipeline
        self.arguments = arguments
    }

    /// Reads the settings again, as they were read at the start.
    public func loadSettings() throws(SettingsError) -> RoleSettings { try .load(arguments) }
}

extension DaemonSettings {
    /// Reads the file that the command line names; its options win over the file's keys.
    static func load(_ arguments: DaemonArguments) throws(SettingsError) -> Self {
        var settings = try load(path: arguments.config)
        if let directory = arguments.dataDirectory { settings.dataDirectory = directory }
        return settings
    }
}

/// What is left to do once command line, settings and the system's limits were looked at.
public enum DaemonPlan: Sendable {
    /// Nothing: the process ends with this status.
    case end(ExitStatus)
    /// The daemon has to be run; the function returns the status to exit with.
    case serve(@Sendable () async -> ExitStatus)
}

/// What the `main` of both daemons does, from the command line to the exit status.
public enum DaemonMain {
    /// Prints a program's help or version; it is a failure if that cannot be written.
    public static func show(_ text: String, of name: String) -> ExitStatus {
        print(text)
        if fflush(nil) == 0 || errno == EPIPE { return .success }
        let reason = String(cString: strerror(errno))
        StandardErrorSink.writePlain("\(name): cannot write: \(reason)\n")
        return .failure
    }

    /// Does what the command line asks for, except to run the daemon.
    ///
    /// Call it before the first `await` of `main`: that needs threads, and without them Swift's
    /// runtime waits for ever.
    ///
    /// - Parameters:
    ///   - name: The daemon's name: `brokerd`.
    ///   - arguments: The command line, the program's own name first.
    ///   - needs: What the system must allow a daemon with these settings.
    ///   - endAtOnce: Ends the process, from any thread, when it stands still for lack of threads.
    ///   - serve: Runs the daemon; called when the settings are right and the process is set up.
    public static func plan<RoleSettings: DaemonSettings>(
        _ name: String,
        arguments: [String] = CommandLine.arguments,
        needs: @Sendable (RoleSettings) -> ProcessNeeds = { _ in ProcessNeeds() },
        endAtOnce: @escaping @Sendable (ExitStatus) -> Void,
        serve: @escaping @Sendable (DaemonStart<RoleSettings>) async -> ExitStatus
    ) -> DaemonPlan {
        if let refusal = ArgumentBytes.refusal(CommandLine.argc, CommandLine.unsafeArgv) {
            StandardErrorSink.writePlain("\(name): \(refusal)\n")
            return .end(.usage)
        }
        let arguments = DaemonArguments(
            arguments.dropFirst(),
            program: name,
            version: Release.version
        )
        switch arguments.action {
        case .show(let text): return .end(show(text, of: name))
        case .refuse(let text):
            StandardErrorSink.writePlain(text + "\n")
            return .end(.usage)
        case .checkConfig: return .end(checkConfig(RoleSettings.self, arguments.config))
        case .run: break
        }
        // Until the runner takes the signal, a wish to reload would end the process.
        signal(SIGHUP, SIG_IGN)
        let settings: RoleSettings
        do {
            settings = try .load(arguments)
        } catch {
            return .end(DaemonSetup.refuse(error, identifier: name))
        }
        if let status = DaemonSetup.refuseShortage(identifier: name, needs: needs(settings)) {
            return .end(status)
        }
        return .serve { await run(name, settings, arguments, endAtOnce: endAtOnce, serve: serve) }
    }

    private static func run<RoleSettings: DaemonSettings>(
        _ name: String,
        _ settings: RoleSettings,
        _ arguments: DaemonArguments,
        endAtOnce: @escaping @Sendable (ExitStatus) -> Void,
        serve: @Sendable (DaemonStart<RoleSettings>) async -> ExitStatus
    ) async -> ExitStatus {
        let pipeline = DaemonSetup.prepare(identifier: name, identity: settings.journalFields)
        pipeline.level = DaemonSetup.level(settings.logLevel)
        defer { pipeline.close() }
        let logger = Logger(label: "martlet.\(name)")
        ThreadWatch().start {
            LogLines.threadsUsedUp(name, logger)
            pipeline.close()
            endAtOnce(.failure)
        }
        for risk in settings.risks { LogLines.settingsWarning(risk.text, logger) }
        for text in settings.templateRemains { LogLines.settingsWarning(text, logger) }
        return await serve(
            DaemonStart(
                name: name,
                settings: settings,
                pipeline: pipeline,
                arguments: arguments
            )
        )
    }

    /// Says whether the daemon would accept a file, and what is wrong with it if not.
    ///
    /// It is stricter than a start, which goes on with a ``NetworkRisk``, with another daemon's
    /// certificate, with what a template has left, without `console.ca`, and without the entries of
    /// `console.networks` that are no networks.
    private static func checkConfig<RoleSettings: DaemonSettings>(
        _: RoleSettings.Type,
        _ path: String
    ) -> ExitStatus {
        do {
            let settings = try RoleSettings.load(path: path)
            try settings.validate()
            for risk in settings.risks {
                let line = risk.refusal ?? "warning: \(risk.text)"
                StandardErrorSink.writePlain("\(path): \(line)\n")
            }
            let remains = settings.templateRemains
            for text in remains { StandardErrorSink.writePlain("\(path): \(text)\n") }
            guard remains.isEmpty, settings.risks.allSatisfy({ $0.refusal == nil }) else {
                return .config
            }
            print("\(path): \(settings.introduction)")
            return .success
        } catch {
            // Only the errors of reading name the file by themselves.
            let place = error is SettingsError ? "" : "\(path): "
            StandardErrorSink.writePlain("\(place)\(error)\n")
            return .config
        }
    }
}
