import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model
import Testing

@testable import BrokerServer

/// What clients change of topics' configurations while they are used.
@Suite("Changing what is configured")
struct AlterConfigsTests {
    typealias Resource = IncrementalAlterConfigsRequest.AlterConfigsResource

    static func resource(
        _ name: String,
        type: Int8 = 2,
        _ steps: (key: String, operation: Int8, value: String?)...
    ) -> Resource {
        var resource = Resource()
        resource.resourceType = type
        resource.resourceName = name
        resource.configs = steps.map { step in
            var config = Resource.AlterableConfig()
            config.name = step.key
            config.configOperation = step.operation
            config.value = step.value
            return config
        }
        return resource
    }

    /// What each resource was answered, and the topic's own settings afterwards.
    static func alter(
        _ broker: TestBroker,
        _ resources: Resource...,
        validateOnly: Bool = false
    ) async throws -> (codes: [Int16], configs: [ConfigEntry]) {
        var request = IncrementalAlterConfigsRequest()
        request.resources = resources
        request.validateOnly = validateOnly
        let answer = try await broker.client().call(
            .incrementalAlterConfigs,
            1,
            request,
            IncrementalAlterConfigsResponse.self
        )
        #expect(answer.responses.map(\.resourceName) == resources.map(\.resourceName))
        let configs = try await configs(broker)
        return (answer.responses.map(\.errorCode), configs)
    }

    private static func configs(_ broker: TestBroker) async throws -> [ConfigEntry] {
        try await broker.reference.run { $0.metadata.topic(named: "t")?.configs.entries ?? [] }
    }

