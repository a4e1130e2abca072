import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model
import NIOCore
import Telemetry
import Testing

@testable import BrokerServer

/// What clients see and do who have some rights.
@Suite struct AccessTests {
    @Test func `a rule that moves to a name that looks the same is a change`() {
        var options = BrokerOptions(brokerID: 1, advertisedClient: Address(host: "h", port: 1))
        options.superUsers = []
        let rights = ClientRights(options) { _ in }
        let changes: [Bool] = ["User:\u{212a}ate", "User:Kate", "User:Kate"].map {
            rights.follow([AccessRule(.allow, $0, .read, .topic("t"))])
        }
        #expect(changes == [true, true, false])
    }

    private static func allow(
        _ operation: AccessOperation,
        _ resource: AccessResource
    ) -> AccessRule {
        AccessRule(.allow, "User:ANONYMOUS", operation, resource)
    }

    private static func set(_ broker: TestBroker, _ rules: AccessRule...) async throws {
        try await broker.reference.run { broker in
            let known = broker.metadata.cluster.accessRules
            let change = AccessRuleChange(added: rules, removed: known)
            _ = (broker.controllers as? TestController)?.commit(.changeAccessRules(change))
        }
        // The other event loops hear of it a little later.
        while try await !broker.reference.all({ $0.metadata.cluster.accessRules == rules.sorted() })
            .allSatisfy(\.self)
        {
            try await Task.sleep(for: .milliseconds(1))
        }
    }

    private static func start(shards: Int = 1) async throws -> TestBroker {
        try await TestBroker.start(shards: shards, change: { $0.superUsers = [] })
    }

    private static func metadata(
        _ client: TestClient,
        _ change: (inout MetadataRequest) -> Void
    ) async throws -> [MetadataResponse.MetadataResponseTopic] {
        var request = MetadataRequest()
        request.topics = nil
        change(&request)
        let answer = try await client.call(.metadata, 12, request, MetadataResponse.self)
        #expect(!answer.brokers.isEmpty, "everybody may find the brokers")
        return answer.topics
    }

    @Test(arguments: [false, true])
    func `only our own tools are told whether rights are checked`(isChecked: Bool) async throws {
        let superUsers: [Principal]? = isChecked ? [Principal.anonymous] : nil
        let broker = try await TestBroker.start(change: { $0.superUsers = superUsers })
        let cases: [(String, Int8)] = [("martlet", isChecked ? 2 : 1), ("librdkafka", 0)]
        for (name, expected) in cases {
            let client = try await broker.client()
            var hello = ApiVersionsRequest()
            (hello.clientSoftwareName, hello.clientSoftwareVersion) = (name, "1")
            _ = try await client.call(.apiVersions, 3, hello, ApiVersionsResponse.self)
            let ask = DescribeClusterRequest()
            let told = try await client.call(.describeCluster, 0, ask, DescribeClusterResponse.self)
            #expect(told.authorization == expected)
        }
        try await broker.stop()
    }

    @Test func `the settings of controllers need the right to describe configs`() async throws {
        let broker = try await Self.start()
        let one = ControllerDescription(
            node: NodeID(owner: 1, incarnation: 1),
            address: "c1:9190",
            isVoter: true,
            isActive: true,
            match: 1,
            settings: ["a": "1"]
        )
        let quorum = DescribeControllersResponse(
            leaderID: 1,
            epoch: 1,
            committed: 1,
            unixMilliseconds: 1_000,
            controllers: [one]
        )
        try await broker.reference.run { broker in
            (broker.controllers as? TestController)?.quorum = {
                $0 is DescribeControllersRequest ? quorum : nil
            }
        }
        let client = try await broker.client()
        var hello = ApiVersionsRequest()
        (hello.clientSoftwareName, hello.clientSoftwareVersion) = ("martlet", "1")
        _ = try await client.call(.apiVersions, 3, hello, ApiVersionsResponse.self)
        var topic = DescribeQuorumRequest.TopicData()
        topic.topicName = "__cluster_metadata"
        topic.partitions = [DescribeQuorumRequest.TopicData.PartitionData()]
        var ask = DescribeQuorumRequest()
        ask.topics = [topic]
        let describe = Self.allow(.describe, .cluster)
        let cases: [(AccessResource, Int)] = [(.topic("t"), 0), (.cluster, 1)]
        for (resource, expected) in cases {
            try await Self.set(broker, describe, Self.allow(.describeConfigs, resource))
            let told = try await client.call(.describeQuorum, 2, ask, DescribeQuorumResponse.self)
            #expect(told.nodes.first?.settings.count == expected)
            try await Self.set(broker)
        }
        try await broker.stop()
    }

