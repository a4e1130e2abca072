public import Model

/// Asks a broker what its replica of a group holds, or lets the replica continue alone.
public struct RecoverReplicaRequest: InterBrokerRequest {
    /// The answer to this request.
    public typealias Response = RecoverReplicaResponse

    /// The number before the frame.
    public static let type = InterBrokerRequestType.recoverReplica

    /// The group.
    public var group: RaftGroupID
    /// The replica that is meant.
    public var node: NodeID
    /// The newest known term of the group, if the replica is to continue without the other members;
    /// nil only asks what it holds.
    public var continueAfter: Term?
    /// Whether the replica is to verify its records; the request is repeated until that is done.
    ///
    /// False, unlike nil, also accepts a suspect replica that can be salvaged.
    public var verifies: Bool?

    /// Makes a value from its fields.
    public init(group: RaftGroupID, node: NodeID, continueAfter: Term? = nil, verifies: Bool? = nil)
    {
        self.group = group
        self.node = node
        self.continueAfter = continueAfter
        self.verifies = verifies
    }

    private enum CodingKeys: String, CodingKey {
        case group
        case node
        case continueAfter = "continue_after"
        case verifies
    }
}

extension Refusal {
    /// The answer about a replica that a broker does not have.
    public static let replicaNotRunning = Refusal("not running")
    /// The answer about a replica that was stopped and has kept its data.
    public static let replicaStopped = Refusal("only stopped", message: "restart this broker")
    /// The answer about a replica that lies on disk, but was replaced or given up.
    public static let replicaIdle = Refusal("has an unused copy", message: "a recovery deletes it")
    /// The answer about a replica that takes no part in its group any more.
    public static let replicaDamaged = Refusal("the replica is damaged")
}

/// What a replica holds.
public struct RecoverReplicaResponse: Codable, Equatable, Sendable {
    /// The newest term that it has seen.
    public var term: Term
    /// The term of its last entry.
    public var lastTerm: Term
    /// Its last entry.
    public var lastIndex: LogIndex
    /// The offset after its last record.
    public var endOffset: Offset
    /// The offset after the last record that it knows to be committed.
    ///
    /// A suspect replica names its first hole, or else its end.
    public var highWatermark: Offset
    /// Whether it leads or hears a leader.
    public var hasLeader: Bool
    /// Whether it votes, as far as it knows; nil from older releases.
    public var isVoter: Bool?
    /// The voters that it knows; nil from older releases.
    ///
    /// While members change jointly there are two lists, and a leader needs a majority of each.
    public var voterLists: [[NodeID]]?
    /// Whether its committed records were read, and are whole; nil unless that was asked for, and
    /// from older releases.
    ///
    /// A suspect replica always says false.
    public var isVerified: Bool?
    /// The voters, if it leads a move in which they cannot change until a broker is back.
    ///
    /// Nil otherwise, and from older releases.
    public var steadyVoters: [NodeID]?

    /// Makes a value from its fields.
    public init(
        term: Term,
        lastTerm: Term,
        lastIndex: LogIndex,
        endOffset: Offset,
        highWatermark: Offset,
        hasLeader: Bool,
        isVoter: Bool? = nil,
        voterLists: [[NodeID]]? = nil
    ) {
        self.term = term
        self.lastTerm = lastTerm
        self.lastIndex = lastIndex
        self.endOffset = endOffset
        self.highWatermark = highWatermark
        self.hasLeader = hasLeader
        self.isVoter = isVoter
        self.voterLists = voterLists
    }

    private enum CodingKeys: String, CodingKey {
        case term
        case lastTerm = "last_term"
        case lastIndex = "last_index"
        case endOffset = "end_offset"
        case highWatermark = "high_watermark"
        case hasLeader = "has_leader"
        case isVoter = "is_voter"
        case voterLists = "voter_lists"
        case isVerified = "is_verified"
        case steadyVoters = "steady_voters"
    }
}

/// Asks what the copies of a partition hold, or starts it again from the best of them when most
/// copies are lost.
public struct RecoverPartitionRequest: InterBrokerRequest {
    /// The answer to this request.
    public typealias Response = RecoverPartitionResponse

    /// The number before the frame.
    public static let type = InterBrokerRequestType.recoverPartition

    /// The topic's name.
    public var topicName: String
    /// The partition's number in its topic.
    public var partitionID: PartitionID
    /// Whether to start it again; if not, the copies are only examined.
    public var recovers: Bool
    /// The offset at which it is to begin again without records, since no copy is left; else nil.
    ///
    /// `recovers` is false then, so that a controller of an older release changes nothing.
    public var emptyAt: Offset?
    /// Whether the best copy has to be verified first, if others are left that could repair it.
    public var verifies: Bool?

    /// Makes a value from its fields.
    public init(
        topicName: String,
        partitionID: PartitionID,
        recovers: Bool,
        emptyAt: Offset? = nil,
        verifies: Bool? = nil
    ) {
        self.topicName = topicName
        self.partitionID = partitionID
        self.recovers = recovers
        self.emptyAt = emptyAt
        self.verifies = verifies
    }

    private enum CodingKeys: String, CodingKey {
        case topicName = "topic_name"
        case partitionID = "partition_id"
        case recovers
        case emptyAt = "empty_at"
        case verifies
    }
}

/// What the copies of a partition hold, and whether it was started again.
public struct RecoverPartitionResponse: Codable, Equatable, Sendable {
    /// Kafka's error code; 0 if what was asked for is done.
    public var errorCode: Int16
    /// A sentence for people.
    public var message: String
    /// All copies, in the order of the partition's replicas.
    public var copies: [PartitionCopy]

    /// Makes a value from its fields.
    public init(errorCode: Int16 = 0, message: String = "", copies: [PartitionCopy] = []) {
        self.errorCode = errorCode
        self.message = message
        self.copies = copies
    }

    private enum CodingKeys: String, CodingKey {
        case errorCode = "error_code"
        case message
        case copies
    }
}

/// A copy of a partition.
public struct PartitionCopy: Codable, Equatable, Sendable {
    /// The replica.
    public var node: NodeID
    /// What it holds; nil if its broker does not answer or refuses.
    public var state: RecoverReplicaResponse?
    /// Why its broker refuses, for example because the replica is damaged; nil if it does not
    /// refuse.
    public var refusal: String?

    /// Makes a value from its fields.
    public init(node: NodeID, state: RecoverReplicaResponse? = nil, refusal: String? = nil) {
        self.node = node
        self.state = state
        self.refusal = refusal
    }

    private enum CodingKeys: String, CodingKey {
        case node
        case state
        case refusal
    }
}

/// Lets another daemon take a broker's number.
public struct ReleaseBrokerRequest: InterBrokerRequest {
    /// The answer to this request.
    public typealias Response = ControllerChangeResponse

    /// The number before the frame.
    public static let type = InterBrokerRequestType.releaseBroker

    /// The broker that will not come back.
    public var brokerID: BrokerID

    /// Makes a value from its fields.
    public init(brokerID: BrokerID) { self.brokerID = brokerID }

    private enum CodingKeys: String, CodingKey {
        case brokerID = "broker_id"
    }
}
