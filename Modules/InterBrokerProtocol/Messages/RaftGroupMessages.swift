public import Model

/// Asks a broker to start its replica of a partition's Raft group.
public struct StartPartitionRaftGroupRequest: InterBrokerRequest {
    /// The answer to this request.
    public typealias Response = StartPartitionRaftGroupResponse

    /// The number before the frame.
    public static let type = InterBrokerRequestType.startPartitionRaftGroup

    /// The group; never 0.
    public var raftGroupID: RaftGroupID
    /// The topic's id.
    public var topicID: TopicID
    /// The topic's name.
    public var topicName: String
    /// The partition's number in its topic.
    public var partitionID: PartitionID
    /// The members: node id in decimal to peer address; see `members`.
    public var nodeMembers: [String: String]
    /// Whether the replica joins an existing group, instead of starting with these members.
    public var join: Bool
    /// The id of the broker's data directory, as the controller knows it.
    public var directoryID: DirectoryID
    /// Where the log of a founder begins, if the partition has lost all earlier copies.
    public var origin: Origin?
    /// The last term of a deleted topic of the same name; the first leader takes a later one.
    ///
    /// It changes no log, so the members need not all be told the same.
    public var formerTerm: Term?

    /// The beginning of a log that follows a lost one.
    public struct Origin: Codable, Equatable, Sendable {
        /// The highest offset that a log may begin with: it still has room to grow.
        public static let offsetMax = Offset(1 << 56)

        /// The offset of its first record.
        public var offset: Offset
        /// The term before that of its first leader.
        public var term: Term

        /// Makes a value from its fields.
        public init(offset: Offset, term: Term) {
            self.offset = offset
            self.term = term
        }

        /// Whether a log can begin there, with a term that Kafka's leader epoch can hold.
        public var isPossible: Bool {
            offset >= 0 && offset <= Self.offsetMax && term > 0 && term.rawValue < Int32.max
        }
    }

    /// Makes a value from its fields.
    public init(
        raftGroupID: RaftGroupID,
        topicID: TopicID,
        topicName: String,
        partitionID: PartitionID,
        nodeMembers: [String: String],
        join: Bool,
        directoryID: DirectoryID,
        origin: Origin? = nil,
        formerTerm: Term? = nil
    ) {
        self.raftGroupID = raftGroupID
        self.topicID = topicID
        self.topicName = topicName
        self.partitionID = partitionID
        self.nodeMembers = nodeMembers
        self.join = join
        self.directoryID = directoryID
        self.origin = origin
        self.formerTerm = formerTerm
    }

    private enum CodingKeys: String, CodingKey {
        case raftGroupID = "raft_group_id"
        case topicID = "topic_id"
        case topicName = "topic_name"
        case partitionID = "partition_id"
        case nodeMembers = "node_members"
        case join
        case directoryID = "directory_id"
        case origin
        case formerTerm = "former_term"
    }
}

/// The replica runs, and is recorded on stable storage.
public struct StartPartitionRaftGroupResponse: Codable, Equatable, Sendable {
    /// A sentence for people.
    public var message: String

    /// Makes a value from its fields.
    public init(message: String = "") {
        self.message = message
    }

    private enum CodingKeys: String, CodingKey {
        case message
    }

    /// Reads the fields; missing ones get their defaults.
    public init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: CodingKeys.self)
        message = try fields.decodeIfPresent(String.self, forKey: .message) ?? ""
    }
}

/// Asks a broker to stop its replica of a partition's Raft group.
public struct StopPartitionRaftGroupRequest: InterBrokerRequest {
    /// The answer to this request.
    public typealias Response = StopPartitionRaftGroupResponse

    /// The number before the frame.
    public static let type = InterBrokerRequestType.stopPartitionRaftGroup

    /// The group; never 0.
    public var raftGroupID: RaftGroupID
    /// The topic's id.
    public var topicID: TopicID
    /// The topic's name.
    public var topicName: String
    /// The partition's number in its topic.
    public var partitionID: PartitionID
    /// Whether the data are deleted too.
    public var purge: Bool
    /// The id of the data directory in which the replica is; nil for any.
    public var directoryID: DirectoryID?
    /// The replica to stop; nil for any replica of the group.
    public var nodeID: NodeID?

