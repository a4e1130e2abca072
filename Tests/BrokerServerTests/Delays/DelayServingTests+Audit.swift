import KafkaProtocol
import LogCapture
import Systemd
import Testing

@testable import BrokerServer

extension DelayServingTests {
    @Test(arguments: [1, 3])
    func `each decision that finds messages leaves a line in the audit`(shards: Int) async throws {
        let broker = try await TestBroker.start(shards: shards)
        try await create("t", at: broker)
        let client = try await broker.client()
        let halves = ["a", "b"].map { SampleRecord($0, ["martlet-prepare": $0]) }
        #expect(try await write([SampleRecord("late", inAnHour)] + halves, client).error == 0)
        let id = try #require(try await list(client).messages.first).messageId
        for count: Int32 in [1, 0] { #expect(try await decide(0, ids: [id], client) == count) }
        #expect(try await decide(1, names: ["a", "absent"], client) == 1)
        #expect(try await decide(2, names: ["b"], client) == 1)
        let expected = [
            "cancelled 1 held message of partition t-0; the request named \(id)",
            #"committed 1 held message of partition t-0; the request named "a", "absent""#,
            #"rolled back 1 held message of partition t-0; the request named "b""#,
        ]
        #expect(broker.audited(.heldMessagesDecided) == expected)
        let lines = broker.log.lines.filter { $0.text.contains("held message of partition") }
        #expect(Set(lines.map { $0.metadata["MARTLET_OPERATION"] }).count == 3)
        #expect(lines.allSatisfy { $0.metadata["MARTLET_PARTITION"] == "0" })
        await client.close()
        try await broker.stop()
    }
}
