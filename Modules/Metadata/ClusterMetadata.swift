public import Model

/// The state of a cluster: the controllers replicate it, and every broker has a copy.
///
/// - Shape: JSON with sorted keys; the order of each list is stated at its declaration.
/// - Invariant: the same commands give the same bytes on every machine.
public struct ClusterMetadata: Equatable, Sendable {
    /// The version of the last command that was applied; 0 before the first.
    public internal(set) var version: MetadataVersion = 0
    /// The feature level: every daemon of the cluster knows it.
    public internal(set) var featureLevel = 1
    /// The cluster's id; nil until it is committed.
    public internal(set) var clusterID: ClusterID?
    /// Every controller whose log has ever held an entry of the cluster, in order of ids.
    ///
    /// If such a controller has an empty directory, it has lost its disk and must not start.
    public internal(set) var controllers: [ControllerID] = []
    /// The members of the controllers' group, present and planned, in order of nodes.
    ///
    /// Empty until the first leader has committed the first controllers.
    public internal(set) var controllerReplicas: [ControllerReplica] = []
    /// The newest incarnation of every controller, in order of ids.
    public internal(set) var controllerIncarnations: [ControllerIncarnation] = []
    /// Every broker that has registered and was not removed, in order of ids.
    public internal(set) var brokers: [BrokerInfo] = []
    /// Released brokers: another machine may take their numbers; in order of ids.
    public internal(set) var releasedBrokers: [BrokerID] = []
    /// Brokers that are being decommissioned or were, in order of ids: they get no new replicas.
    public internal(set) var leavingBrokers: [LeavingBroker] = []
    /// Every topic, in order of names.
    public internal(set) var topics: [TopicInfo] = []
    /// Removed replicas whose data may not be deleted yet, in order of groups.
    public internal(set) var tombstones: [Tombstone] = []
    /// What is configured for all brokers; see ``BrokerConfig``.
    public internal(set) var brokerConfigs = TopicConfigs.defaults {
        didSet { topicDefaults = BrokerConfig.topicDefaults(in: brokerConfigs) }
    }
    /// What is configured for groups, in order of their names; see ``GroupConfig``.
    public internal(set) var groupConfigs: [GroupConfigs] = []
    /// How much clients may ask of each broker, in order of entities.
    public internal(set) var clientQuotas: [ClientQuota] = []
    /// Who may do what, in order; each rule once.
    public internal(set) var accessRules: [AccessRule] = []
    /// The users whose passwords are known, in order of names.
    public internal(set) var users: [User] = []
    /// What makes up answers to logins of users that do not exist; nil before the first user.
    public internal(set) var loginSecret: SecretBytes?
    /// The group id of the next new partition.
    public internal(set) var nextGroupID = RaftGroupID.firstPartition
    /// The next unused producer id.
    public internal(set) var nextProducerID: Int64 = 0

    /// The settings of topics that have none of their own, as `brokerConfigs` says.
    public private(set) var topicDefaults = TopicConfigs.defaults

    // Indexes, built from the lists above.
    var namesByTopicID: [TopicID: TopicName] = [:]
    var partitionsByGroup: [RaftGroupID: TopicPartition] = [:]
    /// The groups with a reassignment in progress, in order.
    public private(set) var reassigned: [RaftGroupID] = []

    /// The metadata of a new cluster.
    public init() {}
}

// MARK: Lookup

extension ClusterMetadata {
    /// The broker with this number, if it has registered and was not removed.
    public func broker(_ id: BrokerID) -> BrokerInfo? {
        let position = brokers.firstPosition { $0.id >= id }
        return position < brokers.count && brokers[position].id == id ? brokers[position] : nil
    }

    /// The brokers that are online, in order of ids.
    public var onlineBrokers: [BrokerInfo] { brokers.filter(\.isOnline) }

    /// The topic with this name.
    public func topic(_ name: TopicName) -> TopicInfo? {
        position(of: name).map { topics[$0] }
    }

