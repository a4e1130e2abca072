/// Which of a process's shards a Raft group belongs to.
///
/// A shard is one event loop with all that belongs to it. A group stays on its shard for as long as
/// the process runs. Files on disk know nothing of shards: the next start may have another number.
public struct ShardMap: Equatable, Sendable {
    /// One shard, to which every group belongs.
    public static let single = ShardMap(count: 1)
    /// The largest number of shards.
    ///
    /// Each shard sends heartbeats of its own, and a daemon of release 0.5 answers only the last
    /// ten that have come from another daemon since its last tick.
    public static let countMax = 8

    /// How many shards there are.
    public let count: Int

    /// Describes so many shards, from 1 to ``countMax``.
    public init(count: Int) {
        precondition(1...Self.countMax ~= count, "there cannot be \(count) shards")
        self.count = count
    }

    /// The shard of a group, counted from 0.
    ///
    /// With three brokers and three shards, all that a broker leads of a topic is on one shard.
    /// A hash would spread it, but then each request needs more shards.
    public func shard(of group: RaftGroupID) -> Int {
        // The usual case needs no division.
        count == 1 ? 0 : Int(group.rawValue % UInt64(count))
    }
}
