import KafkaProtocol
import Logging
import Metadata
import Model
import NIOCore
import Telemetry

/// Answers the requests of those consumer groups whose partition of `__consumer_offsets` this
/// broker leads.
///
/// - Thread: the event loop of its shard only.
final class ConsumerGroupCoordinator {
    /// What the coordinator must know of the cluster.
    struct Surroundings {
        /// How many partitions `__consumer_offsets` has; nil while it does not exist.
        var partitionCount: () -> Int32?
        /// Whether a topic exists and has a partition of this number.
        var partitionExists: (String, Int32) -> Bool
        /// The topic that has a name now, to be noted with its offsets.
        var stamp: (String) -> TopicStamp? = { _ in nil }
        /// Tells which topics are deleted now.
        var isTopicDeleted: () -> IsTopicDeleted = { { _ in false } }
        /// The time.
        var clock: () -> CoordinatorTime
        /// Makes long answers on another thread; without it all of them are made here.
        var background: BackgroundWork?
        /// What modern groups need.
        var modern = ModernGroupSurroundings()
    }

    /// Removes what a share group has stored in the partitions of topics, before it is deleted.
    var removeShareState:
        (_ group: String, _ topics: [TopicID], _ completion: @escaping (KafkaError?) -> Void) ->
            Void = { $2(nil) }
    /// How many requests are changing the offsets of each share group: nobody may join meanwhile.
    var shareOffsetChanges: [String: Int] = [:]
    /// Which commits of clients that are no members the audit hears of.
    var outsideCommits = OutsideCommits()
    let audit: AuditLog
    /// The time between heartbeats that this event loop can afford for all of its members.
    private(set) var quickInterval = GroupTiming.quickInterval(forMembers: 0)

    private let eventLoop: any EventLoop
    private let settings: ConsumerGroupSettings
    private let surroundings: Surroundings
    private let logger: Logger
    private var metrics: CoordinatorMetrics
    private var partitions: [PartitionID: OffsetsPartition] = [:]
    private var random = SystemRandomNumberGenerator()
    private var nextOffsetsCheck: NIODeadline
    /// Offsets that sweeps may still look at in this tick; below 0 after a large group.
    private var sweepCredit = ConsumerGroupCoordinator.sweptPerTick
    /// To delete so many offsets takes about 10 ms, and as long again on each copy.
    static let sweptPerTick = 2_000
    /// How many ticks pass before the groups are counted again.
    private(set) var ticksUntilCount = 0
    /// So many groups are counted for each tick, on average; those without members too.
    static let countedPerTick = 2_000

    init(
        eventLoop: any EventLoop,
        settings: ConsumerGroupSettings,
        surroundings: Surroundings,
        metrics: CoordinatorMetrics = CoordinatorMetrics(),
        logger: Logger
    ) {
        self.eventLoop = eventLoop
        self.settings = settings
        self.surroundings = surroundings
        self.logger = logger
        audit = AuditLog(logger)
        self.metrics = metrics
        nextOffsetsCheck = surroundings.clock().uptime + settings.offsetsCheckInterval
    }

    /// Makes the coordinator of a shard.
    convenience init(_ shard: Shard) {
        let topic = TopicName.consumerOffsets
        self.init(
            eventLoop: shard.eventLoop,
            settings: shard.options.consumerGroups,
            surroundings: Surroundings(
                partitionCount: { [unowned shard] in
                    shard.shared.metadata.topic(topic).map { Int32(clamping: $0.partitions.count) }
                },
                partitionExists: { [unowned shard] topic, partition in
                    let info = shard.shared.metadata.topic(named: topic)
                    return info?.partition(PartitionID(partition)) != nil
                },
                stamp: { [unowned shard] name in
                    let metadata = shard.shared.metadata
                    return metadata.topic(named: name).map {
                        TopicStamp(id: $0.topicID, version: metadata.version)
                    }
                },
                isTopicDeleted: { [unowned shard] in
                    let metadata = shard.shared.metadata
                    return { topic in
                        metadata.version > 0 && metadata.version >= topic.version
                            && metadata.topic(topic.id) == nil
                    }
                },
                clock: { [unowned shard] in
                    CoordinatorTime(
                        uptime: .now(),
                        unixMilliseconds: shard.clusterTime,
                        retentionTime: shard.retentionTime
                    )
                },
                background: shard.background,
                modern: ModernGroupSurroundings(shard)
            ),
            logger: shard.logger
        )
    }

    /// Watches over sessions, rebalances and expired offsets.
    func tick() {
        for partition in partitions.values { partition.tick() }
        if ticksUntilCount > 0 { ticksUntilCount -= 1 } else { countGroups() }
        sweepCredit = min(sweepCredit, 0) + Self.sweptPerTick
        sweep()
        let now = surroundings.clock().uptime
        guard now >= nextOffsetsCheck else { return }
        nextOffsetsCheck = now + settings.offsetsCheckInterval
        for partition in partitions.values { partition.planSweep(expires: true) }
    }

    /// Counts groups and members; the more groups there are, the less often.
    private func countGroups() {
        let states = partitions.values.flatMap(\.states)
        metrics.show(states)
        let members = partitions.values.reduce(0) { $0 + $1.membersNotAlone }
        quickInterval = GroupTiming.quickInterval(forMembers: members)
        ticksUntilCount = states.count / Self.countedPerTick
    }

    private func sweep() {
        // In any order: a partition whose sweeps follow each other must not keep the others out.
        for partition in partitions.values.filter(\.hasSweep).shuffled() {
            while sweepCredit > 0, partition.hasSweep {
                let cost = partition.sweepGroup()
                sweepCredit -= cost
            }
        }
    }