    @Test func `topics that a client may not see are left out, refused by name, and have no id`()
        async throws
    {
        let broker = try await Self.start()
        try await broker.createTopic("mine")
        try await broker.createTopic("theirs")
        let client = try await broker.client()
        #expect(try await Self.metadata(client) { _ in }.isEmpty)
        try await Self.set(broker, Self.allow(.write, .topic("mine")))
        let all = try await Self.metadata(client) { $0.includeTopicAuthorizedOperations = true }
        #expect(all.map(\.name) == ["mine"])
        #expect(all.first?.topicAuthorizedOperations == 1 << 4 | 1 << 8)
        let ids = try await broker.reference.run { $0.metadata.topics.map(\.topicID.id) }
        func wanted(_ names: [String], _ ids: [UniqueID]) -> [MetadataRequest.MetadataRequestTopic]
        {
            names.map { name in AccessSamples.with(.init()) { $0.name = name } }
                + ids.map { id in AccessSamples.with(.init()) { $0.topicId = id } }
        }
        let named = try await Self.metadata(client) {
            $0.topics = wanted(["mine", "theirs", "nobody's"], [])
            $0.allowAutoTopicCreation = true
        }
        #expect(named.map(\.errorCode) == [0, 29, 29])
        let byID = try await Self.metadata(client) { $0.topics = wanted([], ids) }
        #expect(byID.map(\.errorCode) == [0, 100] && byID[1].name == nil)
        try await broker.stop()
    }

    @Test func `a client is told its rights on a topic that does not exist`() async throws {
        let broker = try await Self.start()
        try await broker.createTopic("theirs")
        let client = try await broker.client()
        try await Self.set(broker, Self.allow(.write, .topic("mine")))
        let names = ["mine", "theirs", "absent"]
        let wanted: [MetadataRequest.MetadataRequestTopic] = names.map { name in
            AccessSamples.with(.init()) { $0.name = name }
        }
        let topics = try await Self.metadata(client) {
            $0.topics = wanted
            $0.allowAutoTopicCreation = false
            $0.includeTopicAuthorizedOperations = true
        }
        let rights: Int32 = 1 << 4 | 1 << 8
        #expect(topics.map(\.errorCode) == [3, 29, 29])
        #expect(topics.map(\.topicAuthorizedOperations) == [rights, Int32.min, Int32.min])
        try await broker.stop()
    }

    @Test func `a hidden id is denied to a fetch, and unknown to a deletion`() async throws {
        let broker = try await Self.start()
        try await broker.createTopic("theirs")
        let client = try await broker.client()
        let id = try await broker.reference.run { $0.metadata.topics[0].topicID.id }
        func errors(_ id: UniqueID) async throws -> [Int16] {
            var fetch = ServingTests.fetchRequest("", 0)
            fetch.topics[0].topicId = id
            var delete = DeleteTopicsRequest()
            delete.topics = [AccessSamples.with(.init()) { $0.topicId = id }]
            let read = try await client.call(.fetch, 13, fetch, FetchResponse.self)
            let deleted = try await client.call(.deleteTopics, 6, delete, DeleteTopicsResponse.self)
            return read.responses.flatMap(\.partitions).map(\.errorCode)
                + deleted.responses.map(\.errorCode)
        }
        #expect(try await errors(UniqueID(high: 9, low: 9)) == [100, 100])
        #expect(try await errors(id) == [29, 100])
        try await Self.set(broker, Self.allow(.describe, .topic("theirs")))
        #expect(try await errors(id) == [29, 29])
        try await broker.stop()
    }

