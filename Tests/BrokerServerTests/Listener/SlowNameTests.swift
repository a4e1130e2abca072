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
        #expect(broker.log.texts.contains { $0.contains("names and notes") }, "\(broker.log.texts)")
        try await broker.stop()
    }

    @Test func `CreatePartitions does not compare each of them with all others`() async throws {
        let broker = try await TestBroker.start()
        let client = try await broker.client()
        let watch = try await broker.reference.run { TurnWatch($0.eventLoop) }
        var request = CreatePartitionsRequest()
        request.topics = (0..<999).map { number in
            var topic = CreatePartitionsRequest.CreatePartitionsTopic()
            topic.name = Self.name(number)
            return topic
        }
        let answer = try await client.call(
            .createPartitions,
            3,
            request,
            CreatePartitionsResponse.self
        )
        #expect(answer.results.count == 999)
        // The watch notes a turn only when it has ended.
        _ = try await client.call(.metadata, 11, MetadataRequest(), MetadataResponse.self)
        #expect(watch.takeLongest() < 2_500, "milliseconds of processor time")
        try await broker.stop()
    }
}
