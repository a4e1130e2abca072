import KafkaProtocol
import Model
import NIOCore

/// A message that a partition holds back.
public struct DelayedMessage: Equatable, Sendable {
    /// What a message waits for.
    public enum State: String, Sendable {
        /// Its time.
        case delayed
        /// A decision: it is a half message.
        case prepared
        /// Its way to the dead letter topic.
        case dead
    }

    /// Its number in the partition; not an offset.
    public var id: Int64
    /// What it waits for.
    public var state: State
    /// When it is due; Unix milliseconds.
    public var due: Int64
    /// How many bytes it takes.
    public var size: Int
    /// The name of a half message.
    public var name: String?
    /// The first 256 bytes of its key; nil without one.
    public var key: [UInt8]?
    /// Whether the broker could not read it, so that its key is not known.
    public var isUnreadable = false
}

/// Some of the messages that a partition holds back, and how many there are.
public struct DelayedMessages: Equatable, Sendable {
    /// How many wait for their time.
    public var delayedCount: Int64
    /// How many half messages wait for a decision.
    public var preparedCount: Int64
    /// How many wait for the dead letter topic.
    public var deadCount: Int64
    /// In the order in which they were written.
    public var messages: [DelayedMessage]
    /// Whether others follow them.
    public var hasMore: Bool
}

// Messages that consumers do not see yet; only Martlet has these requests.
extension ClusterClient {
    /// The most messages that one request lists or names.
    public static let delayedCountMax = 1_000

    /// The messages that a partition holds back, from the one after an id on.
    public func delayedMessages(
        of name: PartitionName,
        after id: Int64 = 0,
        countMax: Int = delayedCountMax
    ) async throws(KafkaClientError) -> DelayedMessages {
        var request = ListDelayedMessagesRequest()
        (request.topicName, request.partitionIndex) = (name.topic, name.partition)
        (request.afterId, request.countMax) = (id, Int32(clamping: countMax))
        let response: ListDelayedMessagesResponse = try await atLeader(
            of: name,
            .listDelayedMessages,
            request
        ) { $0.errorCode }
        return DelayedMessages(
            delayedCount: Int64(answered: response.delayedCount),
            preparedCount: Int64(answered: response.preparedCount),
            deadCount: Int64(answered: response.deadCount),
            messages: response.messages.map { one in
                DelayedMessage(
                    id: one.messageId,
                    state: one.state == 0 ? .delayed : one.state == 1 ? .prepared : .dead,
                    due: one.dueTime,
                    size: Int(one.size),
                    name: one.name,
                    key: one.key.map { Array($0.readableBytesView) },
                    isUnreadable: one.isUnreadable
                )
            },
            hasMore: response.hasMore
        )
    }

    /// Drops messages that a partition holds back, and says how many of them it still had.
    public func cancelDelayed(
        _ ids: [Int64],
        in name: PartitionName
    ) async throws(KafkaClientError) -> Int {
        var request = DecideDelayedMessagesRequest()
        request.messageIds = ids
        return try await decide(request, in: name)
    }

    /// Commits the half messages of these names, or rolls them back, and says how many there were.
    public func decideHalfMessages(
        _ names: [String],
        commits: Bool,
        in name: PartitionName
    ) async throws(KafkaClientError) -> Int {
        var request = DecideDelayedMessagesRequest()
        (request.action, request.names) = (commits ? 1 : 2, names)
        return try await decide(request, in: name)
    }

    private func decide(
        _ request: DecideDelayedMessagesRequest,
        in name: PartitionName
    ) async throws(KafkaClientError) -> Int {
        var request = request
        (request.topicName, request.partitionIndex) = (name.topic, name.partition)
        let response: DecideDelayedMessagesResponse = try await atLeader(
            of: name,
            .decideDelayedMessages,
            request
        ) { $0.errorCode }
        return Int(response.messageCount)
    }
}
