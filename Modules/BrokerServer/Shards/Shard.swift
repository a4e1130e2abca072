import Disk
import FoundationEssentials
import InterBrokerProtocol
import Logging
import Metadata
import Model
import NIOCore
import Raft
import RaftHost
import RaftLog
import Telemetry

/// One event loop with all that belongs to it: Raft groups and their partitions, the requests that
/// wait for them, and the coordinators of groups and transactions.
///
/// A partition lives on one shard as long as the process does; `ShardMap` says on which. What the
/// whole broker shares is a value here, `shared`. Other shards are reached through `others` alone,
/// and hear there which partitions this one hosts.
/// - Thread: `eventLoop`, without locks.
final class Shard {
    let eventLoop: any EventLoop
    /// The Raft groups.
    let manager: RaftManager
    /// The way to the other shards.
    let others: OtherShards
    /// What the other shards were told of the partitions here.
    var announced: [RaftGroupID: PartitionSummary] = [:]
    /// The partitions that are hosted here.
    private(set) var table = PartitionTable()
    /// Fetches that wait for records.
    let purgatory: FetchPurgatory
    /// Work that goes on when the loop has looked at its sockets.
    let nextTurn: NextTurn
    /// Requests that name very many things, and wait for their turn.
    private(set) lazy var wideTurns = WideTurns(nextTurn)
    /// Short requests that may list very many things.
    ///
    /// Most of them are cheap, so they do not wait behind wide ones.
    private(set) lazy var listTurns = WideTurns(nextTurn)
    /// Fetches of some dozen partitions that were woken; they do not wait behind wide ones either.
    private(set) lazy var wakeTurns = WideTurns(nextTurn)
    /// For fetches that go on after a read from the disk.
    private(set) lazy var coldReadBudget = TurnBudget(nextTurn, stepsMax: 1_000)
    /// For what other shards send; it gets as much time as this shard's own connections.
    private(set) lazy var messageBudget = TurnBudget(nextTurn, timeMax: DispatchTurns.roundTimeMax)
    /// The produce requests that are under way.
    private(set) lazy var produces = ProduceTable(self)
    /// Looks into the records that clients produce.
    lazy var inspector = RecordInspector(
        eventLoop: eventLoop,
        executor: HelperThread(name: "records"),
        denseExecutor: HelperThread(name: "dense records"),
        madeBytesMax: options.limits.memoryMax / 8 / manager.directory.shards.count
    )
    /// Searches by time, lists of delayed messages and the append times of repeated batches: they
    /// work on the thread that fetches need.
    private(set) lazy var searches = WorkTurns(eventLoop: eventLoop, underWayMax: 4)
    /// Long changes that clients want of the controllers; used only on the first shard.
    private(set) lazy var longChanges = WorkTurns(eventLoop: eventLoop, underWayMax: 1)
    /// Answers the requests of consumer groups.
    private(set) lazy var coordinator = ConsumerGroupCoordinator(self)
    /// Coordinates transactions; the broker sets it before there are partitions.
    var transactions: TransactionCoordinator?
    /// Asks the coordinators of transactions; the broker sets it.
    var transactionVerifier: (any TransactionVerifier)?
    /// Writes the broker's own records to any topic; the broker sets it.
    var recordWriter: RecordWriter?
    /// What is kept for share groups.
    private(set) lazy var shares = ShareService(self)
    /// Moves partitions to other brokers.
    private(set) lazy var reassigner = Reassigner(self)
    /// Keeps the logs from growing for ever.
    private(set) lazy var upkeep = LogUpkeep(self)
    /// Limits what all partitions remember of their producers.
    private(set) lazy var producerMemory = ProducerMemory(self)
    /// Limits what all partitions hold and cannot forget.
    private(set) lazy var partitionMemory = PartitionMemory(self)
    /// What partitions share for the messages that they hold back.
    private(set) lazy var delays = DelayService(self)
    /// Runs work that takes too long for the event loop.
    let background: BackgroundWork
    /// What the whole broker shares; only the broker replaces it.
    private(set) var shared: SharedState
    /// What the controllers are to hear of the groups.
    let reports: ControllerReports
    let metrics: BrokerMetrics
    private var partitionsGauge: GaugePart
    private var reassigningGauge: GaugePart
    let logger: Logger

