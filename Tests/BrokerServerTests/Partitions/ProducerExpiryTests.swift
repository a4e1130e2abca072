import KafkaProtocol
import Model
import NIOCore
import NIOEmbedded
import Raft
import RaftHost
import Testing

@testable import BrokerServer

@Suite struct ProducerExpiryTests {
    private static let kept = Int64(ProducerExpiry.keptCount)

    /// Commits a batch of each producer, at the index that is its id plus `shift`.
    private func commit(
        _ ids: ClosedRange<Int64>,
        shift: Int64 = 0,
        kind: ProducerBatch.Kind = .plain,
        in state: inout ProducerState
    ) {
        for id in ids {
            let batch = ProducerBatch(
                producerID: id,
                epoch: 0,
                firstSequence: 0,
                recordCount: 1,
                kind: kind
            )
            state.commit(batch, index: UInt64(id + shift), baseOffset: id + shift)
        }
    }

    @Test func `only producers that were silent for a whole period are forgotten`() {
        var state = ProducerState()
        commit(1...1, kind: .transactional, in: &state)
        commit(2...500, in: &state)
        state.forgetExpired()
        #expect(state.count == 500)
        commit(301...500, shift: 1_000, in: &state)
        state.forgetExpired()
        #expect(Set(state.committed.keys) == Set([1] + Array(301...500)))
    }

    @Test func `the latest producers stay for ever`() {
        var state = ProducerState()
        commit(1...500, in: &state)
        for _ in 0..<3 { state.forgetExpired() }
        #expect(Set(state.committed.keys) == Set((501 - Self.kept)...500))
    }

    /// A broker whose partition has heard from more producers than it keeps for ever.
    private func crowdedPartition() throws -> (ManualBroker, Partition) {
        let manual = try ManualBroker()
        manual.createTopic("t")
        for id in 0..<Self.kept + 20 { #expect(try produce(id, sequence: 0, at: manual) == 0) }
        return (manual, try #require(manual.broker.shard.table.partition("t", 0)))
    }

    private func produce(_ id: Int64, sequence: Int32, at manual: ManualBroker) throws -> Int16? {
        let client = try manual.connect()
        let batch = testBatch(["a"], producer: (id, 0, sequence))
        let request = ServingTests.produceRequest("t", 0, batch)
        manual.receive(TestClient.frame(.produce, 9, request), on: client)
        manual.settle()
        return try manual.produced(on: client).first?.responses.first?.partitionResponses.first?
            .errorCode
    }

    @Test func `a partition forgets after a day, and a forgotten producer can go on`() throws {
        let (manual, partition) = try crowdedPartition()
        defer { manual.close() }
        let shard = manual.broker.shard
        shard.tick(100, isLed: false)
        shard.upkeep.expireProducers(after: ProducerExpiry.period - 20)
        shard.tick(200, isLed: false)
        #expect(partition.producers.count == ProducerExpiry.keptCount + 20)
        shard.tick(300, isLed: false)
        #expect(partition.producers.count == ProducerExpiry.keptCount)
        #expect(try produce(0, sequence: 1, at: manual) == KafkaError.notEnoughReplicas.rawValue)
        #expect(try produce(0, sequence: 1, at: manual) == 0)
    }

    @Test func `time without a leader does not count`() throws {
        let (manual, partition) = try crowdedPartition()
        defer { manual.close() }
        let upkeep = manual.broker.shard.upkeep
        upkeep.expireProducers(after: 10)
        partition.leadershipChanged(.unknown)
        upkeep.expireProducers(after: 2 * ProducerExpiry.period)
        #expect(partition.producers.count == ProducerExpiry.keptCount + 20)
    }
}
