import Metadata
import Model
import NIOCore

/// A setting as Kafka's clients are told of it: the value that counts, and where it comes from.
struct DescribedSetting {
    /// Where a value comes from, as Kafka numbers it.
    enum Source: Int8 {
        case topic = 1
        /// It was changed for all brokers while they run.
        case allBrokers = 3
        /// The settings file, or this broker itself.
        case broker = 4
        case defaultValue = 5
        case group = 8
    }

    /// A value, and the name under which it is set there.
    typealias Origin = (name: String, value: String, source: Source)

    let name: String
    let kind: TopicConfig.Kind
    /// Every value that there is; the first one counts.
    var origins: [Origin]
    var isReadOnly = false
    var documentation: String?

    var value: String { origins[0].value }
    var source: Source { origins[0].source }

    /// A setting that does not change while the broker runs.
    init(_ name: String, _ value: String, _ kind: TopicConfig.Kind) {
        (self.name, self.kind, isReadOnly) = (name, kind, true)
        origins = [(name, value, .broker)]
    }

    /// A setting of a group, with the value that was set for it, if there is one.
    init(_ config: GroupConfig, set value: String?) {
        (name, kind, documentation) = (config.name, config.kind, config.documentation)
        origins = [(config.name, config.defaultValue, .defaultValue)]
        if let value { origins.insert((config.name, value, .group), at: 0) }
    }

    /// A setting with the values that are there, and the one that counts without them.
    init(
        _ name: String,
        like config: TopicConfig,
        _ origins: [Origin?],
        without last: Origin
    ) {
        (self.name, kind, documentation) = (name, config.kind, config.documentation)
        self.origins = origins.compactMap(\.self) + [last]
    }
}

extension Broker {
    /// What counts for a topic with these settings of its own.
    func settings(ofTopic own: TopicConfigs, isInternal: Bool) -> [DescribedSetting] {
        let defaults = isInternal ? .defaults : metadata.cluster.topicDefaults
        return TopicConfig.all.map { config in
            let shared = BrokerConfig.default(of: config)?.name ?? config.name
            // The answer shows the value that is in effect, which may differ from the one that was
            // set.
            let set = own[config.name].flatMap { !isInternal && config.isIdle($0) ? nil : $0 }
            var setting = DescribedSetting(
                config.name,
                like: config,
                [
                    set.map { (config.name, $0, .topic) },
                    defaults[config.name].map { (shared, $0, .allBrokers) },
                ],
                without: (shared, config.defaultValue, .defaultValue)
            )
            if config == .maxMessageBytes { limit(&setting) }
            return setting
        }
    }

    /// No message is larger than a request and an entry of the log can be.
    private func limit(_ setting: inout DescribedSetting) {
        setting.origins[setting.origins.count - 1].value = "\(options.messageBytesMax(of: nil))"
        let configs = TopicConfigs([ConfigEntry(TopicConfig.maxMessageBytes.name, setting.value)])
        setting.origins[0].value = "\(options.messageBytesMax(of: configs))"
    }

    /// The settings of this broker that change while it runs, always for all brokers.
    var changeableSettings: [DescribedSetting] {
        let configs = metadata.cluster.brokerConfigs
        let copies = options.defaultReplicationFactor.map { Int($0) } ?? metadata.automaticReplicas
        return BrokerConfig.all.map { config in
            var last: DescribedSetting.Origin =
                (config.name, config.values.defaultValue, .defaultValue)
            switch config {
            case .numPartitions: last = (config.name, "\(options.defaultPartitions)", .broker)
            case .defaultReplicationFactor: last = (config.name, "\(copies)", .broker)
            default: if config.values == .maxMessageBytes { last.source = .broker }
            }
            var setting = DescribedSetting(
                config.name,
                like: config.values,
                [configs[config.name].map { (config.name, $0, .allBrokers) }],
                without: last
            )
            if config.values == .maxMessageBytes { limit(&setting) }
            return setting
        }
    }

