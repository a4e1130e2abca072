import InterBrokerProtocol
import Metadata
import Model

/// Checks a request for a new topic before brokers are chosen.
enum TopicValidation {
    /// The most partitions that a topic has.
    static let partitionsMax = TopicInfo.partitionsMax
    /// The most replicas that a partition has.
    static let replicasMax = 32
    /// The longest value of a setting, which may be the name of a topic; bytes.
    private static let valueBytesMax = 255

    /// A request that passed the checks.
    struct ValidTopic {
        var name: TopicName
        var configs: TopicConfigs
        /// The brokers of each partition, if the request names them.
        var assignments: [[BrokerID]]?
    }

    static func validate(
        _ topic: NewTopic,
        in metadata: ClusterMetadata
    ) throws(RequestFailure) -> ValidTopic {
        guard let name = TopicName(topic.name) else {
            throw RequestFailure(.invalidTopicException, "Topic name is invalid: '\(topic.name)'")
        }
        guard metadata.topic(name) == nil else {
            throw RequestFailure(.topicAlreadyExists, "Topic '\(name)' already exists.")
        }
        guard name != .clusterMetadata else {
            throw RequestFailure(
                .invalidRequest,
                "Creation of internal topic \(name) is prohibited."
            )
        }
        let entries = topic.configs.sorted { $0.key < $1.key }
        let configs = TopicConfigs(entries.map { ConfigEntry($0.key, $0.value) })
        try validateLengths(of: configs)
        if let refusal = TopicConfig.refusal(
            of: configs,
            isInternal: name.isInternal,
            featureLevel: metadata.featureLevel
        ) {
            throw RequestFailure(.invalidConfig, refusal)
        }
        try validateLags(of: name, configs, defaults: metadata.topicDefaults)
        if let assignments = topic.assignments, !assignments.isEmpty {
            let lists = try validate(assignments, from: 0, in: metadata)
            return ValidTopic(name: name, configs: configs, assignments: lists)
        }
        try validate(partitions: Int(topic.partitions), replicas: Int(topic.replicationFactor))
        return ValidTopic(name: name, configs: configs)
    }

    /// Refuses long values: every daemon holds them, and a number can have any amount of zeros.
    static func validateLengths(of configs: TopicConfigs) throws(RequestFailure) {
        for entry in configs.entries where entry.value.utf8.count > valueBytesMax {
            throw RequestFailure(
                .invalidConfig,
                "The value of \(entry.key) has more than \(valueBytesMax) bytes."
            )
        }
    }

    /// Whether one of the two compaction lags is set, changed or removed.
    static func changesLags(from old: TopicConfigs, to new: TopicConfigs) -> Bool {
        let keys = [TopicConfig.minCompactionLagMs.name, TopicConfig.maxCompactionLagMs.name]
        return keys.contains { old[$0] != new[$0] }
    }

    /// Refuses a compaction lag of a topic that does not fit the other one among the defaults.
    static func validateLags(
        of name: TopicName,
        _ own: TopicConfigs,
        defaults: TopicConfigs
    ) throws(RequestFailure) {
        let hasLeast = own[TopicConfig.minCompactionLagMs.name] != nil
        let hasMost = own[TopicConfig.maxCompactionLagMs.name] != nil
        guard hasLeast != hasMost, !name.isInternal else { return }
        let least = (hasLeast ? own : defaults).minCompactionLagMs
        let most = (hasMost ? own : defaults).maxCompactionLagMs
        guard least > most else { return }
        throw RequestFailure(
            .invalidConfig,
            """
            With the cluster's defaults, topic '\(name)' would have min.compaction.lag.ms \
            (\(least)) above max.compaction.lag.ms (\(most)): set both for the topic.
            """
        )
    }

    /// Refuses more partitions than a topic can have.
    static func requireAllowed(partitions: Int) throws(RequestFailure) {
        guard partitions <= partitionsMax else {
            throw RequestFailure(
                .invalidPartitions,
                "Number of partitions must not be larger than \(partitionsMax)."
            )
        }
    }

    private static func validate(partitions: Int, replicas: Int) throws(RequestFailure) {
        guard partitions > 0 else {
            throw RequestFailure(
                .invalidPartitions,
                "Number of partitions must be larger than 0."
            )
        }
        try requireAllowed(partitions: partitions)
        guard replicas > 0, replicas <= replicasMax else {
            throw RequestFailure(
                .invalidReplicationFactor,
                "Replication factor must be larger than 0 and at most \(replicasMax)."
            )
        }
    }

    /// The brokers of the partitions from `first` on, as the request names them.
    ///
    /// - Parameter holding: brokers that have a replica already, and may keep it although they are
    ///   being decommissioned.
    static func validate(
        _ assignments: [String: [BrokerID]],
        from first: Int,
        holding: [BrokerID] = [],
        in metadata: ClusterMetadata
    ) throws(RequestFailure) -> [[BrokerID]] {
        try requireAllowed(partitions: assignments.count)
        var lists: [[BrokerID]] = []
        for partition in first..<first + assignments.count {
            guard let brokers = assignments["\(partition)"] else {
                throw RequestFailure(
                    .invalidReplicaAssignment,
                    "Partitions must be numbered from \(first) on without a gap."
                )
            }
            lists.append(brokers)
        }
        for brokers in lists {
            guard (1...replicasMax).contains(brokers.count), Set(brokers).count == brokers.count
            else {
                throw RequestFailure(
                    .invalidReplicaAssignment,
                    "A partition needs 1 to \(replicasMax) brokers, each named once."
                )
            }
            guard brokers.count == lists[0].count else {
                throw RequestFailure(
                    .invalidReplicaAssignment,
                    "Every partition needs the same number of brokers."
                )
            }
            for id in brokers where metadata.broker(id) == nil {
                throw RequestFailure(.invalidReplicaAssignment, "Unknown broker \(id).")
            }
            for id in brokers where metadata.isLeaving(id) && !holding.contains(id) {
                throw RequestFailure(
                    .invalidReplicaAssignment,
                    "Broker \(id) is decommissioned and gets no replicas."
                )
            }
        }
        return lists
    }

    /// The error code for a command that the metadata have refused.
    static func failure(of refusal: MetadataRefusal) -> RequestFailure {
        let code: KafkaError =
            switch refusal {
            case .topicExists: .topicAlreadyExists
            case .unknownTopic: .unknownTopicOrPartition
            case .invalidTopicName: .invalidTopicException
            case .unknownBroker, .invalidAssignment: .invalidReplicaAssignment
            case .partitionCountDiffers: .invalidPartitions
            case .unknownGroup: .unknownTopicOrPartition
            case .notReassigned: .noReassignmentInProgress
            case .tooManyQuotas, .tooManyAccessRules, .tooManyUsers, .tooManyConfiguredGroups:
                .policyViolation
            case .invalidGroupConfigs: .invalidConfig
            case .invalidUser: .unacceptableCredential
            default: .unknownServerError
            }
        return RequestFailure(code, refusal.description)
    }
}
