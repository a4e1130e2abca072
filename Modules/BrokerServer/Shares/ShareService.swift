import InterBroker
import Logging
import Metadata
import Model
import NIOCore
import RaftLog
import Telemetry

/// Names a fetch of a share group among those of all shards.
struct ShareFetchID: Hashable, Sendable {
    /// The shard of its connection.
    let shard: Int
    let number: UInt64
}

/// What one shard keeps for share groups: the partitions that it leads for them, and the sessions
/// and fetches of its clients.
///
/// - Thread: the shard's event loop.
final class ShareService {
    /// The partitions here that share groups read, as long as they are led here.
    var leaders: [RaftGroupID: ShareLeader] = [:]
    /// By their connections.
    var sessions: [ObjectIdentifier: ShareSession] = [:]
    /// The fetches of this shard's clients that are under way, by number.
    var fetches: [UInt64: PendingShareFetch] = [:]
    /// Tells Unix milliseconds.
    var unixClock: () -> Int64
    /// Tells the milliseconds of the event loop's clock.
    var uptimeClock: () -> Int64
    /// Whether long work is done on another thread; a simulation has only one.
    var usesThreads = true
    /// Asks the coordinators of groups whether these are in use; nil where there are none.
    var askCoordinators: (([String], @escaping ([ShareGroupStanding]) -> Void) -> Void)?
    /// Asks a group's coordinator whether a partition was added to a topic that the group had
    /// already.
    ///
    /// Nil where there are no coordinators. The answer is nil if it cannot tell now.
    var askWhetherAdded: ((RaftGroupID, String, @escaping (Bool?) -> Void) -> Void)?
    /// The groups that make dead letters, and those that wait to do so.
    let letterTurns = LetterTurns()
    private(set) weak var shard: Shard?
    private let eventLoop: any EventLoop
    private let logger: Logger
    private let counters: [ShareEvent: CounterMetric]
    /// With which of `leaders` the next tick begins: the last one that had credit.
    private var firstPlace = 0
    /// How many ticks pass before all partitions offer records again.
    private var ticksUntilOffer = 0
    private var nextFetch: UInt64 = 0
    private var unheardEnd = Int64.max
    private var lines = LineBudget<Line>()
    /// The uptime until which nothing more is logged of a group's dead letters.
    private var quietUntil: [String: Int64] = [:]

    /// The pause between two lines about the dead letters of one group; milliseconds.
    private static let linePause: Int64 = 600_000

    /// What the ends of locks may cost in one tick: about 2,000 groups.
    ///
    /// Each of 200 groups may hold locks in every partition, and after a start they end together.
    private static let expiryCredit = 20_000

    /// So many groups of partitions are offered records for each tick, on average.
    ///
    /// New records are offered at once; mostly it is the end of a pause that waits for a tick.
    static let offeredPerTick = 5_000

    private enum Line { case tooManyGroups, freedPlaces, deadLetters, earlyBeginning }

    init(_ shard: Shard) {
        (self.shard, eventLoop, logger) = (shard, shard.eventLoop, shard.logger)
        unixClock = { [weak shard] in shard?.clusterTime ?? 0 }
        uptimeClock = { [eventLoop] in Int64(eventLoop.now.uptimeNanoseconds / 1_000_000) }
        counters = Dictionary(
            uniqueKeysWithValues: ShareEvent.allCases.map {
                ($0, shard.metrics.registry.counter(.shareRecords, ["event": $0.rawValue]))
            }
        )
    }

    var now: ShareTime { ShareTime(uptime: uptimeClock(), unix: unixClock()) }

    /// The rules of a group for a topic, as the settings are now.
    func rules(of group: String, in topic: String?) -> ShareRules {
        guard let metadata = shard?.shared.metadata else { return ShareRules(GroupSettings()) }
        let configs = topic.flatMap { metadata.configs(ofTopic: $0) }
        var rules = ShareRules(metadata.groupSettings(of: group), topic: configs)
        rules.mayBeOld = shard?.doubtsSettings == true
        return rules
    }

    /// Does the regular work; called ten times a second.
    func tick() {
        letterTurns.tick()
        guard !leaders.isEmpty else { return }
        let now = now
        var credit = Self.expiryCredit
        let (all, first) = (Array(leaders.values), firstPlace)
        let offers = ticksUntilOffer == 0
        if offers {
            ticksUntilOffer = all.reduce(0) { $0 + $1.offerCount } / Self.offeredPerTick
        } else {
            ticksUntilOffer -= 1
        }
        for step in all.indices {
            let place = (first + step) % all.count
            if credit > 0 { firstPlace = place }
            credit -= all[place].tick(now, credit: credit, offers: offers)
        }
    }

    /// Makes something that may take long on another thread, and hands it over here.
    func makeElsewhere<Value: Sendable>(
        _ make: @escaping @Sendable () -> Value,
        then take: @escaping (Value) -> Void
    ) {
        if usesThreads, let shard { shard.background.make(make, then: take) } else { take(make()) }
    }

    /// Counts what has happened to records.
    func count(_ counts: [ShareEvent: Int64]) {
        for (event, count) in counts { counters[event]?.add(Int(clamping: count)) }
    }

