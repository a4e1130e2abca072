public import ActivityLog
public import Console
public import Daemon
public import Disk
public import InterBroker
public import InterBrokerProtocol
public import Logging
public import Model
public import NIOCore
import NIOPosix
public import Settings
import Synchronization
import Systemd
import TLS

/// The parts that both daemons have from their start on: threads, settings, listeners, watchdog.
///
/// A daemon holds one of these and adds what is its own: a list of services.
/// - Thread: any.
public final class CommonParts<RoleSettings: DaemonSettings>: Sendable {
    /// The settings that the daemon was started with.
    public let settings: RoleSettings
    /// What kind of daemon this is to others.
    public let role: SenderRole
    /// Its number among those of its kind.
    public let id: Int32
    /// This run of the process.
    public let session: SessionID
    /// Where log lines go.
    public let logger: Logger
    /// The logged events that a time line shows.
    public let events: EventLog
    /// The event loops.
    public let group: any EventLoopGroup
    /// The same, in the order of the shards: other daemons are heard on the first one.
    public let loops: [any EventLoop]
    /// The threads that wait for the disk.
    public let threads: DiskThreads
    /// The disk, with a reserve that is given up when it is full.
    public let files: ReservedFiles
    /// How many files each part may have open.
    public let fileShares: FileShares
    /// Ends the daemon when something fails.
    public let control = DaemonControl()
    /// What must advance for the watchdog to be fed.
    public let progress = ProgressRegistry()
    private let stopPatience = StopPatience()
    private let start: DaemonStart<RoleSettings>
    /// The connections to other daemons that stay open between calls, if `peer_connections` is
    /// pooled.
    private let connections = KeptConnections()
    /// The certificates that are in use.
    public let certificates: CertificateWatch
    /// The one for clients and for HTTP, once it is read.
    let server = Mutex<TLSIdentity?>(nil)
    /// The one for other daemons, once it is read.
    let peer = Mutex<PeerTLS?>(nil)
    let certificateTask = Mutex<Task<Void, Never>?>(nil)
    /// Answers other daemons, once it is started.
    let peerServer = Mutex<InterBrokerListener?>(nil)
    private let wasReloadRefused = Atomic(false)

    /// Whether the last reload has refused the settings file, so that a start would fail, too.
    public var hasRefusedSettings: Bool { wasReloadRefused.load(ordering: .relaxed) }

    /// Starts the threads; nothing is read or bound yet.
    ///
    /// - Parameters:
    ///   - id: the daemon's number among those of its kind.
    ///   - shards: the event loops that the Raft groups belong to.
    ///   - fileShares: those of a controller if nil.
    public init(
        _ start: DaemonStart<RoleSettings>,
        role: SenderRole,
        id: Int32,
        threads: DiskThreads,
        shards: ShardMap = .single,
        fileShares: FileShares? = nil
    ) {
        self.fileShares = fileShares ?? FileShares(ofController: ProcessLimits.openFilesMax())
        let group = MultiThreadedEventLoopGroup(numberOfThreads: shards.count)
        self.group = group
        self.loops = Array(group.makeIterator())
        self.start = start
        self.settings = start.settings
        self.role = role
        self.id = id
        self.threads = threads
        var random = SystemRandomNumberGenerator()
        session = SessionID(using: &random)
        logger = Logger(label: "martlet.\(start.name)")
        let source = "\(role == .broker ? "broker" : "controller") \(id)"
        events = EventLog(source: source, run: Int64.random(in: 1...Int64.max))
        start.pipeline.observe(events.note)
        certificates = CertificateWatch(logger: logger)
        files = DaemonDisk.files(at: settings.dataDirectory, settings.log)
    }

    /// Names the daemon's cluster in all further entries of the journal.
    public func nameInJournal(_ cluster: ClusterID) { start.pipeline.setCluster("\(cluster)") }

