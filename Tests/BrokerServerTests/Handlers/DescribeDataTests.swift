import KafkaProtocol
import Model
import NIOCore
import RecordBatch
import Testing

@testable import BrokerServer

/// What clients ask of topics, logs and producers beside records.
@Suite struct DescribeDataTests {
    static func offset(
        _ client: TestClient,
        at time: Int64,
        version: Int16 = 10
    ) async throws -> ListOffsetsResponse.ListOffsetsTopicResponse.ListOffsetsPartitionResponse {
        var partition = ListOffsetsRequest.ListOffsetsTopic.ListOffsetsPartition()
        partition.timestamp = time
        var topic = ListOffsetsRequest.ListOffsetsTopic()
        topic.name = "t"
        topic.partitions = [partition]
        var request = ListOffsetsRequest()
        request.topics = [topic]
        let answer = try await client.call(.listOffsets, version, request, ListOffsetsResponse.self)
        return try #require(answer.topics.first?.partitions.first)
    }

    @Test func `the record of the latest time is found, and again when it is deleted`() async throws
    {
        let broker = try await RetentionTests.broker()
        try await broker.createTopic("t")
        let client = try await broker.client()
        let empty = try await Self.offset(client, at: -3)
        #expect(empty.errorCode == 0 && empty.offset == -1 && empty.timestamp == -1)
        for time in [9_000, 4_000, 7_000, 5_000] as [Int64] {
            _ = try await ServingTests.produce(client, "t", testBatch(["a", "b"], timestamp: time))
        }
        let latest = try await Self.offset(client, at: -3)
        #expect(latest.offset == 1 && latest.timestamp == 9_001 && latest.leaderEpoch > 0)
        #expect(try await RetentionTests.delete(client, "t", before: 2) == (2, 0))
        let next = try await Self.offset(client, at: -3)
        #expect(next.offset == 5 && next.timestamp == 7_001)
        try await broker.stop()
    }

    @Test func `the time of a deleted record does not count for the rest of its batch`()
        async throws
    {
        let broker = try await RetentionTests.broker()
        try await broker.createTopic("t")
        let client = try await broker.client()
        for times in [[1_000, 9_000, 2_000, 3_000], [4_000], [8_000]] as [[Int64]] {
            var builder = RecordBatchBuilder()
            for time in times { builder.append(key: nil, value: [1], timestamp: time) }
            _ = try await ServingTests.produce(client, "t", ByteBuffer(bytes: builder.build()))
        }
        #expect(try await RetentionTests.delete(client, "t", before: 2) == (2, 0))
        // The time that is asked for, and the offset and the time that are found.
        let cases: [(Int64, Int64, Int64)] = [
            (0, 2, 2_000), (2_500, 3, 3_000), (3_500, 4, 4_000), (5_000, 5, 8_000),
            (8_500, -1, -1), (-3, 5, 8_000),
        ]
        for (asked, offset, time) in cases {
            let found = try await Self.offset(client, at: asked)
            #expect(found.errorCode == 0)
            #expect([found.offset, found.timestamp] == [offset, time], "at \(asked)")
        }
        try await broker.stop()
    }