    /// A name for the next fetch of a client here.
    func makeFetchID() -> ShareFetchID {
        nextFetch += 1
        return ShareFetchID(shard: shard?.others.number ?? 0, number: nextFetch)
    }

    /// The end of a lock of which its member has not heard yet; each time another one.
    func makeUnheardEnd() -> Int64 {
        unheardEnd -= 1
        return unheardEnd
    }

    /// Has a fetch look again, after what is being done now.
    func wake(_ fetch: ShareFetchID) {
        guard let others = shard?.others else { return }
        guard fetch.shard == others.number else {
            let wake = ShardMessage.work { $0.shard.shares.fetches[fetch.number]?.wake() }
            return others.send(wake, to: fetch.shard)
        }
        let bound = NIOLoopBound(self, eventLoop: eventLoop)
        eventLoop.execute { bound.value.fetches[fetch.number]?.wake() }
    }
}

// MARK: Log lines

extension ShareService {
    func tellOfTooManyGroups(_ group: String, in partition: Partition) {
        let trouble = Trouble.shareGroups(topic: partition.topic, partition: partition.id)
        shard?.shared.limits.troubles.note(trouble)
        guard let unlogged = lines.take(.tooManyGroups) else { return }
        BrokerLogLines.shareGroupRefused(group, partition, unlogged, logger)
    }

    func tellOfFreed(_ groups: [String], _ areUnknown: Bool, in partition: Partition) {
        guard let unlogged = lines.take(.freedPlaces) else { return }
        BrokerLogLines.shareGroupsForgotten(groups, areUnknown, partition, unlogged, logger)
    }

    func tellOfEarlyBeginning(of group: String, in partition: Partition) {
        guard let unlogged = lines.take(.earlyBeginning) else { return }
        BrokerLogLines.shareGroupBeginsEarly(group, partition, unlogged, logger)
    }

    func tellOfDeadLetters(of group: String, in partition: Partition, _ reason: String) {
        count([.deadLetterFailed: 1])
        let now = now.uptime
        guard quietUntil[group] ?? .min <= now, let unlogged = lines.take(.deadLetters) else {
            return
        }
        quietUntil = quietUntil.filter { $0.value > now }
        quietUntil[group] = now + Self.linePause
        BrokerLogLines.shareDeadLettersWait(group, partition, reason, unlogged, logger)
    }
}

extension BrokerLogLines {
    fileprivate static func shareGroupRefused(
        _ group: String,
        _ partition: Partition,
        _ unlogged: Int,
        _ logger: Logger
    ) {
        let names = partition.shares.groups.keys.shuffled().prefix(20).sorted()
        logger.warning(
            """
            Share group \(group.debugDescription) gets nothing of \
            \(partition.topic)-\(partition.id): \(ShareLeader.tooManyGroups). Among them are \
            \(names.map(\.debugDescription).joined(separator: ", "))\(more(unlogged))
            """,
            metadata: [
                "MARTLET_TOPIC": "\(partition.topic)", "MARTLET_PARTITION": "\(partition.id)",
            ]
        )
    }

    fileprivate static func shareGroupBeginsEarly(
        _ group: String,
        _ partition: Partition,
        _ unlogged: Int,
        _ logger: Logger
    ) {
        logger.warning(
            """
            Share group \(group.debugDescription) begins at the first record of \
            \(partition.topic)-\(partition.id), whatever its share.auto.offset.reset says: the \
            partition has once lost data, perhaps with the group's place. martlet group reset \
            moves the group\(more(unlogged))
            """,
            metadata: [
                "MARTLET_TOPIC": "\(partition.topic)", "MARTLET_PARTITION": "\(partition.id)",
            ]
        )
    }

    fileprivate static func shareGroupsForgotten(
        _ groups: [String],
        _ areUnknown: Bool,
        _ partition: Partition,
        _ unlogged: Int,
        _ logger: Logger
    ) {
        let names = groups.prefix(20).map(\.debugDescription).joined(separator: ", ")
        let others = groups.count > 20 ? " and \(groups.count - 20) more" : ""
        let reason =
            areUnknown
            ? "no coordinator knows of them" : "without members for offsets_retention_minutes"
        logger.notice(
            """
            \(partition.topic)-\(partition.id) makes room for another share group, and forgets the \
            offsets of \(names)\(others): \(reason)\(more(unlogged))
            """,
            metadata: [
                "MARTLET_TOPIC": "\(partition.topic)", "MARTLET_PARTITION": "\(partition.id)",
            ]
        )
    }

    fileprivate static func shareDeadLettersWait(
        _ group: String,
        _ partition: Partition,
        _ reason: String,
        _ unlogged: Int,
        _ logger: Logger
    ) {
        logger.warning(
            """
            Dead letters of share group \(group.debugDescription) from \
            \(partition.topic)-\(partition.id) are not written yet, and are tried again: \
            \(reason)\(more(unlogged))
            """,
            metadata: [
                "MARTLET_TOPIC": "\(partition.topic)", "MARTLET_PARTITION": "\(partition.id)",
            ]
        )
    }
}
