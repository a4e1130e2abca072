import Model

/// A configuration key that topics have.
public struct TopicConfig: Equatable, Sendable {
    /// The kind of value, with Kafka's numbers for DescribeConfigs.
    public enum Kind: Int8, Sendable {
        /// `true` or `false`.
        case boolean = 1
        /// A text.
        case string = 2
        /// A 32-bit integer.
        case int = 3
        /// A 64-bit integer.
        case long = 5
        /// A decimal fraction.
        case double = 6
        /// Texts separated by commas.
        case list = 7
    }

    /// The allowed values.
    public enum Rule: Equatable, Sendable {
        /// An integer in a range.
        case integer(ClosedRange<Int64>)
        /// A fraction between 0 and 1.
        case ratio
        /// One of these texts.
        case oneOf([String])
        /// One or more of these texts.
        case someOf([String])
        /// A name of the kind that topics have, or nothing.
        case name
    }

    /// What a value other than the default does.
    public enum Support: Sendable {
        /// What its description says.
        case acts
        /// Nothing, because Martlet always does what any value asks for.
        case isKept
        /// Nothing yet. Such a value is refused, because its effect would be missed.
        case nothing
    }

    /// The key.
    public let name: String
    /// The kind of value.
    public let kind: Kind
    /// The value of topics that set none: Kafka's default, if it is true of Martlet.
    public let defaultValue: String
    /// The allowed values.
    public let rule: Rule
    /// What a value other than the default does.
    public let support: Support
    /// A sentence for people.
    public let documentation: String

    init(
        _ name: String,
        _ kind: Kind,
        _ defaultValue: String,
        _ rule: Rule,
        _ support: Support,
        _ documentation: String
    ) {
        self.name = name
        self.kind = kind
        self.defaultValue = defaultValue
        self.rule = rule
        self.support = support
        self.documentation = documentation
    }

    /// Why `value` is not allowed, and what is; nil if it is allowed.
    ///
    /// - Parameter key: under which the value was given, if not under `name`.
    public func refusal(of value: String, as key: String? = nil) -> String? {
        let isLegal =
            switch rule {
            case .integer(let range): Int64(value).map { range.contains($0) } ?? false
            // `Double` reads only up to a zero byte.
            case .ratio where value.utf8.contains(0): false
            case .ratio: Double(value).map { (0...1).contains($0) } ?? false
            case .oneOf(let texts): texts.contains(value)
            case .someOf(let texts): Self.isList(value, of: texts)
            case .name: value.isEmpty || TopicName(value)?.isInternal == false
            }
        guard !isLegal else { return nil }
        return "Invalid value \(value) for configuration \(key ?? name): expected \(expected)"
    }

    /// The allowed values, with an example in the key's unit.
    private var expected: String {
        switch rule {
        case .integer(let range):
            let end = range.upperBound == .max ? "on" : "to \(range.upperBound)"
            let limits =
                range.lowerBound == .min ? "or -1 for no limit" : "from \(range.lowerBound) \(end)"
            if name.hasSuffix(".ms") {
                return "a whole number of milliseconds \(limits), such as 604800000 for 7 days"
            }
            if name.hasSuffix(".bytes") {
                return "a whole number of bytes \(limits), such as 1048576 for 1 MiB"
            }
            return "a whole number \(limits)"
        case .ratio: return "a number from 0 to 1, such as 0.5"
        case .oneOf(let texts):
            return (texts.count > 1 ? "one of " : "") + texts.joined(separator: ", ")
        case .someOf(let texts):
            return "\(texts.joined(separator: ", ")), or several of them separated by commas"
        case .name: return "a name of letters, digits, '.', '_' and '-', and no internal topic"
        }
    }

    /// The feature level that every broker needs for an allowed value.
    func levelNeeded(by value: String) -> Int {
        // Older releases do not know these keys, whatever their values are.
        if Self.ofDelays.contains(self) { return FeatureLevel.delays }
        guard value != defaultValue else { return 1 }
        if self == .cleanupPolicy { return FeatureLevel.cleanedLogs }
        let isNew = name.hasPrefix("compression.") || self == .messageTimestampType
        return isNew ? FeatureLevel.recordSettings : 1
    }

    /// Whether a value has no effect although somebody may rely on it.
    public func isIdle(_ value: String) -> Bool { support == .nothing && value != defaultValue }

    private static func isList(_ value: String, of texts: [String]) -> Bool {
        let parts = value.split(separator: ",", omittingEmptySubsequences: false)
        return parts.allSatisfy { part in texts.contains { $0 == part } }
    }

    /// The key of this name.
    public static func named(_ name: String) -> TopicConfig? { all.first { $0.name == name } }

