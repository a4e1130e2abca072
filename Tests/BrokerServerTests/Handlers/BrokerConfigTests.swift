import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model
import Testing

@testable import BrokerServer

/// What is configured for brokers, and what topics have of it.
@Suite("Settings of brokers")
struct BrokerConfigTests {
    private typealias Described = DescribeConfigsResponse.DescribeConfigsResult

    private static func describe(
        _ broker: TestBroker,
        _ type: Int8,
        _ name: String
    ) async throws -> Described {
        var resource = DescribeConfigsRequest.DescribeConfigsResource()
        resource.resourceType = type
        resource.resourceName = name
        resource.configurationKeys = nil
        var request = DescribeConfigsRequest()
        request.resources = [resource]
        request.includeSynonyms = true
        let answer = try await broker.client().call(
            .describeConfigs,
            4,
            request,
            DescribeConfigsResponse.self
        )
        return try #require(answer.results.first)
    }

    @Test func `a broker says what tools look for, and what of it can change`() async throws {
        let broker = try await TestBroker.start {
            $0.rack = "r"
            $0.commonSettings = ["super_users": String(repeating: "x", count: 40_000)]
            $0.dataDirectories = ["/a", "/b"]
        }
        let described = try await Self.describe(broker, 4, "1")
        let names = described.configs.map(\.name)
        #expect(names == names.sorted() && Set(names).count == names.count)
        let values = Dictionary(
            described.configs.map { ($0.name, $0) },
            uniquingKeysWith: { $1 }
        )
        #expect(values["advertised.listeners"]?.value == "PLAINTEXT://127.0.0.1:9092")
        #expect(values["broker.rack"]?.value == "r" && values["log.dirs"]?.value == "/a,/b")
        #expect(values["inter.broker.protocol.version"]?.value == "4.0")
        #expect(values["martlet.common.super_users"]?.value?.count == 4_000)
        #expect(values["broker.rack"]?.readOnly == true)
        #expect(values["log.retention.ms"]?.readOnly == false)
        #expect(values["log.retention.ms"]?.configSource == 5)
        #expect(try await Self.describe(broker, 4, "2").errorCode == 42)
        #expect(try await Self.describe(broker, 4, "").configs.isEmpty, "nothing was changed")
        try await broker.stop()
    }

    @Test func `a change for all brokers acts on topics without a setting of their own`()
        async throws
    {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let set = AlterConfigsTests.resource(
            "",
            type: 4,
            ("message.max.bytes", 0, "3000"),
            ("num.partitions", 0, "3"),
            ("log.cleanup.policy", 2, "compact")
        )
        #expect(try await AlterConfigsTests.alter(broker, set).codes == [0])
        let limit = try await broker.reference.run {
            $0.shard.table.partition("t", 0)?.messageBytesMax
        }
        #expect(limit == 3_000, "it acts at once")
        let ofTopic = try await Self.describe(broker, 2, "t").configs
        let bytes = try #require(ofTopic.first { $0.name == "max.message.bytes" })
        #expect(bytes.value == "3000" && bytes.configSource == 3)
        #expect(bytes.synonyms.map(\.name) == ["message.max.bytes", "message.max.bytes"])
        #expect(bytes.synonyms.map(\.source) == [3, 5])
        #expect(ofTopic.first { $0.name == "cleanup.policy" }?.value == "delete,compact")
        let ofAll = try await Self.describe(broker, 4, "").configs.map(\.name)
        #expect(ofAll == ["log.cleanup.policy", "message.max.bytes", "num.partitions"])
        let partitions = try await broker.reference.run { $0.topicCreator.defaultPartitions }
        #expect(partitions == 3)
        let reset = AlterConfigsTests.resource("", type: 4, ("message.max.bytes", 1, nil))
        #expect(try await AlterConfigsTests.alter(broker, reset).codes == [0])
        let back = try await Self.describe(broker, 2, "t").configs
        #expect(back.first { $0.name == "max.message.bytes" }?.value == "1048588")
        try await broker.stop()
    }