    @Test(arguments: [1, 3])
    func `nobody writes under the producer id of another user`(_ shards: Int) async throws {
        let broker = try await Self.start(shards: shards)
        try await broker.createTopic("t")
        try await Self.set(broker, Self.allow(.write, .topic("t")))
        let client = try await broker.client()
        func write(as producer: Int64) async throws -> Int16 {
            let batch = testBatch(["a"], producer: (producer, 5, 0))
            let request = ServingTests.produceRequest("t", 0, batch)
            return try await client.call(.produce, 9, request, ProduceResponse.self)
                .responses[0].partitionResponses[0].errorCode
        }
        var request = InitProducerIdRequest()
        request.transactionalId = nil
        let own = try await client.call(.initProducerID, 4, request, InitProducerIdResponse.self)
        #expect(ProducerOwner(of: own.producerId) == ProducerOwner(.anonymous))
        #expect(try await write(as: own.producerId) == 0)
        #expect(try await write(as: ProducerOwner(Principal("alice")).producerID(7)) == 31)
        #expect(try await write(as: ProducerOwner.transactions.producerID(8)) == 31)
        #expect(try await write(as: 9) == 0, "it was given before rights were needed")
        #expect(ProducerOwner.transactions.producerID(1 << 36) == 1 << 36)
        #expect(ProducerOwner(of: -1) == nil && own.producerId < 1 << 53)
        try await broker.stop()
    }

    @Test func `who may not see all of the cluster is told so`() async throws {
        let broker = try await Self.start()
        try await broker.createTopic("mine")
        try await broker.createTopic("theirs")
        let client = try await broker.client()
        func isPartial() async throws -> Bool {
            let request = DescribeClusterRequest()
            return try await client.call(
                .describeCluster,
                0,
                request,
                DescribeClusterResponse.self
            ).isPartial
        }
        #expect(try await isPartial())
        let cluster = Self.allow(.describe, .cluster)
        try await Self.set(broker, cluster, Self.allow(.all, .topic("mine")))
        #expect(try await isPartial(), "one topic is hidden")
        try await Self.set(broker, cluster, Self.allow(.describe, .topic("*")))
        #expect(try await isPartial(), "settings are hidden")
        let topics = [AccessOperation.describe, .describeConfigs].map {
            Self.allow($0, .topic("*"))
        }
        try await Self.set(broker, topics[0], topics[1])
        #expect(try await isPartial(), "the brokers' health is hidden")
        try await Self.set(broker, cluster, topics[0], topics[1])
        #expect(try await !isPartial())
        try await broker.stop()
    }

    @Test func `hundreds of topics that a client may not see are left out as well`() async throws {
        let broker = try await Self.start()
        try await broker.reference.run { broker in
            for number in 0..<120 {
                (broker.controllers as? TestController)?.place("t\(number)", on: [1])
            }
        }
        let client = try await broker.client()
        #expect(try await Self.metadata(client) { _ in }.isEmpty)
        try await Self.set(broker, Self.allow(.describe, .topic("t7")))
        #expect(try await Self.metadata(client) { _ in }.map(\.name) == ["t7"])
        let described = try await client.call(
            .describeTopicPartitions,
            0,
            DescribeTopicPartitionsRequest(),
            DescribeTopicPartitionsResponse.self
        )
        #expect(described.topics.map(\.name) == ["t7"] && described.nextCursor == nil)
        try await broker.stop()
    }

