import Model

/// A setting of all brokers that changes while they run.
///
/// Most are the defaults of topics' settings, under other names: `log.retention.ms` is the
/// `retention.ms` of every topic that has none of its own. The cluster's own topics do not follow
/// them.
public struct BrokerConfig: Equatable, Sendable {
    /// The key, as Kafka names it for brokers.
    public let name: String
    /// What values it takes, and what they do: the topics' setting whose default it is.
    public let values: TopicConfig
    /// Whether topics have the setting too; else it counts when a topic is created.
    public let isTopicDefault: Bool

    private init(_ name: String, _ values: TopicConfig, isTopicDefault: Bool = true) {
        self.name = name
        self.values = values
        self.isTopicDefault = isTopicDefault
    }

    /// How many partitions a topic gets whose creator names no number.
    public static let numPartitions = BrokerConfig(
        "num.partitions",
        TopicConfig(
            "num.partitions",
            .int,
            "1",
            .integer(1...Int64(TopicInfo.partitionsMax)),
            .acts,
            "How many partitions a topic gets if its creator names no number."
        ),
        isTopicDefault: false
    )

    /// How many copies a topic gets whose creator names no number.
    public static let defaultReplicationFactor = BrokerConfig(
        "default.replication.factor",
        TopicConfig(
            "default.replication.factor",
            .int,
            "1",
            .integer(1...9),
            .acts,
            "How many copies a topic gets if its creator names no number."
        ),
        isTopicDefault: false
    )

    /// Every key, in order of names.
    public static let all: [BrokerConfig] = [
        BrokerConfig("compression.gzip.level", .compressionGzipLevel),
        BrokerConfig("compression.lz4.level", .compressionLz4Level),
        BrokerConfig("compression.type", .compressionType),
        BrokerConfig("compression.zstd.level", .compressionZstdLevel),
        defaultReplicationFactor,
        BrokerConfig("log.cleaner.delete.retention.ms", .deleteRetentionMs),
        BrokerConfig("log.cleaner.max.compaction.lag.ms", .maxCompactionLagMs),
        BrokerConfig("log.cleaner.min.cleanable.ratio", .minCleanableDirtyRatio),
        BrokerConfig("log.cleaner.min.compaction.lag.ms", .minCompactionLagMs),
        BrokerConfig("log.cleanup.policy", .cleanupPolicy),
        BrokerConfig("log.flush.interval.messages", .flushMessages),
        BrokerConfig("log.flush.interval.ms", .flushMs),
        BrokerConfig("log.index.interval.bytes", .indexIntervalBytes),
        BrokerConfig("log.index.size.max.bytes", .segmentIndexBytes),
        BrokerConfig("log.message.timestamp.after.max.ms", .messageTimestampAfterMaxMs),
        BrokerConfig("log.message.timestamp.before.max.ms", .messageTimestampBeforeMaxMs),
        BrokerConfig("log.message.timestamp.type", .messageTimestampType),
        BrokerConfig("log.preallocate", .preallocate),
        BrokerConfig("log.retention.bytes", .retentionBytes),
        BrokerConfig("log.retention.ms", .retentionMs),
        BrokerConfig("log.roll.jitter.ms", .segmentJitterMs),
        BrokerConfig("log.roll.ms", .segmentMs),
        BrokerConfig("log.segment.bytes", .segmentBytes),
        BrokerConfig("log.segment.delete.delay.ms", .fileDeleteDelayMs),
        BrokerConfig("message.max.bytes", .maxMessageBytes),
        BrokerConfig("min.insync.replicas", .minInsyncReplicas),
        numPartitions,
        BrokerConfig("unclean.leader.election.enable", .uncleanLeaderElectionEnable),
    ]

    /// The key of this name.
    public static func named(_ name: String) -> BrokerConfig? { all.first { $0.name == name } }

    /// The key that holds the default of a topic's setting.
    public static func `default`(of config: TopicConfig) -> BrokerConfig? {
        all.first { $0.isTopicDefault && $0.values.name == config.name }
    }

    /// Why all brokers cannot be given these values, or nil if they can.
    public static func refusal(of configs: TopicConfigs) -> String? {
        for entry in configs.entries {
            guard let config = named(entry.key) else { return unknown(entry.key) }
            if let refusal = config.values.refusal(of: entry.value, as: entry.key) {
                return refusal
            }
        }
        return TopicConfig.refusal(of: topicDefaults(in: configs))
    }

    /// Why a key cannot be changed that is none of these.
    public static func unknown(_ key: String) -> String {
        if let config = all.first(where: { $0.isTopicDefault && $0.values.name == key }) {
            return "\(key) is a setting of topics; for all of them it is \(config.name)."
        }
        for unit in [".hours", ".minutes"] where key.hasSuffix(unit) {
            guard let config = named("\(key.dropLast(unit.count)).ms") else { continue }
            return "Martlet has no \(key); set \(config.name) instead."
        }
        return """
            \(key) cannot be changed while brokers run: where Martlet has such a setting, it \
            stands in the brokers' settings files.
            """
    }

    /// The topics' settings that follow from settings of the brokers.
    public static func topicDefaults(in configs: TopicConfigs) -> TopicConfigs {
        TopicConfigs(
            configs.entries.compactMap { entry in
                guard let config = named(entry.key), config.isTopicDefault else { return nil }
                return ConfigEntry(config.values.name, entry.value)
            }
        )
    }
}

extension ClusterMetadata {
    /// What is configured for a topic: its own settings, and beside them the defaults of all
    /// topics.
    ///
    /// The cluster's own topics have only their own.
    public func configs(of topic: TopicInfo) -> TopicConfigs {
        guard !topicDefaults.entries.isEmpty, !topic.name.isInternal else { return topic.configs }
        guard !topic.configs.entries.isEmpty else { return topicDefaults }
        return TopicConfigs(topicDefaults.entries + topic.configs.entries)
    }

    mutating func change(_ change: ConfigDelta) -> [Effect] {
        let before = brokerConfigs
        change.apply(to: &brokerConfigs)
        return brokerConfigs == before ? [] : [.brokerConfigsChanged]
    }
}