    /// The settings of this broker that stay as they are until it starts again, by Kafka's names:
    /// those that clients and tools look for.
    var fixedSettings: [DescribedSetting] {
        let limits = options.limits
        let idleMax = limits.idleMax.nanoseconds / 1_000_000
        var listeners = options.moreListeners
        if options.listener != nil || listeners.isEmpty {
            let usual = ListenerDescription(
                name: "PLAINTEXT",
                address: options.listener ?? options.advertisedClient,
                advertised: options.advertisedClient
            )
            listeners.insert(usual, at: 0)
        }
        func urls(_ address: (ListenerDescription) -> Address) -> String {
            listeners.map { "\($0.name)://\(address($0))" }.joined(separator: ",")
        }
        let settings: [(String, String, TopicConfig.Kind)] = [
            ("advertised.listeners", urls(\.advertised), .string),
            ("auto.create.topics.enable", "\(options.autoCreateTopics)", .boolean),
            ("auto.leader.rebalance.enable", "\(options.autoLeaderRebalance)", .boolean),
            ("broker.id", "\(options.brokerID)", .int),
            ("broker.rack", options.rack ?? "", .string),
            ("connections.max.idle.ms", "\(idleMax)", .long),
            ("delete.topic.enable", "true", .boolean),
            // Tools such as Kafka UI choose their requests by this; see `KafkaVersions`.
            ("inter.broker.protocol.version", "4.0", .string),
            ("listeners", urls(\.address), .list),
            ("log.cleaner.dedupe.buffer.size", "\(options.compactionMemoryBytes)", .long),
            ("log.cleaner.enable", "true", .boolean),
            ("log.dirs", options.dataDirectories.joined(separator: ","), .string),
            ("max.connections", "\(limits.connectionsMax)", .int),
            ("max.connections.per.ip", "\(limits.connectionsPerAddressMax)", .int),
            ("node.id", "\(options.brokerID)", .int),
            ("num.network.threads", "\(others.map.count)", .int),
            ("process.roles", "broker", .list),
            ("queued.max.request.bytes", "\(limits.memoryMax)", .long),
            ("quota.window.num", "\(QuotaBucket.windowSeconds + 1)", .int),
            ("quota.window.size.seconds", "1", .int),
            ("socket.request.max.bytes", "\(limits.requestBytesMax)", .int),
        ]
        return (settings + groupSettings).map { DescribedSetting($0, $1, $2) } + commonSettings
    }

    /// What `martlet cluster doctor` compares among the brokers.
    private var commonSettings: [DescribedSetting] {
        options.commonSettings.map { key, value -> DescribedSetting in
            // A text of Kafka's protocol has less than 32 KiB.
            let start = String(value.unicodeScalars.prefix(4_000))
            return DescribedSetting("martlet.common.\(key)", start, .string)
        }
    }

    /// The fixed settings of consumer groups.
    private var groupSettings: [(String, String, TopicConfig.Kind)] {
        let groups = options.consumerGroups
        func milliseconds(_ time: TimeAmount) -> String { "\(time.nanoseconds / 1_000_000)" }
        let copies =
            options.offsetsTopicReplicationFactor ?? Int16(clamping: metadata.automaticReplicas)
        return [
            (
                "group.initial.rebalance.delay.ms",
                milliseconds(groups.initialRebalanceDelay), .int
            ),
            ("group.max.session.timeout.ms", milliseconds(groups.sessionTimeoutMax), .int),
            ("group.max.size", "\(groups.membersMax)", .int),
            ("group.min.session.timeout.ms", milliseconds(groups.sessionTimeoutMin), .int),
            ("offset.metadata.max.bytes", "\(groups.offsetMetadataBytesMax)", .int),
            (
                "offsets.retention.minutes",
                "\(groups.offsetsRetention.nanoseconds / 60_000_000_000)", .int
            ),
            ("offsets.topic.num.partitions", "\(options.offsetsTopicPartitions)", .int),
            ("offsets.topic.replication.factor", "\(copies)", .int),
        ]
    }
}