    @Test(arguments: [1, 3]) func `only what a client may write and read goes through`(
        _ shards: Int
    ) async throws {
        let broker = try await Self.start(shards: shards)
        try await broker.createTopic("mine", partitions: 3)
        try await broker.createTopic("theirs", partitions: 3)
        try await Self.set(
            broker,
            Self.allow(.write, .topic("mine")),
            Self.allow(.read, .topic("*"))
        )
        let client = try await broker.client()
        var produce = ServingTests.produceRequest("mine", 0, testBatch(["a"]))
        produce.topicData += ServingTests.produceRequest("theirs", 0, testBatch(["b"])).topicData
        let written = try await client.call(.produce, 9, produce, ProduceResponse.self)
        #expect(written.responses.map { $0.partitionResponses[0].errorCode } == [0, 29])
        try await Self.set(broker, Self.allow(.read, .topic("mine")))
        var fetch = ServingTests.fetchRequest("mine", 0, wait: 1_000)
        fetch.topics[0].partitions += (1...2).map { partition in
            AccessSamples.with(fetch.topics[0].partitions[0]) { $0.partition = partition }
        }
        fetch.topics += AccessSamples.with(fetch.topics) { $0[0].topic = "theirs" }
        let read = try await client.call(.fetch, 11, fetch, FetchResponse.self)
        let codes = read.responses.map { Set($0.partitions.map(\.errorCode)) }
        #expect(codes == [[0], [29]])
        #expect(testValues(read.responses.first?.partitions.first?.records) == ["a"])
        #expect(read.responses.last?.partitions.allSatisfy { $0.highWatermark == -1 } == true)
        try await broker.stop()
    }

