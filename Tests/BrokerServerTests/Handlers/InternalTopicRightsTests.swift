import KafkaProtocol
import Metadata
import Model
import Testing

@testable import BrokerServer

@Suite struct InternalTopicRightsTests {
    @Test(arguments: [false, true])
    func `only who may alter the cluster creates an internal topic`(mayAlter: Bool) async throws {
        let broker = try await TestBroker.start(change: { $0.superUsers = [] })
        let operations: [AccessOperation] = mayAlter ? [.create, .alter] : [.create]
        let rules = operations.map { AccessRule(.allow, "User:*", $0, .cluster) }
        try await broker.reference.run {
            let change = AccessRuleChange(added: rules, removed: [])
            _ = ($0.controllers as? TestController)?.commit(.changeAccessRules(change))
        }
        var request = CreateTopicsRequest()
        request.topics = ["t", "__consumer_offsets", "__transaction_state"].map { name in
            var topic = CreateTopicsRequest.CreatableTopic()
            (topic.name, topic.numPartitions, topic.replicationFactor) = (name, 1, 1)
            return topic
        }
        let client = try await broker.client()
        let answer = try await client.call(.createTopics, 5, request, CreateTopicsResponse.self)
        let code: Int16 = mayAlter ? 0 : KafkaError.topicAuthorizationFailed.rawValue
        #expect(answer.topics.map(\.errorCode) == [0, code, code])
        try await broker.stop()
    }
}