    /// Makes the groups of one partition of `__consumer_offsets`.
    ///
    /// Called once when the replica is set up, before anything is replayed. `log` is held weakly.
    func makeOffsetsPartition(_ number: PartitionID, log: any OffsetsLog) -> OffsetsPartition {
        eventLoop.preconditionInEventLoop()
        let partition = OffsetsPartition(
            partition: number,
            log: log,
            settings: settings,
            metrics: metrics,
            isTopicDeleted: surroundings.isTopicDeleted,
            clock: surroundings.clock
        )
        partition.surroundings = surroundings.modern
        let logger = logger
        partition.loaded = {
            let groups = "\($0.store.groups.count) groups"
            BrokerLogLines.coordinating(groups, of: .consumerOffsets, $0, logger)
        }
        partition.lackedRoom = { BrokerLogLines.noRoom(forGroup: $1, in: $0, logger) }
        partition.removedLate = { BrokerLogLines.removed($0, fromGroup: $1, logger) }
        partition.wasTooLarge = { BrokerLogLines.tooLarge($1, members: $2, $0.settings, logger) }
        partitions[number] = partition
        return partition
    }

    /// Forgets what groups have committed for topics that were deleted.
    func topicsDeleted(_ topics: [String]) {
        eventLoop.preconditionInEventLoop()
        let names = Set(topics)
        for partition in partitions.values { partition.deleteOffsets(ofTopics: names) }
        sweep()
    }

    /// The partition that a group belongs to; `notCoordinator` if it is not hosted here.
    func partition(of group: String) -> Result<OffsetsPartition, KafkaError> {
        eventLoop.preconditionInEventLoop()
        // Texts of a record have 16-bit lengths.
        guard group.utf8.count <= Int(Int16.max) else { return .failure(.invalidGroupID) }
        guard let count = surroundings.partitionCount(), count > 0 else {
            return .failure(.coordinatorNotAvailable)
        }
        let number = PartitionID(coordinatorPartition(for: group, of: count))
        guard let partition = partitions[number] else { return .failure(.notCoordinator) }
        return partition.admits(group) ? .success(partition) : .failure(.invalidGroupID)
    }

    /// The same for requests of members: a group without a name can only keep offsets.
    func partition(ofMembersOf group: String) -> Result<OffsetsPartition, KafkaError> {
        group.isEmpty ? .failure(.invalidGroupID) : partition(of: group)
    }

    /// The first partition that is coordinated here and is full, or has refused a group lately.
    func partitionWithoutRoom(since time: TimeAmount) -> PartitionID? {
        let now = surroundings.clock().uptime
        return sortedPartitions.first { part in
            guard case .active = part.phase else { return false }
            return part.room.lastRefusal.map { now - $0 <= time } == true || part.isFull
        }?.partition
    }

    var sortedPartitions: [OffsetsPartition] {
        partitions.values.sorted { $0.partition < $1.partition }
    }

    func partitionExists(_ topic: String, _ partition: Int32) -> Bool {
        surroundings.partitionExists(topic, partition)
    }

    /// Runs `make` elsewhere if its answer has many elements.
    func answer<Response: Sendable>(
        _ count: Int,
        _ make: @escaping @Sendable () -> Response,
        _ answer: @escaping (Response) -> Void
    ) {
        guard count > LongRequests.itemsMax, let background = surroundings.background else {
            return answer(make())
        }
        background.make(make, then: answer)
    }

    /// The topic that has a name now.
    func stamp(of topic: String) -> TopicStamp? { surroundings.stamp(topic) }

    /// The topics as they are now.
    var topics: any TopicCatalog { surroundings.modern.topics() }

    var unixMilliseconds: Int64 { surroundings.clock().unixMilliseconds }

    /// An id for a new member: what it calls itself, and something unique.
    func freshMemberID(_ name: String) -> String {
        // Only ASCII: ids are hashed and compared in each rebalance, and other text can be slow.
        let start = String(decoding: name.utf8.prefix(64).filter { $0 < 0x80 }, as: UTF8.self)
        return "\(start)-\(UniqueID(using: &random))"
    }
}

extension ModernGroupSurroundings {
    fileprivate init(_ shard: Shard) {
        self.init(
            topics: { [unowned shard] in shard.shared.metadata },
            timing: { [unowned shard] in
                let configs = shard.shared.metadata.configs(ofGroup: $0)
                return GroupTiming(configs, $1, quickInterval: shard.coordinator.quickInterval)
            },
            // Threads of their own: costly groups and patterns must not hold up long requests.
            assigning: BackgroundWork(name: "assignments", eventLoop: shard.eventLoop),
            assigningTurns: WorkTurns(eventLoop: shard.eventLoop, underWayMax: 1),
            matching: BackgroundWork(name: "patterns", eventLoop: shard.eventLoop),
            matchingTurns: WorkTurns(eventLoop: shard.eventLoop, underWayMax: 1)
        )
    }
}

extension BrokerLogLines {
    static func noRoom(forGroup group: String, in partition: OffsetsPartition, _ logger: Logger) {
        let topic = TopicName.consumerOffsets.text
        let largest = partition.largestGroups(5).map { "\(quoted($0.id)) (\($0.bytes) bytes)" }
        logger.warning(
            """
            The groups of \(topic)-\(partition.partition) hold too much: new members or offsets of \
            group \(quoted(group)) are refused. There are \(partition.store.groups.count) \
            groups, of \(partition.settings.groupsMax) at most; the largest: \
            \(largest.joined(separator: ", ")). Delete groups that nobody needs, or raise \
            offsets_partition_memory_bytes
            """,
            metadata: ["MARTLET_TOPIC": "\(topic)", "MARTLET_PARTITION": "\(partition.partition)"]
        )
    }
}