    /// Why a topic cannot be given these values, or nil if it can.
    ///
    /// - Parameters:
    ///   - isInternal: whether the topic is one of Martlet's own.
    ///   - featureLevel: the cluster's feature level.
    public static func refusal(
        of configs: TopicConfigs,
        isInternal: Bool = false,
        featureLevel: Int = FeatureLevel.newest
    ) -> String? {
        for entry in configs.entries {
            if let lacking = LackingTopicConfig.named(entry.key) {
                return "\(entry.key)=\(entry.value) is refused: Martlet has no \(lacking.feature)"
            }
            guard let config = named(entry.key) else {
                return "Unknown topic config name: \(entry.key)"
            }
            if let refusal = config.refusal(of: entry.value) { return refusal }
            if !isInternal, config.isIdle(entry.value) {
                return """
                    \(entry.key)=\(entry.value) would have no effect: Martlet does not act on \
                    \(entry.key) yet and takes only \(config.defaultValue)
                    """
            }
            let level = config.levelNeeded(by: entry.value)
            if !isInternal, featureLevel < level {
                return "\(entry.key)=\(entry.value) needs \(FeatureLevel.requirement(of: level))"
            }
        }
        let (least, most) = (configs.minCompactionLagMs, configs.maxCompactionLagMs)
        guard least <= most else {
            return """
                conflict topic config setting \(minCompactionLagMs.name) (\(least)) > \
                \(maxCompactionLagMs.name) (\(most))
                """
        }
        return nil
    }
}

extension TopicConfig {
    private static let long: Rule = .integer(0...Int64.max)
    private static let neverMs = "9223372036854775807"

