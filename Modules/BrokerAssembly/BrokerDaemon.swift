import ActivityLog
import BrokerServer
import Console
import ConsolePage
public import Daemon
import DaemonAssembly
import Disk
import InterBroker
import InterBrokerProtocol
import Metadata
import Model
import NIOCore
import RaftLog
import RaftTransport
import ServiceLifecycle
public import Settings
import Synchronization
import Systemd
import TLS

/// The parts of brokerd, and the steps that start and stop them.
///
/// `Tools/brokerd` lists the steps in their order.
/// - Thread: any.
public final class BrokerDaemon: Sendable {
    let common: CommonParts<BrokerSettings>
    let recovered = Recovered<Parts>()
    /// The parts of a start that failed half way: work that it has begun still refers to them.
    let abandoned = Recovered<Parts>()
    private let clients = OpenListeners()
    /// The sockets for clients that systemd has passed, and that fit the settings.
    let keptSockets = Mutex<[PassedSockets.Name: NIOBSDSocket.Handle]>([:])
    private let status = Mutex(Status())
    /// Whether clients are served.
    var isServing: Bool { status.withLock { $0.isServing } }
    /// The paths of the further data directories that have failed since the start.
    let failedDirectories = Mutex<[String]>([])
    /// Those that had failed before, and that this start has left out.
    let leftOut = Mutex<[KnownDirectory]>([])
    /// The files of the history, once the data directory is open.
    let historyStore = Mutex<HistoryStore?>(nil)

    var settings: BrokerSettings { common.settings }
    /// The event loops that partitions belong to.
    ///
    /// The settings may say something else by now: the number of cores can change at any time.
    var shardMap: ShardMap { ShardMap(count: common.loops.count) }

    struct Parts: Sendable {
        let raft: RaftParts
        let state: BrokerStateFile
        let broker: BrokerReference
        let link: ControllerLink
        let orders: OrderGate
    }

    /// The state that `systemctl status` and `/health` show.
    private struct Status {
        var line = "starting"
        var health = ClusterHealth()
        var isServing = false
        /// When the services began to stop.
        var stopStart: ContinuousClock.Instant?
    }

    /// What the system must allow a broker with these settings.
    public static func needs(_ settings: BrokerSettings) -> ProcessNeeds {
        let directories = settings.dataDirectories.count
        var needs = ProcessNeeds()
        // A shard has its event loop, and starts up to six more threads when clients need them.
        needs.threads += 6 * directories + 7 * settings.shardMap.count
        needs.threads += (syncsAtOnce(directories: directories) - 1) * directories
        let segments = max(128, RaftLogOptions.segmentFilesMin * directories)
        while settings.fileShares(of: needs.openFiles).segments < segments {
            needs.openFiles += 1024
        }
        return needs
    }

    /// How many files a checkpoint syncs at once; each takes a thread, so many disks get fewer.
    private static func syncsAtOnce(directories: Int) -> Int {
        max(1, min(16, 64 / directories))
    }

    /// Starts the threads; nothing is read or bound yet.
    public init(_ start: DaemonStart<BrokerSettings>) {
        common = CommonParts(
            start,
            role: .broker,
            id: start.settings.brokerID.rawValue,
            threads: .broker(),
            shards: start.settings.shardMap,
            fileShares: start.settings.fileShares(of: ProcessLimits.openFilesMax())
        )
    }

    /// Starts the services from top to bottom, and stops them from bottom to top.
    public func run(_ services: [DaemonService]) async -> ExitStatus {
        takeKeptSockets()
        let exitStatus = await common.run(
            services,
            status: { self.status.withLock { $0.line } },
            stopObstacle: stopObstacle,
            takeTokenKeys: takeTokenKeys
        )
        // The history is closed last, so that it has the reason why the daemon ends.
        await historyStore.withLock { $0 }?.close()
        return exitStatus
    }

    // MARK: Health

    /// The service that answers `/health`, `/metrics` and the web page.
    public var console: DaemonService {
        common.console(routes: page { self.healthReport }) { self.healthReport }
    }

    private var healthReport: HealthReport {
        let status = status.withLock { $0 }
        return HealthReport(
            isHealthy: status.isServing && status.health.isServing,
            status: status.line,
            fields: [("broker_id", .number(Int(settings.brokerID.rawValue)))]
                + status.health.counts.map { ($0.name, .number($0.count)) }
        )
    }

    func showStatus(_ broker: Broker) {
        let (line, health) = (broker.statusLine, broker.health)
        status.withLock { ($0.line, $0.health) = (line, health) }
    }

    // MARK: Log recovery