    /// Runs the daemon's services until it ends.
    ///
    /// - Parameters:
    ///   - services: Started from top to bottom, stopped from bottom to top.
    ///   - status: One line for `systemctl status`; must not block.
    ///   - stopObstacle: What speaks against a stop, in words for an operator; nil if nothing does.
    ///   - takeTokenKeys: Reads the keys of those who issue tokens again, at each reload; says
    ///     whether they are others.
    public func run(
        _ services: [DaemonService],
        status: @escaping @Sendable () -> String,
        stopObstacle: @escaping @Sendable () async -> String?,
        takeTokenKeys: @escaping @Sendable () async throws -> Bool = { false }
    ) async -> ExitStatus {
        let all = [certificateService] + services
        var runner = DaemonRunner(name: start.name, services: all, logger: logger)
        let reload = settingsReload()
        runner.reload = { [self] in
            // First, so that a mistake in the settings keeps no new certificate waiting.
            var new = certificates.reload().map { "took the new \($0) certificate; " }.joined()
            do {
                if try await takeTokenKeys() { new += "took the new keys of tokens; " }
            } catch {
                LogLines.tokenKeysRefused(error, logger)
            }
            var isRefused = true
            defer { wasReloadRefused.store(isRefused, ordering: .relaxed) }
            let report = try reload.reload()
            isRefused = false
            // The whole report is a notice, which a higher level hides.
            if !report.waiting.isEmpty, start.pipeline.level > .notice {
                LogLines.restartNeeded(for: report.waiting, logger)
            }
            return new + report.description
        }
        runner.introduction = "\(settings.introduction); release \(Release.version)"
        runner.control = control
        runner.progress = progress
        runner.status = status
        runner.stopWait = settings.stopWait
        runner.stopObstacle = stopObstacle
        return await runner.run()
    }

    /// What `systemctl reload` does: these keys count at once, all others from the next start.
    func settingsReload() -> SettingsReload<RoleSettings> {
        let live: Set = ["log_level", "peer_allow_list", "peer_networks"]
        return SettingsReload(
            settings,
            live: live,
            load: { [start] in try start.loadSettings() },
            changed: { new, old in new.keysChanged(since: old) },
            apply: { [self] new, running in
                // The others need a restart, which must not fail. Only it brings new credentials.
                let changed = new.keysChanged(since: running)
                if !live.isSuperset(of: changed) { try new.checkStart(hasCredentials: false) }
                let folders = [new, running].map { $0.dataDirectory.split(separator: "/") }
                if folders[0] == folders[1],
                    let key = changed.first(where: ["broker_id", "controller_id"].contains)
                {
                    throw DaemonFailure(
                        status: .config,
                        reason: """
                            \(key) has changed, but \(new.dataDirectory) belongs to the old one: \
                            correct it; a new \(key) needs an empty data directory
                            """
                    )
                }
                let access = try PeerAccess(new.peers)
                let server = peerServer.withLock { $0 }
                server?.use(access.allowList)
                server?.use(access.networks)
                if new.peers.peerAllowList.isEmpty, !running.peers.peerAllowList.isEmpty {
                    LogLines.allowListGone(logger)
                }
                start.pipeline.level = DaemonSetup.level(new.logLevel)
                running.peers.peerAllowList = new.peers.peerAllowList
                running.peers.peerNetworks = new.peers.peerNetworks
                running.logLevel = new.logLevel
            }
        )
    }

    // MARK: Services

    /// What a listener calls when its socket is gone for good; `key` is its key in the settings.
    ///
    /// The daemon ends: it would go on leading, and seem healthy, while nobody new can reach it.
    /// The next start opens another socket.
    public func endWithoutListener(on address: Address, _ key: String) -> @Sendable () -> Void {
        let reason = "cannot listen on \(address) (\(key)) any more: the socket has failed"
        return { [control] in control.fail(.failure, reason: reason) }
    }

    /// Serves metrics and health.
    ///
    /// - Parameters:
    ///   - routes: What answers all other paths.
    ///   - health: Called for each question on an event loop; must not block.
    public func console(
        routes: (any ConsoleRoutes)? = nil,
        _ health: @escaping @Sendable () -> HealthReport
    ) -> DaemonService {
        var limits = ConsoleServer.Limits()
        limits.socketsMax = fileShares.http
        limits.connectionsMax = min(limits.connectionsMax, fileShares.http / 2)
        let console = ConsoleServer(group: group, limits: limits, routes: routes) {
            [certificates] in
            var report = health()
            if let days = certificates.daysLeft {
                report.fields.append(("certificate_days_left", .number(days)))
            }
            return report
        }
        let address = settings.httpListener
        return DaemonService(
            "console",
            start: { [self] in
                let tls = settings.http.tls == .off ? nil : serverTLS
                let clients: ClientCertificates = settings.http.tls == .mutual ? .required : .none
                let lost = endWithoutListener(on: address, "listeners.http")
                do {
                    _ = try await console.bind(address, tls: tls, clients: clients, lost: lost)
                } catch {
                    throw DaemonFailure.cannotListen(on: address, "listeners.http", error)
                }
            },
            stop: { await console.close() }
        )
    }