    @Test func `a group has settings of its own, which are described with their source`()
        async throws
    {
        let broker = try await TestBroker.start()
        let key = "share.auto.offset.reset"
        let set = AlterConfigsTests.resource("g", type: 32, (key, 0, "earliest"))
        #expect(try await AlterConfigsTests.alter(broker, set).codes == [0])
        let configs = try await Self.describe(broker, 32, "g").configs
        #expect(configs.map(\.name) == GroupConfig.all.map(\.name))
        #expect(configs.filter { $0.configSource != 5 }.map(\.name) == [key])
        let reset = try #require(configs.first { $0.name == key })
        #expect(reset.value == "earliest" && reset.configSource == 8)
        #expect(reset.synonyms.map(\.value) == ["earliest", "latest"])
        #expect(try await Self.describe(broker, 32, "").errorCode == 42)
        var request = ListConfigResourcesRequest()
        request.resourceTypes = [32]
        let listed = try await broker.client()
            .call(.listConfigResources, 1, request, ListConfigResourcesResponse.self)
        #expect(listed.configResources.map(\.resourceName) == ["g"])
        try await broker.stop()
    }

    @Test func `what can be configured is listed by its kind`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let client = try await broker.client()
        func list(_ types: [Int8], version: Int16 = 1) async throws -> ListConfigResourcesResponse {
            var request = ListConfigResourcesRequest()
            request.resourceTypes = types
            return try await client.call(
                .listConfigResources,
                version,
                request,
                ListConfigResourcesResponse.self
            )
        }
        #expect(try await list([]).configResources.map(\.resourceName) == ["t", "1"])
        #expect(try await list([4]).configResources.map(\.resourceName) == ["1"])
        #expect(try await list([], version: 0).configResources.isEmpty)
        #expect(try await list([99]).errorCode == 35)
        try await broker.stop()
    }

    @Test func `topics grow, and clients see the new partitions in the next answer`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let client = try await broker.client()
        func grow(_ names: [String], to count: Int32, validateOnly: Bool = false) async throws
            -> [Int16]
        {
            var request = CreatePartitionsRequest()
            request.timeoutMs = 10_000
            request.validateOnly = validateOnly
            request.topics = names.map { name in
                var topic = CreatePartitionsRequest.CreatePartitionsTopic()
                (topic.name, topic.count, topic.assignments) = (name, count, nil)
                return topic
            }
            let answer = try await client.call(
                .createPartitions,
                3,
                request,
                CreatePartitionsResponse.self
            )
            #expect(answer.results.map(\.name) == names)
            return answer.results.map(\.errorCode)
        }
        #expect(try await grow(["t"], to: 3, validateOnly: true) == [0])
        #expect(try await grow(["t", "absent"], to: 3) == [0, 3])
        var topic = MetadataRequest.MetadataRequestTopic()
        topic.name = "t"
        var ask = MetadataRequest()
        ask.topics = [topic]
        let metadata = try await client.call(.metadata, 9, ask, MetadataResponse.self)
        #expect(metadata.topics.first?.partitions.map(\.errorCode) == [0, 0, 0])
        #expect(try await grow(["t"], to: 2) == [37])
        #expect(try await grow(["t", "t"], to: 4) == [42, 42])
        try await broker.stop()
    }
}

extension TestController {
    /// Adds partitions as the controller leader does.
    func grow(
        _ request: ControllerCreatePartitionsRequest
    ) -> ControllerCreatePartitionsResponse {
        ControllerCreatePartitionsResponse(
            topics: request.topics.map { increase in
                guard let topic = TopicName(increase.name).flatMap({ cluster.topic($0) }) else {
                    return NamedResult(name: increase.name, errorCode: 3)
                }
                let missing = Int(increase.count) - topic.partitions.count
                guard missing > 0 else { return NamedResult(name: increase.name, errorCode: 37) }
                if !request.validateOnly {
                    commit(
                        .createPartitions(
                            PartitionCreation(
                                topicID: topic.topicID,
                                first: PartitionID(Int32(topic.partitions.count)),
                                assignments: Array(repeating: [1], count: missing)
                            )
                        )
                    )
                    if let grown = cluster.topic(topic.topicID) {
                        start(grown, from: topic.partitions.count)
                    }
                }
                return NamedResult(name: increase.name, errorCode: 0)
            }
        )
    }
}
