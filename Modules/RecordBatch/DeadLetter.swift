/// The names of the record headers that Martlet reads or writes; their values are texts.
public enum MartletHeader {
    /// From a producer: when consumers are to get the message; Unix milliseconds.
    public static let deliverAt = "martlet-deliver-at"
    /// From a producer: how long the message waits; milliseconds, or with a unit, as in `30s`.
    public static let delay = "martlet-delay"
    /// From a consumer that writes a message back: why it has failed.
    public static let retry = "martlet-retry"
    /// From a producer: the name of a half message, which waits until it is decided.
    public static let prepare = "martlet-prepare"
    /// From a producer: the half messages of this name are to be delivered.
    public static let commit = "martlet-commit"
    /// From a producer: the half messages of this name are to be dropped.
    public static let rollback = "martlet-rollback"

    /// On a message that has waited: when it was due; Unix milliseconds.
    public static let dueAt = "martlet-due-at"
    /// On a retry: which delivery this is; on a dead letter: how many there were.
    public static let deliveryCount = "martlet-delivery-count"
    /// The last failures, one in a line: Unix milliseconds, a space, and the reason.
    public static let retryHistory = "martlet-retry-history"

    /// On a dead letter: why it has become one.
    public static let deadLetterReason = "martlet-dead-letter-reason"
    /// On a dead letter: the topic that it comes from.
    public static let deadLetterTopic = "martlet-dead-letter-topic"
    /// On a dead letter: the partition that it comes from.
    public static let deadLetterPartition = "martlet-dead-letter-partition"
    /// On a dead letter of a share group: its offset in that partition.
    public static let deadLetterOffset = "martlet-dead-letter-offset"
    /// On a dead letter of a share group: that group.
    public static let deadLetterGroup = "martlet-dead-letter-group"
    /// On a dead letter: the timestamp that the message had; Unix milliseconds.
    public static let deadLetterTimestamp = "martlet-dead-letter-timestamp"
    /// On a dead letter that has waited in its partition: its number there.
    ///
    /// After a change of leaders the letter may be written twice, with the same number.
    public static let deadLetterID = "martlet-dead-letter-id"

    /// The headers by which a client asks the broker for something.
    public static let requests = [deliverAt, delay, retry, prepare, commit, rollback]
}

extension Record.Header {
    /// A header whose value is a text.
    public init(name: String, text: String) {
        self.init(key: Array(name.utf8), value: Array(text.utf8))
    }

    /// Whether it has this name.
    public func isNamed(_ name: String) -> Bool { key.elementsEqual(name.utf8) }
}

extension [Record.Header] {
    /// The value of the last header with a name, as a text; nil if there is no such header.
    public func text(of name: String) -> String? {
        last { $0.isNamed(name) }.map { String(decoding: $0.value ?? [], as: UTF8.self) }
    }
}

/// What a dead letter says of itself in its headers: why, how often, and from where.
public struct DeadLetter: Equatable, Sendable {
    /// Why the message was given up.
    public var reason: String
    /// How often it was delivered.
    public var deliveries: Int
    /// The topic that it comes from.
    public var topic: String
    /// The partition that it comes from.
    public var partition: Int32
    /// Its offset there; nil if the broker does not know it.
    public var offset: Int64?
    /// The share group that has given it up; nil if it was none.
    public var group: String?
    /// The timestamp that the message had; Unix milliseconds.
    public var timestamp: Int64

    /// The end of the reason of a letter that has no copy of its message.
    public static let withoutContent = ", and is not copied"

    /// Describes a dead letter.
    public init(
        reason: String,
        deliveries: Int,
        topic: String,
        partition: Int32,
        offset: Int64? = nil,
        group: String? = nil,
        timestamp: Int64
    ) {
        self.reason = reason
        self.deliveries = deliveries
        self.topic = topic
        self.partition = partition
        self.offset = offset
        self.group = group
        self.timestamp = timestamp
    }

    /// Reads a record's headers; nil if they are not those of a dead letter.
    public init?(_ headers: [Record.Header]) {
        guard let reason = headers.text(of: MartletHeader.deadLetterReason),
            let topic = headers.text(of: MartletHeader.deadLetterTopic),
            let partition = headers.text(of: MartletHeader.deadLetterPartition).flatMap({
                Int32($0)
            })
        else { return nil }
        func number(_ name: String) -> Int64? { headers.text(of: name).flatMap { Int64($0) } }
        self.init(
            reason: reason,
            deliveries: Int(number(MartletHeader.deliveryCount) ?? 0),
            topic: topic,
            partition: partition,
            offset: number(MartletHeader.deadLetterOffset),
            group: headers.text(of: MartletHeader.deadLetterGroup),
            timestamp: number(MartletHeader.deadLetterTimestamp) ?? -1
        )
    }

    /// The same for packed headers, of which it keeps only those that it reads.
    public init?(packed headers: PackedHeaders) {
        var last: [Record.Header] = []
        for header in headers where Self.headerNames.contains(header.key) {
            last.removeAll { $0.key == header.key }
            last.append(header)
        }
        self.init(last)
    }

    private static let headerNames: [[UInt8]] = [
        MartletHeader.deadLetterReason, MartletHeader.deliveryCount, MartletHeader.deadLetterTopic,
        MartletHeader.deadLetterPartition, MartletHeader.deadLetterOffset,
        MartletHeader.deadLetterGroup, MartletHeader.deadLetterTimestamp,
    ].map { Array($0.utf8) }

    /// The headers of the dead letter: those of the message, then what is said here.
    ///
    /// What the message claims of itself under the same names is left out, and so are its requests
    /// to the broker.
    public func headers(after original: [Record.Header]) -> [Record.Header] {
        let added: [(String, String?)] = [
            (MartletHeader.deadLetterReason, reason),
            (MartletHeader.deliveryCount, "\(deliveries)"),
            (MartletHeader.deadLetterTopic, topic),
            (MartletHeader.deadLetterPartition, "\(partition)"),
            (MartletHeader.deadLetterOffset, offset.map { "\($0)" }),
            (MartletHeader.deadLetterGroup, group),
            (MartletHeader.deadLetterTimestamp, "\(timestamp)"),
        ]
        let replaced = added.map(\.0) + MartletHeader.requests + [MartletHeader.deadLetterID]
        return original.filter { !replaced.contains(where: $0.isNamed) }
            + added.compactMap { name, text in text.map { Record.Header(name: name, text: $0) } }
    }

    /// The headers without any of Martlet's: with them a dead letter begins again as a new message.
    public static func originalHeaders(_ headers: [Record.Header]) -> [Record.Header] {
        headers.filter { !$0.key.starts(with: "martlet-".utf8) }
    }
}