    /// Makes a value from its fields.
    public init(
        raftGroupID: RaftGroupID,
        topicID: TopicID,
        topicName: String,
        partitionID: PartitionID,
        purge: Bool = false,
        directoryID: DirectoryID? = nil,
        nodeID: NodeID? = nil
    ) {
        self.raftGroupID = raftGroupID
        self.topicID = topicID
        self.topicName = topicName
        self.partitionID = partitionID
        self.purge = purge
        self.directoryID = directoryID
        self.nodeID = nodeID
    }

    private enum CodingKeys: String, CodingKey {
        case raftGroupID = "raft_group_id"
        case topicID = "topic_id"
        case topicName = "topic_name"
        case partitionID = "partition_id"
        case purge
        case directoryID = "directory_id"
        case nodeID = "node_id"
    }

    /// Reads the fields; missing ones get their defaults.
    public init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: CodingKeys.self)
        raftGroupID = try fields.decode(RaftGroupID.self, forKey: .raftGroupID)
        topicID = try fields.decode(TopicID.self, forKey: .topicID)
        topicName = try fields.decode(String.self, forKey: .topicName)
        partitionID = try fields.decode(PartitionID.self, forKey: .partitionID)
        purge = try fields.decodeIfPresent(Bool.self, forKey: .purge) ?? false
        directoryID = try fields.decodeIfPresent(DirectoryID.self, forKey: .directoryID)
        nodeID = try fields.decodeIfPresent(NodeID.self, forKey: .nodeID)
    }
}

/// The replica does not run.
public struct StopPartitionRaftGroupResponse: Codable, Equatable, Sendable {
    /// "not running" if it did not run before.
    public var message: String

    /// Makes a value from its fields.
    public init(message: String = "") {
        self.message = message
    }

    private enum CodingKeys: String, CodingKey {
        case message
    }

    /// Reads the fields; missing ones get their defaults.
    public init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: CodingKeys.self)
        message = try fields.decodeIfPresent(String.self, forKey: .message) ?? ""
    }
}

extension StartPartitionRaftGroupRequest {
    /// The members in order of node ids; nil if a key of `nodeMembers` is not a node id.
    public var members: [(node: NodeID, address: String)]? {
        parseMembers(nodeMembers)
    }

    /// Refuses group 0, a group without members, and invalid names and numbers.
    public func validate() -> Refusal? {
        if let refusal = validateGroup(raftGroupID, topicName, partitionID) { return refusal }
        guard !nodeMembers.isEmpty else { return .invalidField("node_members", "empty") }
        guard let members else { return .invalidField("node_members", "not a node ID") }
        guard members.allSatisfy({ Address($0.address) != nil }) else {
            return .invalidField("node_members", "not an address")
        }
        if let origin, join || !origin.isPossible { return .invalidField("origin") }
        if formerTerm?.followsRecovery == true { return .invalidField("former_term") }
        return nil
    }

    /// The members in the form of `nodeMembers`.
    public static func nodeMembers(_ members: [(node: NodeID, address: String)]) -> [String: String]
    {
        Dictionary(
            members.map { ($0.node.description, $0.address) },
            uniquingKeysWith: { _, last in last }
        )
    }
}

extension StopPartitionRaftGroupRequest {
    /// Refuses group 0, and invalid names and numbers.
    public func validate() -> Refusal? { validateGroup(raftGroupID, topicName, partitionID) }
}

private func validateGroup(
    _ group: RaftGroupID,
    _ topicName: String,
    _ partition: PartitionID
) -> Refusal? {
    guard group != 0 else { return .invalidRaftGroupID }
    guard TopicName(topicName) != nil else { return .invalidField("topic_name") }
    guard partition >= 0 else { return .invalidField("partition_id") }
    return nil
}

private func parseMembers(_ texts: [String: String]) -> [(node: NodeID, address: String)]? {
    var members: [(node: NodeID, address: String)] = []
    for (text, address) in texts {
        // Only the usual form: "+7" and "007" would be further names of the same node.
        guard let number = UInt64(text), number != 0, String(number) == text else { return nil }
        members.append((NodeID(number), address))
    }
    return members.sorted { $0.node < $1.node }
}
