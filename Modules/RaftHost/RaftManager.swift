import DequeModule
public import Logging
public import Model
public import NIOCore
import Raft
public import RaftLog
import Synchronization
import Telemetry

/// Many Raft groups on one event loop: starts and stops them, and drives their cores.
///
/// What the groups produce in one turn of the loop travels together: one submission to each
/// write-ahead log and one frame to each peer.
/// - Thread: the event loop only; it is neither Sendable nor locked.
public final class RaftManager {
    /// The loop to which every group of this manager belongs.
    public let eventLoop: any EventLoop
    /// The first of the directories in which the groups' logs are stored.
    public var directory: LogDirectory { storages[0].log }
    /// All of them.
    let storages: [StorageDirectory]
    /// Called once if the log cannot be written any more; the daemon must exit.
    public var storageFailed: (any Error) -> Void = { _ in }
    /// Who knows of removed replicas; without one, no replica is told or stopped.
    public weak var removals: (any RemovalKeeper)?
    /// How many ticks have gone by: a progress counter for the watchdog.
    public internal(set) var ticks: UInt64 = 0
    /// How many groups are led here.
    public internal(set) var leaderCount = 0
    /// How many of them sent their heartbeats at rest in the last tick.
    package internal(set) var restingLeaderCount = 0

    let options: RaftHostOptions
    let shard: RaftShard
    let metrics: RaftHostMetrics
    var gauges: ManagerGauges
    let logger: Logger
    var sender: (any RaftSender)?
    var table = ReplicaTable()
    /// Sees and may change the messages of the cores; only simulations have one.
    package var interceptor: (any RaftInterceptor)?
    private var random: any RandomNumberGenerator
    private var dirty: Deque<Replica> = []
    private var isFlushScheduled = false
    /// The directories to which anything was submitted since the last tick.
    var hasSubmitted = DirectorySet()
    private var nextTick: NIOScheduledCallback?
    private(set) var tickWork: [(_ ticks: UInt64) -> Void] = []
    /// What the group that is looked at has ready; its memory is used again for the next one.
    private var ready = Ready()
    /// What the groups' cores borrow.
    let spare = SpareMemory()
    private var hasFailed = false
    /// How much the leaders may send ahead to each daemon.
    var peerWindows: PeerWindows
    /// Reads for replicas that lag far behind.
    var catchUps: CatchUpQueue
    /// How much of their budget they may use, as of the last tick.
    var pace = CommitPace()
    /// The commits here since the last tick.
    var commitTimes = CommitTimes()
    /// States that are read or sent for replicas that lag far behind.
    var snapshotsUnderWay = 0 {
        didSet {
            let change = snapshotsUnderWay - oldValue
            shard.common.snapshots.wrappingAdd(change, ordering: .relaxed)
        }
    }
    /// How many of them are for each daemon.
    var snapshotsByOwner: [Int32: Int] = [:]
    /// Groups that wait for their turn to remove files.
    var forgetting: Deque<Replica> = []
    /// Groups that have failed to remove files or to hide entries, and try again.
    var failedToForget: Set<RaftGroupID> = []
    /// Groups with a state that found no room on the disk.
    var postponedStates: Deque<Replica> = []
    /// Groups in which a question for damaged entries waits until fewer are being read.
    var groupsWithQuestions: Deque<RaftGroupID> = []
    /// Entries that are being read for replicas that have lost them.
    var repairsUnderWay = 0 {
        didSet {
            let change = repairsUnderWay - oldValue
            shard.common.repairs.wrappingAdd(change, ordering: .relaxed)
        }
    }
    /// Which damaged entries the journal is told of.
    var damageLines = DamageLines()
    /// Questions for records before a log, until the budget has room for their answers.
    var baseQuestions: Deque<(Replica, ReceivedMessage)> = []
    /// When a piece of such records was last taken from each daemon, for any group; in ticks.
    var lastPieces: [Int32: UInt64] = [:]
    /// Reads what is on disk, once that was asked for.
    var scrubber: Scrubber?
    /// Replicas whose logs begin with a damaged state.
    var damagedFirstStates: [Replica] = []
    /// Leaderships that somebody wants elsewhere.
    var handovers: [RaftGroupID: Handover] = [:]
    /// Judges this daemon's link; only that of the first shard is used.
    var linkWatch = LinkWatch()
    /// What this shard has last heard of it.
    var linkVerdict = LinkWatch.Verdict.sound
    /// The rounds and answers for each daemon that was ever sent one of them.
    var heartbeats: [PeerHeartbeats] = []
    /// The daemons that have said that their disks are full.
    var fullPeers: Set<Int32> = []
    /// The daemons whose streams have ended, and that have opened no new one.
    public internal(set) var lostPeers: Set<Int32> = []
    /// The daemons that the cluster counts as away; they are the last choice as successors.
    public var absentPeers: Set<Int32> = []
    /// The number of the next round of heartbeats.
    var nextRound: UInt64

