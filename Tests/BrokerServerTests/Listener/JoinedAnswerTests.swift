import KafkaProtocol
import Model
import NIOCore
import NIOEmbedded
import Testing

@testable import BrokerServer

/// An answer that is made in parts says what it would say in one piece.
@Suite struct JoinedAnswerTests {
    @Test func `the wait for a quota is told although a later part met it`() throws {
        try expectLongestWait(.createTopics, 6, \CreateTopicsResponse.throttleTimeMs)
        try expectLongestWait(.deleteTopics, 5, \DeleteTopicsResponse.throttleTimeMs)
        try expectLongestWait(.createPartitions, 3, \CreatePartitionsResponse.throttleTimeMs)
    }

    private func expectLongestWait<Response: KafkaMessage>(
        _ divider: RequestDivider,
        _ version: Int16,
        _ wait: WritableKeyPath<Response, Int32>
    ) throws {
        let parts = [Int32(0), 700, 0].map { milliseconds in
            var part = Response()
            part[keyPath: wait] = milliseconds
            return RequestDivider.body(part, version)
        }
        var reader = KafkaReader(try divider.join(parts, version))
        let whole = try Response(reading: &reader, version: version)
        #expect(whole[keyPath: wait] == 700)
    }

    @Test func `a group whose last offset goes with the first part was found`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let client = try await broker.client()
        var find = FindCoordinatorRequest()
        find.key = "g"
        _ = try await client.call(.findCoordinator, 1, find, FindCoordinatorResponse.self)
        await broker.waitForLeaders(of: TopicName.consumerOffsets.text)
        let commit = OffsetCommitRequest.sample(1)
        _ = try await client.call(.offsetCommit, 8, commit, OffsetCommitResponse.self)

        typealias Topic = OffsetDeleteRequest.OffsetDeleteRequestTopic
        var topic = Topic()
        topic.name = "t"
        topic.partitions = (Int32(0)..<1_500).map { number in
            var partition = Topic.OffsetDeleteRequestPartition()
            partition.partitionIndex = number
            return partition
        }
        var request = OffsetDeleteRequest()
        (request.groupId, request.topics) = ("g", [topic])
        let first = try await client.call(.offsetDelete, 0, request, OffsetDeleteResponse.self)
        let codes = first.topics.flatMap { $0.partitions }.map(\.errorCode)
        #expect(first.errorCode == 0)
        #expect(codes.count == 1_500 && codes.first == 0)
        #expect(codes.last == KafkaError.unknownTopicOrPartition.rawValue)
        let second = try await client.call(.offsetDelete, 0, request, OffsetDeleteResponse.self)
        #expect(second.errorCode == KafkaError.groupIDNotFound.rawValue && second.topics.isEmpty)
        await client.close()
        try await broker.stop()
    }

    @Test func `a topic that is deleted while all are listed is left out`() throws {
        let manual = try ManualBroker()
        defer { manual.close() }
        manual.createTopic("t")
        let part = try partOfAllTopics(version: 12, manual)
        let brokers = part.brokers(of: manual.broker)
        let topics = MetadataHandler.topics(manual.broker, brokers, part, naming("gone", "t"), [:])
        #expect(topics.map(\.name) == ["t"])
    }

    /// Before version 4 a request cannot say that it wants no topics to be created.
    @Test func `a topic that is deleted while all are listed is not created again`() throws {
        let manual = try ManualBroker(options: { $0.autoCreateTopics = true })
        defer { manual.close() }
        manual.createTopic("t")
        var part = try partOfAllTopics(version: 1, manual)
        let body = naming("gone", "t")
        #expect(MetadataHandler.toCreate(body, manual.broker, part).isEmpty)
        part.isOfAllTopics = false
        #expect(MetadataHandler.toCreate(body, manual.broker, part) == ["gone"])
    }

    private func partOfAllTopics(version: Int16, _ manual: ManualBroker) throws -> KafkaRequest {
        let client = try manual.connect()
        return KafkaRequest(
            api: .metadata,
            version: version,
            correlationID: 1,
            clientID: "",
            connection: try client.pipeline.syncOperations.handler(type: KafkaConnection.self),
            slot: 0,
            memory: 0,
            arrival: .now(),
            isOfAllTopics: true
        )
    }

    private func naming(_ names: String...) -> MetadataRequest {
        var body = MetadataRequest()
        body.topics = names.map { name in
            var topic = MetadataRequest.MetadataRequestTopic()
            topic.name = name
            return topic
        }
        return body
    }
}
