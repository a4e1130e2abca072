public import Model

/// Adds partitions to topics.
public struct ControllerCreatePartitionsRequest: InterBrokerRequest {
    /// The answer to this request.
    public typealias Response = ControllerCreatePartitionsResponse

    /// The number before the frame.
    public static let type = InterBrokerRequestType.createPartitions

    /// The topics.
    public var topics: [PartitionIncrease]
    /// Whether to check only, and create nothing.
    public var validateOnly: Bool
    /// How long the sender waits; milliseconds.
    public var timeoutMs: Int32

    /// Makes a value from its fields.
    public init(
        topics: [PartitionIncrease],
        validateOnly: Bool = false,
        timeoutMs: Int32 = 30_000
    ) {
        self.topics = topics
        self.validateOnly = validateOnly
        self.timeoutMs = timeoutMs
    }

    private enum CodingKeys: String, CodingKey {
        case topics
        case validateOnly = "validate_only"
        case timeoutMs = "timeout_ms"
    }

    /// Reads the fields; missing ones get their defaults.
    public init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: CodingKeys.self)
        topics = try fields.decode([PartitionIncrease].self, forKey: .topics)
        validateOnly = try fields.decodeIfPresent(Bool.self, forKey: .validateOnly) ?? false
        timeoutMs = try fields.decodeIfPresent(Int32.self, forKey: .timeoutMs) ?? 30_000
    }
}

/// The new number of partitions of a topic.
public struct PartitionIncrease: Codable, Equatable, Sendable {
    /// The topic's name.
    public var name: String
    /// How many partitions the topic is to have.
    public var count: Int32
    /// New partition number in decimal to brokers; nil lets the controllers choose.
    public var assignments: [String: [BrokerID]]?

    /// Makes a value from its fields.
    public init(
        name: String,
        count: Int32,
        assignments: [String: [BrokerID]]? = nil
    ) {
        self.name = name
        self.count = count
        self.assignments = assignments
    }

    private enum CodingKeys: String, CodingKey {
        case name
        case count
        case assignments
    }
}

/// The result for each topic, in the order of the request.
public struct ControllerCreatePartitionsResponse: Codable, Equatable, Sendable {
    /// The results.
    public var topics: [NamedResult]

    /// Makes a value from its fields.
    public init(topics: [NamedResult]) {
        self.topics = topics
    }

    private enum CodingKeys: String, CodingKey {
        case topics
    }
}

/// The result for a topic or broker.
public struct NamedResult: Codable, Equatable, Sendable {
    /// Its name.
    public var name: String
    /// Kafka's error code; 0 if it was done.
    public var errorCode: Int16
    /// A sentence for people.
    public var message: String

    /// Makes a value from its fields.
    public init(
        name: String,
        errorCode: Int16,
        message: String = ""
    ) {
        self.name = name
        self.errorCode = errorCode
        self.message = message
    }

    private enum CodingKeys: String, CodingKey {
        case name
        case errorCode = "error_code"
        case message
    }

    /// Reads the fields; missing ones get their defaults.
    public init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: CodingKeys.self)
        name = try fields.decode(String.self, forKey: .name)
        errorCode = try fields.decode(Int16.self, forKey: .errorCode)
        message = try fields.decodeIfPresent(String.self, forKey: .message) ?? ""
    }
}

/// Changes settings.
public struct ControllerAlterConfigsRequest: InterBrokerRequest {
    /// The answer to this request.
    public typealias Response = ControllerAlterConfigsResponse

    /// The number before the frame.
    public static let type = InterBrokerRequestType.alterConfigs

    /// The changes.
    public var resources: [ConfigChange]
    /// Whether to check only, and change nothing.
    public var validateOnly: Bool

    /// Makes a value from its fields.
    public init(resources: [ConfigChange], validateOnly: Bool = false) {
        self.resources = resources
        self.validateOnly = validateOnly
    }

    private enum CodingKeys: String, CodingKey {
        case resources
        case validateOnly = "validate_only"
    }

    /// Reads the fields; missing ones get their defaults.
    public init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: CodingKeys.self)
        resources = try fields.decode([ConfigChange].self, forKey: .resources)
        validateOnly = try fields.decodeIfPresent(Bool.self, forKey: .validateOnly) ?? false
    }
}

/// Changes of one resource.
public struct ConfigChange: Codable, Equatable, Sendable {
    /// Kafka's type of resource: 2 for a topic, 4 for a broker.
    public var resourceType: Int8
    /// The topic's name, or the broker's number in decimal.
    public var name: String
    /// New values by key.
    public var set: [String: String]
    /// Keys that get their default again.
    public var removed: [String]
    /// How the values in `set` came about that are changed lists; nil if there are none.
    ///
    /// The controller makes these values again, of what is committed. An older one takes `set`.
    public var lists: [ListChange]?

