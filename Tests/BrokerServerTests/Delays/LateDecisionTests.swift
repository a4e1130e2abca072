import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model
import NIOCore
import Testing

@testable import BrokerServer

@Suite(.timeLimit(.minutes(2))) struct LateDecisionTests {
    @Test func `settings that may be old decide no half message`() async throws {
        let (attempts, asked) = AsyncStream<Int>.makeStream()
        let broker = try await TestBroker.start(change: {
            $0.delays.checks["shop"] = { question, answer in
                asked.yield(question.attempt)
                answer(.unknown("not yet"))
            }
        })
        let configs = [
            "martlet.delay.enable": "true", "martlet.half.check": "shop",
            "martlet.half.check.ms": "100", "martlet.half.check.max": "1",
            "martlet.half.outcome": "rollback",
        ]
        let topic = NewTopic(name: "t", partitions: 1, replicationFactor: 1, configs: configs)
        try await broker.reference.run { $0.topicCreator.create(topic) }
        await broker.waitForLeaders(of: "t")
        try await broker.reference.run { $0.shard.shared.limits.mayHaveOldSettings = true }
        let client = try await broker.client()
        let batch = try SampleRecord.batch([SampleRecord("", ["martlet-prepare": "a"])])
        #expect(try await ServingTests.produce(client, "t", batch).errorCode == 0)

        var found: [Int] = []
        for await attempt in attempts.prefix(3) { found.append(attempt) }
        #expect(found == [1, 2, 3])
        try await broker.reference.run { $0.metadataWasCurrent(at: .now()) }
        try await eventually {
            try await broker.reference.run {
                $0.shard.table.partition("t", 0)?.delays?.held.isEmpty == true
            }
        }
        try await broker.stop()
    }

    @Test func `settings that may be old deliver no half message at once`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t", partitions: 1)
        try await broker.reference.run { $0.shard.shared.limits.mayHaveOldSettings = true }
        let client = try await broker.client()
        let half = try SampleRecord.batch([SampleRecord("", ["martlet-prepare": "a"])])
        let plain = try SampleRecord.batch([SampleRecord("", ["other": "a"])])
        let again = KafkaError.notLeaderOrFollower.rawValue
        #expect(try await ServingTests.produce(client, "t", half).errorCode == again)
        #expect(try await ServingTests.produce(client, "t", plain).errorCode == 0)
        try await broker.reference.run { $0.metadataWasCurrent(at: .now()) }
        #expect(try await ServingTests.produce(client, "t", half).errorCode == 0)
        try await broker.stop()
    }

    @Test func `settings that may be old bring no limit for times into force`() async throws {
        let broker = try await TestBroker.start { $0.checksRecords = false }
        try await broker.createTopic("t", configs: ["message.timestamp.before.max.ms": "500"])
        try await broker.reference.run { $0.shard.shared.limits.mayHaveOldSettings = true }
        let client = try await broker.client()
        let old = try SampleRecord.batch([SampleRecord("from 1970")])
        #expect(try await ServingTests.produce(client, "t", old).errorCode == 0)
        try await broker.stop()
    }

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
