import KafkaProtocol
import Metadata
import Model
import NIOCore
import RaftHost
import Testing

@testable import BrokerServer

/// Metadata, topics, configurations, coordinators and producer ids over a socket.
@Suite struct AdminTests {
    private func metadata(
        _ client: TestClient,
        _ topics: [String]?,
        creating: Bool = false,
        version: Int16 = 11
    ) async throws -> MetadataResponse {
        var request = MetadataRequest()
        request.allowAutoTopicCreation = creating
        request.topics = topics?.map { name in
            var topic = MetadataRequest.MetadataRequestTopic()
            topic.name = name
            return topic
        }
        return try await client.call(.metadata, version, request, MetadataResponse.self)
    }

    @Test(arguments: [1, 3])
    func `Metadata names the cluster, its brokers and its topics`(shards: Int) async throws {
        let broker = try await TestBroker.start(shards: shards)
        try await broker.createTopic("b", partitions: 3)
        try await broker.createTopic("a")
        let client = try await broker.client()
        let all = try await metadata(client, nil)
        #expect(all.clusterId == TestController.cluster.description)
        #expect(all.controllerId == 1)
        #expect(all.brokers.map(\.nodeId) == [1])
        #expect(all.brokers.map(\.port) == [9092])
        #expect(all.topics.map(\.name) == ["a", "b"])
        #expect(all.topics.allSatisfy { $0.topicId != .zero })
        let partitions = try #require(all.topics.last?.partitions)
        #expect(partitions.map(\.partitionIndex) == [0, 1, 2])
        for partition in partitions {
            #expect(partition.errorCode == 0)
            #expect(partition.leaderId == 1)
            #expect(partition.leaderEpoch >= 1)
            #expect(partition.replicaNodes == [1])
            #expect(partition.isrNodes == [1])
        }
        #expect(try await metadata(client, []).topics.isEmpty)
        try await broker.stop()
    }

    @Test(arguments: [1, 3])
    func `Metadata for what does not exist says so`(shards: Int) async throws {
        let broker = try await TestBroker.start(shards: shards)
        let client = try await broker.client()
        let answer = try await metadata(client, ["unknown", "not a name"])
        #expect(answer.topics.map(\.errorCode) == [3, 17])
        try await broker.stop()
    }

