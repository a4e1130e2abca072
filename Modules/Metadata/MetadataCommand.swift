public import Model

/// A change of the cluster's metadata: an entry of the controllers' log.
///
/// - Shape: JSON `{"body":{...},"type":"createTopic","version":1}`, keys sorted. A command that
///   older releases cannot read names the first one that can: `"since":"0.2.0"`.
public enum MetadataCommand: Equatable, Sendable {
    /// Sets the cluster's id, which never changes afterwards.
    case setClusterID(ClusterID)
    /// Raises the feature level.
    case setFeatureLevel(Int)
    /// Notes that a controller's log holds entries of the cluster.
    case controllerJoined(ControllerID)
    /// Sets the first controllers; possible once.
    case controllersFounded([ControllerReplica])
    /// Adds a controller, or replaces one that has lost its data.
    case placeController(ControllerPlacement)
    /// Removes a controller.
    case removeController(ControllerID)
    /// Notes the members that the controllers' group has committed.
    case controllersChanged(ControllerMembers)
    /// Registers a broker, or a new session of it.
    case registerBroker(BrokerRegistration)
    /// Marks a broker as offline, unless it has registered again since.
    case brokerOffline(BrokerRun)
    /// Marks a broker as online, unless it has registered again since.
    case brokerOnline(BrokerRun)
    /// Lets another machine take a broker's number, unless the broker has registered again since.
    case releaseBroker(BrokerRun)
    /// Takes that back, unless the broker has registered again since.
    case keepBroker(BrokerRun)
    /// Begins to move everything away from a broker, which gets no new replicas from now on.
    case decommissionBroker(BrokerID)
    /// Lets a broker get replicas again.
    case recommissionBroker(BrokerID)
    /// Removes a broker that is offline and holds nothing, unless it has registered again since.
    case removeBroker(BrokerRun)
    /// Notes how far a broker's log has come, unless the broker has registered again since.
    case logReached(LogProgress)
    /// Notes which data directories of a broker are full, unless it has registered again since.
    case directoriesFull(FullDirectories)
    /// Creates a topic; the brokers of its replicas are part of the command.
    case createTopic(TopicCreation)
    /// Adds partitions to a topic.
    case createPartitions(PartitionCreation)
    /// Deletes a topic; tombstones remember the data that have to be deleted.
    case deleteTopic(TopicID)
    /// Replaces the settings of a topic.
    case setTopicConfigs(TopicConfigChange)
    /// Notes replicas that brokers have started.
    case replicasStarted([ReplicaReference])
    /// Notes replicas whose data brokers have deleted.
    case replicasPurged([ReplicaReference])
    /// Allocates this many producer ids.
    case allocateProducerIDs(Int32)
    /// Sets the target of a partition's replicas.
    case reassignPartition(PartitionReassignment)
    /// Replaces lost or damaged replicas by new ones on the same brokers.
    case replaceReplicas([ReplicaReference])
    /// Notes the members that a partition's group has committed.
    case membersChanged(GroupMembers)
    /// Gives up all replicas of a partition, which begins again without records.
    case emptyPartition(PartitionEmptying)
    /// Changes settings of all brokers.
    case changeBrokerConfigs(ConfigDelta)
    /// Changes how much clients may ask of each broker.
    case changeClientQuota(ClientQuotaChange)
    /// Changes the rules that say who may do what.
    case changeAccessRules(AccessRuleChange)
    /// Changes what a user logs in with.
    case changeUser(UserChange)
    /// Changes settings of a consumer group or a share group.
    case changeGroupConfigs(GroupConfigChange)
}

/// A session of a broker, named by its registration.
public struct BrokerRun: Codable, Equatable, Sendable {
    /// The broker.
    public var broker: BrokerID
    /// The version at which it registered.
    public var registrationEpoch: MetadataVersion

    /// Names a run.
    public init(broker: BrokerID, registrationEpoch: MetadataVersion) {
        self.broker = broker
        self.registrationEpoch = registrationEpoch
    }

    /// The present session of a broker.
    public init(_ broker: BrokerInfo) {
        self.init(broker: broker.id, registrationEpoch: broker.registrationEpoch)
    }

    private enum CodingKeys: String, CodingKey {
        case broker
        case registrationEpoch = "registration_epoch"
    }
}

/// How far the log of one of a broker's data directories has come.
public struct LogProgress: Codable, Equatable, Sendable {
    /// The session that reported it.
    public var run: BrokerRun
    /// A number that never falls; see `BrokerInfo.logReached`.
    public var reached: UInt64
    /// The directory; nil for the first one.
    public var directoryID: DirectoryID?

