import KafkaProtocol
import Model
import Testing

@testable import BrokerServer

/// Which topics can be named as dead letter topics.
@Suite(.timeLimit(.minutes(2))) struct DeadLetterTopicTests {
    private let key = "martlet.dead.letter.topic"

    /// The answers to a new topic with this dead letter topic, and to such a change of `old`.
    private func answers(to target: String, _ client: TestClient) async throws -> [Int16] {
        var topic = CreateTopicsRequest.CreatableTopic()
        (topic.name, topic.numPartitions, topic.replicationFactor) = ("new", 1, 1)
        topic.configs = [.init()]
        (topic.configs[0].name, topic.configs[0].value) = (key, target)
        var creation = CreateTopicsRequest()
        creation.topics = [topic]
        let created = try await client.call(.createTopics, 5, creation, CreateTopicsResponse.self)
        var resource = IncrementalAlterConfigsRequest.AlterConfigsResource()
        (resource.resourceType, resource.resourceName, resource.configs) = (2, "old", [.init()])
        (resource.configs[0].name, resource.configs[0].value) = (key, target)
        var change = IncrementalAlterConfigsRequest()
        change.resources = [resource]
        typealias Response = IncrementalAlterConfigsResponse
        let changed = try await client.call(.incrementalAlterConfigs, 1, change, Response.self)
        return created.topics.map(\.errorCode) + changed.responses.map(\.errorCode)
    }

    @Test func `the name of the controllers' log is taken only if a topic has it`() async throws {
        let broker = try await TestBroker.start()
        let client = try await broker.client()
        let (name, invalid) = (TopicName.clusterMetadata.text, KafkaError.invalidConfig.rawValue)
        try await broker.createTopic("old")
        #expect(try await answers(to: name, client) == [invalid, invalid])
        // The test's controller creates it, as earlier releases did.
        try await broker.createTopic(name)
        #expect(try await answers(to: name, client) == [0, 0])
        try await broker.stop()
    }
}
