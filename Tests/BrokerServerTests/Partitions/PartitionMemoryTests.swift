import DequeModule
import Metadata
import Model
import NIOCore
import NIOEmbedded
import Synchronization
import Telemetry
import Testing

@testable import BrokerServer

@Suite struct PartitionMemoryTests {
    /// A broker with room for 10 open transactions and 160 aborted ones, and 20 runs.
    private func makeBroker() throws -> ManualBroker {
        try ManualBroker(options: { $0.partitionStateBytesMax = 5_120 })
    }

    private func makePartition(_ topic: String, at manual: ManualBroker) throws -> Partition {
        manual.createTopic(topic)
        return try #require(manual.broker.shard.table.partition(topic, 0))
    }

    private func setAborted(_ count: Int, in partition: Partition) {
        let one = AbortedTransaction(
            producerID: 1,
            firstOffset: 0,
            lastOffset: 0,
            lastStableOffset: 1
        )
        partition.producers = ProducerState(
            producersMax: 100,
            committed: [:],
            lostIndex: 0,
            transactions: TransactionHistory(aborted: .init(repeatElement(one, count: count)))
        )
    }

    /// Whether the partition has no room for a transaction of the producer.
    private func refuses(_ partition: Partition, producer: Int64, user: Principal? = nil) -> Bool {
        var result: KafkaError?
        let question = TransactionConfirmations.Question(
            transactionalID: "x",
            producerID: producer,
            epoch: 0,
            addsPartition: false,
            user: user
        )
        partition.confirm(question) { result = $0 }
        return result == KafkaError.policyViolation
    }

    @Test func `too many aborted transactions are told early, and stop only the fullest`() throws {
        let manual = try makeBroker()
        defer { manual.close() }
        let shard = manual.broker.shard
        shard.transactionVerifier = ManualVerifier()
        let quiet = try makePartition("quiet", at: manual)
        let full = try makePartition("full", at: manual)
        setAborted(10, in: quiet)
        setAborted(100, in: full)
        shard.tick(10, isLed: false)
        let trouble = Trouble.transactions(topic: "full", partition: 0)
        #expect(shard.shared.limits.troubles.current().contains(trouble))
        #expect(shard.metrics.abortsRemembered.value == 110)
        #expect(!refuses(full, producer: 1))
        setAborted(155, in: full)
        shard.partitionMemory.look()
        #expect(refuses(full, producer: 2))
        #expect(!refuses(quiet, producer: 2))
        #expect(!refuses(full, producer: 3, user: Principal("alice")), "a commit of offsets")
        full.producers.trim(before: 1)
        shard.partitionMemory.look()
        #expect(!refuses(full, producer: 4))
    }

    @Test func `what compacted partitions keep for ever troubles and stops nobody`() throws {
        let manual = try makeBroker()
        defer { manual.close() }
        let shard = manual.broker.shard
        shard.transactionVerifier = ManualVerifier()
        let plain = try makePartition("plain", at: manual)
        let compacted = try makePartition("compacted", at: manual)
        // Idle partitions make an equal part small: 16 at most.
        for number in 0..<8 { manual.createTopic("idle\(number)") }
        compacted.compaction = CompactionRules(
            TopicConfigs([ConfigEntry("cleanup.policy", "compact")])
        )
        setAborted(30, in: plain)
        setAborted(TransactionHistory.abortedKept, in: compacted)
        shard.partitionMemory.look()
        let kinds = shard.shared.limits.troubles.current().map(\.kind)
        #expect(!kinds.contains(.transactions))
        #expect(!refuses(plain, producer: 1))
        #expect(shard.metrics.abortsRemembered.value == 100_030)
        // Its cleaning is behind.
        setAborted(TransactionHistory.abortedKept + 100, in: compacted)
        shard.partitionMemory.look()
        let trouble = Trouble.transactions(topic: "compacted", partition: 0)
        #expect(shard.shared.limits.troubles.current().contains(trouble))
    }

    @Test func `a neighbour of the fullest goes on until the sum is far beyond the limit`() throws {
        let manual = try makeBroker()
        defer { manual.close() }
        let shard = manual.broker.shard
        shard.transactionVerifier = ManualVerifier()
        // Idle partitions make an equal part small: 16 at most.
        for number in 0..<8 { manual.createTopic("idle\(number)") }
        let neighbour = try makePartition("neighbour", at: manual)
        let full = try makePartition("full", at: manual)
        setAborted(30, in: neighbour)
        setAborted(140, in: full)
        shard.partitionMemory.look()
        #expect(refuses(full, producer: 1))
        #expect(!refuses(neighbour, producer: 1))
        setAborted(61, in: neighbour)
        shard.partitionMemory.look()
        #expect(refuses(neighbour, producer: 2))
    }