    /// Describes it.
    public init(run: BrokerRun, reached: UInt64, directoryID: DirectoryID? = nil) {
        self.run = run
        self.reached = reached
        self.directoryID = directoryID
    }

    private enum CodingKeys: String, CodingKey {
        case run
        case reached
        case directoryID = "directory_id"
    }
}

/// The data directories of a broker that have no room for records.
public struct FullDirectories: Codable, Equatable, Sendable {
    /// The session that reported them.
    public var run: BrokerRun
    /// All that are full; empty if each has room again.
    public var directories: [DirectoryID]

    /// Describes them.
    public init(run: BrokerRun, directories: [DirectoryID]) {
        self.run = run
        self.directories = directories
    }
}

/// A replica, named by its group and node id.
public struct ReplicaReference: Codable, Hashable, Comparable, Sendable {
    /// The group.
    public var group: RaftGroupID
    /// The replica.
    public var node: NodeID

    /// Names a replica.
    public init(group: RaftGroupID, node: NodeID) {
        self.group = group
        self.node = node
    }

    /// Orders by group, then by node.
    public static func < (lhs: ReplicaReference, rhs: ReplicaReference) -> Bool {
        (lhs.group, lhs.node) < (rhs.group, rhs.node)
    }
}

/// A new topic.
public struct TopicCreation: Codable, Equatable, Sendable {
    /// The name, allowed by Kafka's rules.
    public var name: String
    /// The id, drawn by the controller.
    public var topicID: TopicID
    /// The brokers of partition 0, 1, ...; the preferred leader first.
    public var assignments: [[BrokerID]]
    /// The settings.
    public var configs: TopicConfigs

    /// Describes a topic.
    public init(
        name: TopicName,
        topicID: TopicID,
        assignments: [[BrokerID]],
        configs: TopicConfigs = .defaults
    ) {
        self.name = name.text
        self.topicID = topicID
        self.assignments = assignments
        self.configs = configs
    }

    private enum CodingKeys: String, CodingKey {
        case name
        case topicID = "topic_id"
        case assignments
        case configs
    }
}

/// New partitions of a topic.
public struct PartitionCreation: Codable, Equatable, Sendable {
    /// The topic.
    public var topicID: TopicID
    /// The number of the first new partition, which is how many there are now.
    public var first: PartitionID
    /// The brokers of each new partition; the preferred leader first.
    public var assignments: [[BrokerID]]

    /// Describes the partitions.
    public init(topicID: TopicID, first: PartitionID, assignments: [[BrokerID]]) {
        self.topicID = topicID
        self.first = first
        self.assignments = assignments
    }

    private enum CodingKeys: String, CodingKey {
        case topicID = "topic_id"
        case first
        case assignments
    }
}

/// New settings of a topic.
public struct TopicConfigChange: Codable, Equatable, Sendable {
    /// The topic.
    public var topicID: TopicID
    /// All settings; they replace the present ones.
    public var configs: TopicConfigs

    /// Describes the change.
    public init(topicID: TopicID, configs: TopicConfigs) {
        self.topicID = topicID
        self.configs = configs
    }

    private enum CodingKeys: String, CodingKey {
        case topicID = "topic_id"
        case configs
    }
}

// MARK: JSON

extension MetadataCommand {
    /// The version of the command format that this release writes, and the newest that it reads.
    public static let version = 1

    /// Reads a command.
    ///
    /// - Throws: `unknownCommand` or `unsupportedCommandVersion` with the name, or `malformed`.
    public init(json bytes: [UInt8]) throws(MetadataError) {
        self = try MetadataJSON.decode(MetadataCommand.self, from: bytes)
    }

    /// The command as JSON.
    public var json: [UInt8] { MetadataJSON.encode(self) }

    /// The command as JSON text.
    public var jsonText: String { String(decoding: json, as: UTF8.self) }

    /// The name of the command's type.
    public var name: String { kind.rawValue }

