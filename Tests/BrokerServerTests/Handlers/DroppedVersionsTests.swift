import KafkaProtocol
import Metadata
import Model
import Testing

@testable import BrokerServer

/// Versions that Kafka 4.0 has dropped, and that old clients need.
@Suite(.timeLimit(.minutes(2))) struct DroppedVersionsTests {
    private typealias Listed =
        ListOffsetsResponse.ListOffsetsTopicResponse.ListOffsetsPartitionResponse

    /// Asks about the first partitions of the topic "t", in version 0.
    private func list(
        _ client: TestClient,
        at time: Int64,
        count: Int32 = 1,
        partitions: Int32 = 1
    ) async throws -> [Listed] {
        var topic = ListOffsetsRequest.ListOffsetsTopic()
        topic.name = "t"
        topic.partitions = (0..<partitions).map { number in
            var partition = ListOffsetsRequest.ListOffsetsTopic.ListOffsetsPartition()
            partition.partitionIndex = number
            (partition.timestamp, partition.maxNumOffsets) = (time, count)
            return partition
        }
        var request = ListOffsetsRequest()
        request.topics = [topic]
        let answer = try await client.call(.listOffsets, 0, request, ListOffsetsResponse.self)
        return answer.topics.flatMap(\.partitions)
    }

    @Test func `version 0 of ListOffsets lists the place of a time, and then the start`()
        async throws
    {
        let broker = try await RetentionTests.broker()
        try await broker.createTopic("t")
        let client = try await broker.client()
        for time in [-1, -2, 5] as [Int64] {
            let empty = try await list(client, at: time, count: 2)
            #expect(empty.map(\.oldStyleOffsets) == [[0]], "at \(time)")
        }
        for time in [1_000, 2_000] as [Int64] {
            _ = try await ServingTests.produce(client, "t", testBatch(["a", "b"], timestamp: time))
        }
        #expect(try await RetentionTests.delete(client, "t", before: 1) == (1, 0))
        // The time, how many offsets are wanted, and those that are listed.
        let cases: [(Int64, Int32, [Int64])] = [
            (-1, 1, [4]), (-1, .max, [4, 1]), (-1, 0, []), (-1, .min, []), (-2, 1, [1]),
            (-2, 9, [1]), (0, 2, [1]), (1_500, 1, [2]), (2_001, 2, [3, 1]), (.max, 1, [4]),
        ]
        for (time, count, offsets) in cases {
            let found = try await list(client, at: time, count: count)
            #expect(found.map(\.errorCode) == [0])
            #expect(found.map(\.oldStyleOffsets) == [offsets], "\(count) at \(time)")
        }
        for time in [-3, .min] as [Int64] {
            let refused = try await list(client, at: time)
            #expect(refused.map(\.errorCode) == [KafkaError.unsupportedVersion.rawValue])
            #expect(refused.map(\.oldStyleOffsets) == [[]])
        }
        try await broker.stop()
    }

    /// The larger count is answered in parts.
    @Test(arguments: [Int32(4), 3_000])
    func `version 0 of ListOffsets is answered by every shard`(partitions: Int32) async throws {
        let broker = try await TestBroker.start(shards: 3)
        try await broker.createTopic("t", partitions: 3)
        let client = try await broker.client()
        _ = try await ServingTests.produce(client, "t", testBatch(["a"]))
        let found = try await list(client, at: -1, count: 2, partitions: partitions)
        #expect(found.map(\.partitionIndex) == Array(0..<partitions))
        #expect(found.prefix(3).map(\.oldStyleOffsets) == [[1, 0], [0], [0]])
        let unknown = KafkaError.unknownTopicOrPartition.rawValue
        let rest = found.dropFirst(3)
        #expect(rest.allSatisfy { $0.errorCode == unknown && $0.oldStyleOffsets.isEmpty })
        try await broker.stop()
    }

    @Test func `version 0 of ListOffsets tells nothing without the right`() async throws {
        let broker = try await TestBroker.start(change: { $0.superUsers = [] })
        try await broker.createTopic("t")
        let refused = try await list(try await broker.client(), at: -1)
        #expect(refused.map(\.errorCode) == [KafkaError.topicAuthorizationFailed.rawValue])
        #expect(refused.map(\.oldStyleOffsets) == [[]])
        try await broker.stop()
    }

    @Test func `version 1 of OffsetCommit commits`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let client = try await broker.client()
        var find = FindCoordinatorRequest()
        find.key = "g"
        _ = try await client.call(.findCoordinator, 0, find, FindCoordinatorResponse.self)
        await broker.waitForLeaders(of: TopicName.consumerOffsets.text)
        var commit = OffsetCommitRequest.sample(7, note: "note")
        commit.topics[0].partitions[0].commitTimestamp = .min
        let answer = try await client.call(.offsetCommit, 1, commit, OffsetCommitResponse.self)
        #expect(answer.topics.flatMap(\.partitions).map(\.errorCode) == [0])
        let fetch = OffsetFetchRequest.sample()
        let found = try await client.call(.offsetFetch, 1, fetch, OffsetFetchResponse.self)
        let partition = try #require(found.topics.first?.partitions.first)
        #expect(partition.committedOffset == 7 && partition.metadata == "note")
        await client.close()
        try await broker.stop()
    }

    @Test(arguments: [Int16(0), 1])
    func `versions 0 and 1 of CreateTopics create`(version: Int16) async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("old")
        var request = CreateTopicsRequest()
        request.timeoutMs = 30_000
        request.topics = ["new", "old"].map { name in
            var topic = CreateTopicsRequest.CreatableTopic()
            (topic.name, topic.numPartitions, topic.replicationFactor) = (name, 1, 1)
            return topic
        }
        let client = try await broker.client()
        let answer = try await client.call(
            .createTopics,
            version,
            request,
            CreateTopicsResponse.self
        )
        #expect(answer.topics.map(\.errorCode) == [0, KafkaError.topicAlreadyExists.rawValue])
        try await broker.stop()
    }

    @Test func `version 0 of DescribeConfigs tells which values are defaults`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t", configs: ["retention.ms": "5000000"])
        var resource = DescribeConfigsRequest.DescribeConfigsResource()
        (resource.resourceType, resource.resourceName) = (2, "t")
        var request = DescribeConfigsRequest()
        request.resources = [resource]
        let client = try await broker.client()
        let answer = try await client.call(
            .describeConfigs,
            0,
            request,
            DescribeConfigsResponse.self
        )
        let configs = try #require(answer.results.first?.configs)
        let own = try #require(configs.first { $0.name == "retention.ms" })
        #expect(own.value == "5000000" && !own.isDefault)
        let other = try #require(configs.first { $0.name == "max.message.bytes" })
        #expect(other.isDefault)
        try await broker.stop()
    }
}
