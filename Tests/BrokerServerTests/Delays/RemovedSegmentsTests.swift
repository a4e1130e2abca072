import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model
import RaftHost
import RaftLog
import Testing

@testable import BrokerServer

/// An only copy begins later than its state knows, as after a lost end of the write-ahead log.
@Suite(.timeLimit(.minutes(2))) struct RemovedSegmentsTests {
    private func ask<Value: Sendable>(
        _ broker: TestBroker,
        _ body: @escaping @Sendable (Partition) -> Value?
    ) async throws -> Value {
        let value = try await broker.reference.run {
            $0.shard.table.partition("t", 0).flatMap(body)
        }
        return try #require(value)
    }

    /// A broker with one record and one delayed message in a segment that has ended.
    private func start() async throws -> TestBroker {
        let broker = try await TestBroker.start(shards: 1)
        let configs = ["martlet.delay.enable": "true", "retention.ms": "-1"]
        let topic = NewTopic(name: "t", partitions: 1, replicationFactor: 1, configs: configs)
        try await broker.reference.run { $0.topicCreator.create(topic) }
        await broker.waitForLeaders(of: "t")
        let client = try await broker.client()
        for record in [SampleRecord("a", ["martlet-delay": "1h"]), SampleRecord("b")] {
            let batch = try SampleRecord.batch([record])
            #expect(try await ServingTests.produce(client, "t", batch).errorCode == 0)
        }
        try await broker.reference.run { broker in
            (broker.controllers as? TestController)?.commit(.setFeatureLevel(FeatureLevel.newest))
            broker.shard.table.partition("t", 0)?.endSegment(now: broker.unixMilliseconds)
        }
        try await eventually { try await ask(broker) { $0.retention.stateBytes > 0 } }
        return broker
    }

    private func removeSegment(_ broker: TestBroker) async throws {
        try await broker.reference.run {
            guard let replica = $0.shard.table.partition("t", 0)?.replica else { return }
            replica.directory.trim(replica.id, below: 1, upTo: replica.applied) { _ in }
        }
        try await eventually {
            try await ask(broker) { partition in
                partition.replica?.log.adoptBeginning()
                return partition.logStartOffset == 1
            }
        }
    }

    @Test func `nothing waits for what a removed segment has held`() async throws {
        let broker = try await start()
        try await removeSegment(broker)
        try await eventually { try await ask(broker) { $0.history.start == 1 } }
        try await eventually { try await ask(broker) { $0.firstNeededEntry == nil } }
        try await broker.stop()
    }

    @Test func `a message is gone only if it lies before the log`() async throws {
        let broker = try await start()
        let saved = try await ask(broker) { $0.delays?.held.encoded() }
        let judge = { @Sendable (partition: Partition) -> [Bool]? in
            guard let leader = partition.delays?.leader, let held = HeldMessages.read(saved) else {
                return nil
            }
            // The leader may have given it up already.
            partition.delays?.restore(held)
            let writer = DueMessageWriter(.delayed, leader)
            var answers: [Bool] = []
            held.messages.visit { message in
                answers = [.compacted, .halted].map { writer.isGone(message.id, $0) }
                return false
            }
            return answers
        }
        #expect(try await ask(broker, judge) == [false, false])
        try await removeSegment(broker)
        #expect(try await ask(broker, judge) == [true, false])
        try await broker.stop()
    }
}
