import KafkaProtocol
import Metadata
import Model

/// DescribeTopicPartitions: topics in the order of their names, a limited number of partitions at a
/// time (KIP-966).
///
/// If not all partitions fit into the answer, a cursor tells the client where to continue.
enum DescribeTopicPartitionsHandler {
    /// The most partitions of an answer, as in Kafka.
    static let partitionsMax = 2_000
    /// The most topics of an answer: those that do not exist take no partitions.
    static let topicsMax = 5_000

    private typealias Answer = DescribeTopicPartitionsResponse.TopicResponse

    static func handle(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try DescribeTopicPartitionsRequest(reading: &reader, version: request.version)
        // Kafka closes the connection, too.
        if let cursor = body.cursor, cursor.partitionIndex < 0 {
            return request.close(.malformed("a cursor at partition \(cursor.partitionIndex)"))
        }
        // What was made while this broker was away is known in a moment.
        broker.metadata.wait(
            for: {
                broker.metadata.isConfirmed
                    || body.topics.allSatisfy { broker.metadata.topic(named: $0.name) != nil }
            },
            atMost: MetadataHandler.confirmationWait,
            then: {
                // A new leader is waited for, too: Java's admin client would report that there is
                // none. But the time of the answer must not show that a hidden topic exists.
                let known = body.topics.compactMap { broker.metadata.topic(named: $0.name) }
                let names = Set(known.map(\.name.text)).filter { request.access.sees(.topic($0)) }
                broker.metadata.wait(
                    for: { !names.contains { broker.leaders.isElecting($0) } },
                    atMost: MetadataHandler.electionWait,
                    then: { describe(broker, request, body) }
                )
            }
        )
    }

    private static func describe(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ body: DescribeTopicPartitionsRequest
    ) {
        let access = request.access
        let topics = broker.metadata.topics
        guard body.topics.isEmpty, access.isLimited else {
            return answer(broker, request, body, topics)
        }
        // There may be many that the client does not see.
        broker.longRequests.make(
            { topics.filter { access.sees(.topic($0.name.text)) } },
            then: { answer(broker, request, body, $0) }
        )
    }

    /// - Parameter all: the topics that there are for the client.
    private static func answer(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ body: DescribeTopicPartitionsRequest,
        _ all: [TopicInfo]
    ) {
        let access = request.access
        var response = DescribeTopicPartitionsResponse()
        let brokers = request.brokers(of: broker)
        let limit = min(max(1, Int(body.responsePartitionLimit)), partitionsMax)
        var room = limit
        for (name, topic) in topics(broker, body, all) {
            let isAtCursor = body.cursor?.topicName.hasBytes(of: name) ?? false
            let first = isAtCursor ? Int(body.cursor?.partitionIndex ?? 0) : 0
            guard room > 0, response.topics.count < topicsMax else {
                response.nextCursor = cursor(name, first)
                break
            }
            guard body.topics.isEmpty || request.allows(.describe, .topic(name)) else {
                response.topics.append(refused(name))
                continue
            }
            guard let topic else {
                response.topics.append(unknown(name, broker, access))
                continue
            }
            let partitions = topic.partitions.dropFirst(first)
            response.topics.append(
                describe(topic, partitions.prefix(room), broker, brokers, access)
            )
            if partitions.count > room {
                response.nextCursor = cursor(name, first + room)
                break
            }
            room -= partitions.count
        }
        broker.longRequests.answer(request, items: limit - room, response)
    }

    /// The wanted topics from the cursor on, in order of names; nil for one that does not exist.
    ///
    /// One more than an answer has room for at most: so there is a name for the next cursor.
    private static func topics(
        _ broker: Broker,
        _ body: DescribeTopicPartitionsRequest,
        _ all: [TopicInfo]
    ) -> [(String, TopicInfo?)] {
        guard body.topics.isEmpty else {
            let names = sorted(body).prefix(topicsMax + 1)
            return names.map { ($0, broker.metadata.topic(named: $0)) }
        }
        let start = body.cursor?.topicName ?? ""
        let topics = all.drop { $0.name.text.hasBytes(before: start) }
        return topics.prefix(topicsMax + 1).map { ($0.name.text, $0) }
    }

    /// The names of a request from its cursor on, in the order of their bytes, each once.
    static func sorted(_ body: DescribeTopicPartitionsRequest) -> [String] {
        let start = body.cursor?.topicName ?? ""
        let wanted = body.topics.map(\.name).filter { !$0.hasBytes(before: start) }
        var names: [String] = []
        for name in wanted.sortedByBytes() where names.last?.hasBytes(of: name) != true {
            names.append(name)
        }
        return names
    }

    private static func cursor(
        _ topic: String,
        _ partition: Int
    ) -> DescribeTopicPartitionsResponse.Cursor {
        var cursor = DescribeTopicPartitionsResponse.Cursor()
        cursor.topicName = topic
        cursor.partitionIndex = Int32(clamping: partition)
        return cursor
    }

    private static func refused(_ name: String) -> Answer {
        var answer = Answer()
        answer.name = name
        answer.errorCode = KafkaError.topicAuthorizationFailed.rawValue
        return answer
    }

    private static func unknown(
        _ name: String,
        _ broker: Broker,
        _ access: ClientAccess
    ) -> Answer {
        var answer = Answer()
        answer.name = name
        let isValid = TopicName(name) != nil
        let error: KafkaError = isValid ? broker.unknownTopicError : .invalidTopicException
        answer.errorCode = error.rawValue
        answer.topicAuthorizedOperations = AuthorizedOperations.topic(name, access)
        return answer
    }

    private static func describe(
        _ topic: TopicInfo,
        _ partitions: some Sequence<PartitionInfo>,
        _ broker: Broker,
        _ brokers: BrokersAtListener,
        _ access: ClientAccess
    ) -> Answer {
        var answer = Answer()
        answer.name = topic.name.text
        answer.topicId = topic.topicID.id
        answer.isInternal = topic.name.isInternal
        answer.topicAuthorizedOperations = AuthorizedOperations.topic(topic.name.text, access)
        answer.partitions = partitions.map { info in
            let known = MetadataHandler.describe(info, broker, brokers)
            var partition = Answer.PartitionResponse()
            partition.errorCode = known.errorCode
            partition.partitionIndex = known.partitionIndex
            partition.leaderId = known.leaderId
            partition.leaderEpoch = known.leaderEpoch
            partition.replicaNodes = known.replicaNodes
            partition.isrNodes = known.isrNodes
            // There are none. Java's client cannot read null, though it is allowed.
            partition.eligibleLeaderReplicas = []
            partition.lastKnownElr = []
            partition.offlineReplicas = known.offlineReplicas
            return partition
        }
        return answer
    }
}
