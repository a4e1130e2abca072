public import Model

/// A partition, its Raft group and its replicas.
public struct PartitionInfo: Codable, Equatable, Sendable {
    /// Its number in its topic.
    public var partition: PartitionID
    /// The id of its Raft group, which is never used again.
    public var group: RaftGroupID
    /// Every replica that is a member of the group or will be; without a reassignment the preferred
    /// leader comes first.
    ///
    /// - Invariant: never empty; one replica per broker, or two if one replaces the other.
    public var replicas: [ReplicaInfo]
    /// The incarnation of the next new replica.
    public var nextIncarnation: UInt32
    /// The reassignment that is in progress, if any.
    public var reassignment: Reassignment?
    /// Where it has begun again after all its copies were lost; nil if that has never happened.
    public var origin: PartitionOrigin?

    private enum CodingKeys: String, CodingKey {
        case partition
        case group
        case replicas
        case nextIncarnation = "next_incarnation"
        case reassignment
        case origin
    }
}

extension PartitionInfo {
    /// The replicas after the present reassignment, the preferred leader first.
    public var desired: [ReplicaInfo] {
        guard let reassignment else { return replicas }
        return reassignment.target.compactMap { replica($0) }
    }

    /// The replicas that the present reassignment adds.
    public var adding: [ReplicaInfo] {
        reassignment == nil ? [] : desired.filter(\.joins)
    }

    /// The replicas that the present reassignment removes.
    public var removing: [ReplicaInfo] {
        guard let reassignment else { return [] }
        return replicas.filter { !reassignment.target.contains($0.node) }
    }

    /// The replica that leads if nothing prevents it.
    public var preferredLeader: NodeID { desired[0].node }

    /// The replica with this node id.
    public func replica(_ node: NodeID) -> ReplicaInfo? { replicas.first { $0.node == node } }

    /// The replicas on `broker`: one, or two if one replaces the other.
    public func replicas(on broker: BrokerID) -> [ReplicaInfo] {
        replicas.filter { $0.broker == broker }
    }

    /// The brokers of all replicas, each once.
    public var brokers: [BrokerID] {
        var brokers: [BrokerID] = []
        for replica in replicas where !brokers.contains(replica.broker) {
            brokers.append(replica.broker)
        }
        return brokers
    }

    /// Whether a node was a replica of this partition and was removed.
    ///
    /// Node ids are never used again, so that this is certain.
    public func wasRemoved(_ node: NodeID) -> Bool {
        node.incarnation < nextIncarnation && replica(node) == nil
    }

    /// What is wrong with a partition from outside; nil if it is consistent.
    var inconsistency: String? {
        let nodes = replicas.map(\.node)
        guard !nodes.isEmpty, Set(nodes).count == nodes.count else { return "replicas" }
        // If an incarnation were used twice, two replicas would count as one. Half of all numbers
        // stay free, so that commands can never use them up.
        guard nodes.allSatisfy({ $0.incarnation < nextIncarnation }), nextIncarnation < .max / 2
        else { return "next incarnation" }
        if let target = reassignment?.target {
            guard !target.isEmpty, Set(target).count == target.count,
                target.allSatisfy({ nodes.contains($0) })
            else { return "target" }
        }
        let brokers = desired.map(\.broker)
        guard Set(brokers).count == brokers.count else { return "two replicas on one broker" }
        return nil
    }
}

/// One replica of a partition.
public struct ReplicaInfo: Equatable, Sendable {
    /// Its node id in the Raft group.
    public var node: NodeID
    /// Its data directory.
    public var directoryID: DirectoryID
    /// Whether its broker has ever started it; then it is never started with `join=false` again.
    public var isStarted: Bool
    /// Whether it joins an existing group, and is started with `join=true`.
    ///
    /// It is false again after the reassignment.
    public var joins: Bool

    init(node: NodeID, directoryID: DirectoryID, isStarted: Bool = false, joins: Bool = false) {
        self.node = node
        self.directoryID = directoryID
        self.isStarted = isStarted
        self.joins = joins
    }

    /// The broker that holds it.
    public var broker: BrokerID { node.broker }
}

extension ReplicaInfo: Codable {
    private enum CodingKeys: String, CodingKey {
        case node
        case directoryID = "directory_id"
        case isStarted = "started"
        case joins
    }

    /// Reads a replica; the field `joins` is absent in data of older releases.
    public init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: CodingKeys.self)
        node = try fields.decode(NodeID.self, forKey: .node)
        directoryID = try fields.decode(DirectoryID.self, forKey: .directoryID)
        isStarted = try fields.decode(Bool.self, forKey: .isStarted)
        joins = try fields.decodeIfPresent(Bool.self, forKey: .joins) ?? false
    }

    /// Writes a replica.
    public func encode(to encoder: any Encoder) throws {
        var fields = encoder.container(keyedBy: CodingKeys.self)
        try fields.encode(node, forKey: .node)
        try fields.encode(directoryID, forKey: .directoryID)
        try fields.encode(isStarted, forKey: .isStarted)
        if joins { try fields.encode(joins, forKey: .joins) }
    }
}
