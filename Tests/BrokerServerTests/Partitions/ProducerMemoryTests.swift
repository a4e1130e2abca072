import Disk
import KafkaProtocol
import Metadata
import Model
import NIOCore
import NIOEmbedded
import Telemetry
import Testing

@testable import BrokerServer

@Suite struct ProducerMemoryTests {
    private func batch(
        _ id: Int64,
        _ sequence: Int32 = 0,
        kind: ProducerBatch.Kind = .plain
    ) -> ProducerBatch {
        ProducerBatch(producerID: id, epoch: 0, firstSequence: sequence, recordCount: 1, kind: kind)
    }

    /// Commits the first batch of each producer, at the index and the offset that are its id.
    private func commit(_ ids: ClosedRange<Int64>, in state: inout ProducerState) {
        for id in ids { state.commit(batch(id), index: UInt64(id), baseOffset: id) }
    }

    private func makeBroker(limit: Int) throws -> ManualBroker {
        try ManualBroker(options: { $0.producersOfBrokerMax = limit })
    }

    private func makePartition(_ topic: String, at manual: ManualBroker) throws -> Partition {
        manual.createTopic(topic)
        return try #require(manual.broker.shard.table.partition(topic, 0))
    }

    @Test func `producers that write once do not push out one that lives long`() {
        var state = ProducerState(producersMax: 100)
        state.commit(batch(1), index: 1, baseOffset: 1)
        state.commit(batch(1, 1), index: 2, baseOffset: 2)
        commit(3...1_000, in: &state)
        #expect(state.count <= 100)
        #expect(state.check(batch(1, 1)) == .duplicate(baseOffset: 2))
    }

    @Test func `old producers of many batches do not push out a new one`() {
        var state = ProducerState(producersMax: 100)
        for id in 1...100 as ClosedRange<Int64> {
            state.commit(batch(id, 7), index: UInt64(id), baseOffset: id)
        }
        commit(101...140, in: &state)
        #expect(state.count <= 100)
        #expect(state.check(batch(101)) == .duplicate(baseOffset: 101))
    }

    @Test func `beyond the broker's limit only the fullest partitions forget`() throws {
        let manual = try makeBroker(limit: 4_000)
        defer { manual.close() }
        let quiet = try makePartition("quiet", at: manual)
        let first = try makePartition("first", at: manual)
        let second = try makePartition("second", at: manual)
        commit(1...900, in: &quiet.producers)
        first.producers.commit(batch(1, kind: .transactional), index: 1, baseOffset: 1)
        commit(2...10_000, in: &first.producers)
        commit(1...6_000, in: &second.producers)
        let shard = manual.broker.shard
        shard.tick(10, isLed: false)
        let sum = quiet.producers.count + first.producers.count + second.producers.count - 1
        #expect(sum > 3_000 && sum <= 4_000)
        #expect(quiet.producers.count == 900)
        #expect(first.producers.standing(of: 1)?.isOpen == true)
        #expect(first.producers.check(batch(10_000)) == .duplicate(baseOffset: 10_000))
        #expect(shard.metrics.producersRemembered.value == Double(sum))
        #expect(shard.metrics.producersForgotten.value == UInt64(16_899 - sum))
    }

    @Test func `producers that a full partition forgets are counted once`() throws {
        let manual = try makeBroker(limit: 4_000)
        defer { manual.close() }
        let partition = try makePartition("t", at: manual)
        partition.producers = ProducerState(producersMax: 100)
        commit(1...300, in: &partition.producers)
        let shard = manual.broker.shard
        shard.tick(10, isLed: false)
        shard.tick(20, isLed: false)
        #expect(shard.metrics.producersForgotten.value == UInt64(300 - partition.producers.count))
    }

    @Test func `some hundred producers in each of many partitions all stay`() throws {
        let manual = try makeBroker(limit: 1_000)
        defer { manual.close() }
        let partitions = try (1...10).map { try makePartition("t\($0)", at: manual) }
        for partition in partitions { commit(1...300, in: &partition.producers) }
        manual.broker.shard.tick(10, isLed: false)
        #expect(partitions.allSatisfy { $0.producers.count == 300 })
    }

