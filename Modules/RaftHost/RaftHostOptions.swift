public import NIOCore

/// How a manager drives its groups.
public struct RaftHostOptions: Sendable {
    /// The time between two ticks of every group; 100 ms.
    public var tick: TimeAmount = .milliseconds(100)
    /// An election begins after this many to twice as many less one ticks without a leader; 10.
    public var electionTicks = 10
    /// The leader beats every so many ticks; 1.
    public var heartbeatTicks = 1
    /// A message carries at most so many bytes of entries, but always one entry; 1 MiB.
    public var messageBytesMax = 1 << 20
    /// A leader sends at most so many unanswered messages with entries to one replica; 64.
    public var inflightMessagesMax = 64
    /// A leader sends at most about so many unanswered bytes to one replica; 8 MiB.
    public var inflightBytesMax = 8 << 20
    /// All leaders together send at most about so many unanswered bytes to one daemon; 64 MiB.
    ///
    /// Each shard has an equal part, which its groups share. Each group may send one entry more.
    public var peerInflightBytesMax = 64 << 20
    /// A leader refuses proposals while so many bytes are uncommitted; 64 MiB.
    public var uncommittedBytesMax = 64 << 20
    /// A snapshot is taken after so many applied entries, if the state machine gives one; 10,000.
    public var snapshotEntries: UInt64 = 10_000
    /// A snapshot of which nothing is heard for so many ticks is sent again; 300.
    public var snapshotTicksMax = 300
    /// A group that keeps records saves its state after so many applied entries, too, so that a
    /// start has few to read; 1,000.
    public var stateEntries: UInt64 = 1_000
    /// The same after entries of so many bytes; 2 MiB.
    public var stateEntryBytes: UInt64 = 2 << 20
    /// At least so many ticks lie between two such states; 10.
    ///
    /// Each has the entries before it written to their segment at once.
    public var stateTicks: UInt64 = 10
    /// So many states are read and sent at a time for replicas that lack a log's beginning; 16.
    ///
    /// Beyond that, each shard sends one to a daemon for which it has none under way.
    public var snapshotsMax = 16
    /// Replicas that lag far behind are sent so many bytes in a second, all together; 64 MiB.
    ///
    /// Entries that are still in memory are not counted. A group that has no majority without such
    /// a replica does not wait for this budget, except for the records before a cleaned log.
    public var catchUpBytesPerSecond = 64 << 20
    /// Whether such replicas are sent less while commits take longer than usual; false.
    ///
    /// What happens then depends on the real time, which a simulation must not.
    public var sparesProducers = false

    var catchUpBytesPerTick: Int {
        let ticks = max(1, 1_000_000_000 / max(1, tick.nanoseconds))
        return catchUpBytesPerSecond / Int(ticks)
    }

    /// The defaults.
    public init() {}
}
