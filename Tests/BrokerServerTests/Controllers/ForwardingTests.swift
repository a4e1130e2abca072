import KafkaProtocol
import NIOCore
import NIOEmbedded
import Testing

@testable import BrokerServer

/// Changes of clients on their way to the controllers.
@Suite struct ForwardingTests {
    @Test func `a long change waits for the one under way, and a short one does not`() throws {
        let manual = try ManualBroker()
        defer { manual.close() }
        let before = manual.broker.played.askers.count
        func delete(topics: Int) throws {
            var request = DeleteTopicsRequest()
            request.topicNames = (0..<topics).map { String(repeating: "t", count: 200) + "\($0)" }
            manual.receive(TestClient.frame(.deleteTopics, 5, request), on: try manual.connect())
            manual.settle()
        }
        var endFirst: (() -> Void)?
        manual.broker.shard.longChanges.run(for: "", { endFirst = $0 }, refused: {})
        for topics in [30, 30, 1] { try delete(topics: topics) }
        #expect(manual.broker.played.askers.count == before + 1)
        endFirst?()
        manual.settle()
        #expect(manual.broker.played.askers.count == before + 3)
    }
}