    @Test func `topics that meet a change of the controller leader go to the next`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("old")
        try await broker.reference.run { $0.played.interrupted = ["b", "c", "c", "old"] }
        var request = CreateTopicsRequest()
        request.timeoutMs = 30_000
        request.topics = ["a", "b", "old", "c"].map { name in
            var topic = CreateTopicsRequest.CreatableTopic()
            (topic.name, topic.numPartitions, topic.replicationFactor) = (name, 1, 1)
            return topic
        }
        let client = try await broker.client()
        let answer = try await client.call(.createTopics, 7, request, CreateTopicsResponse.self)
        // Nobody can say whether the first attempt has made the topic that exists.
        #expect(answer.topics.map(\.errorCode) == [0, 0, 41, 0])
        try await broker.stop()
    }

    @Test func `a topic that gets no leaders in time is no success`() async throws {
        let broker = try await TestBroker.start()
        try await broker.reference.run { $0.played.startsTopics = false }
        var request = CreateTopicsRequest()
        var topic = CreateTopicsRequest.CreatableTopic()
        (topic.name, topic.numPartitions, topic.replicationFactor) = ("t", 1, 1)
        (request.topics, request.timeoutMs) = ([topic], 100)
        let client = try await broker.client()
        let answer = try await client.call(.createTopics, 7, request, CreateTopicsResponse.self)
        #expect(answer.topics.map(\.errorCode) == [KafkaError.requestTimedOut.rawValue])
        try await broker.stop()
    }

    @Test(arguments: [false, true])
    func `a long request ends in time without controllers`(hasTime: Bool) async throws {
        let broker = try await TestBroker.start()
        try await broker.reference.run { $0.played.isAway = true }
        var request = CreateTopicsRequest()
        request.timeoutMs = hasTime ? 30_000 : 0
        request.topics = (0..<1_200).map { number in
            var topic = CreateTopicsRequest.CreatableTopic()
            (topic.name, topic.numPartitions, topic.replicationFactor) = ("t\(number)", 1, 1)
            return topic
        }
        let client = try await broker.client()
        let answer = try await client.call(.createTopics, 7, request, CreateTopicsResponse.self)
        let timedOut = KafkaError.requestTimedOut.rawValue
        #expect(answer.topics.filter { $0.errorCode == timedOut }.count == 1_200)
        let askers = try await broker.reference.run { $0.played.askers }
        #expect(askers.filter { $0 != nil }.count == (hasTime ? 12 : 1))
        try await broker.stop()
    }

    @Test func `a broker whose stream has ended is not named as the controller`() async throws {
        let broker = try await TestBroker.start(shards: 1)
        let client = try await broker.client()
        try await broker.reference.run { broker in
            (broker.controllers as? TestController)?.register(2)
            // No broker has a lower number, so this one plays the lost peer.
            broker.manager.peerDisconnected(1)
        }
        #expect(try await metadata(client, []).controllerId == 2)
        try await broker.reference.run { $0.manager.peerConnected(1) }
        #expect(try await metadata(client, []).controllerId == 1)
        try await broker.stop()
    }

    @Test func `a decommissioned broker is not named as the controller`() async throws {
        let broker = try await TestBroker.start(shards: 1)
        let client = try await broker.client()
        try await broker.reference.run {
            $0.played.register(2)
            $0.played.commit(.setFeatureLevel(FeatureLevel.newest))
            $0.played.commit(.decommissionBroker(1))
        }
        #expect(try await metadata(client, []).controllerId == 2)
        try await broker.stop()
    }

    @Test func `Metadata creates a topic that a client names, if both sides want it`()
        async throws
    {
        let broker = try await TestBroker.start()
        let client = try await broker.client()
        let created = try await metadata(client, ["new"], creating: true)
        #expect(created.topics.map(\.errorCode) == [0])
        #expect(created.topics.first?.partitions.first?.leaderId == 1)
        try await broker.stop()
        let strict = try await TestBroker.start { $0.autoCreateTopics = false }
        let other = try await strict.client()
        #expect(try await metadata(other, ["new"], creating: true).topics[0].errorCode == 3)
        try await strict.stop()
    }

    private func create(
        _ client: TestClient,
        _ name: String,
        partitions: Int32 = 2,
        replicas: Int16 = -1,
        assigning numbers: [Int32] = []
    ) async throws -> CreateTopicsResponse.CreatableTopicResult {
        var topic = CreateTopicsRequest.CreatableTopic()
        topic.name = name
        topic.numPartitions = partitions
        topic.replicationFactor = replicas
        topic.assignments = numbers.map { number in
            var assignment = CreateTopicsRequest.CreatableTopic.CreatableReplicaAssignment()
            assignment.partitionIndex = number
            assignment.brokerIds = [1]
            return assignment
        }
        var request = CreateTopicsRequest()
        request.topics = [topic]
        request.timeoutMs = 10_000
        let response = try await client.call(
            .createTopics,
            7,
            request,
            CreateTopicsResponse.self
        )
        return try #require(response.topics.first)
    }

    @Test(arguments: [1, 3])
    func `topics are created, and used at once`(shards: Int) async throws {
        let broker = try await TestBroker.start(shards: shards)
        let client = try await broker.client()
        let created = try await create(client, "t")
        #expect(created.errorCode == 0)
        #expect(created.numPartitions == 2)
        #expect(created.topicId != .zero)
        let produced = try await ServingTests.produce(client, "t", testBatch(["a"]))
        #expect(produced.errorCode == 0)
        #expect(try await create(client, "t").errorCode == 36)
        #expect(try await create(client, "not a name").errorCode == 17)
        #expect(try await create(client, "u", partitions: 0).errorCode == 37)
        #expect(try await create(client, "u", replicas: 0).errorCode == 38)
        #expect(
            try await create(client, "u", partitions: -1, assigning: [0, 1, 1]).errorCode == 39
        )
        #expect(try await create(client, "u", partitions: -1, assigning: [1, 0]).errorCode == 0)
        try await broker.stop()
    }

    @Test func `a deleted topic is gone, with its data, when the answer comes`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let client = try await broker.client()
        _ = try await ServingTests.produce(client, "t", testBatch(["a"]))
        var request = DeleteTopicsRequest()
        request.topicNames = ["t", "unknown"]
        request.timeoutMs = 10_000
        let answer = try await client.call(.deleteTopics, 5, request, DeleteTopicsResponse.self)
        #expect(answer.responses.map(\.errorCode) == [0, 3])
        #expect(try await metadata(client, ["t"]).topics[0].errorCode == 3)
        let late = try await ServingTests.produce(client, "t", testBatch(["b"]))
        #expect(late.errorCode == 3)
        try await broker.createTopic("t")
        let fresh = try await ServingTests.produce(client, "t", testBatch(["c"]))
        #expect(fresh.baseOffset == 0)
        try await broker.stop()
    }

    @Test func `a topic is not deleted by its name together with an id`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let client = try await broker.client()
        var topic = DeleteTopicsRequest.DeleteTopicState()
        topic.name = "t"
        topic.topicId = UniqueID(high: 9, low: 9)
        var request = DeleteTopicsRequest()
        request.topics = [topic]
        request.timeoutMs = 10_000
        let answer = try await client.call(.deleteTopics, 6, request, DeleteTopicsResponse.self)
        #expect(answer.responses.map(\.errorCode) == [42])
        #expect(try await metadata(client, ["t"]).topics[0].errorCode == 0)
        try await broker.stop()
    }

    @Test func `producer ids are never given twice`() async throws {
        let broker = try await TestBroker.start { $0.producerIDBlock = 2 }
        let client = try await broker.client()
        var seen: Set<Int64> = []
        for _ in 0..<7 {
            let answer = try await client.call(
                .initProducerID,
                4,
                InitProducerIdRequest(),
                InitProducerIdResponse.self
            )
            #expect(answer.errorCode == 0)
            #expect(answer.producerEpoch == 0)
            #expect(seen.insert(answer.producerId).inserted)
        }
        try await broker.stop()
    }

    @Test(arguments: [1, 3])
    func `the first FindCoordinator creates the offsets topic`(shards: Int) async throws {
        let broker = try await TestBroker.start(shards: shards)
        let client = try await broker.client()
        var request = FindCoordinatorRequest()
        request.key = "group"
        let answer = try await client.call(
            .findCoordinator,
            2,
            request,
            FindCoordinatorResponse.self
        )
        #expect(answer.errorCode == 0)
        #expect(answer.nodeId == 1)
        #expect(answer.port == 9092)
        let internals = try await metadata(client, ["__consumer_offsets"])
        #expect(internals.topics.first?.isInternal == true)
        #expect(internals.topics.first?.partitions.count == 2)
        try await broker.stop()
    }

    @Test(arguments: [nil, []] as [[String]?])
    func `a topic's configuration is described with its origin`(keys: [String]?) async throws {
        let broker = try await TestBroker.start { $0.messageBytesMax = 5_000 }
        try await broker.createTopic("t")
        let client = try await broker.client()
        var resource = DescribeConfigsRequest.DescribeConfigsResource()
        resource.resourceType = 2
        resource.resourceName = "t"
        resource.configurationKeys = keys
        var unknown = resource
        unknown.resourceName = "unknown"
        var request = DescribeConfigsRequest()
        request.resources = [resource, unknown]
        let answer = try await client.call(
            .describeConfigs,
            4,
            request,
            DescribeConfigsResponse.self
        )
        #expect(answer.results.map(\.errorCode) == [0, 3])
        let limit = try #require(
            answer.results[0].configs.first { $0.name == "max.message.bytes" }
        )
        #expect(limit.value == "5000")
        #expect(limit.configSource == 5)
        try await broker.stop()
    }

    @Test(arguments: [1, 3])
    func `DescribeCluster names the brokers`(shards: Int) async throws {
        let broker = try await TestBroker.start(shards: shards)
        let client = try await broker.client()
        let answer = try await client.call(
            .describeCluster,
            0,
            DescribeClusterRequest(),
            DescribeClusterResponse.self
        )
        #expect(answer.clusterId == TestController.cluster.description)
        #expect(answer.brokers.map(\.brokerId) == [1])
        try await broker.stop()
    }

    @Test func `who looks for a controller among the brokers is told so`() async throws {
        let broker = try await TestBroker.start()
        let client = try await broker.client()
        var errors: [Int16] = []
        for type in Int8(0)...3 {
            var request = DescribeClusterRequest()
            request.endpointType = type
            let answer = try await client.call(
                .describeCluster,
                1,
                request,
                DescribeClusterResponse.self
            )
            #expect(answer.brokers.isEmpty == (answer.errorCode != 0))
            errors.append(answer.errorCode)
        }
        #expect(errors == [115, 0, 114, 115])
        try await broker.stop()
    }

    @Test func `a group commits offsets, and a restart finds them`() async throws {
        let first = try await TestBroker.start()
        try await first.createTopic("t")
        let client = try await first.client()
        var find = FindCoordinatorRequest()
        find.key = "g"
        _ = try await client.call(.findCoordinator, 2, find, FindCoordinatorResponse.self)
        let commit = OffsetCommitRequest.sample(42, note: "note")
        let committed = try await client.call(.offsetCommit, 8, commit, OffsetCommitResponse.self)
        #expect(committed.topics.first?.partitions.first?.errorCode == 0)
        try await first.stop()

        let second = try await TestBroker.start(after: first)
        let other = try await second.client()
        let fetch = OffsetFetchRequest.sample()
        var found = try await other.call(.offsetFetch, 7, fetch, OffsetFetchResponse.self)
        while found.errorCode == 14 || found.errorCode == 15 || found.errorCode == 16 {
            found = try await other.call(.offsetFetch, 7, fetch, OffsetFetchResponse.self)
        }
        let offset = try #require(found.topics.first?.partitions.first)
        #expect(offset.committedOffset == 42)
        #expect(offset.metadata == "note")
        try await second.stop()
    }
}