    /// Whether old segments are deleted, compacted, or both.
    public static let cleanupPolicy = TopicConfig(
        "cleanup.policy",
        .list,
        "delete",
        .someOf(["delete", "compact"]),
        .acts,
        "What becomes of old records: delete, compact (of each key the latest stays), or both."
    )
    /// The compression level if the leader uses gzip.
    public static let compressionGzipLevel = TopicConfig(
        "compression.gzip.level",
        .int,
        "-1",
        .oneOf(["-1", "1", "2", "3", "4", "5", "6", "7", "8", "9"]),
        .acts,
        "The level for compression.type=gzip: 1 is fast, 9 is small, -1 is gzip's own choice."
    )
    /// The compression level if the leader uses lz4.
    public static let compressionLz4Level = TopicConfig(
        "compression.lz4.level",
        .int,
        "9",
        .integer(1...17),
        .acts,
        "The level for compression.type=lz4; 9 is the fast one, as in Kafka."
    )
    /// The codec of stored batches.
    public static let compressionType = TopicConfig(
        "compression.type",
        .string,
        "producer",
        .oneOf(["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]),
        .acts,
        "The codec that batches are stored with; producer: as they come."
    )
    /// The compression level if the leader uses zstd.
    public static let compressionZstdLevel = TopicConfig(
        "compression.zstd.level",
        .int,
        "3",
        .integer(-131_072...22),
        .acts,
        "The level for compression.type=zstd: lower is faster, 22 is smallest and very slow."
    )
    /// How long a deletion marker of a compacted topic is kept.
    public static let deleteRetentionMs = TopicConfig(
        "delete.retention.ms",
        .long,
        "86400000",
        long,
        .acts,
        "How long a record that deletes a key is kept in a compacted topic, once it is compacted."
    )
    /// How long deleted files stay on disk; Martlet deletes them at once.
    public static let fileDeleteDelayMs = TopicConfig(
        "file.delete.delay.ms",
        .long,
        "60000",
        long,
        .isKept,
        "Accepted for compatibility: deleted files go within seconds."
    )
    /// After how many messages data is forced to disk; every acknowledged batch is on disk anyway.
    public static let flushMessages = TopicConfig(
        "flush.messages",
        .long,
        neverMs,
        .integer(1...Int64.max),
        .isKept,
        "Accepted for compatibility: acknowledged batches are always on disk."
    )
    /// After how long data is forced to disk; every acknowledged batch is on disk anyway.
    public static let flushMs = TopicConfig(
        "flush.ms",
        .long,
        neverMs,
        long,
        .isKept,
        "Accepted for compatibility: acknowledged batches are always on disk."
    )
    /// The distance between index entries; Martlet has one for each batch.
    public static let indexIntervalBytes = TopicConfig(
        "index.interval.bytes",
        .int,
        "4096",
        .integer(0...Int64(Int32.max)),
        .isKept,
        "Accepted for compatibility: every batch has an index entry."
    )
    /// Whether the number of replicas follows the number of brokers.
    public static let martletReplicationFactor = TopicConfig(
        "martlet.replication.factor",
        .string,
        "fixed",
        .oneOf(["auto", "fixed"]),
        .acts,
        "auto: gains replicas by itself, up to 3, when brokers join. fixed: keeps what it has."
    )
    /// The longest time until a record is compacted.
    public static let maxCompactionLagMs = TopicConfig(
        "max.compaction.lag.ms",
        .long,
        neverMs,
        .integer(1...Int64.max),
        .acts,
        "After this time a record is compacted, however little there is to gain."
    )
    /// The largest record batch.
    public static let maxMessageBytes = TopicConfig(
        "max.message.bytes",
        .int,
        "1048588",
        .integer(0...Int64(MessageSize.bytesMax)),
        .acts,
        "The largest record batch that is accepted, after compression."
    )
    /// How far a record's time stamp may be in the future.
    public static let messageTimestampAfterMaxMs = TopicConfig(
        "message.timestamp.after.max.ms",
        .long,
        neverMs,
        long,
        .acts,
        "How far in the future a record's time stamp may lie."
    )
    /// How far a record's time stamp may be in the past.
    public static let messageTimestampBeforeMaxMs = TopicConfig(
        "message.timestamp.before.max.ms",
        .long,
        neverMs,
        long,
        .acts,
        "How far in the past a record's time stamp may lie."
    )
    /// Whether the time stamp is the producer's or the leader's.
    public static let messageTimestampType = TopicConfig(
        "message.timestamp.type",
        .string,
        "CreateTime",
        .oneOf(["CreateTime", "LogAppendTime"]),
        .acts,
        "Whose time records carry: CreateTime is the producer's, LogAppendTime the broker's."
    )
    /// The part of a log that must be uncompacted before it is compacted again.
    public static let minCleanableDirtyRatio = TopicConfig(
        "min.cleanable.dirty.ratio",
        .double,
        "0.5",
        .ratio,
        .acts,
        "The share of a log's bytes that must be uncompacted before it is compacted again."
    )
    /// How long a new record is not compacted.
    public static let minCompactionLagMs = TopicConfig(
        "min.compaction.lag.ms",
        .long,
        "0",
        long,
        .acts,
        "The shortest time that a record stays out of compaction."
    )
    /// How many replicas hold a record before `acks=all` is answered.
    public static let minInsyncReplicas = TopicConfig(
        "min.insync.replicas",
        .int,
        "1",
        .integer(1...Int64(Int32.max)),
        .acts,
        "How many replicas hold a record before acks=all is answered; a majority always does."
    )
    /// Whether segment files are preallocated.
    public static let preallocate = TopicConfig(
        "preallocate",
        .boolean,
        "false",
        .oneOf(["true", "false"]),
        .isKept,
        "Accepted for compatibility: files grow in large steps."
    )
    /// How many bytes of a partition are kept.
    public static let retentionBytes = TopicConfig(
        "retention.bytes",
        .long,
        "-1",
        // As in Kafka, every negative number means the same as -1.
        .integer(Int64.min...Int64.max),
        .acts,
        "How many bytes of a partition are kept; -1 is without limit."
    )
    /// How long records are kept.
    public static let retentionMs = TopicConfig(
        "retention.ms",
        .long,
        "-1",
        .integer(-1...Int64.max),
        .acts,
        "How long records are kept; -1 is for ever."
    )
    /// How large a segment grows.
    public static let segmentBytes = TopicConfig(
        "segment.bytes",
        .int,
        "1073741824",
        .integer(14...Int64(Int32.max)),
        .acts,
        "The size at which a new segment begins; less than 1 MiB counts as that."
    )
    /// How large an index file grows; Martlet's grow as large as their segments need.
    public static let segmentIndexBytes = TopicConfig(
        "segment.index.bytes",
        .int,
        "10485760",
        .integer(4...Int64(Int32.max)),
        .isKept,
        "Accepted for compatibility: an index is as long as its segment needs."
    )
    /// How much earlier than `segment.ms` a segment may end.
    public static let segmentJitterMs = TopicConfig(
        "segment.jitter.ms",
        .long,
        "0",
        long,
        .acts,
        "How much earlier than segment.ms a segment may end, drawn at random."
    )
    /// How old a segment grows.
    public static let segmentMs = TopicConfig(
        "segment.ms",
        .long,
        "604800000",
        .integer(1...Int64.max),
        .acts,
        "The age at which a new segment begins; less than a minute counts as that."
    )
    /// Whether a replica that lacks acknowledged records may lead; Martlet never allows it.
    public static let uncleanLeaderElectionEnable = TopicConfig(
        "unclean.leader.election.enable",
        .boolean,
        "false",
        .oneOf(["false"]),
        .nothing,
        "Always false: a leader has every acknowledged record."
    )

    /// Every key, in order of names: what DescribeConfigs lists.
    public static let all: [TopicConfig] = (ofLogs + ofDelays).sorted { $0.name < $1.name }

    private static let ofLogs: [TopicConfig] = [
        cleanupPolicy, compressionGzipLevel, compressionLz4Level, compressionType,
        compressionZstdLevel, deleteRetentionMs, fileDeleteDelayMs, flushMessages,
        flushMs, indexIntervalBytes, martletReplicationFactor, maxCompactionLagMs,
        maxMessageBytes, messageTimestampAfterMaxMs, messageTimestampBeforeMaxMs,
        messageTimestampType,
        minCleanableDirtyRatio, minCompactionLagMs, minInsyncReplicas, preallocate,
        retentionBytes, retentionMs, segmentBytes, segmentIndexBytes, segmentJitterMs, segmentMs,
        uncleanLeaderElectionEnable,
    ]
}
