import Model

/// One setting of a topic.
public struct ConfigEntry: Codable, Equatable, Sendable {
    /// The key, as Kafka names it.
    public var key: String
    /// The value as text.
    public var value: String

    /// Makes a setting.
    public init(_ key: String, _ value: String) {
        self.key = key
        self.value = value
    }
}

/// The settings that were given to a topic; all others have their defaults.
///
/// Those of all brokers, and the limits of a quota, have the same form.
///
/// - Shape: entries in order of their keys, each key once.
public struct TopicConfigs: Equatable, Sendable {
    /// The entries.
    public private(set) var entries: [ConfigEntry]

    /// Only defaults.
    public static let defaults = TopicConfigs([])

    /// Takes entries in any order; the last one of each key counts.
    public init(_ entries: [ConfigEntry]) {
        self.entries = []
        for entry in entries { self[entry.key] = entry.value }
    }

    /// The value that was set for a key, or nil for the default.
    public subscript(key: String) -> String? {
        get {
            let position = position(of: key)
            return holds(key, at: position) ? entries[position].value : nil
        }
        set {
            let position = position(of: key)
            let isHeld = holds(key, at: position)
            if let newValue {
                if isHeld {
                    entries[position].value = newValue
                } else {
                    entries.insert(ConfigEntry(key, newValue), at: position)
                }
            } else if isHeld {
                entries.remove(at: position)
            }
        }
    }

    /// The value that was set for a known key, or its default.
    public func value(_ config: TopicConfig) -> String { self[config.name] ?? config.defaultValue }

    /// The keys whose values have no effect, in order.
    ///
    /// Topics of earlier releases may have such values.
    public var keysWithoutEffect: [String] {
        entries.filter { TopicConfig.named($0.key)?.isIdle($0.value) ?? true }.map(\.key)
    }

    private func holds(_ key: String, at position: Int) -> Bool {
        position < entries.count && entries[position].key == key
    }

    private func position(of key: String) -> Int {
        entries.firstPosition { $0.key >= key }
    }

    func integer(_ config: TopicConfig) -> Int64 {
        // Values are checked before they are committed; an unreadable one counts as the default.
        Int64(value(config)) ?? Int64(config.defaultValue) ?? 0
    }
}

extension TopicConfigs: Codable {
    /// Reads the entries.
    public init(from decoder: any Decoder) throws {
        self.init(try [ConfigEntry](from: decoder))
    }

    /// Writes the entries.
    public func encode(to encoder: any Encoder) throws { try entries.encode(to: encoder) }
}

extension TopicConfigs {
    /// The largest record batch that is accepted; bytes.
    public var maxMessageBytes: Int { Int(integer(.maxMessageBytes)) }
    /// How long closed segments are kept; milliseconds, -1 for ever.
    public var retentionMs: Int64 { integer(.retentionMs) }
    /// How many bytes of a partition are kept; negative without limit.
    public var retentionBytes: Int64 { integer(.retentionBytes) }
    /// How large a segment grows; bytes.
    public var segmentBytes: Int { Int(integer(.segmentBytes)) }
    /// How old a segment grows; milliseconds.
    public var segmentMs: Int64 { integer(.segmentMs) }
    /// How much earlier a segment may end; milliseconds.
    public var segmentJitterMs: Int64 { integer(.segmentJitterMs) }
    /// How many replicas hold a record before `acks=all` is answered.
    public var minInsyncReplicas: Int { Int(integer(.minInsyncReplicas)) }
    /// Whether the number of replicas follows the number of brokers.
    public var hasAutomaticReplicas: Bool { value(.martletReplicationFactor) == "auto" }
    /// Whether old segments are deleted.
    public var isDeleted: Bool { policies.contains("delete") }
    /// Whether only the newest record of each key is kept.
    public var isCompacted: Bool { policies.contains("compact") }
    /// How long a deletion marker stays after it was compacted; milliseconds.
    public var deleteRetentionMs: Int64 { integer(.deleteRetentionMs) }
    /// The part of a compacted log that must be new before it is compacted again; 0 to 1.
    public var minCleanableDirtyRatio: Double {
        Double(value(.minCleanableDirtyRatio)) ?? 0.5
    }
    /// How long a new record is not compacted; milliseconds.
    public var minCompactionLagMs: Int64 { integer(.minCompactionLagMs) }
    /// The longest time until a record is compacted; milliseconds.
    public var maxCompactionLagMs: Int64 { integer(.maxCompactionLagMs) }
    /// How far a record's time stamp may be in the past; milliseconds.
    public var messageTimestampBeforeMaxMs: Int64 { integer(.messageTimestampBeforeMaxMs) }
    /// How far a record's time stamp may be in the future; milliseconds.
    public var messageTimestampAfterMaxMs: Int64 { integer(.messageTimestampAfterMaxMs) }

    /// Whether the leader sets the time stamps of records.
    public var usesAppendTime: Bool { value(.messageTimestampType) == "LogAppendTime" }
    /// The codec of stored batches by its name, `uncompressed`, or nil for the producer's own.
    public var compressionType: String? {
        let type = value(.compressionType)
        return type == TopicConfig.compressionType.defaultValue ? nil : type
    }
    /// The level for `compressionType`; nil if that has none.
    public var compressionLevel: Int? {
        switch compressionType {
        case "gzip": Int(integer(.compressionGzipLevel))
        case "lz4": Int(integer(.compressionLz4Level))
        case "zstd": Int(integer(.compressionZstdLevel))
        default: nil
        }
    }

    private var policies: [Substring] { value(.cleanupPolicy).split(separator: ",") }
}