    @Test func `a change that meets a handover of the controllers is made`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        try await broker.reference.run { $0.played.handsOver = true }
        let result = try await Self.alter(broker, Self.resource("t", ("retention.ms", 0, "7")))
        #expect(result.codes == [0] && result.configs == [ConfigEntry("retention.ms", "7")])
        try await broker.stop()
    }

    @Test func `values are taken in the spellings that Kafka takes`() async throws {
        let broker = try await TestBroker.start()
        var topic = CreateTopicsRequest.CreatableTopic()
        (topic.name, topic.numPartitions, topic.replicationFactor) = ("t", 1, 1)
        let given = [
            "cleanup.policy": "compact, delete", "preallocate": "True",
            "remote.storage.enable": "False", "local.retention.ms": "-2",
        ]
        topic.configs = given.map { key, value in
            var config = CreateTopicsRequest.CreatableTopic.CreatableTopicConfig()
            (config.name, config.value) = (key, value)
            return config
        }
        var request = CreateTopicsRequest()
        (request.topics, request.timeoutMs) = ([topic], 10_000)
        var trial = request
        trial.validateOnly = true
        let told = try await broker.client()
            .call(.createTopics, 7, trial, CreateTopicsResponse.self)
        let setting = told.topics.first?.configs?.first { $0.name == "cleanup.policy" }
        #expect(setting?.value == "compact,delete")
        _ = try await broker.client().call(.createTopics, 7, request, CreateTopicsResponse.self)
        #expect(try await Self.configs(broker).map(\.value) == ["compact,delete", "true"])
        let changed = try await Self.alter(
            broker,
            Self.resource(
                "t",
                ("cleanup.policy", 3, " compact"),
                ("preallocate", 0, "FALSE"),
                ("retention.ms", 0, " 5000\n"),
                ("leader.replication.throttled.replicas", 0, "")
            )
        )
        #expect(changed.codes == [0])
        #expect(changed.configs.map(\.value) == ["delete", "false", "5000"])
        try await broker.stop()
    }

    @Test func `what Martlet lacks is not dropped when it is switched on`() {
        #expect(ConfigSpelling.plain("true", ofTopicKey: "remote.storage.enable") == "true")
        #expect(ConfigSpelling.plain(" Dead ", ofTopicKey: "martlet.dead.letter.topic") == "Dead")
    }

    @Test func `keys are set and returned to their defaults, others stay`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let set = try await Self.alter(
            broker,
            Self.resource(
                "t",
                ("max.message.bytes", 0, "2000"),
                ("min.insync.replicas", 0, "1")
            )
        )
        #expect(set.codes == [0])
        #expect(set.configs.map(\.key) == ["max.message.bytes", "min.insync.replicas"])
        let limit = try await broker.reference.run {
            $0.shard.table.partition("t", 0)?.messageBytesMax
        }
        #expect(limit == 2_000, "it acts at once")
        let asked = try await Self.alter(
            broker,
            Self.resource("t", ("max.message.bytes", 1, nil)),
            validateOnly: true
        )
        #expect(asked.codes == [0] && asked.configs == set.configs)
        let removed = try await Self.alter(
            broker,
            Self.resource("t", ("max.message.bytes", 1, nil))
        )
        #expect(removed.configs.map(\.key) == ["min.insync.replicas"])
        try await broker.stop()
    }

    @Test func `a new topic with a setting that has no value is refused`() async throws {
        let broker = try await TestBroker.start()
        var topic = CreateTopicsRequest.CreatableTopic()
        (topic.name, topic.numPartitions, topic.replicationFactor) = ("t", 1, 1)
        topic.configs = [.init()]
        topic.configs[0].name = "retention.ms"
        var request = CreateTopicsRequest()
        (request.topics, request.timeoutMs) = ([topic], 10_000)
        let answer = try await broker.client()
            .call(.createTopics, 7, request, CreateTopicsResponse.self)
        #expect(answer.topics.map(\.errorCode) == [KafkaError.invalidConfig.rawValue])
        #expect(answer.topics.first?.errorMessage?.contains("retention.ms") == true)
        #expect(try await broker.reference.run { $0.metadata.topic(named: "t") == nil })
        try await broker.stop()
    }

    @Test func `each resource is refused for itself, by name`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let (codes, configs) = try await Self.alter(
            broker,
            Self.resource("absent", ("max.message.bytes", 0, "1")),
            Self.resource("1", type: 4, ("max.message.bytes", 0, "1")),
            Self.resource("t", ("max.message.bytes", 0, "1"), ("max.message.bytes", 1, nil)),
            Self.resource("t", ("max.message.bytes", 0, "1")),
            Self.resource("a", ("max.message.bytes", 0, nil)),
            Self.resource("b", ("max.message.bytes", 7, "1")),
            Self.resource("c", ("max.message.bytes", 2, "1"))
        )
        #expect(codes == [3, 42, 42, 42, 42, 42, 40])
        #expect(configs.isEmpty)
        try await broker.stop()
    }

    @Test(arguments: [2, 3] as [Int8])
    func `a very long list is refused by the broker itself`(operation: Int8) async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let list = String(repeating: "x,", count: 16_000)
        let (codes, configs) = try await Self.alter(
            broker,
            Self.resource("t", ("cleanup.policy", operation, list))
        )
        #expect(codes == [KafkaError.invalidConfig.rawValue])
        #expect(configs.isEmpty)
        try await broker.stop()
    }

    @Test func `no work is spent on values that are replaced or have an unknown key`() {
        let settings = ConfigSpelling.plain(ofTopic: [
            ("remote.storage.enable", "true"), ("remote.storage.enable", " False"),
            ("cleanup.policy", "\tcompact , delete\r\n"), ("cleanup.policy", nil),
            ("unknown", " x "),
        ])
        #expect(settings == ["cleanup.policy": "compact,delete", "unknown": " x "])
    }

    @Test func `the older request replaces everything`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        _ = try await Self.alter(broker, Self.resource("t", ("max.message.bytes", 0, "2000")))
        var resource = AlterConfigsRequest.AlterConfigsResource()
        resource.resourceType = 2
        resource.resourceName = "t"
        var config = AlterConfigsRequest.AlterConfigsResource.AlterableConfig()
        config.name = "min.insync.replicas"
        config.value = "1"
        resource.configs = [config]
        var request = AlterConfigsRequest()
        request.resources = [resource]
        let answer = try await broker.client().call(
            .alterConfigs,
            2,
            request,
            AlterConfigsResponse.self
        )
        #expect(answer.responses.map(\.errorCode) == [0])
        #expect(try await Self.configs(broker) == [ConfigEntry("min.insync.replicas", "1")])
        try await broker.stop()
    }
}

extension TestController {
    /// Changes topics as the controller leader does.
    func alter(
        _ request: ControllerAlterConfigsRequest
    ) -> ControllerAlterConfigsResponse {
        ControllerAlterConfigsResponse(
            resources: request.resources.map { change in
                if change.resourceType == 32 {
                    let set = change.set.map { ConfigEntry($0.key, $0.value) }
                    let delta = ConfigDelta(set: TopicConfigs(set), removed: change.removed)
                    commit(.changeGroupConfigs(.init(group: change.name, configs: delta)))
                    return NamedResult(name: change.name, errorCode: 0)
                }
                if change.resourceType == 4 {
                    guard change.name.isEmpty else { return NamedResult(name: "", errorCode: 42) }
                    let set = change.set.map { ConfigEntry($0.key, $0.value) }
                    let delta = ConfigDelta(set: TopicConfigs(set), removed: change.removed)
                    commit(.changeBrokerConfigs(delta))
                    return NamedResult(name: "", errorCode: 0)
                }
                guard let topic = TopicName(change.name).flatMap({ cluster.topic($0) }) else {
                    return NamedResult(name: change.name, errorCode: 3)
                }
                var configs = topic.configs
                for key in change.removed { configs[key] = nil }
                for (key, value) in change.set { configs[key] = value }
                if !request.validateOnly {
                    commit(
                        .setTopicConfigs(
                            TopicConfigChange(topicID: topic.topicID, configs: configs)
                        )
                    )
                }
                return NamedResult(name: change.name, errorCode: 0)
            }
        )
    }
}