    /// Opens the data directories and starts all Raft groups in them.
    public func recover() async throws {
        if let shortage = ProcessLimits.memoryMax().flatMap(settings.memoryShortage) {
            common.warn(ofMemoryShortage: shortage)
        }
        try requireFirstDirectory()
        try common.makeDataDirectory()
        let state: BrokerStateFile
        do {
            state = try BrokerStateFile.open(
                directory: settings.dataDirectory,
                broker: settings.brokerID,
                files: common.files,
                executor: common.threads.writer
            )
        } catch {
            if case .disk(let failure) = error {
                throw DaemonFailure(status: .ofStorage(failure), reason: "\(error)")
            }
            throw DaemonFailure(status: .config, reason: "\(error)")
        }
        recovered.set(try await open(state))
    }

    func openLog(_ state: BrokerStateFile) throws -> (LogDirectory, [GroupLog]) {
        let path = settings.dataDirectory
        let newDisk =
            settings.dataDirectories.count == 1
            ? "" : ", make it anew with an empty file \(FurtherDirectories.newDiskName) in it,"
        let remedy = """
            ; move \(path) away\(newDisk) and start brokerd again: the other copies of its \
            partitions fill an empty directory. Keep the old one if anything has no other copy
            """
        if let cluster = state.clusterID { common.nameInJournal(cluster) }
        return try common.openLog(
            shards: shardMap,
            cluster: state.clusterID,
            remedy: remedy,
            options: logOptions
        )
    }

    /// What differs from the usual options of a log; all data directories share the process's
    /// memory and open files.
    func logOptions(_ options: inout RaftLogOptions) {
        let count = settings.dataDirectories.count
        options.delaysSegments = true
        options.syncsAtOnceMax = Self.syncsAtOnce(directories: count)
        options.fit(common.fileShares, directories: count)
        options.segmentBacklogBytesMax = max(4 << 20, options.segmentBacklogBytesMax / count)
    }

    /// How long a stop waits for the disks, from its beginning; the whole stop may take 25 seconds.
    private static let closeTime = Duration.seconds(20)

    /// Stops the Raft groups and closes the data directories, as far as there is time for that.
    public func closeLog() async {
        guard let parts = recovered.parts else { return }
        // Failures must be stored before the process ends. They are stored again here, because the
        // start may have overwritten them.
        for path in failedDirectories.withLock({ $0 }) { try? await parts.state.failed(path) }
        await parts.broker.storeMetadata()
        let start = status.withLock { $0.stopStart } ?? ContinuousClock.now
        let isClosed = await parts.raft.close(until: start + Self.closeTime)
        if !isClosed { common.warnOfSlowStop() }
    }

    // MARK: Listeners

    /// The service that answers other brokers and the controllers.
    public var peerListener: DaemonService { common.peerListener(peerRequests) }

    /// The requests that other daemons may send, and the checks that they must pass first.
    private func peerRequests(_ access: PeerAccess) async throws -> PeerRequests {
        let parts = try recovered.get()
        let streams = try await parts.raft.streams()
        let broker = parts.broker
        let state = parts.state
        let table = requestConfigs(
            broker: broker,
            controllers: KnownControllersHandler(state: state, controllers: common.controllers)
        )
        var checks = PeerChecks(
            allowList: access.allowList,
            networks: access.networks,
            role: common.role,
            id: common.id,
            clusterID: { state.clusterID },
            placeOf: { role, id in await Self.place(of: role, id, broker) },
            orders: parts.orders
        )
        checks.members = { [common] in
            let brokers = await broker.peerAddresses()
            return brokers + (state.controllers + common.controllers).map(\.address)
        }
        return PeerRequests(table + [RequestConfig(raftStream: streams)], checks: checks)
    }

    /// Waits briefly to be admitted, begins the regular work, and opens the clients' listeners.
    public func serveClients() async throws {
        let parts = try recovered.get()
        try await waitForAdmission(parts.link, of: parts.broker)
        try await parts.broker.all { $0.startTicking() }
        try await listen(for: parts.broker)
        // READY carries the status, so it must not be that of the recovery.
        try await parts.broker.lookAtPartitions()
        try await parts.broker.run { self.showStatus($0) }
        status.withLock { $0.isServing = true }
    }

    /// Remembers a listener for clients, to close it when the broker stops.
    func opened(_ listener: any Channel, on address: Address, _ key: String) {
        clients.add(listener, lost: common.endWithoutListener(on: address, key))
    }

    /// Hands the leaderships over, and closes the listeners for Kafka clients.
    public func stopServing() async {
        status.withLock { status in
            status.isServing = false
            status.stopStart = ContinuousClock.now
        }
        await moveLeadersAway()
        await clients.close()
        await recovered.parts?.broker.shutdown()
    }
}