    /// The topic with this id.
    public func topic(_ id: TopicID) -> TopicInfo? { namesByTopicID[id].flatMap { topic($0) } }

    /// The partition that a Raft group holds.
    public func partition(_ group: RaftGroupID) -> HostedPartition? {
        guard let name = partitionsByGroup[group], let topic = topic(name.topic),
            let info = topic.partition(name.partition)
        else { return nil }
        return HostedPartition(topic: topic.name, topicID: topic.topicID, info: info)
    }

    /// The tombstone of a deleted partition's group.
    public func tombstone(_ group: RaftGroupID) -> Tombstone? {
        let position = tombstones.firstPosition { $0.group >= group }
        guard position < tombstones.count, tombstones[position].group == group else { return nil }
        return tombstones[position]
    }

    /// The partitions that have a replica on a broker, in order of groups.
    public func partitions(on broker: BrokerID) -> [HostedPartition] {
        var hosted: [HostedPartition] = []
        for topic in topics {
            for info in topic.partitions where !info.replicas(on: broker).isEmpty {
                hosted.append(
                    HostedPartition(topic: topic.name, topicID: topic.topicID, info: info)
                )
            }
        }
        return hosted.sorted { $0.info.group < $1.info.group }
    }

    /// The replicas on a broker, in order of groups.
    public func replicas(on broker: BrokerID) -> [ReplicaReference] {
        var references: [ReplicaReference] = []
        for topic in topics {
            for info in topic.partitions {
                for replica in info.replicas(on: broker) {
                    references.append(ReplicaReference(group: info.group, node: replica.node))
                }
            }
        }
        return references.sorted()
    }

    /// The partitions with a reassignment in progress, in order of groups.
    public var reassignments: [HostedPartition] { reassigned.compactMap { partition($0) } }

    /// How many partitions have a reassignment in progress.
    public var reassignmentCount: Int { reassigned.count }

    /// The number of partitions of all topics.
    public var partitionCount: Int { partitionsByGroup.count }

    /// How many replicas and preferred leaders each broker has, in order of ids.
    public func loads() -> [PartitionAssigner.Load] {
        var loads = brokers.map {
            PartitionAssigner.Load(
                broker: $0.id,
                isOnline: $0.isOnline,
                rack: $0.rack,
                isLeaving: isLeaving($0.id)
            )
        }
        for topic in topics {
            for info in topic.partitions {
                for replica in info.desired {
                    let position = loads.firstPosition { $0.broker >= replica.broker }
                    guard position < loads.count, loads[position].broker == replica.broker else {
                        continue
                    }
                    loads[position].replicas += 1
                    if replica.node == info.preferredLeader { loads[position].leaders += 1 }
                }
            }
        }
        return loads
    }

    func position(of name: TopicName) -> Int? {
        let position = topics.firstPosition { $0.name >= name }
        return position < topics.count && topics[position].name == name ? position : nil
    }
}

// MARK: JSON

extension ClusterMetadata: Codable {
    /// The version of the snapshot format that this release writes, and the newest that it reads.
    ///
    /// A newer format is written only when the ``featureLevel`` says that every daemon can read it.
    public static let snapshotVersion = 1

    /// Reads a snapshot.
    ///
    /// - Throws: `unsupportedSnapshotVersion` or `malformed`.
    public init(json bytes: [UInt8]) throws(MetadataError) {
        self = try MetadataJSON.decode(ClusterMetadata.self, from: bytes)
    }

    /// The value as JSON: a snapshot.
    public var json: [UInt8] { MetadataJSON.encode(self) }