    /// The feature level that a daemon must know to read this command.
    ///
    /// The cluster must be at this level before the command may be written. The exception is
    /// `setFeatureLevel`, which raises it. A new command is added here with the newest level.
    public var level: Int {
        switch self {
        case .setFeatureLevel(let level): level
        case .releaseBroker, .keepBroker: FeatureLevel.releasedBrokers
        case .changeBrokerConfigs: FeatureLevel.brokerConfigs
        case .changeClientQuota(let change):
            change.entity.address == nil ? FeatureLevel.clientQuotas : FeatureLevel.addressQuotas
        case .changeAccessRules: FeatureLevel.accessRules
        case .changeUser: FeatureLevel.users
        case .changeGroupConfigs: FeatureLevel.groupConfigs
        case .emptyPartition: FeatureLevel.emptiedPartitions
        case .directoriesFull: FeatureLevel.fullDirectories
        case .decommissionBroker, .recommissionBroker, .removeBroker: FeatureLevel.decommissions
        case .logReached(let progress):
            progress.directoryID == nil ? FeatureLevel.logAges : FeatureLevel.dataDirectories
        case .registerBroker(let registration):
            if registration.moreDirectories != nil || registration.missingDirectories != nil {
                FeatureLevel.dataDirectories
            } else {
                registration.logReached == nil ? 1 : FeatureLevel.logAges
            }
        default: 1
        }
    }

    private enum Kind: String {
        case setClusterID
        case setFeatureLevel
        case controllerJoined
        case controllersFounded
        case placeController
        case removeController
        case controllersChanged
        case registerBroker
        case brokerOffline
        case brokerOnline
        case releaseBroker
        case keepBroker
        case decommissionBroker
        case recommissionBroker
        case removeBroker
        case logReached
        case directoriesFull
        case createTopic
        case createPartitions
        case deleteTopic
        case setTopicConfigs
        case replicasStarted
        case replicasPurged
        case allocateProducerIDs
        case reassignPartition
        case replaceReplicas
        case membersChanged
        case emptyPartition
        case changeBrokerConfigs
        case changeClientQuota
        case changeAccessRules
        case changeUser
        case changeGroupConfigs
    }

    private var kind: Kind {
        switch self {
        case .setClusterID: .setClusterID
        case .setFeatureLevel: .setFeatureLevel
        case .controllerJoined: .controllerJoined
        case .controllersFounded: .controllersFounded
        case .placeController: .placeController
        case .removeController: .removeController
        case .controllersChanged: .controllersChanged
        case .registerBroker: .registerBroker
        case .brokerOffline: .brokerOffline
        case .brokerOnline: .brokerOnline
        case .releaseBroker: .releaseBroker
        case .keepBroker: .keepBroker
        case .decommissionBroker: .decommissionBroker
        case .recommissionBroker: .recommissionBroker
        case .removeBroker: .removeBroker
        case .logReached: .logReached
        case .directoriesFull: .directoriesFull
        case .createTopic: .createTopic
        case .createPartitions: .createPartitions
        case .deleteTopic: .deleteTopic
        case .setTopicConfigs: .setTopicConfigs
        case .replicasStarted: .replicasStarted
        case .replicasPurged: .replicasPurged
        case .allocateProducerIDs: .allocateProducerIDs
        case .reassignPartition: .reassignPartition
        case .replaceReplicas: .replaceReplicas
        case .membersChanged: .membersChanged
        case .emptyPartition: .emptyPartition
        case .changeBrokerConfigs: .changeBrokerConfigs
        case .changeClientQuota: .changeClientQuota
        case .changeAccessRules: .changeAccessRules
        case .changeUser: .changeUser
        case .changeGroupConfigs: .changeGroupConfigs
        }
    }
}

extension MetadataCommand: Codable {
    private enum CodingKeys: String, CodingKey {
        case type
        case version
        case body
        case since
    }

