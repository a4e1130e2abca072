import KafkaProtocol
import Model
import Security
import Testing

@testable import BrokerServer

/// What OffsetFetch tells of topics that the client may not see.
@Suite struct HiddenOffsetsTests {
    private typealias Group = OffsetFetchResponse.OffsetFetchResponseGroup

    @Test func `a hidden topic is named only to refuse it`() {
        var group = Group()
        let errors: [KafkaError] = [.none, .unstableOffsetCommit, .topicAuthorizationFailed]
        group.topics = errors.map { error in
            var topic = Group.OffsetFetchResponseTopics()
            topic.name = "t\(error.rawValue)"
            topic.partitions = [.init()]
            topic.partitions[0].errorCode = error.rawValue
            return topic
        }
        let client = AccessClient(Principal("alice"), host: nil)
        let access = ClientAccess(rights: AccessRights([]), client: client)
        #expect(group.seen(by: access).topics.map(\.name) == ["t29"])
    }
}
