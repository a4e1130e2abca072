/// A topic in a list.
public struct TopicSummary: Encodable, Equatable, Sendable {
    /// Its name.
    public var name: String
    /// Whether it belongs to the cluster itself.
    public var isInternal: Bool
    /// How many partitions it has.
    public var partitions: Int
    /// How many replicas the partition with the fewest has.
    public var replicas: Int
    /// How many partitions have a leader, and a replica that is neither in sync nor new in a move.
    public var underReplicated: Int
    /// How many partitions have no leader.
    public var withoutLeader: Int
    /// The bytes of its records, each counted once.
    public var bytes: Int64?
    /// What is written to it and read from it now.
    public var rates: Rates?
    /// Bytes produced in a second over the last minute, in steps of 2 s; the oldest first.
    public var recentBytesIn: [Double?] = []
}

/// One topic.
public struct TopicDetail: Encodable, Equatable, Sendable {
    /// What a list says of it.
    public var summary: TopicSummary
    /// What becomes of old records, in a sentence.
    public var retention: String?
    /// Its settings by name; empty if the user may not see them.
    public var settings: [TopicSetting] = []
    /// Its partitions by number.
    public var partitions: Listing<PartitionDetail>
    /// The groups that read it, the one with the most lag first; at most 20.
    public var groups: [GroupSummary] = []
}

/// A setting of a topic.
public struct TopicSetting: Encodable, Equatable, Sendable {
    /// Its name.
    public var name: String
    /// Its value, as Kafka's tools show it.
    public var value: String?
    /// The value with a unit, such as `7 days`; nil if the value is plain as it is.
    public var readableValue: String?
    /// Whether nobody has set it for this topic.
    public var isDefault: Bool
    /// What the setting does.
    public var meaning: String?
}

/// One partition, with the offsets that make a picture of its log.
public struct PartitionDetail: Encodable, Equatable, Sendable {
    /// Its number.
    public var id: Int32
    /// The broker that leads it; nil if none does.
    public var leader: Int32?
    /// The brokers that hold a replica, the preferred leader first.
    public var replicas: [Int32]
    /// Those that are in sync.
    public var inSync: [Int32]
    /// The first offset that is kept; what lies before it is trimmed.
    public var logStart: Int64?
    /// The offset up to which readers of committed records get.
    public var lastStable: Int64?
    /// The offset after the last record.
    public var highWatermark: Int64?
    /// The bytes of its records.
    public var bytes: Int64?
    /// Where the topic's ``TopicDetail/groups`` stand.
    public var positions: [GroupPosition] = []
}

/// Where a group stands in a partition.
public struct GroupPosition: Encodable, Equatable, Sendable {
    /// The group.
    public var group: String
    /// The next offset that it wants.
    public var offset: Int64
}