    /// Reads a command; the error for an unknown type or version contains its name, and the release
    /// that knows it if the command says so.
    public init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: CodingKeys.self)
        let type = try fields.decode(String.self, forKey: .type)
        let version = try fields.decode(Int.self, forKey: .version)
        let since = try fields.decodeIfPresent(String.self, forKey: .since)
        guard let kind = Kind(rawValue: type) else {
            throw MetadataError.unknownCommand(type, since: since)
        }
        guard version == Self.version else {
            throw MetadataError.unsupportedCommandVersion(type, version, since: since)
        }
        func body<Body: Decodable>() throws -> Body {
            try fields.decode(Body.self, forKey: .body)
        }
        switch kind {
        case .setClusterID: self = .setClusterID(try body())
        case .setFeatureLevel:
            let level: Int = try body()
            guard level <= FeatureLevel.newest else {
                throw MetadataError.unsupportedFeatureLevel(level, since: since)
            }
            self = .setFeatureLevel(level)
        case .controllerJoined: self = .controllerJoined(try body())
        case .controllersFounded: self = .controllersFounded(try body())
        case .placeController: self = .placeController(try body())
        case .removeController: self = .removeController(try body())
        case .controllersChanged: self = .controllersChanged(try body())
        case .registerBroker: self = .registerBroker(try body())
        case .brokerOffline: self = .brokerOffline(try body())
        case .brokerOnline: self = .brokerOnline(try body())
        case .releaseBroker: self = .releaseBroker(try body())
        case .keepBroker: self = .keepBroker(try body())
        case .decommissionBroker: self = .decommissionBroker(try body())
        case .recommissionBroker: self = .recommissionBroker(try body())
        case .removeBroker: self = .removeBroker(try body())
        case .logReached: self = .logReached(try body())
        case .directoriesFull: self = .directoriesFull(try body())
        case .createTopic: self = .createTopic(try body())
        case .createPartitions: self = .createPartitions(try body())
        case .deleteTopic: self = .deleteTopic(try body())
        case .setTopicConfigs: self = .setTopicConfigs(try body())
        case .replicasStarted: self = .replicasStarted(try body())
        case .replicasPurged: self = .replicasPurged(try body())
        case .allocateProducerIDs: self = .allocateProducerIDs(try body())
        case .reassignPartition: self = .reassignPartition(try body())
        case .replaceReplicas: self = .replaceReplicas(try body())
        case .membersChanged: self = .membersChanged(try body())
        case .emptyPartition: self = .emptyPartition(try body())
        case .changeBrokerConfigs: self = .changeBrokerConfigs(try body())
        case .changeClientQuota: self = .changeClientQuota(try body())
        case .changeAccessRules: self = .changeAccessRules(try body())
        case .changeUser: self = .changeUser(try body())
        case .changeGroupConfigs: self = .changeGroupConfigs(try body())
        }
    }

    /// Writes a command.
    public func encode(to encoder: any Encoder) throws {
        var fields = encoder.container(keyedBy: CodingKeys.self)
        try fields.encode(name, forKey: .type)
        try fields.encode(Self.version, forKey: .version)
        if level > 1 {
            try fields.encodeIfPresent(FeatureLevel.release(of: level), forKey: .since)
        }
        switch self {
        case .setClusterID(let body): try fields.encode(body, forKey: .body)
        case .setFeatureLevel(let body): try fields.encode(body, forKey: .body)
        case .controllerJoined(let body), .removeController(let body):
            try fields.encode(body, forKey: .body)
        case .controllersFounded(let body): try fields.encode(body, forKey: .body)
        case .placeController(let body): try fields.encode(body, forKey: .body)
        case .controllersChanged(let body): try fields.encode(body, forKey: .body)
        case .registerBroker(let body): try fields.encode(body, forKey: .body)
        case .brokerOffline(let body), .brokerOnline(let body), .releaseBroker(let body),
            .keepBroker(let body), .removeBroker(let body):
            try fields.encode(body, forKey: .body)
        case .decommissionBroker(let body), .recommissionBroker(let body):
            try fields.encode(body, forKey: .body)
        case .logReached(let body): try fields.encode(body, forKey: .body)
        case .directoriesFull(let body): try fields.encode(body, forKey: .body)
        case .createTopic(let body): try fields.encode(body, forKey: .body)
        case .createPartitions(let body): try fields.encode(body, forKey: .body)
        case .deleteTopic(let body): try fields.encode(body, forKey: .body)
        case .setTopicConfigs(let body): try fields.encode(body, forKey: .body)
        case .replicasStarted(let body), .replicasPurged(let body), .replaceReplicas(let body):
            try fields.encode(body, forKey: .body)
        case .allocateProducerIDs(let body): try fields.encode(body, forKey: .body)
        case .reassignPartition(let body): try fields.encode(body, forKey: .body)
        case .membersChanged(let body): try fields.encode(body, forKey: .body)
        case .emptyPartition(let body): try fields.encode(body, forKey: .body)
        case .changeBrokerConfigs(let body): try fields.encode(body, forKey: .body)
        case .changeClientQuota(let body): try fields.encode(body, forKey: .body)
        case .changeAccessRules(let body): try fields.encode(body, forKey: .body)
        case .changeUser(let body): try fields.encode(body, forKey: .body)
        case .changeGroupConfigs(let body): try fields.encode(body, forKey: .body)
        }
    }
}