    /// Makes a manager without groups.
    ///
    /// - Parameter further: the other directories in which groups have their logs, in the same
    ///   order for each shard; at most ``DirectorySet/countMax`` with the first one.
    /// - Parameter shard: which of the process's shards its groups belong to; by default there is
    ///   no other. The directories must have been opened for as many.
    public init(
        eventLoop: any EventLoop,
        directory: LogDirectory,
        further: [LogDirectory] = [],
        shard: RaftShard = RaftShard(),
        options: RaftHostOptions = RaftHostOptions(),
        random: any RandomNumberGenerator,
        metrics: RaftHostMetrics = RaftHostMetrics(),
        logger: Logger
    ) {
        let directories = [directory] + further
        precondition(
            directories.allSatisfy { $0.shards == shard.map },
            "the log is open for other shards"
        )
        precondition(directories.count <= DirectorySet.countMax, "too many directories")
        self.eventLoop = eventLoop
        self.storages = directories.enumerated().map { number, log in
            let path = further.isEmpty ? nil : log.path
            return StorageDirectory(log, number: number, metrics: metrics.disk(of: path))
        }
        self.options = options
        self.shard = shard
        self.peerWindows = PeerWindows(budget: options.peerInflightBytesMax / shard.map.count)
        self.metrics = metrics
        self.gauges = ManagerGauges(metrics)
        self.random = random
        self.nextRound = shard.firstRound(self.random.next())
        self.catchUps = CatchUpQueue(bytesPerTick: options.catchUpBytesPerTick, of: shard)
        self.logger = logger
    }

    /// Sets who carries messages to other daemons; must come before the first group starts.
    public func connect(to sender: any RaftSender) { self.sender = sender }

    /// Starts the clock of all groups.
    public func startTicking() { scheduleTick(in: options.tick) }

    /// Has the loop tick once; a task that repeats itself would make promises, ten times a second.
    private func scheduleTick(in time: TimeAmount) {
        let clock = Clock(manager: NIOLoopBound(self, eventLoop: eventLoop))
        // It fails when the loop has ended, and with it every group.
        nextTick = try? eventLoop.scheduleCallback(in: time, handler: clock)
    }

    private func tickAndScheduleNext() {
        let start = eventLoop.now
        scheduleTick(in: options.tick)
        tick()
        // The loop reads no socket while a task is due, so slow ticks need a pause between them.
        let pause = TimeAmount.nanoseconds(options.tick.nanoseconds / 2)
        guard eventLoop.now - start > pause, let nextTick else { return }
        nextTick.cancel()
        scheduleTick(in: pause)
    }

    private struct Clock: NIOScheduledCallbackHandler, Sendable {
        let manager: NIOLoopBound<RaftManager>

        func handleScheduledCallback(eventLoop: some EventLoop) {
            manager.value.tickAndScheduleNext()
        }
    }

    /// Has other work of the loop done at every tick, after that of the groups.
    ///
    /// So the loop wakes up only once for all of it. `work` gets the number of ticks so far.
    public func onTick(_ work: @escaping (_ ticks: UInt64) -> Void) {
        eventLoop.preconditionInEventLoop()
        tickWork.append(work)
    }

    /// Stops the clock and every group, leaving all data in place.
    public func shutdown() {
        eventLoop.preconditionInEventLoop()
        nextTick?.cancel()
        nextTick = nil
        tickWork = []
        for replica in table.replicas { retire(replica) }
        table.removeAll()
        gauges.show(groups: 0, leaders: 0, resting: 0, catchUpsWaiting: 0)
    }

    /// The numbers of the groups that run here, in order.
    public var groups: [RaftGroupID] { table.groups }

    /// The replica of a group, or nil if the group does not run here.
    public func replica(_ group: RaftGroupID) -> Replica? { table[group] }

    /// Whether a group runs here.
    public func isRunning(_ group: RaftGroupID) -> Bool { table[group] != nil }

    /// A group's leader as its replica here knows it.
    public func leader(of group: RaftGroupID) -> NodeID? {
        guard let leader = table[group]?.core.leader, leader != .none else { return nil }
        return leader
    }

    func nextRandom() -> UInt64 { random.next() }

    /// Whether one more state may be read or sent, of all shards together.
    var maySendState: Bool {
        shard.common.snapshots.load(ordering: .relaxed) < options.snapshotsMax
    }
}

// MARK: Turns

