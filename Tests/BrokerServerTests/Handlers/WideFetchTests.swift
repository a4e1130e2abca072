import KafkaProtocol
import Testing

@testable import BrokerServer

/// Fetches of a consumer that reads everything that a broker has.
@Suite struct WideFetchTests {
    /// Sends a fetch with the topic `t` at its end, and gives what is answered for each partition.
    private func fetch(
        after others: [FetchRequest.FetchTopic],
        version: Int16,
        isolation: Int8 = 0
    ) async throws -> [[String]] {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let client = try await broker.client()
        try #require(try await ServingTests.produce(client, "t", testBatch(["a"])).errorCode == 0)
        var request = ServingTests.fetchRequest("t", 0)
        request.topics = others + request.topics
        request.isolationLevel = isolation
        let response = try await client.call(.fetch, version, request, FetchResponse.self)
        try await broker.stop()
        return response.responses.flatMap(\.partitions).map { testValues($0.records) }
    }

    @Test func `a fetch may name 4,000 topics with the longest names`() async throws {
        let beginning = String(repeating: "n", count: 245)
        let others = (1_000..<5_000).flatMap {
            ServingTests.fetchRequest("\(beginning)\($0)", 0).topics
        }
        let found = try await fetch(after: others, version: 11)
        #expect(found.count == 4_001 && found.last == ["a"])
    }

    @Test func `a fetch may name as many partitions as a topic can have`() async throws {
        var wide = ServingTests.fetchRequest("wide", 0).topics[0]
        let one = wide.partitions[0]
        wide.partitions = (Int32(0)..<10_000).map { number in
            var partition = one
            partition.partition = number
            return partition
        }
        let found = try await fetch(after: [wide], version: 12)
        #expect(found.count == 10_001 && found.last == ["a"])
    }

    @Test func `a fetch of committed records gets a repeated partition once`() async throws {
        var topic = ServingTests.fetchRequest("t", 0).topics[0]
        topic.partitions = Array(repeating: topic.partitions[0], count: 3)
        let found = try await fetch(after: [topic], version: 12, isolation: 1)
        #expect(found == [["a"]])
    }

    @Test func `names with other bytes are other topics, whatever Unicode says`() async throws {
        let broker = try await TestBroker.start()
        let client = try await broker.client()
        var request = ServingTests.fetchRequest("K", 0)
        request.topics += ServingTests.fetchRequest("\u{212A}", 0).topics
        let response = try await client.call(.fetch, 12, request, FetchResponse.self)
        #expect(response.responses.map(\.topic.utf8.count) == [1, 3])
        try await broker.stop()
    }
}