    /// Replicas that do not run, since another one of their group does.
    var idleReplicas: [GroupIdentity] = []
    /// Groups whose start is under way.
    var starting: Set<RaftGroupID> = []
    /// Groups with a deletion that is not durable: it is under way, or the disk has failed.
    var deleting: Set<RaftGroupID> = []
    /// The request that started each group: the same one again is a replay.
    var recentStarts: [RaftGroupID: RequestID] = [:]
    /// How far the terms had come in topics that were deleted while this broker ran.
    private(set) var formerTerms = FormerTerms()
    /// Whether the controllers had a leader at the last tick.
    private(set) var hearsControllers = false
    /// Whether the metadata here have been as new as the controllers' since the start, and since
    /// another broker last knew newer settings.
    var hasCaughtUp = false
    /// The copies out of a backup that were their group's only voter, and do not lead yet.
    var restoredCopies: [RaftGroupID: RestoredCopy] = [:]
    var preferredLeaders = PreferredLeaders()
    /// Find reads and writes that hang, by data directory; only the first shard has any.
    var readerWatches: [String: HangWatch] = [:]
    var writerWatches: [String: HangWatch] = [:]
    /// Find a read that is stuck; each shard has its own, since it acts for its own partitions.
    var stuckReaders: [String: StuckWatch] = [:]
    var transactionWatch = TransactionWatch()
    var topicActivity = TopicActivity()
    /// For which metadata and partitions `noteAssignments` has looked last.
    private var noted = NotedAssignments()
    /// Called when a partition here has another leader.
    private let leaderChanged: () -> Void
    /// What the last leader of a group has told the controllers.
    private let lastReport: (RaftGroupID) -> LeaderReport?

    /// The metadata and the partitions of one moment.
    private struct NotedAssignments: Equatable {
        var version: MetadataVersion = 0
        var generation: UInt64 = 0
    }

    /// Makes a shard without partitions; `recover` brings in those on disk.
    init(
        manager: RaftManager,
        shared: SharedState,
        reports: ControllerReports,
        metrics: BrokerMetrics,
        logger: Logger,
        leaderChanged: @escaping () -> Void,
        lastReport: @escaping (RaftGroupID) -> LeaderReport?
    ) {
        self.eventLoop = manager.eventLoop
        self.manager = manager
        self.shared = shared
        self.reports = reports
        self.metrics = metrics
        self.partitionsGauge = GaugePart(metrics.partitions)
        self.reassigningGauge = GaugePart(metrics.reassigning)
        self.logger = logger
        self.others = OtherShards(eventLoop: manager.eventLoop, backlog: shared.limits.backlog)
        self.leaderChanged = leaderChanged
        self.lastReport = lastReport
        self.nextTurn = NextTurn(eventLoop: manager.eventLoop)
        self.purgatory = FetchPurgatory(eventLoop: manager.eventLoop)
        self.background = BackgroundWork(eventLoop: manager.eventLoop)
        shared.limits.topicMetrics.register(in: metrics.registry)
        manager.removals = self
    }

    /// The settings of the whole broker.
    var options: BrokerOptions { shared.options }

    /// What the metadata say of a group's partition; nil if they know none.
    func info(of group: RaftGroupID) -> PartitionInfo? { shared.metadata.partition(group)?.info }

    /// Does the regular work; called ten times a second.
    ///
    /// - Parameter isLed: whether the controllers have a leader.
    func tick(_ ticks: UInt64, isLed: Bool) {
        hearsControllers = isLed
        noteAbsentBrokers()
        produces.expire(at: .now())
        coordinator.tick()
        transactions?.tick()
        lookAtRestoredCopies()
        reassigner.tick()
        shares.tick()
        delays.tick(ticks)
        producerMemory.tick(ticks)
        announceNews(ticks)
        metrics.shardBacklog.set(shared.limits.backlog.messageCount)
        guard ticks % 10 == 0 else { return upkeep.cleanNextLog() }
        partitionMemory.look()
        upkeep.tendLogs()
        upkeep.cleanLogs()
        lookAtReaders()
        leaveStuckReaders()
        lookAtWriters()
        lookAtRoom()
        // Without controllers no leader moves: the list of replicas may have changed.
        if isLed { returnLeaders(ticks) }
        if isLed { reportStepDowns(again: false) }
        reportLag { partition in
            partition.noteLaggingCopies()
            let group = partition.identity.group
            partition.noteVoters(reassigner.moves(group) ? info(of: group) : nil)
        }
        guard ticks % 100 == 0 else { return }
        upkeep.expireProducers(after: 10)
        partitionsGauge.set(table.count)
        reassigningGauge.set(reassigner.count)
        noteTopics()
        lookForTroubles()
        lookAtFollowers()
    }

    /// Finds the copies that lag, and reports each change: clients ask any broker what is in sync.
    func lookAtFollowers() { reportLag { $0.lookAtFollowers() } }

