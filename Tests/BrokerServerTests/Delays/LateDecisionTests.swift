import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model
import Testing

@testable import BrokerServer

@Suite(.timeLimit(.minutes(2))) struct LateDecisionTests {
    @Test func `a decision does not count what an uncommitted one decides`() async throws {
        let broker = try await TestBroker.start()
        let configs = ["martlet.delay.enable": "true"]
        let topic = NewTopic(name: "t", partitions: 1, replicationFactor: 1, configs: configs)
        try await broker.reference.run { $0.topicCreator.create(topic) }
        await broker.waitForLeaders(of: "t")
        let client = try await broker.client()
        let records = ["a", "a", "b"].map { SampleRecord("", ["martlet-prepare": $0]) }
        let batch = try SampleRecord.batch(records)
        #expect(try await ServingTests.produce(client, "t", batch).errorCode == 0)

        let (counts, answers) = AsyncStream<Int>.makeStream()
        try await broker.reference.run {
            guard let leader = $0.shard.table.partition("t", 0)?.delays?.leader else {
                return answers.finish()
            }
            leader.decide(["a"], .commit) { answers.yield($1) }
            leader.decide(["a"], .rollback) { answers.yield($1) }
            leader.decide(["a", "b"], .rollback) { answers.yield($1) }
        }
        var found: [Int] = []
        for await count in counts.prefix(3) { found.append(count) }
        #expect(found == [2, 0, 1])
        try await broker.stop()
    }
}
