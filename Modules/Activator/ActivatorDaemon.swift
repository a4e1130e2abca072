public import Daemon
import Glibc
import KafkaClient
import Logging
import Model
import Settings
import Synchronization
import Systemd

/// martlet-activatord, put together: `Tools/martlet-activatord` lists its services.
public final class ActivatorDaemon: Sendable {
    private static let name = "martlet-activatord"

    private let settings: ActivatorSettings
    private let logger = Logger(label: "martlet.activator")
    private let control = DaemonControl()
    private let progress = ProgressRegistry()
    private let counts = RunCounts()
    private let units: SystemdUnits
    private let member =
        Mutex<(client: ClusterClient, consumer: ShareConsumer, runs: MessageRuns)?>(nil)
    /// What runs from `join` to `leave`.
    private let loops = Mutex<Task<Void, Never>?>(nil)

    private init(_ settings: ActivatorSettings) {
        self.settings = settings
        units = SystemdUnits { [control] in control.fail(.failure, reason: $0.description) }
    }

    /// Says that the system gives too few threads, and returns the status to exit with; else nil.
    ///
    /// Call it before the first `await` of `main`, which would wait for a thread for ever.
    public static func refuseShortage() -> ExitStatus? {
        var needs = ProcessNeeds()
        // Only what Swift's runtime and the daemon's own threads take at any start.
        (needs.openFiles, needs.threads) = (0, 6)
        return DaemonSetup.refuseShortage(identifier: name, needs: needs)
    }

    /// Does what the command line asks for, and returns the status to exit with.
    public static func main(
        services: (ActivatorDaemon) -> [DaemonService]
    ) async -> ExitStatus {
        if let refusal = ArgumentBytes.refusal(CommandLine.argc, CommandLine.unsafeArgv) {
            StandardErrorSink.writePlain("\(name): \(refusal)\n")
            return .usage
        }
        let arguments = DaemonArguments(
            CommandLine.arguments.dropFirst(),
            program: name,
            version: Release.version,
            hasDataDirectory: false
        )
        switch arguments.action {
        case .show(let text): return DaemonMain.show(text, of: name)
        case .refuse(let text):
            StandardErrorSink.writePlain(text + "\n")
            return .usage
        case .checkConfig: break
        // Until the runner takes the signal, a wish to reload would end the process.
        case .run: signal(SIGHUP, SIG_IGN)
        }
        let settings: ActivatorSettings
        do throws(SettingsError) {
            settings = try .load(path: arguments.config)
        } catch {
            return DaemonSetup.refuse(error, identifier: name)
        }
        guard arguments.action == .run else {
            do throws(DaemonFailure) { try settings.checkFiles() } catch {
                StandardErrorSink.writePlain("\(arguments.config): \(error)\n")
                return .config
            }
            print("\(arguments.config): \(settings.introduction)")
            return .success
        }
        let pipeline = DaemonSetup.prepare(identifier: name, identity: [:])
        pipeline.level = DaemonSetup.level(settings.logLevel)
        defer { pipeline.close() }
        let daemon = ActivatorDaemon(settings)
        return await daemon.run(services(daemon))
    }

    private func run(_ services: [DaemonService]) async -> ExitStatus {
        var runner = DaemonRunner(name: Self.name, services: services, logger: logger)
        (runner.control, runner.progress) = (control, progress)
        runner.introduction = settings.introduction
        runner.stopWait = settings.stopWait
        runner.stopObstacle = { [self] in
            let count = await member.withLock { $0?.runs }?.drain() ?? 0
            return count == 0 ? nil : "units still work on messages"
        }
        runner.status = { [counts, settings] in
            let now = counts.now
            return """
                \(now.obstacle ?? "serving"): \(now.running) of \(settings.maxConcurrent) units \
                run; \(now.accepted) accepted, \(now.released) released, \(now.rejected) \
                rejected, \(now.lost) lost
                """
        }
        return await runner.run()
    }

    /// Makes sure that the template takes messages, and that this daemon may start it.
    @Sendable public func checkTemplate() async throws {
        guard access(settings.files.folder, W_OK) == 0 else {
            let advice = "start it as \(Self.name)@\(settings.name).service"
            throw DaemonFailure(
                status: .config,
                reason: "cannot write to \(settings.files.folder): \(advice)"
            )
        }
        let instance = "check"
        let properties: [String: [String]]
        do throws(BusError) {
            properties = try await units.properties(
                ActivatorSettings.checkedProperties,
                of: "\(settings.name)@\(instance).service"
            )
        } catch {
            // The template does not exist, is masked, or has a wrong setting.
            guard !error.name.hasPrefix("org.freedesktop.systemd1.") else {
                throw DaemonFailure(status: .config, reason: "\(settings.template): \(error)")
            }
            // polkit may only be slow to start, so systemd starts this daemon again.
            let advice = error.isDenial ? " (it needs the package polkitd)" : ""
            throw DaemonFailure(
                status: .failure,
                reason: "cannot manage \(settings.template): \(error)\(advice)"
            )
        }
        if let flaw = settings.flaw(of: properties, instance: instance) {
            throw DaemonFailure(status: .config, reason: "\(settings.template): \(flaw)")
        }
    }

    /// Ends what a daemon that was killed has left: nobody renews the locks of those units.
    @Sendable public func stopEarlierUnits() async throws {
        var isTold = false
        while case let count = try await units.clear(matching: "\(settings.name)@*.service").count,
            count > 0
        {
            if !isTold { LogLines.earlierUnits(count, logger) }
            isTold = true
            progress.step("\(count) units still stop")
            try await Task.sleep(for: .milliseconds(250))
        }
    }

    /// Begins to join the group; the brokers need not be there yet.
    @Sendable public func join() async throws {
        var options = try settings.clientOptions()
        options.tls?.filesRefused = { [logger] in LogLines.certificatesRefused($0, logger) }
        let client = ClusterClient(bootstrap: settings.bootstrap, options: options)
        let (events, input) = AsyncStream.makeStream(of: ShareEvent.self)
        let consumer = await ShareConsumer(
            client,
            group: settings.group,
            topics: [settings.topic],
            limits: settings.recordLimits
        ) {
            input.yield($0)
        }
        let runs = MessageRuns(
            settings,
            source: consumer,
            units: units,
            files: settings.files,
            counts: counts,
            logger: logger
        )
        member.withLock { $0 = (client, consumer, runs) }
        // Locks are renewed on the client's event loop: the watchdog is fed only while that turns.
        let ticks = progress.ticking("event loop", patience: .seconds(10))
        let task = Task {
            await runs.follow(events) {
                _ = await client.silence
                ticks.advance()
            }
        }
        loops.withLock { $0 = task }
    }

    /// Stops the units that still run, releases their messages, and leaves the group.
    @Sendable public func leave() async {
        guard let (client, consumer, runs) = member.withLock({ $0 }) else { return }
        await runs.stopAll()
        await consumer.close()
        // Only now: the steps above wait for the consumer's events.
        let task = loops.withLock { $0.take() }
        task?.cancel()
        await task?.value
        await client.close()
    }
}
