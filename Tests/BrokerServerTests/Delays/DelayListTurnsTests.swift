import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model
import NIOCore
import Testing

@testable import BrokerServer

/// Lists of delayed messages are made by a thread that reads the disk for everybody.
@Suite struct DelayListTurnsTests {
    @Test func `a list waits for its turn, and gives it back`() async throws {
        let broker = try await TestBroker.start(shards: 1)
        let configs = ["martlet.delay.enable": "true"]
        try await broker.createTopic("t", configs: configs)
        let client = try await broker.client()
        let batch = try SampleRecord.batch([SampleRecord("a", ["martlet-delay": "1h"])])
        #expect(try await ServingTests.produce(client, "t", batch).errorCode == 0)
        let gate = try await broker.reference.run { broker in
            let gate = broker.eventLoop.makePromise(of: Void.self)
            for _ in 0..<3 { broker.shard.searches.run(for: "other", { _ in }, refused: {}) }
            broker.shard.searches.run(for: "other") { done in
                gate.futureResult.assumeIsolated().whenComplete { _ in done() }
            } refused: {
            }
            return gate
        }
        var request = ListDelayedMessagesRequest()
        (request.topicName, request.countMax) = ("t", 10)
        let first = client.send(TestClient.frame(.listDelayedMessages, 0, request))
        try await eventually {
            try await broker.reference.run { $0.shard.searches.waitingCount } == 1
        }
        gate.succeed(())
        _ = try await first.get()
        typealias Response = ListDelayedMessagesResponse
        let second = try await client.call(.listDelayedMessages, 0, request, Response.self)
        #expect(second.messages.count == 1)
        try await broker.stop()
    }
}
