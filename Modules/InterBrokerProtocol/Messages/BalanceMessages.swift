public import Model

/// Plans how replicas are spread, or begins or ends the decommissioning of a broker.
public struct ControllerBalanceClusterRequest: InterBrokerRequest {
    /// What is wanted.
    public enum Action: String, Codable, Sendable, CaseIterable {
        /// A plan that spreads replicas and preferred leaders evenly.
        case planReplicas
        /// A plan that changes only preferred leaders.
        case planLeaders
        /// What is still on a broker, and where it could go; changes nothing.
        case planDecommission
        /// Move everything away from a broker, and then remove it.
        case decommission
        /// Let a broker have replicas again.
        case recommission
    }

    /// The answer to this request.
    public typealias Response = ControllerBalanceClusterResponse

    /// The number before the frame.
    public static let type = InterBrokerRequestType.balanceCluster

    /// What is wanted.
    public var action: Action
    /// The broker to decommission; nil for plans of the whole cluster.
    public var brokerID: BrokerID?
    /// How many moves are planned at most.
    public var movesMax: Int

    /// Makes a value from its fields.
    public init(_ action: Action, broker: BrokerID? = nil, movesMax: Int) {
        self.action = action
        self.brokerID = broker
        self.movesMax = movesMax
    }

    private enum CodingKeys: String, CodingKey {
        case action
        case brokerID = "broker_id"
        case movesMax = "moves_max"
    }
}

/// A plan, and what the cluster knows of the broker that was named.
public struct ControllerBalanceClusterResponse: Codable, Equatable, Sendable {
    /// Kafka's error code; 0 if it was done.
    public var errorCode: Int16
    /// A sentence for people.
    public var message: String
    /// The first moves of the plan.
    public var moves: [PlannedMove]
    /// The number of all its moves.
    public var moveCount: Int
    /// The first partitions that cannot leave the broker.
    public var blocked: [BlockedPartition]
    /// The number of all of them.
    public var blockedCount: Int
    /// The brokers of the cluster that are decommissioned; not those that are removed already.
    public var leavingBrokers: [BrokerID]
    /// How many replicas the broker has; if it is online, also those that it still has to delete.
    public var replicaCount: Int
    /// Whether the cluster has the broker; one that was decommissioned is removed when it stops.
    public var isKnown: Bool

    /// Makes a value from its fields.
    public init(
        errorCode: Int16 = 0,
        message: String = "",
        moves: [PlannedMove] = [],
        moveCount: Int = 0,
        blocked: [BlockedPartition] = [],
        blockedCount: Int = 0,
        leavingBrokers: [BrokerID] = [],
        replicaCount: Int = 0,
        isKnown: Bool = false
    ) {
        self.errorCode = errorCode
        self.message = message
        self.moves = moves
        self.moveCount = moveCount
        self.blocked = blocked
        self.blockedCount = blockedCount
        self.leavingBrokers = leavingBrokers
        self.replicaCount = replicaCount
        self.isKnown = isKnown
    }

    private enum CodingKeys: String, CodingKey {
        case errorCode = "error_code"
        case message
        case moves
        case moveCount = "move_count"
        case blocked
        case blockedCount = "blocked_count"
        case leavingBrokers = "leaving_brokers"
        case replicaCount = "replica_count"
        case isKnown = "known"
    }
}

/// A partition that is to get other brokers, or another preferred leader.
public struct PlannedMove: Codable, Equatable, Sendable {
    /// The topic's name.
    public var topicName: String
    /// The partition's number.
    public var partitionID: PartitionID
    /// The present brokers, the preferred leader first.
    public var replicas: [BrokerID]
    /// The planned brokers, the preferred leader first.
    public var target: [BrokerID]

    /// Makes a value from its fields.
    public init(
        topicName: String,
        partitionID: PartitionID,
        replicas: [BrokerID],
        target: [BrokerID]
    ) {
        self.topicName = topicName
        self.partitionID = partitionID
        self.replicas = replicas
        self.target = target
    }

    private enum CodingKeys: String, CodingKey {
        case topicName = "topic_name"
        case partitionID = "partition_id"
        case replicas
        case target
    }
}

/// A partition that cannot leave a broker.
public struct BlockedPartition: Codable, Equatable, Sendable {
    /// The topic's name.
    public var topicName: String
    /// The partition's number.
    public var partitionID: PartitionID
    /// Why not, and what helps.
    public var reason: String

    /// Makes a value from its fields.
    public init(topicName: String, partitionID: PartitionID, reason: String) {
        self.topicName = topicName
        self.partitionID = partitionID
        self.reason = reason
    }

    private enum CodingKeys: String, CodingKey {
        case topicName = "topic_name"
        case partitionID = "partition_id"
        case reason
    }
}