    @Test func `silent producers expire early only while the broker is crowded`() throws {
        let manual = try makeBroker(limit: 1_000)
        defer { manual.close() }
        let partition = try makePartition("t", at: manual)
        let shard = manual.broker.shard
        commit(1...700, in: &partition.producers)
        shard.producerMemory.look()
        for _ in 0..<3 { shard.upkeep.expireProducers(after: ProducerExpiry.shortPeriod) }
        #expect(partition.producers.count == 700)
        commit(701...900, in: &partition.producers)
        shard.producerMemory.look()
        for _ in 0..<3 { shard.upkeep.expireProducers(after: 10) }
        #expect(partition.producers.standing(of: 701) != nil)
        shard.upkeep.expireProducers(after: ProducerExpiry.shortPeriod)
        shard.upkeep.expireProducers(after: ProducerExpiry.shortPeriod)
        #expect(partition.producers.count == ProducerExpiry.keptCount)
    }

    @Test func `producers with transactions expire after a day also while it is crowded`() throws {
        let manual = try makeBroker(limit: 1_000)
        defer { manual.close() }
        let partition = try makePartition("t", at: manual)
        let shard = manual.broker.shard
        for id in 1...900 as ClosedRange<Int64> {
            let marker = TransactionMarker(
                producerID: id,
                producerEpoch: 0,
                coordinatorEpoch: 1,
                isCommit: true
            )
            partition.producers.commit(marker, index: UInt64(id), offset: Offset(id))
        }
        shard.producerMemory.look()
        for _ in 0..<3 { shard.upkeep.expireProducers(after: ProducerExpiry.shortPeriod) }
        #expect(partition.producers.count == 900)
        let periods = 2 * ProducerExpiry.period / ProducerExpiry.shortPeriod
        for _ in 0..<periods { shard.upkeep.expireProducers(after: ProducerExpiry.shortPeriod) }
        #expect(partition.producers.count == ProducerExpiry.keptCount)
    }

    @Test func `beyond the broker's limit the largest table of rejections is emptied`() throws {
        let manual = try makeBroker(limit: 1_000)
        defer { manual.close() }
        let quiet = try makePartition("quiet", at: manual)
        let flooded = try makePartition("flooded", at: manual)
        quiet.recentRejections.note(batch(1, 5))
        for id in 1...2_000 as ClosedRange<Int64> { flooded.recentRejections.note(batch(id, 5)) }
        manual.broker.shard.tick(10, isLed: false)
        #expect(flooded.recentRejections.capacity == 0)
        #expect(quiet.recentRejections.isOldest(batch(1, 5)))
    }

    @Test func `a table of rejections that has become empty gives its memory back`() {
        var rejections = RecentRejections()
        let now = NIODeadline.now()
        rejections.note(batch(1, 5), at: now)
        rejections.forget(1)
        rejections.forgetIfOld(at: now + .hours(1))
        #expect(rejections.capacity == 0)
    }

    @Test func `a start keeps the limit before its first tick`() throws {
        let files = MemoryFiles()
        let before = try ManualBroker(on: [files])
        before.createTopic("t")
        let client = try before.connect()
        for id in 1...1_500 as ClosedRange<Int64> {
            let records = testBatch(["a"], producer: (id, 0, 0))
            let request = ServingTests.produceRequest("t", 0, records)
            before.receive(TestClient.frame(.produce, 9, request), on: client)
            before.settle()
        }
        before.close()
        let manual = try ManualBroker(
            on: [files],
            cluster: before.controller.cluster,
            options: { $0.producersOfBrokerMax = 1_200 }
        )
        defer { manual.close() }
        let partition = try #require(manual.broker.shard.table.partition("t", 0))
        #expect(partition.producers.count > 1_000 && partition.producers.count <= 1_200)
    }
}
