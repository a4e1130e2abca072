import Disk
import KafkaProtocol
import Model
import NIOCore
import RaftLog
import Testing

@testable import BrokerServer

/// Clients that have a topic verified.
@Suite struct ScrubTopicTests {
    private func ask(
        _ client: TestClient,
        _ topic: String,
        begins: Bool
    ) async throws -> ScrubTopicResponse {
        var request = ScrubTopicRequest()
        request.topicName = topic
        request.begins = begins
        return try await client.call(.scrubTopic, 0, request, ScrubTopicResponse.self)
    }

    /// Has a topic verified, and returns what came of it.
    private func scrub(_ client: TestClient, _ topic: String) async throws -> ScrubTopicResponse {
        var answer = try await ask(client, topic, begins: true)
        #expect(answer.partitions.first?.isUnderWay == true)
        while answer.partitions.first?.isUnderWay == true {
            answer = try await ask(client, topic, begins: false)
        }
        return answer
    }

    @Test func `a topic is verified when somebody asks, and what is wrong is told`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let client = try await broker.client()
        for sequence in Int32(0)..<5 {
            let batch = testBatch(["value \(sequence)"], producer: (7, 0, sequence))
            #expect(try await ServingTests.produce(client, "t", batch).errorCode == 0)
        }
        #expect(try await ask(client, "t", begins: false).partitions == [])
        let size = testBatch(["value 0"], producer: (7, 0, 0)).readableBytes
        // What is durable reaches its segment a moment later. The file's size says nothing of it:
        // room is reserved ahead.
        var whole: ScrubTopicResponse.ScrubbedPartition?
        while whole?.bytesTotal ?? 0 < 5 * (size + EntryRow.diskBytes) {
            whole = try await scrub(client, "t").partitions.first
        }
        #expect(whole?.findingCount == 0)
        let path = broker.files.paths.first { $0.contains("/partitions/") && $0.hasSuffix(".log") }
        #expect(broker.files.flipBit(of: try #require(path), at: (2 * size + 66) * 8))
        let answer = try await scrub(client, "t")
        #expect(answer.errorCode == 0)
        let copy = try #require(answer.partitions.first)
        #expect(copy.isDamaged)
        #expect(copy.findingCount == 1)
        #expect(copy.findings.first?.contains("checksum") == true)
        #expect(copy.bytesRead > 0)
        let unknown = try await ask(client, "u", begins: true)
        #expect(unknown.errorCode == KafkaError.unknownTopicOrPartition.rawValue)
        try await broker.stop()
    }

    @Test func `one partition can be verified alone`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t", partitions: 3)
        let client = try await broker.client()
        var request = ScrubTopicRequest()
        (request.topicName, request.partitionIndex, request.begins) = ("t", 1, true)
        _ = try await client.call(.scrubTopic, 0, request, ScrubTopicResponse.self)
        #expect(try await ask(client, "t", begins: false).partitions.map(\.partitionIndex) == [1])
        try await broker.stop()
    }

    @Test func `only our own tools are told of it`() async throws {
        let broker = try await TestBroker.start()
        let client = try await broker.client()
        for (name, isTold) in [("martlet", true), ("apache-kafka-java", false)] {
            var ask = ApiVersionsRequest()
            ask.clientSoftwareName = name
            ask.clientSoftwareVersion = "1"
            let answer = try await client.call(.apiVersions, 3, ask, ApiVersionsResponse.self)
            #expect(answer.apiKeys.contains { $0.apiKey == 10_000 } == isTold)
        }
        try await broker.stop()
    }
}