    /// Answers other daemons, on a socket that was passed in or on one of its own.
    ///
    /// - Parameter requests: Called at the start, with those who may connect.
    public func peerListener(
        _ requests: @escaping @Sendable (PeerAccess) async throws -> PeerRequests
    ) -> DaemonService {
        DaemonService(
            "peer listener",
            start: { [self] in
                let address = settings.peerListener
                let requests = try await requests(try PeerAccess(settings.peers))
                var options = ListenerOptions()
                options.fit(sockets: fileShares.peers, of: fileShares.limit)
                options.insecurePeers = settings.peers.insecurePeers
                options.tls = peerTLS
                options.lost = endWithoutListener(on: address, "listeners.peer")
                let server = InterBrokerListener(
                    address: address,
                    requestConfigs: requests.table,
                    checks: requests.checks,
                    options: options,
                    group: loops[0],
                    logger: logger
                )
                if let passed = PassedSockets.find(.peers, for: address) {
                    try await server.start(onListeningSocket: passed)
                } else {
                    try await server.start()
                }
                peerServer.withLock { $0 = server }
            },
            stop: { [self] in await peerServer.withLock({ $0 })?.shutdown() }
        )
    }

    /// Why the daemon should not stop now, from its own view and the controllers' answer.
    ///
    /// - Parameters:
    ///   - own: What the daemon itself sees, in words for an operator.
    ///   - answer: What the controller leader says to the stop; nil if none answers.
    ///   - isNeeded: Whether others need this daemon for a majority.
    public func stopObstacle(
        _ own: String?,
        answer: ControlledShutdownResponse?,
        isNeeded: Bool
    ) -> String? {
        if let answer {
            stopPatience.answered()
            return answer.obstacle(besides: own)
        }
        return own ?? (isNeeded ? stopPatience.obstacle() : nil)
    }

    // MARK: Calls to other daemons

    /// The controllers that the settings name.
    public var controllers: [InterBrokerTarget] {
        settings.peers.controllers.map {
            InterBrokerTarget(id: $0.id.rawValue, address: $0.address.description)
        }
    }

    /// Sends requests to other daemons.
    ///
    /// - Parameter options: From ``callOptions(deadline:)``.
    public func communicator(
        _ caller: InterBrokerCaller,
        _ options: CallOptions
    ) -> any InterBrokerCommunicator {
        switch settings.peers.connections {
        case .single: SimpleBrokerCommunicator(caller: caller, options: options)
        case .pooled:
            PooledBrokerCommunicator(caller: caller, options: options, connections: connections)
        }
    }

    /// How other daemons are called.
    ///
    /// - Parameter deadline: How long a whole call may take; nil for what the settings say.
    public func callOptions(deadline: Duration? = nil) -> CallOptions {
        var options = CallOptions(logger: logger)
        options.connectTimeout = settings.peers.connectTimeout
        options.deadline = deadline ?? settings.peers.deadline
        options.group = group
        options.source = peerSource
        options.tls = peerTLS
        return options
    }

    /// Logs that the settings may take more memory than the system allows.
    public func warn(ofMemoryShortage shortage: String) {
        LogLines.memoryLimitLow(shortage, logger)
    }

    /// Logs that a stop does not wait for the disk any longer.
    public func warnOfSlowStop() { LogLines.logLeftOpen(logger) }

    /// From which of this machine's addresses other daemons are called.
    var peerSource: SocketAddress? {
        sourceAddress(advertised: settings.advertisedPeer, listener: settings.peerListener)
    }
}

/// The requests that a daemon's peer listener answers, and the checks that peers must pass first.
public struct PeerRequests: Sendable {
    let table: [RequestConfig]
    let checks: PeerChecks

    /// Joins the rows of the request table and the checks.
    public init(_ table: [RequestConfig], checks: PeerChecks) {
        self.table = table
        self.checks = checks
    }
}