    private enum CodingKeys: String, CodingKey {
        case snapshotVersion = "snapshot_version"
        case version
        case featureLevel = "feature_level"
        case since
        case clusterID = "cluster_id"
        case controllers
        case controllerReplicas = "controller_replicas"
        case controllerIncarnations = "controller_incarnations"
        case brokers
        case releasedBrokers = "released_brokers"
        case leavingBrokers = "leaving_brokers"
        case topics
        case tombstones
        case brokerConfigs = "broker_configs"
        case groupConfigs = "group_configs"
        case clientQuotas = "client_quotas"
        case accessRules = "access_rules"
        case users
        case loginSecret = "login_secret"
        case nextGroupID = "next_group_id"
        case nextProducerID = "next_producer_id"
    }

    /// Reads a snapshot and builds the indexes.
    public init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: CodingKeys.self)
        let form = try fields.decode(Int.self, forKey: .snapshotVersion)
        let since = try fields.decodeIfPresent(String.self, forKey: .since)
        guard form == Self.snapshotVersion else {
            throw MetadataError.unsupportedSnapshotVersion(form, since: since)
        }
        version = try fields.decode(MetadataVersion.self, forKey: .version)
        featureLevel = try fields.decode(Int.self, forKey: .featureLevel)
        guard featureLevel <= FeatureLevel.newest else {
            throw MetadataError.unsupportedFeatureLevel(featureLevel, since: since)
        }
        clusterID = try fields.decodeIfPresent(ClusterID.self, forKey: .clusterID)
        controllers = try fields.decode([ControllerID].self, forKey: .controllers)
        // Older releases did not write these fields: they knew the first controllers from their
        // settings.
        controllerReplicas =
            try fields.decodeIfPresent([ControllerReplica].self, forKey: .controllerReplicas) ?? []
        controllerIncarnations =
            try fields.decodeIfPresent(
                [ControllerIncarnation].self,
                forKey: .controllerIncarnations
            ) ?? []
        brokers = try fields.decode([BrokerInfo].self, forKey: .brokers)
        // Written only if there are released brokers, which need a higher feature level.
        releasedBrokers =
            try fields.decodeIfPresent([BrokerID].self, forKey: .releasedBrokers) ?? []
        // The same holds for brokers that leave.
        leavingBrokers =
            try fields.decodeIfPresent([LeavingBroker].self, forKey: .leavingBrokers) ?? []
        topics = try fields.decode([TopicInfo].self, forKey: .topics)
        tombstones = try fields.decode([Tombstone].self, forKey: .tombstones)
        nextGroupID = try fields.decode(RaftGroupID.self, forKey: .nextGroupID)
        nextProducerID = try fields.decode(Int64.self, forKey: .nextProducerID)
        // Written only if there are any, which need a higher feature level.
        brokerConfigs =
            try fields.decodeIfPresent(TopicConfigs.self, forKey: .brokerConfigs) ?? .defaults
        topicDefaults = BrokerConfig.topicDefaults(in: brokerConfigs)
        groupConfigs = try fields.decodeIfPresent([GroupConfigs].self, forKey: .groupConfigs) ?? []
        clientQuotas = try fields.decodeIfPresent([ClientQuota].self, forKey: .clientQuotas) ?? []
        accessRules = try fields.decodeIfPresent([AccessRule].self, forKey: .accessRules) ?? []
        users = try fields.decodeIfPresent([User].self, forKey: .users) ?? []
        loginSecret = try fields.decodeIfPresent(SecretBytes.self, forKey: .loginSecret)
        orderNames()
        if let reason = inconsistency() { throw MetadataError.malformed(reason) }
        for topic in topics { index(topic) }
    }

    /// Writes a snapshot.
    public func encode(to encoder: any Encoder) throws {
        var fields = encoder.container(keyedBy: CodingKeys.self)
        try fields.encode(Self.snapshotVersion, forKey: .snapshotVersion)
        try fields.encode(version, forKey: .version)
        try fields.encode(featureLevel, forKey: .featureLevel)
        if featureLevel > 1 {
            try fields.encodeIfPresent(FeatureLevel.release(of: featureLevel), forKey: .since)
        }
        try fields.encodeIfPresent(clusterID, forKey: .clusterID)
        try fields.encode(controllers, forKey: .controllers)
        try fields.encode(controllerReplicas, forKey: .controllerReplicas)
        try fields.encode(controllerIncarnations, forKey: .controllerIncarnations)
        try fields.encode(brokers, forKey: .brokers)
        if !releasedBrokers.isEmpty {
            try fields.encode(releasedBrokers, forKey: .releasedBrokers)
        }
        if !leavingBrokers.isEmpty { try fields.encode(leavingBrokers, forKey: .leavingBrokers) }
        try fields.encode(topics, forKey: .topics)
        try fields.encode(tombstones, forKey: .tombstones)
        if !brokerConfigs.entries.isEmpty {
            try fields.encode(brokerConfigs, forKey: .brokerConfigs)
        }
        if !groupConfigs.isEmpty { try fields.encode(groupConfigs, forKey: .groupConfigs) }
        if !clientQuotas.isEmpty { try fields.encode(clientQuotas, forKey: .clientQuotas) }
        if !accessRules.isEmpty { try fields.encode(accessRules, forKey: .accessRules) }
        if !users.isEmpty { try fields.encode(users, forKey: .users) }
        try fields.encodeIfPresent(loginSecret, forKey: .loginSecret)
        try fields.encode(nextGroupID, forKey: .nextGroupID)
        try fields.encode(nextProducerID, forKey: .nextProducerID)
    }

    /// What is wrong with a snapshot from outside; nil if every list is in order.
    private func inconsistency() -> String? {
        func isAscending<Key: Comparable>(_ keys: [Key]) -> Bool {
            zip(keys, keys.dropFirst()).allSatisfy { $0 < $1 }
        }
        guard isAscending(controllers) else { return "controllers out of order" }
        guard isAscending(controllerReplicas.map(\.node)),
            isAscending(controllerIncarnations.map(\.id))
        else { return "replicas of controllers out of order" }
        guard isAscending(brokers.map(\.id)) else { return "brokers out of order" }
        guard isAscending(releasedBrokers) else { return "released brokers out of order" }
        guard isAscending(leavingBrokers.map(\.broker)) else {
            return "leaving brokers out of order"
        }
        guard isAscending(topics.map(\.name)) else { return "topics out of order" }
        guard isAscending(tombstones.map(\.group)) else { return "tombstones out of order" }
        guard groupConfigs.allSatisfy({ !$0.configs.entries.isEmpty }) else {
            return "empty settings of a group"
        }
        if let userInconsistency { return userInconsistency }
        guard nextGroupID.rawValue < .max / 2 else { return "no number for another group" }
        for topic in topics {
            for (position, info) in topic.partitions.enumerated() {
                guard info.partition.rawValue == position, info.group < nextGroupID else {
                    return "partition \(position) of topic \(topic.name)"
                }
                if let inconsistency = info.inconsistency {
                    return "\(inconsistency) of partition \(position) of topic \(topic.name)"
                }
            }
        }
        return nil
    }

    mutating func index(_ topic: TopicInfo) {
        namesByTopicID[topic.topicID] = topic.name
        for info in topic.partitions {
            partitionsByGroup[info.group] = TopicPartition(topic.name, info.partition)
            note(info)
        }
    }

    mutating func unindex(_ topic: TopicInfo) {
        namesByTopicID[topic.topicID] = nil
        for info in topic.partitions {
            partitionsByGroup[info.group] = nil
            note(info.group, isReassigned: false)
        }
    }

    /// Updates the list of groups with a reassignment in progress.
    mutating func note(_ info: PartitionInfo) {
        note(info.group, isReassigned: info.reassignment != nil)
    }

    private mutating func note(_ group: RaftGroupID, isReassigned: Bool) {
        let position = reassigned.firstPosition { $0 >= group }
        let isNoted = position < reassigned.count && reassigned[position] == group
        if isReassigned, !isNoted { reassigned.insert(group, at: position) }
        if !isReassigned, isNoted { reassigned.remove(at: position) }
    }
}
