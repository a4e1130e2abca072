import KafkaProtocol
import Model
import NIOCore
import Testing

@testable import BrokerServer

/// How the limit of a fetch is divided among shards.
@Suite(.timeLimit(.minutes(1))) struct SpreadLimitTests {
    private let batchBytes = testBatch(["v"]).readableBytes

    /// Writes batches of one record to a partition of "t".
    private func write(_ count: Int, to number: Int32, _ client: TestClient) async throws {
        var partition = ProduceRequest.TopicProduceData.PartitionProduceData()
        partition.index = number
        partition.records = testBatch(["v"])
        var topic = ProduceRequest.TopicProduceData()
        topic.name = "t"
        topic.partitionData = [partition]
        var request = ProduceRequest()
        request.acks = -1
        request.timeoutMs = 10_000
        request.topicData = [topic]
        for _ in 0..<count { _ = try await client.call(.produce, 9, request, ProduceResponse.self) }
    }

    /// How many batches each partition gives to a fetch that has room for twelve.
    private func read(from offsets: [Int64], _ client: TestClient) async throws -> [Int] {
        var topic = FetchRequest.FetchTopic()
        topic.topic = "t"
        for (number, offset) in offsets.enumerated() {
            var partition = FetchRequest.FetchTopic.FetchPartition()
            partition.partition = Int32(number)
            partition.fetchOffset = offset
            partition.currentLeaderEpoch = -1
            partition.partitionMaxBytes = 1 << 20
            topic.partitions.append(partition)
        }
        var request = FetchRequest()
        request.maxWaitMs = 0
        request.minBytes = 1
        request.maxBytes = Int32(12 * batchBytes + 12)
        request.topics = [topic]
        let response = try await client.call(.fetch, 12, request, FetchResponse.self)
        return response.responses.flatMap(\.partitions).map { testValues($0.records).count }
    }

    @Test func `shards with records left get most of the next fetch`() async throws {
        let broker = try await TestBroker.start(shards: 3)
        try await broker.createTopic("t", partitions: 3)
        let client = try await broker.client()
        try await write(30, to: 0, client)
        let first = try await read(from: [0, 0, 0], client)
        #expect(first == [4, 0, 0])
        let second = try await read(from: [4, 0, 0], client)
        #expect(second == [10, 0, 0])
        // A shard that was idle is still served, and then gets as much as the other one.
        try await write(10, to: 1, client)
        let third = try await read(from: [14, 0, 0], client)
        #expect(third == [10, 1, 0])
        let fourth = try await read(from: [24, 1, 0], client)
        #expect(fourth == [5, 5, 0])
        try await broker.stop()
    }
}
