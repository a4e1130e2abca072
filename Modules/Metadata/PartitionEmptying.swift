public import Model

/// Where the log of a partition begins that has lost all its copies.
public struct PartitionOrigin: Codable, Equatable, Sendable {
    /// The offset of its first record.
    public var offset: Offset
    /// A term after all that it had before: clients believe no leader of an earlier one.
    public var term: Term

    /// Joins the two.
    public init(offset: Offset, term: Term) {
        self.offset = offset
        self.term = term
    }
}

/// A new, empty beginning for a partition whose copies are all lost.
public struct PartitionEmptying: Codable, Equatable, Sendable {
    /// The partition's group.
    public var group: RaftGroupID
    /// Its replicas, in their order; nothing happens if it has others by now.
    public var lost: [NodeID]
    /// The sessions of their brokers; nothing happens if one has registered again, since it may
    /// have brought a copy back.
    public var runs: [BrokerRun]
    /// The brokers of the new replicas, the preferred leader first.
    public var brokers: [BrokerID]
    /// Where their logs begin.
    public var origin: PartitionOrigin

    /// Describes it for the replicas and sessions that the metadata have now.
    public init(
        of info: PartitionInfo,
        in metadata: ClusterMetadata,
        brokers: [BrokerID],
        origin: PartitionOrigin
    ) {
        group = info.group
        lost = info.replicas.map(\.node)
        runs = info.brokers.compactMap { metadata.broker($0) }.map { BrokerRun($0) }
        self.brokers = brokers
        self.origin = origin
    }
}
