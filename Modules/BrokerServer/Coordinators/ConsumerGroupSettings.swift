public import NIOCore

/// The times and limits of consumer groups, with Kafka's names and defaults.
public struct ConsumerGroupSettings: Sendable {
    /// Shortest session timeout that a member may ask for; `group.min.session.timeout.ms`, 6 s.
    public var sessionTimeoutMin: TimeAmount = .seconds(6)
    /// Longest session timeout that a member may ask for; `group.max.session.timeout.ms`, 30 min.
    public var sessionTimeoutMax: TimeAmount = .minutes(30)
    /// How long the first join of an empty group waits for others;
    /// `group.initial.rebalance.delay.ms`, 3 s.
    public var initialRebalanceDelay: TimeAmount = .seconds(3)
    /// How long a new member may wait for its first generation without a sign of life; 5 min.
    public var newMemberTimeout: TimeAmount = .minutes(5)
    /// Members of one group, pending ones counted apart; `group.max.size`, 10,000.
    ///
    /// Kafka has no limit of its own there; `groupBytesMax` is usually reached before this one.
    public var membersMax = ConsumerGroupSettings.membersLimit
    /// More than this ``membersMax`` cannot be: a SyncGroup names all members.
    static let membersLimit = 10_000
    /// Protocols that a member may offer; clients know two or three.
    public var protocolsMax = 16
    /// Bytes of the record of one group; 1 MiB less a batch's headers.
    ///
    /// It holds identities, assignments and one protocol of each member. All protocols count
    /// against ``partitionBytesMax``.
    public var groupBytesMax = 1_000_000
    /// Groups with members, or once stored, of one partition of `__consumer_offsets`; 10,000.
    public var groupsMax = 10_000
    /// Bytes of the members and offsets of all groups of one partition of `__consumer_offsets`;
    /// 32 MiB.
    ///
    /// Groups that are stored have a reserve of as much again.
    public var partitionBytesMax = 32 << 20
    /// Offsets of one group; 100,000.
    public var groupOffsetsMax = 100_000
    /// Bytes of one batch of records, more only for a single one; 1 MiB less its headers.
    public var batchBytesMax = 1_000_000
    /// Bytes that the records of one OffsetCommit take; 16 MB, which 100,000 offsets need.
    ///
    /// Each record names its group and topic, so that a small request can ask for a lot.
    public var commitBytesMax = 16_000_000
    /// Bytes of the note that comes with a committed offset; `offset.metadata.max.bytes`, 4096.
    public var offsetMetadataBytesMax = 4_096
    /// Requests of one partition of `__consumer_offsets` that wait at the same time; 20,000.
    public var parkedRequestsMax = 20_000
    /// How long the offsets of an empty group are kept; `offsets.retention.minutes`, 7 days.
    public var offsetsRetention: TimeAmount = .hours(7 * 24)
    /// How often groups are looked through for expired offsets; 10 min.
    public var offsetsCheckInterval: TimeAmount = .minutes(10)
    /// Groups of one partition that a tick changes for a deadline; the others wait for the next.
    static let timeoutsPerTick = 100
    /// Groups of one partition that are searched for deadlines in each tick, on average.
    static let searchedPerTick = 1_000
    /// Bytes of the ids of a member, its instance and its rack where the coordinator assigns.
    static let nameBytesMax = 1_024
    /// Bytes of identities and subscriptions of a group that the coordinator assigns; 4 MB.
    var modernGroupBytesMax = 4_000_000
    /// The shortest time between two changes of the targets of such a group; 500 ms.
    ///
    /// When a member leaves it is `shortHeartbeatInterval` at most.
    var assignmentInterval: TimeAmount = .milliseconds(500)
    /// Partitions and subscriptions that are assigned on the event loop; more on a thread.
    var assignmentSizeMax = 500
    /// The time between heartbeats of a member whose partitions are about to change; 100 ms.
    var shortHeartbeatInterval: TimeAmount = .milliseconds(100)
    /// How long a new member's free partitions wait for those that others still hold; 400 ms.
    var gatheringTime: TimeAmount = .milliseconds(400)
    /// Different patterns that the members of one group may subscribe with; 100.
    var patternsMax = 100
    /// Bytes of a pattern that is not ASCII; no topic's name has such characters.
    static let nonASCIIPatternBytesMax = 255
    /// Processor time for comparing one pattern with all topics; 2 s.
    var patternTimeMax: TimeAmount = .seconds(2)
    /// Topics that a pattern may match, and that the members of a group may name; 10,000.
    var groupTopicsMax = 10_000
    /// Topics that the patterns of a group may match, counted for each member; 4,000,000.
    var matchesMax = 4_000_000
    /// The defaults.
    public init() {}
}

/// An instant as both clocks show it: one for deadlines, one for records.
struct CoordinatorTime: Equatable, Sendable {
    /// Monotonic; every deadline is on this clock.
    let uptime: NIODeadline
    /// Milliseconds since 1970; goes into records only.
    let unixMilliseconds: Int64
    /// The time by which offsets grow old, in the same unit; nil while none does.
    let retentionTime: Int64?

    /// An instant at which no other clock has to agree that something is old.
    init(uptime: NIODeadline, unixMilliseconds: Int64) {
        self.init(
            uptime: uptime,
            unixMilliseconds: unixMilliseconds,
            retentionTime: unixMilliseconds
        )
    }

    init(uptime: NIODeadline, unixMilliseconds: Int64, retentionTime: Int64?) {
        self.uptime = uptime
        self.unixMilliseconds = unixMilliseconds
        self.retentionTime = retentionTime
    }
}
