import KafkaProtocol
import LogCapture
import Model
import NIOCore
import Testing

@testable import BrokerServer

/// Requests with names that Swift has to normalize for each comparison.
@Suite struct SlowNameTests {
    /// The bytes of these names differ at the start, but their normal forms only at the end.
    private static func name(_ number: Int) -> String {
        var start = ""
        for bit in 0..<10 { start += (number >> bit).isMultiple(of: 2) ? "K" : "\u{212A}" }
        return start + String(repeating: "b", count: 100) + "\(number)"
    }

    /// The first request is read by its handler; the second one would be cut into parts.
    @Test(arguments: [40, 5_000])
    func `too many of them close the connection`(count: Int) async throws {
        let broker = try await TestBroker.start()
        let client = try await broker.client()
        var request = MetadataRequest()
        request.topics = (0..<count).map { number in
            var topic = MetadataRequest.MetadataRequestTopic()
            topic.name = Self.name(number) + String(repeating: "c", count: 200_000 / count)
            return topic
        }
        try await client.push(TestClient.frame(.metadata, 11, request))
        try await client.waitForClose()
        #expect(broker.log.texts.contains { $0.contains("badText") }, "\(broker.log.texts)")
        try await broker.stop()
    }
}
