import Disk
import Logging
import Model
import NIOCore
import NIOEmbedded
import RaftHost
import RaftLog
import Synchronization

/// One machine: a disk that outlives the process, and a process that comes and goes.
final class SimulatedHost {
    /// The two threads that work for a data directory.
    enum Worker: UInt64 {
        case writer = 1
        case reader = 2
    }

    let owner: Int32
    var files = SimulatedHost.emptyDisk()
    /// How many processes there were; what belongs to an earlier one is void.
    private(set) var life: UInt64 = 0
    private(set) var loop = EmbeddedEventLoop()
    private(set) var writer = ManualExecutor()
    private(set) var reader = ManualExecutor()
    private(set) var directory: LogDirectory?
    /// One for each shard of the process; none while it does not run.
    private(set) var managers: [RaftManager] = []
    /// Gets what arrives from other machines.
    private(set) var sink: (any RaftMessageSink)?
    var ledgers: [RaftGroupID: Ledger] = [:]
    /// Jobs that wait for their time on the timeline.
    var isScheduled: [Worker: Bool] = [:]
    /// Replicas whose deletion was ordered and is not durable yet.
    var isPurging: Set<NodeID> = []
    var isPaused = false
    private var alarm = Alarm()
    /// Processes that ended, each with a loop on which tasks may wait for ever.
    private var dead: [(loop: EmbeddedEventLoop, managers: [RaftManager])] = []
    /// When the last answer of the disk arrives.
    var lastAnswer: UInt64 = 0
    /// By how much everything on the disk is slower now.
    var slowness = 1
    /// Whether it falls between two calls of the next job of its disk.
    var fallsInJob = false
    /// Whether a cut in a call is the process's death alone.
    var diesInCall = false
    /// What is wrong with what its disk holds.
    var damage = Damage.none
    /// How the next write that its disk loses will be lost.
    var betrayal = FaultMix.Kind.lostWrite
    /// Whether its disk may lose a write that is still to come.
    var isBetrayed = false
    /// How many lost writes of its disk have been noted.
    var lossesSeen = 0
    /// How many starts in a row have failed because the disk could not be read.
    var failedReadings = 0

    /// How far a disk may be believed.
    enum Damage {
        case none
        /// A read has failed or will; what is there is right.
        case passing
        /// Something on it is wrong.
        case lasting
    }

    /// Whether its replicas may be found damaged.
    var isDamaged: Bool { damage != .none }

    init(owner: Int32) { self.owner = owner }

    /// Whether the log could not be written; the process must end.
    var hasFailed: Bool { alarm.isRaised }

    var name: String { "h\(owner)" }
    var isRunning: Bool { !managers.isEmpty }

    static func emptyDisk() -> MemoryFiles {
        let files = MemoryFiles()
        do throws(DiskError) {
            try files.makeDirectory("/data")
            try files.syncDirectory("/")
        } catch {
            preconditionFailure("an empty disk in memory refused a directory: \(error)")
        }
        return files
    }

    /// Small files, so that checkpoints, recycling and new segments come often.
    static let logOptions: RaftLogOptions = {
        var options = RaftLogOptions()
        options.walFileBytes = 128 << 10
        options.walFilesMax = 2
        options.segmentBytesMax = 16 << 10
        options.segmentStepBytesMin = 4 << 10
        options.segmentStepBytesMax = 8 << 10
        options.tailCacheBytes = 8 << 10
        options.unreadTailBytesMax = 3 << 10
        options.dirtyFilesMax = 8
        options.referencedBytesMin = 400
        options.reusedFileBytesMin = 1
        return options
    }()