    @Test func `no partition is named while far fuller ones are on another shard`() throws {
        let manual = try makeBroker()
        defer { manual.close() }
        let shard = manual.broker.shard
        setAborted(30, in: try makePartition("neighbour", at: manual))
        var elsewhere = PartitionMemory.Load()
        elsewhere.partitions = 9
        elsewhere.abortedTransactions = PartitionMemory.Amount(sum: 100, most: 100)
        let load = elsewhere
        shard.shared.limits.partitionLoads.withLock { $0[1] = load }
        shard.partitionMemory.look()
        let kinds = shard.shared.limits.troubles.current().map(\.kind)
        #expect(!kinds.contains(.transactions))
    }

    @Test func `too many open transactions stop only new ones in the fullest`() throws {
        let manual = try makeBroker()
        defer { manual.close() }
        let shard = manual.broker.shard
        shard.transactionVerifier = ManualVerifier()
        let quiet = try makePartition("quiet", at: manual)
        let full = try makePartition("full", at: manual)
        for id in 1...11 as ClosedRange<Int64> {
            let batch = ProducerBatch(
                producerID: id,
                epoch: 0,
                firstSequence: 0,
                recordCount: 1,
                kind: .transactional
            )
            full.producers.commit(batch, index: UInt64(id), baseOffset: id)
        }
        shard.partitionMemory.look()
        #expect(refuses(full, producer: 12))
        #expect(!refuses(full, producer: 11))
        #expect(!refuses(quiet, producer: 12))
    }

    @Test func `share groups get fewer records while too many are unfinished`() throws {
        let manual = try makeBroker()
        defer { manual.close() }
        let shard = manual.broker.shard
        let partition = try makePartition("t", at: manual)
        func apply(_ content: ShareNote.Content, to group: String) {
            partition.shares.apply(ShareNote(group: group, content: content), logStart: 0)
        }
        for number in 0..<100 { apply(.begin(0), to: "g\(number)") }
        let leader = try #require(partition.leadShares())
        func room(of deliveries: ShareDeliveries) -> Int64? {
            shard.partitionMemory.look()
            let now = ShareTime(uptime: 0, unix: 0)
            return deliveries.next(below: 10_000, leader.rules(of: "g1"), now)?.count
        }
        #expect(room(of: ShareDeliveries(at: 0)) == 2_000)
        let lock = ShareLock(holder: 1, milliseconds: 1_000)
        let run = ShareRun(first: 0, last: 29, deliveries: 1, state: .locked(lock))
        apply(.change([run]), to: "g0")
        #expect(room(of: ShareDeliveries(at: 0)) == 40)
        let trouble = Trouble.shareRecords(topic: "t", partition: 0)
        #expect(shard.shared.limits.troubles.current().contains(trouble))
        #expect(trouble.advice.contains("without joining are not listed"))
        var waiting = ShareDeliveries(at: 0)
        waiting.apply([ShareRun(first: 0, last: 999)])
        #expect(room(of: waiting) == 40, "retries go on")
        apply(.remove, to: "g0")
        #expect(room(of: ShareDeliveries(at: 0)) == 2_000)
    }

    @Test(arguments: [true, false])
    func `aborted transactions that go one by one give their memory back`(isCleaned: Bool) {
        var history = TransactionHistory()
        for number in 0..<100 as Range<Int64> {
            let first = Offset(2 * number)
            history.begin(.init(producerID: 7, firstOffset: first, startTime: 0, bytesBefore: 0))
            history.end(from: first, to: first + 1, isCommit: false)
        }
        // A deque does not tell its capacity, but a copy lies elsewhere.
        func endAddress(of aborted: Deque<AbortedTransaction>) -> Int? {
            aborted.withContiguousStorageIfAvailable { buffer -> Int in
                let bytes = UnsafeRawBufferPointer(buffer)
                return Int(bitPattern: bytes.baseAddress) + bytes.count
            }
        }
        var copiedAt: [Int] = []
        for number in 1...90 as ClosedRange<Int64> {
            let before = endAddress(of: history.aborted)
            if isCleaned {
                _ = history.forgetAborted(before: Offset(2 * number), keeping: 0)
            } else {
                history.trim(before: Offset(2 * number))
            }
            if endAddress(of: history.aborted) != before { copiedAt.append(history.aborted.count) }
        }
        #expect(copiedAt == [63, 31, 15])
        #expect(history.aborted.first?.firstOffset == 180)
    }

    @Test func `finished records of a share group leave no memory behind`() {
        var deliveries = ShareDeliveries(at: 0)
        let offsets: [Int64] = Array(0..<1_000)
        deliveries.apply(offsets.map { ShareRun(first: 2 * $0, last: 2 * $0, state: .done) })
        #expect(deliveries.runs.count == 999)
        deliveries.apply([ShareRun(first: 0, last: 1_998, state: .done)])
        #expect(deliveries.runs.isEmpty && deliveries.runs.capacity <= 16)
    }
}
