/// A group in a list.
public struct GroupSummary: Encodable, Equatable, Sendable {
    /// Its name.
    public var name: String
    /// `classic`, `consumer` or `share`.
    public var kind: String
    /// Kafka's word for where it stands: `Stable`, `Empty`, ...
    public var state: String
    /// The broker that coordinates it.
    public var coordinator: Int32
    /// How many members it has.
    public var members: Int?
    /// The first 10 topics that it reads, by name.
    public var topics: [String] = []
    /// How many records it has still to read; nil also while one of its partitions has no leader.
    public var lag: Int64?
    /// A sentence if it misses records: retention deletes unread ones, or it is beyond an end.
    public var warning: String?
}

/// One group.
public struct GroupDetail: Encodable, Equatable, Sendable {
    /// What a list says of it.
    public var summary: GroupSummary
    /// Its first 200 members.
    public var members: [MemberDetail] = []
    /// The partitions that it reads or has offsets for, by topic and number.
    public var partitions: Listing<GroupPartition>
}

/// A member of a group.
public struct MemberDetail: Encodable, Equatable, Sendable {
    /// Partitions of one topic that a member reads.
    public struct Holding: Encodable, Equatable, Sendable {
        /// The topic.
        public var topic: String
        /// The partitions, such as `0-4,7`.
        public var partitions: String
    }

    /// The identity that the coordinator gave it.
    public var id: String
    /// Its `group.instance.id`.
    public var instanceID: String?
    /// What the client calls itself.
    public var clientID: String
    /// Where it is.
    public var host: String
    /// What it reads; of many topics the first 20.
    public var holds: [Holding]
    /// How many partitions it reads.
    public var partitionCount: Int
}

/// Where a group stands in one partition.
public struct GroupPartition: Encodable, Equatable, Sendable {
    /// The topic.
    public var topic: String
    /// The partition's number.
    public var partition: Int32
    /// The next offset that the group wants; nil if it has committed none.
    public var committed: Int64?
    /// The first offset that is kept.
    public var logStart: Int64?
    /// The offset after the last record.
    public var highWatermark: Int64?
    /// How many records it has still to read.
    public var lag: Int64?
    /// How many offsets were deleted before the group has read them.
    public var missed: Int64 = 0
    /// The ``MemberDetail/id`` of who reads it; of several the first.
    public var member: String?
}