extension RaftManager {
    /// Notes that a group may have something ready; it is looked at once, at the turn's end.
    func markDirty(_ replica: Replica) {
        guard !replica.isDirty else { return }
        replica.isDirty = true
        dirty.append(replica)
        scheduleFlush()
    }

    /// Notes that a group's core has taken a message, and perhaps has something ready.
    ///
    /// Only one of the answers to an entry commits it. With thousands of groups, a look at the
    /// group after each of the others would cost as much as the answers themselves.
    func wasStepped(_ replica: Replica) { if replica.hasNews { markDirty(replica) } }

    /// Ends the present turn of the loop with a flush.
    func scheduleFlush() {
        guard !isFlushScheduled else { return }
        isFlushScheduled = true
        let manager = NIOLoopBound(self, eventLoop: eventLoop)
        eventLoop.execute { manager.value.flush() }
    }

    /// Ends a turn: collects from every group, sends, and submits one write to each directory.
    func flush() {
        isFlushScheduled = false
        while let replica = dirty.popFirst() {
            replica.isDirty = false
            collect(replica)
        }
        sender?.flush()
        for storage in storages where !storage.writes.isEmpty { submit(to: storage) }
    }

    /// Submits what the groups of a directory have to write.
    private func submit(to storage: StorageDirectory) {
        guard !hasFailed else { return }
        let number = storage.number
        hasSubmitted.insert(number)
        guard storage.isWriteAwaited else {
            storage.log.submitLater(storage.writes)
            return storage.writes.removeAll(keepingCapacity: true)
        }
        storage.isWriteAwaited = false
        storage.submitted.append(storage.unsubmitted)
        storage.unsubmitted = storage.answeredLists.popLast() ?? []
        let manager = NIOLoopBound(self, eventLoop: eventLoop)
        let loop = eventLoop
        storage.log.submit(storage.writes) { result in
            loop.execute { manager.value.answered(result, by: number) }
        }
        storage.writes.removeAll(keepingCapacity: true)
    }

    /// Takes everything that a group's core has ready.
    func collect(_ replica: Replica) {
        guard !replica.isStopped, !replica.isSuspect else { return }
        replica.sendProposals()
        while replica.node.hasReady {
            replica.node.ready(into: &ready)
            defer { ready.removeAll() }
            if replica.storage.submitted.count >= RepeatedAnswers.submissionsMin {
                ready.messages.removeAll {
                    $0.to == .localAppendThread
                        && replica.storage.repeatedAnswers.isRepeat($0, of: replica.id)
                }
            }
            if interceptor != nil { intercept(&ready.messages, of: replica) }
            // The log learns of new entries before peers do, so that it can tell their chain.
            // A message is copied only for whoever takes it.
            for place in ready.messages.indices
            where ready.messages[place].to == .localAppendThread {
                let message = ready.messages[place]
                // A commit index that is lost is learnt again.
                let isAwaited = ready.mustSync || !message.responses.isEmpty
                guard prepare(message, of: replica, isAwaited) else { return }
            }
            for place in ready.messages.indices {
                switch ready.messages[place].to {
                case .localAppendThread: break
                case .localApplyThread: guard replica.apply(ready.messages[place]) else { return }
                default: send(ready.messages[place], of: replica)
                }
            }
            if !ready.readStates.isEmpty { replica.confirmBarriers(ready.readStates) }
        }
        replica.updateLeadership()
        replica.answerProposals()
        fetchColdEntries(of: replica)
        replica.fetchFirstState()
        snapshotIfDue(replica)
    }

    private func intercept(_ messages: inout [Message], of replica: Replica) {
        for place in messages.indices { interceptor?.leaving(&messages[place], of: replica) }
    }

    /// Whether the log took what the core wants stored; if not, the replica falls silent.
    private func prepare(_ message: Message, of replica: Replica, _ isAwaited: Bool) -> Bool {
        do throws(RaftLogError) {
            let storage = replica.storage
            storage.writes.append(try replica.prepareAppend(message))
            if isAwaited { storage.isWriteAwaited = true }
            // An interceptor hears of every write, in their order.
            guard isAwaited || interceptor != nil else { return true }
            if replica.core.leader == .none {
                replica.voteWait.storing(message.responses, at: ticks)
            }
            let last = message.entries.lastIndex
            var write = AwaitedWrite(replica: replica, last: last, responses: message.responses)
            if let interceptor { write.tellStored = { interceptor.stored(message, of: replica) } }
            storage.unsubmitted.append(write)
            return true
        } catch {
            LogLines.malformed(replica, error, logger)
            replica.fallSilent()
            return false
        }
    }

