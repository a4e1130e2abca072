import Compression
import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model
import NIOCore
import RecordBatch
import Systemd
import Testing

@testable import BrokerServer

/// The audit tells who has cancelled or decided messages that were held back.
@Suite(.timeLimit(.minutes(2))) struct DelayAuditTests {
    private func decide(
        _ action: Int8,
        ids: [Int64] = [],
        names: [String] = [],
        _ client: TestClient
    ) async throws {
        typealias Response = DecideDelayedMessagesResponse
        var request = DecideDelayedMessagesRequest()
        (request.topicName, request.action) = ("t", action)
        (request.messageIds, request.names) = (ids, names)
        let answer = try await client.call(.decideDelayedMessages, 0, request, Response.self)
        #expect(answer.errorCode == 0)
    }

    @Test(arguments: [1, 3])
    func `each request that finds messages leaves a line`(shards: Int) async throws {
        let broker = try await TestBroker.start(shards: shards)
        let configs = ["martlet.delay.enable": "true"]
        try await broker.reference.run {
            $0.topicCreator.create(
                NewTopic(name: "t", partitions: 1, replicationFactor: 1, configs: configs)
            )
        }
        await broker.waitForLeaders(of: "t")
        let client = try await broker.client()
        let batch = try SampleRecord.batch([
            SampleRecord("late", ["martlet-delay": "1h"]),
            SampleRecord("a", ["martlet-prepare": "a"]),
            SampleRecord("b", ["martlet-prepare": "b"]),
        ])
        #expect(try await ServingTests.produce(client, "t", batch).errorCode == 0)
        var list = ListDelayedMessagesRequest()
        (list.topicName, list.countMax) = ("t", 10)
        let held = try await client.call(
            .listDelayedMessages,
            0,
            list,
            ListDelayedMessagesResponse.self
        )
        let id = try #require(held.messages.first).messageId
        for _ in 1...2 { try await decide(0, ids: [id], client) }
        try await decide(1, names: ["a", "absent"], client)
        try await decide(2, names: ["b"], client)
        let expected = [
            "cancelled held messages of partition t-0, 1 found for: \(id)",
            #"committed held messages of partition t-0, 1 found for: "a", "absent""#,
            #"rolled back held messages of partition t-0, 1 found for: "b""#,
        ]
        #expect(broker.audited(.heldMessagesDecided) == expected)
        await client.close()
        try await broker.stop()
    }
}