    @Test func `special times are known from the versions on that have them`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let client = try await broker.client()
        _ = try await ServingTests.produce(client, "t", testBatch(["a"]))
        // What each is from its first version on.
        let cases: [(Int64, Int16, Int64)] = [(-3, 7, 0), (-4, 8, 0), (-5, 9, -1)]
        for (time, version, offset) in cases {
            let found = try await Self.offset(client, at: time, version: version)
            #expect(found.errorCode == 0 && found.offset == offset)
            let early = try await Self.offset(client, at: time, version: version - 1)
            #expect(early.errorCode == KafkaError.unsupportedVersion.rawValue)
        }
        #expect(try await Self.offset(client, at: -6).errorCode == 35)
        try await broker.stop()
    }

    private static func describe(
        _ client: TestClient,
        _ names: [String] = [],
        limit: Int32 = 2_000
    ) async throws -> [[DescribeTopicPartitionsResponse.TopicResponse]] {
        var request = DescribeTopicPartitionsRequest()
        request.topics = names.map { name in
            var topic = DescribeTopicPartitionsRequest.TopicRequest()
            topic.name = name
            return topic
        }
        request.responsePartitionLimit = limit
        var pages: [[DescribeTopicPartitionsResponse.TopicResponse]] = []
        repeat {
            let answer = try await client.call(
                .describeTopicPartitions,
                0,
                request,
                DescribeTopicPartitionsResponse.self
            )
            pages.append(answer.topics)
            request.cursor = answer.nextCursor.map { next in
                var cursor = DescribeTopicPartitionsRequest.Cursor()
                (cursor.topicName, cursor.partitionIndex) = (next.topicName, next.partitionIndex)
                return cursor
            }
        } while request.cursor != nil && pages.count < 100
        return pages
    }

    @Test func `names of described topics are compared by their bytes`() async throws {
        let broker = try await TestBroker.start()
        let client = try await broker.client()
        let names = ["e\u{301}", "f", "\u{e9}", "\u{e9}a"].map { "same start " + $0 }
        let pages = try await Self.describe(client, names + names)
        let answered: [[UInt8]] = pages.joined().map { Array(($0.name ?? "").utf8) }
        #expect(answered == names.map { Array($0.utf8) })
        try await broker.stop()
    }

    @Test func `topics are described page by page`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("b", partitions: 3)
        try await broker.createTopic("a", partitions: 2)
        try await broker.createTopic("c")
        let client = try await broker.client()
        let whole = try await Self.describe(client)
        #expect(whole.map { $0.map(\.name) } == [["a", "b", "c"]])
        #expect(whole[0].map(\.partitions.count) == [2, 3, 1])
        #expect(whole[0].allSatisfy { $0.topicId != .zero && $0.topicAuthorizedOperations == 3576 })
        #expect(whole[0][1].partitions.map(\.leaderId) == [1, 1, 1])
        #expect(whole[0][1].partitions.allSatisfy { $0.eligibleLeaderReplicas == [] })

        let pages = try await Self.describe(client, limit: 2)
        #expect(pages.map { $0.map(\.name) } == [["a"], ["b"], ["b", "c"]])
        #expect(
            pages.map { $0.map { $0.partitions.map(\.partitionIndex) } } == [
                [[0, 1]], [[0, 1]], [[2], [0]],
            ]
        )

        let named = try await Self.describe(client, ["no name/", "c", "absent", "c"])
        #expect(named.map { $0.map(\.name) } == [["absent", "c", "no name/"]])
        #expect(named[0].map(\.errorCode) == [3, 0, 17])
        try await broker.stop()
    }

    @Test func `producers are described as their partition remembers them`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let client = try await broker.client()
        let batch = testBatch(["a", "b"], producer: (7, 3, 0), timestamp: 5_000)
        _ = try await ServingTests.produce(client, "t", batch)
        var topic = DescribeProducersRequest.TopicRequest()
        topic.name = "t"
        topic.partitionIndexes = [0, 9]
        var request = DescribeProducersRequest()
        request.topics = [topic]
        let answer = try await client.call(
            .describeProducers,
            0,
            request,
            DescribeProducersResponse.self
        )
        let partitions = try #require(answer.topics.first?.partitions)
        #expect(partitions.map(\.errorCode) == [0, 3])
        let producer = try #require(partitions[0].activeProducers.first)
        #expect(producer.producerId == 7 && producer.producerEpoch == 3)
        #expect(producer.lastSequence == 1 && producer.lastTimestamp == 5_001)
        #expect(producer.currentTxnStartOffset == -1)
        try await broker.stop()
    }

    @Test(arguments: [1, 3])
    func `the data directory is described with its partitions`(shards: Int) async throws {
        let broker = try await TestBroker.start(shards: shards)
        try await broker.createTopic("t", partitions: 3)
        try await broker.createTopic("u")
        let client = try await broker.client()
        let batch = testBatch(["a"])
        _ = try await ServingTests.produce(client, "t", batch)
        func describe(
            _ topics: [(String, [Int32])]?
        ) async throws -> DescribeLogDirsResponse.DescribeLogDirsResult {
            var request = DescribeLogDirsRequest()
            request.topics = topics?.map { name, partitions in
                var topic = DescribeLogDirsRequest.DescribableLogDirTopic()
                (topic.topic, topic.partitions) = (name, partitions)
                return topic
            }
            let answer = try await client.call(
                .describeLogDirs,
                4,
                request,
                DescribeLogDirsResponse.self
            )
            return try #require(answer.results.first)
        }
        let all = try await describe(nil)
        #expect(all.errorCode == 0 && all.logDir == TestBroker.path)
        #expect(all.totalBytes > 0 && all.usableBytes > 0)
        #expect(all.topics.map(\.name) == ["t", "u"])
        let sizes = all.topics[0].partitions.map(\.partitionSize)
        #expect(sizes == [Int64(batch.readableBytes), 0, 0])
        let one = try await describe([("t", [2]), ("absent", [0])])
        #expect(one.topics.map(\.name) == ["t"])
        #expect(one.topics[0].partitions.map(\.partitionIndex) == [2])
        try await broker.stop()
    }

    @Test func `what a client may do is told when it asks`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let client = try await broker.client()
        var request = MetadataRequest()
        request.topics = nil
        var answer = try await client.call(.metadata, 10, request, MetadataResponse.self)
        #expect(answer.clusterAuthorizedOperations == Int32.min)
        #expect(answer.topics.first?.topicAuthorizedOperations == Int32.min)
        request.includeClusterAuthorizedOperations = true
        request.includeTopicAuthorizedOperations = true
        answer = try await client.call(.metadata, 10, request, MetadataResponse.self)
        #expect(answer.clusterAuthorizedOperations == 8096)
        #expect(answer.topics.first?.topicAuthorizedOperations == 3576)

        var topic = MetadataRequest.MetadataRequestTopic()
        topic.topicId = UniqueID(high: 1, low: 1)
        request.topics = [topic]
        let unknown = try await client.call(.metadata, 13, request, MetadataResponse.self)
        #expect(unknown.errorCode == 0 && unknown.topics.map(\.errorCode) == [100])
        #expect(unknown.topics.first?.name == nil)

        // As the Java client asks: the id counts, not the name.
        topic.topicId = try #require(answer.topics.first?.topicId)
        topic.name = ""
        request.topics = [topic]
        let known = try await client.call(.metadata, 13, request, MetadataResponse.self)
        #expect(known.topics.map(\.name) == ["t"])

        // Its consumer cannot bear a topic without a name.
        let java = try await broker.client()
        var hello = ApiVersionsRequest()
        (hello.clientSoftwareName, hello.clientSoftwareVersion) = ("apache-kafka-java", "4.3.0")
        _ = try await java.call(.apiVersions, 3, hello, ApiVersionsResponse.self)
        var gone = topic
        gone.topicId = UniqueID(high: 1, low: 1)
        request.topics = [gone, topic]
        let rest = try await java.call(.metadata, 13, request, MetadataResponse.self)
        #expect(rest.topics.map(\.name) == ["t"])

        // Makes this broker the coordinator of all groups.
        var find = FindCoordinatorRequest()
        find.key = "g"
        _ = try await client.call(.findCoordinator, 1, find, FindCoordinatorResponse.self)
        var describe = DescribeGroupsRequest()
        describe.groups = ["g"]
        describe.includeAuthorizedOperations = true
        let groups = try await client.call(
            .describeGroups,
            5,
            describe,
            DescribeGroupsResponse.self
        )
        #expect(groups.groups.map(\.errorCode) == [0])
        #expect(groups.groups.map(\.authorizedOperations) == [3_400])
        try await broker.stop()
    }
}
