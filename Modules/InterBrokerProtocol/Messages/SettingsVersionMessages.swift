public import Model

/// Asks a broker how new its settings are; sent by a broker that hears no controller leader.
public struct GetSettingsVersionRequest: InterBrokerRequest {
    /// The answer to this request.
    public typealias Response = GetSettingsVersionResponse

    /// The number before the frame.
    public static let type = InterBrokerRequestType.getSettingsVersion

    /// The version of the metadata up to which the sender knows which of its replicas are removed;
    /// nil if it does not ask for them.
    public var removalsVersion: MetadataVersion?

    /// Makes a value from its fields.
    public init(removalsVersion: MetadataVersion? = nil) { self.removalsVersion = removalsVersion }

    private enum CodingKeys: String, CodingKey {
        case removalsVersion = "removals_version"
    }
}

/// The replicas of one broker that wait to be deleted, as another broker's metadata say.
public struct RemovedReplicas: Codable, Equatable, Sendable {
    /// A replica of a deleted topic, or one that was given up or moved away.
    public struct Entry: Codable, Equatable, Sendable {
        /// The group.
        public var group: RaftGroupID
        /// The replica.
        public var node: NodeID
        /// The group's topic: controllers on older data may give the group's id out again.
        public var topicID: TopicID

        /// Makes a value from its fields.
        public init(group: RaftGroupID, node: NodeID, topicID: TopicID) {
            self.group = group
            self.node = node
            self.topicID = topicID
        }

        private enum CodingKeys: String, CodingKey {
            case group
            case node
            case topicID = "topic_id"
        }
    }

    /// The version of those metadata.
    public var version: MetadataVersion
    /// In order of groups.
    public var replicas: [Entry]

    /// Makes a value from its fields.
    public init(version: MetadataVersion, replicas: [Entry]) {
        self.version = version
        self.replicas = replicas
    }
}

/// How new the settings of topics, groups and brokers are that a broker knows.
public struct GetSettingsVersionResponse: Codable, Equatable, Sendable {
    /// They have not changed after this version of the metadata; their last change may be older.
    public var version: MetadataVersion
    /// The id that the next new partition will get; nil unless the broker hears the controllers and
    /// they do not hear the one that asks.
    public var nextGroupID: RaftGroupID?
    /// Replicas of the broker that asks; nil unless the metadata are newer than its request says.
    public var removed: RemovedReplicas?

    /// Makes a value from its fields.
    public init(version: MetadataVersion) { self.version = version }

    private enum CodingKeys: String, CodingKey {
        case version
        case nextGroupID = "next_group_id"
        case removed
    }
}
