import KafkaProtocol
import Model
import NIOCore
import Telemetry
import Testing

@testable import BrokerServer

/// What `/metrics` shows of single topics and consumer groups.
@Suite(.timeLimit(.minutes(1))) struct TopicMetricsTests {
    private func produce(_ partition: Int32, _ values: [String], _ client: TestClient) async throws
    {
        var data = ProduceRequest.TopicProduceData.PartitionProduceData()
        data.index = partition
        data.records = testBatch(values)
        var topic = ProduceRequest.TopicProduceData()
        topic.name = "t"
        topic.partitionData = [data]
        var request = ProduceRequest()
        request.acks = -1
        request.timeoutMs = 10_000
        request.topicData = [topic]
        let answer = try await client.call(.produce, 9, request, ProduceResponse.self)
        #expect(answer.responses.first?.partitionResponses.first?.errorCode == 0)
    }

    /// Commits an offset of partition 1; false while nobody coordinates the group.
    private func commit(
        _ offset: Int64,
        _ client: TestClient,
        group: String = "g"
    ) async throws -> Bool {
        var request = OffsetCommitRequest.sample(offset, group: group)
        request.topics[0].partitions[0].partitionIndex = 1
        let answer = try await client.call(.offsetCommit, 7, request, OffsetCommitResponse.self)
        return answer.topics.first?.partitions.first?.errorCode == 0
    }

    @Test func `the size of a topic and the lag of a group can be read from them`() async throws {
        let broker = try await TestBroker.start(shards: 2)
        try await broker.createTopic("t", partitions: 2)
        await broker.waitForLeaders(of: "t")
        let client = try await broker.client()
        try await produce(0, ["a"], client)
        try await produce(1, ["a", "b", "c"], client)
        var find = FindCoordinatorRequest()
        find.key = "g"
        _ = try await client.call(.findCoordinator, 1, find, FindCoordinatorResponse.self)
        try await eventually { try await commit(2, client) }
        let long = String(repeating: "long", count: 1_000)
        try await eventually { try await commit(2, client, group: long) }
        try await eventually { try await commit(-1, client, group: "unset") }
        // Both shards say what they know, and any of them shows all of it.
        try await broker.reference.all { $0.shard.noteTopics() }
        let text = try await broker.reference.run { $0.metrics.registry.prometheusText() }
        let lines = text.split(separator: "\n")
        #expect(lines.contains(#"martlet_partition_end_offset{topic="t",partition="0"} 1"#))
        #expect(lines.contains(#"martlet_partition_end_offset{topic="t",partition="1"} 3"#))
        let committed = #"martlet_group_committed_offset{group="g",topic="t",partition="1"} 2"#
        #expect(lines.contains { $0 == committed })
        #expect(!text.contains("longlong"), "a name must not make the page long")
        #expect(!text.contains(#"group="unset""#), "the whole partition would count as its lag")
        let bytes = Int(testBatch(["a"]).readableBytes + testBatch(["a", "b", "c"]).readableBytes)
        #expect(lines.contains { $0 == "martlet_log_bytes{topic=\"t\"} \(bytes)" })
        await client.close()
        try await broker.stop()
    }
}