    /// Starts a process on the disk, as the daemons do; groups are recovered by the caller.
    ///
    /// All managers share one event loop, which runs until nothing is left to do; what they hand
    /// to each other takes its time on the way.
    func start(
        _ mix: FaultMix,
        _ random: inout SeededRandom,
        shards: ShardMap,
        keepsEndOfLog: Bool,
        sender: any RaftSender,
        checker: Checker,
        interceptor: any RaftInterceptor,
        handOver: @escaping ShardRouter.Wake
    ) throws -> [GroupLog] {
        life += 1
        loop = EmbeddedEventLoop()
        writer = ManualExecutor()
        reader = ManualExecutor()
        isScheduled = [:]
        lastAnswer = 0
        let alarm = Alarm()
        self.alarm = alarm
        ledgers = [:]
        var random = random.split()
        var logOptions = Self.logOptions
        if keepsEndOfLog { logOptions.walKeptBytes = 64 << 10 }
        // As an operator does who knows that the errors will not pass.
        if files.hasBadSector { _ = try? files.open("/data/accept-read-errors", .create) }
        let (directory, first) = try LogDirectory.open(
            path: "/data",
            files: files,
            writer: writer,
            reader: reader,
            options: logOptions,
            shards: shards,
            cluster: nil,
            random: &random,
            onFailure: { _ in alarm.raise() }
        )
        var logs = first
        do {
            for shard in 1..<shards.count { logs += try directory.logs(ofShard: shard) }
        } catch {
            writer.dropAll()
            reader.dropAll()
            directory.abandon()
            throw error
        }
        // As while a cluster is upgraded, not all do.
        if owner % 2 == 1 { directory.allowReferences() }
        var options = RaftHostOptions()
        options.snapshotEntries = mix.snapshotEntries
        options.inflightMessagesMax = mix.inflightMessages
        options.messageBytesMax = mix.messageBytes
        options.peerInflightBytesMax = mix.inflightMessages * mix.messageBytes
        options.catchUpBytesPerSecond = 256 << 10
        managers = RaftShard.all(shards).map { shard in
            let manager = RaftManager(
                eventLoop: loop,
                directory: directory,
                shard: shard,
                options: options,
                random: shard.number == 0 ? random : random.split(),
                logger: Logger(label: "simulation") { _ in SwiftLogNoOpLogHandler() }
            )
            manager.interceptor = interceptor
            manager.storageFailed = { _ in alarm.raise() }
            return manager
        }
        connect(to: sender, checker, handOver)
        self.directory = directory
        return logs
    }

    private func connect(
        to sender: any RaftSender,
        _ checker: Checker,
        _ handOver: @escaping ShardRouter.Wake
    ) {
        guard managers.count > 1 else {
            managers[0].connect(to: WatchedSender(sender, checker))
            sink = managers[0]
            return
        }
        let map = ShardMap(count: managers.count)
        let router = ShardRouter(sender, map, on: managers.map(\.eventLoop), wake: handOver)
        for (link, manager) in zip(router.links, managers) {
            manager.connect(to: WatchedSender(link.sender(for: manager), checker))
        }
        sink = router
    }

    /// Ends the process: whatever it had not handed to its disk is gone.
    func end() {
        writer.dropAll()
        reader.dropAll()
        for manager in managers { manager.shutdown() }
        directory?.abandon()
        if isRunning { dead.append((loop, managers)) }
        managers = []
        sink = nil
        directory = nil
        ledgers = [:]
        isPurging = []
        isPaused = false
    }

    /// Frees what earlier processes have left, when nothing can come of it any more.
    ///
    /// Tasks that wait on a loop hold that loop, so only their end frees it.
    func tearDown() {
        for (loop, _) in dead { try? loop.syncShutdownGracefully() }
        writer.dropAll()
        reader.dropAll()
        dead = []
    }

    func executor(_ worker: Worker) -> ManualExecutor {
        worker == .writer ? writer : reader
    }

    /// The manager to which a group belongs; nil while the process does not run.
    func manager(of group: RaftGroupID) -> RaftManager? {
        isRunning ? managers[ShardMap(count: managers.count).shard(of: group)] : nil
    }

    func replica(_ group: RaftGroupID) -> Replica? { manager(of: group)?.replica(group) }
}

/// Whether a process has lost its disk: set by whichever part notices first.
private final class Alarm: Sendable {
    private let state = Atomic(false)

    var isRaised: Bool { state.load(ordering: .relaxed) }

    func raise() { state.store(true, ordering: .relaxed) }
}