    /// Records the members that a group has from an entry on; nobody waits for the write.
    func store(_ configuration: ConfState, at index: LogIndex, of replica: Replica) {
        replica.storage.writes.append(replica.log.prepare(configuration: configuration, at: index))
        replica.storage.isWriteAwaited = true
    }

    private func send(_ message: Message, of replica: Replica) {
        // Messages that were made before the damage was found cannot be trusted either.
        guard !replica.isSuspect else { return }
        if message.type == .append {
            guard replica.admitProbe(message), replica.admitAppend(message) else { return }
        }
        if message.type == .preVote || message.type == .preVoteResponse {
            var message = message
            replica.core.tellCommit(replica.log.confIndex, in: &message)
            sender?.send(replica.id, message, chain: nil, on: replica.lane(for: message))
            return
        }
        var chain: UInt64?
        if message.type == .snapshot { replica.sentSnapshot(to: message.to) }
        // A new leader may have replaced that entry in this turn. With the chain of the new one, a
        // receiver that has the former one would take its own log for damaged.
        if message.type == .append, (try? replica.log.term(at: message.index)) == message.logTerm {
            chain = replica.log.chain(at: message.index)
        }
        sender?.send(replica.id, message, chain: chain, on: replica.lane(for: message))
    }

    private func answered(_ result: Result<Void, RaftLogError>, by number: Int) {
        let storage = storages[number]
        guard let interceptor else { return writesReturned(result, by: storage) }
        interceptor.returned { self.writesReturned(result, by: storage) }
    }

    /// Delivers what had to wait for the disk; called once per submission, in their order.
    private func writesReturned(_ result: Result<Void, RaftLogError>, by storage: StorageDirectory)
    {
        guard var batch = storage.submitted.popFirst() else {
            preconditionFailure("the disk answered a submission that was never made")
        }
        storage.repeatedAnswers.forget()
        if case .failure(let error) = result {
            guard !hasFailed else { return }
            hasFailed = true
            // A daemon that stops refuses what still waits for room; nobody was promised that.
            if case .closed = error { return }
            LogLines.writeFailed(error, logger)
            return storageFailed(error)
        }
        guard !hasFailed else { return }
        for place in batch.indices {
            let replica = batch[place].replica
            defer { spare.takeBack(responses: &batch[place].responses) }
            guard !replica.isStopped, !replica.isSuspect else { continue }
            if let last = batch[place].last {
                replica.durable = last
                replica.log.persisted(upTo: last)
            }
            batch[place].tellStored?()
            let responses = batch[place].responses
            // Nobody has waited for it.
            if responses.isEmpty { continue }
            for response in responses {
                if response.type == .voteResponse { replica.voteWait.stored(response, at: ticks) }
                if response.to == replica.node.id {
                    if !replica.voteWait.isOutdated(response, at: ticks) { replica.step(response) }
                } else {
                    send(response, of: replica)
                }
            }
            replica.answerProposals()
            wasStepped(replica)
        }
        sender?.flush()
        guard storage.answeredLists.count < 4, batch.capacity <= 1024 else { return }
        batch.removeAll(keepingCapacity: true)
        storage.answeredLists.append(batch)
    }

    private func snapshotIfDue(_ replica: Replica) {
        if replica.log.keepsRecords { return }
        let due = replica.snapshotIndex + options.snapshotEntries
        let isLongAgo = replica.applied >= due
        // If the log's beginning is gone, a new member needs a snapshot that names it.
        let lacksMembers =
            replica.log.firstIndex > 1 && replica.snapshotIndex < replica.log.confIndex
        guard isLongAgo || lacksMembers, !replica.isSavingSnapshot,
            ticks >= replica.nextSnapshotTick
        else { return }
        let index = replica.applied
        guard let term = try? replica.log.term(at: index),
            let bytes = replica.stateMachine.takeSnapshot()
        else { return }
        replica.isSavingSnapshot = true
        let metadata = SnapshotMetadata(
            index: index,
            term: term,
            confState: replica.node.confState()
        )
        let bound = NIOLoopBound(replica, eventLoop: eventLoop)
        let loop = eventLoop
        let snapshot = Snapshot(metadata: metadata, data: Payload(bytes))
        replica.directory.saveSnapshot(replica.id, snapshot) { result in
            loop.execute {
                let replica = bound.value
                replica.isSavingSnapshot = false
                if case .failure(let error) = result {
                    // A snapshot takes long to make, and the cause of the failure will last a
                    // while.
                    replica.nextSnapshotTick = replica.manager.ticks + Replica.snapshotPauseTicks
                    replica.snapshotFailed(error)
                } else {
                    replica.snapshotIndex = index
                }
            }
        }
    }
}