    /// Makes a value from its fields.
    public init(
        resourceType: Int8,
        name: String,
        set: [String: String] = [:],
        removed: [String] = [],
        lists: [ListChange]? = nil
    ) {
        self.resourceType = resourceType
        self.name = name
        self.set = set
        self.removed = removed
        self.lists = lists
    }

    private enum CodingKeys: String, CodingKey {
        case resourceType = "resource_type"
        case name
        case set
        case removed
        case lists
    }

    /// Reads the fields; missing ones get their defaults.
    public init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: CodingKeys.self)
        resourceType = try fields.decode(Int8.self, forKey: .resourceType)
        name = try fields.decode(String.self, forKey: .name)
        set = try fields.decodeIfPresent([String: String].self, forKey: .set) ?? [:]
        removed = try fields.decodeIfPresent([String].self, forKey: .removed) ?? []
        lists = try fields.decodeIfPresent([ListChange].self, forKey: .lists)
    }
}

/// Texts that are added to a setting that is a list, or taken away from it.
public struct ListChange: Codable, Equatable, Sendable {
    /// The setting.
    public var key: String
    /// The texts, with commas between them.
    public var texts: String
    /// Whether they are added.
    public var adds: Bool

    /// Makes a value from its fields.
    public init(key: String, texts: String, adds: Bool) {
        self.key = key
        self.texts = texts
        self.adds = adds
    }

    /// What becomes of a list.
    public func applied(to present: String) -> String {
        let named = texts.split(separator: ",")
        let others = present.split(separator: ",").filter { !named.contains($0) }
        return (adds ? others + named : others).joined(separator: ",")
    }
}

/// The result for each resource, in the order of the request.
public struct ControllerAlterConfigsResponse: Codable, Equatable, Sendable {
    /// The results.
    public var resources: [NamedResult]

    /// Makes a value from its fields.
    public init(resources: [NamedResult]) {
        self.resources = resources
    }

    private enum CodingKeys: String, CodingKey {
        case resources
    }
}

/// Moves replicas to other brokers.
public struct ReassignPartitionsRequest: InterBrokerRequest {
    /// The answer to this request.
    public typealias Response = ReassignPartitionsResponse

    /// The number before the frame.
    public static let type = InterBrokerRequestType.reassignPartitions

    /// The moves.
    public var partitions: [PartitionMove]

    /// Makes a value from its fields.
    public init(partitions: [PartitionMove]) {
        self.partitions = partitions
    }

    private enum CodingKeys: String, CodingKey {
        case partitions
    }
}

/// A target for the replicas of a partition.
public struct PartitionMove: Codable, Equatable, Sendable {
    /// The topic's name.
    public var topicName: String
    /// The partition's number.
    public var partitionID: PartitionID
    /// The brokers, the preferred leader first; nil cancels the present reassignment.
    public var replicas: [BrokerID]?

    /// Makes a value from its fields.
    public init(
        topicName: String,
        partitionID: PartitionID,
        replicas: [BrokerID]? = nil
    ) {
        self.topicName = topicName
        self.partitionID = partitionID
        self.replicas = replicas
    }

    private enum CodingKeys: String, CodingKey {
        case topicName = "topic_name"
        case partitionID = "partition_id"
        case replicas
    }
}

/// The result for each partition, in the order of the request.
public struct ReassignPartitionsResponse: Codable, Equatable, Sendable {
    /// The results.
    public var partitions: [PartitionResult]
    /// The version of the metadata with the last change.
    public var metadataVersion: MetadataVersion

    /// Makes a value from its fields.
    public init(partitions: [PartitionResult], metadataVersion: MetadataVersion) {
        self.partitions = partitions
        self.metadataVersion = metadataVersion
    }

    private enum CodingKeys: String, CodingKey {
        case partitions
        case metadataVersion = "metadata_version"
    }
}

/// The result for a partition.
public struct PartitionResult: Codable, Equatable, Sendable {
    /// The topic's name.
    public var topicName: String
    /// The partition's number.
    public var partitionID: PartitionID
    /// Kafka's error code; 0 if it was done.
    public var errorCode: Int16
    /// A sentence for people.
    public var message: String

    /// Makes a value from its fields.
    public init(
        topicName: String,
        partitionID: PartitionID,
        errorCode: Int16,
        message: String = ""
    ) {
        self.topicName = topicName
        self.partitionID = partitionID
        self.errorCode = errorCode
        self.message = message
    }

    private enum CodingKeys: String, CodingKey {
        case topicName = "topic_name"
        case partitionID = "partition_id"
        case errorCode = "error_code"
        case message
    }

    /// Reads the fields; missing ones get their defaults.
    public init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: CodingKeys.self)
        topicName = try fields.decode(String.self, forKey: .topicName)
        partitionID = try fields.decode(PartitionID.self, forKey: .partitionID)
        errorCode = try fields.decode(Int16.self, forKey: .errorCode)
        message = try fields.decodeIfPresent(String.self, forKey: .message) ?? ""
    }
}