    @Test(arguments: [1, 3]) func `a right that is taken away ends a fetch that waits`(
        _ shards: Int
    ) async throws {
        let broker = try await Self.start(shards: shards)
        try await broker.createTopic("t", partitions: 3)
        try await Self.set(broker, Self.allow(.read, .topic("t")))
        let client = try await broker.client()
        var fetch = ServingTests.fetchRequest("t", 0, wait: 600_000)
        fetch.topics[0].partitions += (1...2).map { partition in
            AccessSamples.with(fetch.topics[0].partitions[0]) { $0.partition = partition }
        }
        let waiting = client.send(TestClient.frame(.fetch, 11, fetch))
        // It waits where its connection is.
        while try await broker.reference.all({ $0.metrics.registry.value(.fetchesWaiting) ?? 0 })
            .allSatisfy({ $0 == 0 })
        {
            try await Task.sleep(for: .milliseconds(1))
        }
        try await Self.set(broker)
        let answer = try TestClient.decode(await waiting.get(), .fetch, 11, FetchResponse.self)
        #expect(
            answer.responses.flatMap(\.partitions).allSatisfy {
                $0.records == nil || $0.records?.readableBytes == 0
            }
        )
        let next = try await client.call(.fetch, 11, fetch, FetchResponse.self)
        #expect(next.responses.flatMap(\.partitions).allSatisfy { $0.errorCode == 29 })
        try await broker.stop()
    }

    @Test func `a session is refused what it may not read any more`() async throws {
        let broker = try await Self.start()
        try await broker.createTopic("t")
        try await Self.set(broker, Self.allow(.read, .topic("t")))
        let client = try await broker.client()
        var fetch = ServingTests.fetchRequest("t", 0)
        fetch.sessionEpoch = 0
        let first = try await client.call(.fetch, 11, fetch, FetchResponse.self)
        #expect(first.sessionId != 0)
        try await Self.set(broker)
        (fetch.sessionId, fetch.sessionEpoch, fetch.topics) = (first.sessionId, 1, [])
        let second = try await client.call(.fetch, 11, fetch, FetchResponse.self)
        #expect(second.responses.flatMap(\.partitions).map(\.errorCode) == [29])
        try await broker.stop()
    }

    @Test func `a topic is created by those who may, and the controllers hear for whom`()
        async throws
    {
        let broker = try await Self.start()
        let client = try await broker.client()
        try await Self.set(broker, Self.allow(.create, .topic("a")))
        var request = CreateTopicsRequest()
        request.topics = ["a", "b"].map { name in
            AccessSamples.with(.init()) {
                ($0.name, $0.numPartitions, $0.replicationFactor) = (name, 1, 1)
            }
        }
        let answer = try await client.call(
            .createTopics,
            7,
            request,
            CreateTopicsResponse.self
        )
        #expect(answer.topics.map(\.errorCode) == [0, 29])
        #expect(answer.topics[0].topicConfigErrorCode == 29, "it may not see the settings")
        let askers = try await broker.reference.run {
            ($0.controllers as? TestController)?.askers ?? []
        }
        #expect(askers == [Requester(.anonymous, address: "127.0.0.1")])
        try await broker.stop()
    }

    // MARK: The rules themselves

    /// Changes rules as the controller leader does, without its checks.
    private static func play(_ broker: TestBroker) async throws {
        try await broker.reference.run { broker in
            let controller = broker.controllers as? TestController
            controller?.commit(.setFeatureLevel(FeatureLevel.newest))
            controller?.quorum = { [weak controller] request in
                guard let request = request as? AlterAccessRulesRequest, let controller else {
                    return nil
                }
                let removed = request.removed.map { filter in
                    controller.cluster.accessRules.filter(filter.matches)
                }
                let change = AccessRuleChange(
                    added: request.added,
                    removed: removed.flatMap(\.self)
                )
                controller.commit(.changeAccessRules(change))
                return AlterAccessRulesResponse(
                    added: request.added.map { _ in NamedResult(name: "", errorCode: 0) },
                    removed: removed.map { RemovedAccessRules(rules: $0) }
                )
            }
        }
    }

    @Test(arguments: [false, true])
    func `rules are made, found and deleted by what a client asks for`(handsOver: Bool) async throws
    {
        let broker = try await TestBroker.start()
        try await broker.reference.run { $0.played.handsOver = handsOver }
        let client = try await broker.client()
        typealias Creation = CreateAclsRequest.AclCreation
        func creation(_ type: Int8, _ name: String, _ pattern: Int8, _ operation: Int8) -> Creation
        {
            var creation = Creation()
            (creation.resourceType, creation.resourceName) = (type, name)
            (creation.resourcePatternType, creation.operation) = (pattern, operation)
            (creation.principal, creation.host, creation.permissionType) = ("User:a", "*", 3)
            return creation
        }
        var create = CreateAclsRequest()
        create.creations = [
            creation(2, "t", 3, 3), creation(2, "t", 3, 99), creation(2, "t", 3, 4),
            creation(3, "g", 4, 3),
        ]
        func add() async throws -> [Int16] {
            try await client.call(.createAcls, 3, create, CreateAclsResponse.self)
                .results.map(\.errorCode)
        }
        #expect(try await add() == [35, 35, 35, 35], "older daemons know no rules")
        try await Self.play(broker)
        #expect(try await add() == [0, 42, 0, 0])
        func describe(_ type: Int8, _ name: String?) async throws -> DescribeAclsResponse {
            var request = DescribeAclsRequest()
            (request.resourceTypeFilter, request.resourceNameFilter) = (type, name)
            // The pattern is "match": what counts for this name.
            (request.patternTypeFilter, request.operation, request.permissionType) = (2, 1, 1)
            return try await client.call(.describeAcls, 3, request, DescribeAclsResponse.self)
        }
        let all = try await describe(1, nil)
        #expect(all.resources.map(\.resourceName) == ["t", "g"])
        #expect(all.resources[0].acls.map(\.operation) == [3, 4])
        #expect(try await describe(3, "g-1").resources.map(\.patternType) == [4])
        #expect(try await describe(0, nil).errorCode == 42)
        var filter = DeleteAclsRequest.DeleteAclsFilter()
        (filter.resourceTypeFilter, filter.patternTypeFilter) = (2, 1)
        (filter.operation, filter.permissionType) = (4, 1)
        var delete = DeleteAclsRequest()
        delete.filters = [DeleteAclsRequest.DeleteAclsFilter(), filter]
        let deleted = try await client.call(.deleteAcls, 3, delete, DeleteAclsResponse.self)
        #expect(deleted.filterResults.map(\.errorCode) == [42, 0])
        #expect(deleted.filterResults[1].matchingAcls.map(\.operation) == [4])
        #expect(try await describe(2, "t").resources[0].acls.map(\.operation) == [3])
        try await broker.stop()
    }
}