    /// Reports new voters at once: if one of them is lost, this leader may not see the next look.
    func reportVoters(of partition: Partition, _ info: PartitionInfo) {
        let before = partition.recentCommits.lagging
        partition.noteVoters(info)
        if partition.recentCommits.lagging != before { reportLeader(partition) }
    }

    private func reportLag(after look: (Partition) -> Void) {
        for partition in table.all {
            let before = partition.recentCommits.lagging
            look(partition)
            if partition.recentCommits.lagging != before { reportLeader(partition) }
        }
    }
}

// MARK: Metadata

extension Shard {
    /// Lets go of the metadata, which the broker is about to change.
    ///
    /// It would copy all of them if anybody else still held them.
    func releaseMetadata() { shared.metadata = ClusterMetadata() }

    /// Takes the metadata as they are now.
    func take(_ metadata: ClusterMetadata) { shared.metadata = metadata }

    /// Follows metadata that have changed.
    func follow(_ change: MetadataCache.Change) {
        if !change.deletedTopics.isEmpty { coordinator.topicsDeleted(change.deletedTopics) }
        for (name, term) in change.lastTerms { formerTerms.note(term, of: name) }
        stopGivenUpReplicas()
        let topics = change.configuredTopics
        for partition in table.all where topics?.contains(partition.topic) ?? true {
            configure(partition)
        }
        reassigner.lookAtAll()
        lookAtInternalTopics()
    }

    /// Looks up which replicas the metadata want for each partition, if anything has changed.
    func noteAssignments() {
        let now = NotedAssignments(version: shared.metadata.version, generation: table.generation)
        guard now != noted else { return }
        noted = now
        for partition in table.all {
            let info = info(of: partition.identity.group)
            partition.replicasWanted = info.map {
                $0.reassignment?.original.count ?? $0.replicas.count
            }
            partition.preferredLeader = info.flatMap {
                $0.reassignment == nil ? $0.preferredLeader : nil
            }
        }
    }
}

// MARK: Partitions

extension Shard {
    /// Starts every group that was found on disk; asks nobody.
    func recover(_ logs: [GroupLog], progress: (Int) -> Void = { _ in }) throws {
        eventLoop.preconditionInEventLoop()
        let start = ContinuousClock.now
        let logs = takeOnePerGroup(logs)
        var uncounted = 0
        for (place, log) in logs.enumerated() {
            let partition = makePartition(log.identity)
            do throws(RaftHostError) {
                try manager.recover(log, stateMachine: partition) { progress(place) }
            } catch {
                throw UnreadableDirectory(id: log.directoryID, reason: error)
            }
            host(partition)
            // The logs bring back producers that were forgotten, and there are no ticks yet.
            uncounted += partition.producers.count
            if uncounted > options.producersOfBrokerMax / 64 {
                uncounted = 0
                producerMemory.look()
            }
            // The only voter need not wait for an election timeout.
            if partition.replica?.voters == [log.identity.node] {
                if !holdIfRestored(partition) { manager.campaign(log.identity.group) }
            } else {
                partition.replica?.skipTerms(through: options.lastTerm)
            }
            progress(place + 1)
        }
        stopGivenUpReplicas()
        if !restoredCopies.isEmpty {
            BrokerLogLines.awaitsControllers(copies: restoredCopies.count, logger)
        }
        let (seconds, attoseconds) = start.duration(to: .now).components
        BrokerLogLines.recovered(
            groups: logs.count,
            milliseconds: Int(seconds * 1000 + attoseconds / 1_000_000_000_000_000),
            by: others,
            logger
        )
    }

    /// Notes which replicas have heard of no leader yet, when the broker begins to serve.
    func awaitLeaders() {
        for partition in table.all where partition.leadership.leader == .none {
            partition.unledSince = .now()
            announce(partition.identity.group)
        }
    }

    /// Lets a group's only voter lead it, in a term that nobody has seen.
    func leadAlone(_ group: RaftGroupID, at term: Term) throws {
        if term < options.lastTerm, manager.replica(group)?.isSuspect == false {
            try manager.continueAlone(group, after: options.lastTerm)
        } else {
            manager.campaign(group)
        }
    }

    func makePartition(_ identity: GroupIdentity) -> Partition {
        let partition = Partition(
            identity: identity,
            observer: self,
            produces: produces,
            producersMax: options.producersMax
        )
        configure(partition)
        if identity.topicName == TopicName.consumerOffsets.text {
            partition.coordinated = coordinator.makeOffsetsPartition(
                identity.partition,
                log: partition
            )
        } else if identity.topicName == TopicName.transactionState.text {
            partition.coordinated = transactions?.makePartition(identity.partition, log: partition)
        }
        return partition
    }

