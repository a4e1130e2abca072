import KafkaProtocol
import Testing

@testable import BrokerServer

/// Which partitions of a fetch get records when there is no room for all (KIP-74).
@Suite struct FetchOrderTests {
    @Test func `the first partition gives a batch from disk, whatever others have in memory`()
        async throws
    {
        let first = try await TestBroker.start()
        for topic in ["old", "new"] { try await first.createTopic(topic) }
        let writer = try await first.client()
        // After a restart the newest may be in memory, the others are on disk only.
        for number in 0..<5 {
            _ = try await ServingTests.produce(writer, "old", testBatch(["old\(number)"]))
        }
        try await first.stop()
        let broker = try await TestBroker.start(after: first)
        for topic in ["old", "new"] { await broker.waitForLeaders(of: topic) }
        let client = try await broker.client()
        _ = try await ServingTests.produce(client, "new", testBatch(["new"]))

        func values(_ request: FetchRequest) async throws -> [String] {
            let response = try await client.call(.fetch, 12, request, FetchResponse.self)
            return response.responses.flatMap(\.partitions).flatMap { testValues($0.records) }
        }
        // The batch is larger than its partition's limit.
        var request = ServingTests.fetchRequest("old", 0, bytesMax: 1)
        request.topics += ServingTests.fetchRequest("new", 0).topics
        #expect(try await values(request) == ["old0", "new"])
        // The whole answer has room for one batch.
        request.maxBytes = 1
        #expect(try await values(request) == ["old0"])
        request.topics.reverse()
        #expect(try await values(request) == ["new"])
        try await broker.stop()
    }
}