    /// Adds a partition whose replica runs already.
    func host(_ partition: Partition) {
        guard let replica = manager.replica(partition.identity.group) else {
            preconditionFailure("group \(partition.identity.group) does not run")
        }
        partition.attach(replica)
        table.insert(partition)
        partitionsGauge.set(table.count)
        announce(partition.identity.group)
    }

    /// Lets a partition go; its replica is about to be stopped.
    func unhost(_ group: RaftGroupID) {
        table.remove(group)?.detach()
        restoredCopies[group] = nil
        reports.forget(group)
        reassigner.look(at: group)
        partitionsGauge.set(table.count)
        announce(group)
    }

    /// Another broker's peer address, as it was stored with a group that both brokers host.
    func peerAddress(of broker: BrokerID) -> String? {
        for partition in table.all {
            for member in partition.identity.members where member.node.broker == broker {
                return member.address
            }
        }
        return nil
    }

    /// The replicas that are hosted here, idle ones too.
    func hostedReplicas() -> [HostedReplica] {
        let running = table.all.map {
            HostedReplica(
                group: $0.identity.group,
                node: $0.identity.node,
                isSuspect: $0.replica?.isSuspect == true
                    || restoredCopies[$0.identity.group]?.verdict == .replace
            )
        }
        return idleReplicas.isEmpty ? running : running + reportedIdle
    }
}

// What partitions tell the shard that hosts them.
extension Shard {
    /// The high watermark rose, or leadership changed: waiting fetches may have to answer.
    func partitionChanged(_ partition: Partition) { purgatory.partitionChanged(partition) }

    /// The segment that grows is large enough with what is on its way into the log.
    func segmentIsFull(of partition: Partition) {
        if mayTrimLogs { partition.endSegment(now: clusterTime) }
    }

    /// The log would reach its size limit even without its oldest segment.
    func logIsTooLong(of partition: Partition) {
        if mayTrimLogs, let time = retentionTime { partition.tend(now: time) }
    }

    /// Retention has deleted the partition's oldest records.
    func recordsExpired(of partition: Partition, bytes: UInt64) {
        upkeep.noteExpired(partition, bytes)
    }

    /// The group's members changed.
    func membersChanged(of partition: Partition) {
        reassigner.look(at: partition.identity.group)
    }

    /// The replica's role, term or leader changed, or its leadership is confirmed.
    func leadershipChanged(of partition: Partition) {
        partition.restartLooks(lagging: lastReport(partition.identity.group)?.lagging?.nodes ?? [])
        leaderChanged()
        announce(partition.identity.group)
        reassigner.look(at: partition.identity.group)
        guard partition.isConfirmedLeader else { return }
        partition.noteVoters(info(of: partition.identity.group))
        reportLeader(partition)
    }

    private func reportLeader(_ partition: Partition) {
        let report = LeaderReport(
            group: partition.identity.group,
            term: partition.leadership.term,
            node: partition.identity.node,
            lagging: partition.recentCommits.lagging
        )
        reports.add([report])
    }

    /// Reports every partition that is led here: the controller leader may have forgotten.
    func reportLeaders() {
        for partition in table.all where partition.isConfirmedLeader { reportLeader(partition) }
        reportStepDowns(again: true)
    }

    /// Reports the replicas that have led last, lead no more, and have found no successor.
    ///
    /// Nobody else can know that while all brokers are online: copies may be damaged, or cut off
    /// from each other. A follower without a leader cannot tell whether only it is cut off.
    /// - Parameter again: whether to repeat what the controllers have passed on already.
    private func reportStepDowns(again: Bool) {
        for partition in table.all {
            guard var report = lastReport(partition.identity.group),
                report.node == partition.identity.node
            else { continue }
            let (isKnown, own) = (report.hasSteppedDown == true, partition.leadership)
            // The successor may be cut off from the controllers.
            let follows = own.leader != .none && !own.isLeader
            // The report of an older copy has too low a term to count.
            let leadsAsOlderCopy = partition.isConfirmedLeader && own.term < report.term
            if partition.hasLongLackedLeader, again || !isKnown {
                report.hasSteppedDown = true
            } else if isKnown, follows || leadsAsOlderCopy {
                report.hasSteppedDown = nil
            } else {
                continue
            }
            reports.add([report])
        }
    }
}

// MARK: Time

extension Shard {
    /// This machine's clock.
    var unixMilliseconds: Int64 { Int64(Date.now.timeIntervalSince1970 * 1_000) }

    /// Whether every daemon of the cluster can read a log's commands.
    var mayTrimLogs: Bool { shared.metadata.featureLevel >= FeatureLevel.logCommands }
}
