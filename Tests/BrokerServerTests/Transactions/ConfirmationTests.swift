import DequeModule
import KafkaProtocol
import Metadata
import Model
import NIOCore
import NIOEmbedded
import RaftHost
import RecordBatch
import Testing

@testable import BrokerServer

/// A coordinator that answers when the test says so.
final class ManualVerifier: TransactionVerifier {
    struct Question: Equatable {
        let producerID: Int64
        let epoch: Int16
        let addsPartition: Bool
    }

    /// All that were asked so far.
    private(set) var questions: [Question] = []
    private var completions: [(KafkaError) -> Void] = []

    func verify(
        _ transactionalID: String,
        producerID: Int64,
        epoch: Int16,
        topic: String,
        partition: Int32,
        addsPartition: Bool,
        completion: @escaping (KafkaError) -> Void
    ) {
        questions.append(
            Question(producerID: producerID, epoch: epoch, addsPartition: addsPartition)
        )
        completions.append(completion)
    }

    /// Answers the oldest question that is open.
    func answer(_ error: KafkaError) { completions.removeFirst()(error) }
}

/// A record of a transaction, as its producer would send it.
func transactionalBatch(
    _ value: String,
    _ sequence: Int32,
    producer: Int64 = 7,
    epoch: Int16 = 0,
    timestamp: Int64 = 1_000
) -> ByteBuffer {
    var builder = RecordBatchBuilder()
    builder.producer = (producer, epoch, sequence)
    builder.attributes = .transactional
    builder.append(key: Array(value.utf8), value: Array(value.utf8), timestamp: timestamp)
    return ByteBuffer(bytes: builder.build())
}

/// How the first batch of a transaction enters a partition's log.
@Suite struct ConfirmationTests {
    private final class Stage {
        let manual: ManualBroker
        let verifier = ManualVerifier()
        let channel: EmbeddedChannel
        let partition: Partition

        init() throws {
            let manual = try ManualBroker()
            let controller = manual.broker.controllers as? TestController
            controller?.commit(.setFeatureLevel(FeatureLevel.transactions))
            manual.createTopic("t")
            manual.broker.shard.transactionVerifier = verifier
            let partition = manual.broker.shard.table.partition("t", 0)
            self.partition = try #require(partition)
            channel = try manual.connect()
            self.manual = manual
        }

        /// Sends batches in one read, each in a request of its own.
        func send(_ batches: [ByteBuffer], version: Int16 = 9, as id: String = "payments") {
            var frames = ByteBuffer()
            for batch in batches {
                var request = ServingTests.produceRequest("t", 0, batch)
                request.transactionalId = id
                frames.writeImmutableBuffer(TestClient.frame(.produce, version, request))
            }
            manual.receive(frames, on: channel)
            manual.settle()
        }

        /// The errors and offsets of the produces that were answered since the last call.
        func answers(version: Int16 = 9) throws -> [[Int64]] {
            manual.settle()
            return try manual.produced(on: channel, version: version).map { response in
                let result = response.responses[0].partitionResponses[0]
                return [Int64(result.errorCode), result.baseOffset]
            }
        }

        func end(_ marker: TransactionMarker) -> KafkaError? {
            var result: KafkaError?
            partition.endTransaction(marker) { result = $0 }
            manual.settle()
            return result
        }
    }

    @Test func `all batches of a producer wait for one answer and keep their order`() throws {
        let stage = try Stage()
        stage.send((0..<4).map { transactionalBatch("\($0)", $0) })
        #expect(stage.verifier.questions == [.init(producerID: 7, epoch: 0, addsPartition: false)])
        #expect(try stage.answers().isEmpty && stage.partition.highWatermark == 0)
        stage.verifier.answer(.none)
        #expect(try stage.answers() == [[0, 0], [0, 1], [0, 2], [0, 3]])
        #expect(stage.partition.openTransactions.map(\.firstOffset) == [0])
        // From now on nobody is asked.
        stage.send([transactionalBatch("4", 4)])
        #expect(try stage.answers() == [[0, 4]])
        #expect(stage.verifier.questions.count == 1)
        #expect(stage.partition.lastStableOffset == 0 && stage.partition.highWatermark == 5)
        #expect(stage.end(DrawnLog.marker()) == KafkaError.none)
        #expect(stage.partition.lastStableOffset == 6)
        // Another time it changes nothing.
        #expect(stage.end(DrawnLog.marker()) == KafkaError.none)
        #expect(stage.partition.highWatermark == 6)
        #expect(stage.end(DrawnLog.marker(coordinator: 2)) == .transactionCoordinatorFenced)
        stage.manual.close()
    }

    @Test func `nobody joins a transaction with the number of its producer`() throws {
        let stage = try Stage()
        func enter(_ id: String) -> KafkaError? {
            var result: KafkaError?
            stage.partition.enterTransaction(
                id,
                producerID: 7,
                epoch: 0,
                addsPartition: true,
                user: .anonymous
            ) {
                result = $0
            }
            return result
        }
        stage.send([transactionalBatch("0", 0)])
        #expect(enter("eve") == nil, "she gets an answer of her own")
        stage.verifier.answer(.none)
        stage.verifier.answer(.invalidProducerIDMapping)
        #expect(try stage.answers() == [[0, 0]])
        #expect(enter("eve") == .invalidProducerIDMapping && enter("payments") == KafkaError.none)
        stage.send([transactionalBatch("forged", 1)], as: "eve")
        #expect(try stage.answers() == [[49, -1]])
        // A new leader knows from its log that the transaction is open, and not whose it is.
        stage.partition.failConfirmations()
        stage.send([transactionalBatch("forged", 1)], as: "eve")
        stage.verifier.answer(.invalidProducerIDMapping)
        stage.send([transactionalBatch("1", 1), transactionalBatch("2", 2)])
        stage.verifier.answer(.none)
        #expect(try stage.answers() == [[49, -1], [0, 1], [0, 2]])
        #expect(stage.verifier.questions.count == 4)
        stage.manual.close()
    }

    @Test func `nobody keeps a producer out by naming its number`() throws {
        let stage = try Stage()
        stage.send([transactionalBatch("forged", 0)], as: "eve")
        stage.send([transactionalBatch("0", 0)])
        stage.send([transactionalBatch("forged", 0)], as: "mallory")
        try #require(stage.verifier.questions.count == 3)
        #expect(stage.partition.confirmations.beginning == 1)
        stage.verifier.answer(.invalidProducerIDMapping)
        stage.verifier.answer(.none)
        stage.send([transactionalBatch("1", 1)])
        #expect(stage.partition.highWatermark == 2 && stage.partition.confirmations.beginning == 0)
        stage.verifier.answer(.invalidProducerIDMapping)
        #expect(try stage.answers() == [[49, -1], [0, 0], [49, -1], [0, 1]])
        stage.manual.close()
    }

    /// Without this a late answer would open a transaction that nobody ends.
    @Test func `a marker makes the answer that is on its way worthless`() throws {
        let stage = try Stage()
        stage.send([transactionalBatch("late", 0)])
        #expect(stage.end(DrawnLog.marker(commits: false)) == KafkaError.none)
        stage.verifier.answer(.none)
        #expect(try stage.answers().isEmpty)
        #expect(stage.verifier.questions.count == 2, "it is asked again")
        stage.verifier.answer(.invalidTransactionState)
        #expect(try stage.answers() == [[48, -1]])
        #expect(stage.partition.openTransactions.isEmpty && stage.partition.highWatermark == 1)
        stage.manual.close()
    }

    @Test func `a late batch of an aborted transaction does not stand for a new one`() throws {
        let stage = try Stage()
        #expect(stage.end(DrawnLog.marker(commits: false)) == KafkaError.none)
        stage.send([transactionalBatch("late", 0)])
        stage.verifier.answer(.none)
        #expect(try stage.answers() == [[0, 1]])
        stage.send([transactionalBatch("forged", 0)], as: "eve")
        _ = try stage.answers()
        stage.send([transactionalBatch("late", 0, timestamp: 2_000)])
        #expect(try stage.answers() == [[0, 1]], "a real repetition")
        stage.send([transactionalBatch("new", 0), transactionalBatch("more", 1)])
        #expect(try stage.answers() == [[59, -1], [59, -1]])
        #expect(stage.end(DrawnLog.marker(commits: false)) == KafkaError.none)
        stage.send([transactionalBatch("new", 0, epoch: 1)])
        stage.verifier.answer(.none)
        #expect(try stage.answers() == [[0, 3]])
        stage.manual.close()
    }

    @Test func `batches behind one with reused numbers are not to be sent again`() throws {
        let stage = try Stage()
        stage.send([transactionalBatch("unanswered", 0)])
        stage.verifier.answer(.none)
        #expect(try stage.answers() == [[0, 0]])
        #expect(stage.end(DrawnLog.marker(commits: false)) == KafkaError.none)
        stage.send([transactionalBatch("gap", 2)])
        #expect(try stage.answers() == [[45, -1]])
        stage.send([transactionalBatch("new", 0), transactionalBatch("behind", 2)])
        #expect(try stage.answers() == [[59, -1], [59, -1]])
        stage.send([transactionalBatch("gap", 2, epoch: 1)])
        #expect(try stage.answers() == [[45, -1]])
        // The refused one may have been only a late repetition: a producer in order goes on.
        stage.send([transactionalBatch("next", 1)])
        stage.verifier.answer(.none)
        #expect(try stage.answers() == [[0, 2]])
        stage.manual.close()
    }

    @Test func `the refusal of a late batch does not hit the next transaction`() throws {
        let stage = try Stage()
        stage.send([transactionalBatch("late", 0)])
        stage.send([transactionalBatch("0", 0), transactionalBatch("1", 1)])
        stage.verifier.answer(.invalidTransactionState)
        try #require(stage.verifier.questions.count == 2)
        stage.verifier.answer(.none)
        #expect(try stage.answers() == [[48, -1], [0, 0], [0, 1]])
        stage.manual.close()
    }

    @Test func `a fenced producer is told so and nobody is asked`() throws {
        let stage = try Stage()
        #expect(stage.end(DrawnLog.marker(epoch: 1, version: 2)) == KafkaError.none)
        stage.send([transactionalBatch("late", 0)])
        #expect(try stage.answers() == [[47, -1]])
        #expect(stage.verifier.questions.isEmpty)
        #expect(stage.end(DrawnLog.marker()) == .invalidProducerEpoch)
        stage.manual.close()
    }

    @Test func `aborted records that are deleted during a read are not sent as committed`() throws {
        let stage = try Stage()
        stage.send([transactionalBatch("aborted", 0)])
        stage.verifier.answer(.none)
        #expect(stage.end(DrawnLog.marker(commits: false)) == KafkaError.none)
        var item = FetchItem(FetchedTopic(name: "t"), FetchRequest.FetchTopic.FetchPartition())
        item.records = transactionalBatch("aborted", 0)
        var early = item
        let kept = early.finish(with: stage.partition, readsCommitted: true)
        #expect(kept == 0 && early.aborted.map(\.firstOffset) == [0])
        stage.partition.deleteRecords(before: -1) { _ in }
        stage.manual.settle()
        let dropped = item.finish(with: stage.partition, readsCommitted: true)
        #expect(dropped == early.bytes && item.bytes == 0 && item.error == .offsetOutOfRange)
        stage.manual.close()
    }

    @Test func `tools hear whose transaction nobody ends`() throws {
        let stage = try Stage()
        let shard = stage.manual.broker.shard
        shard.transactionWatch.note("payments", of: 7)
        stage.send([transactionalBatch("open", 0)])
        stage.verifier.answer(.none)
        #expect(try stage.answers() == [[0, 0]])
        #expect(shard.hangingTransactions().isEmpty)
        var notes = TopicMetrics.Notes()
        notes.hanging = shard.hangingTransactions(now: .now() + .minutes(17))
        shard.shared.limits.topicMetrics.take(notes, of: 0)
        let frame = TestClient.frame(.describeCluster, 0, DescribeClusterRequest())
        stage.manual.receive(frame, on: stage.channel)
        stage.manual.settle()
        var splitter = KafkaFrameSplitter()
        splitter.append(try stage.manual.answers(on: stage.channel))
        let bytes = try splitter.next()
        let answer = try TestClient.decode(
            try #require(bytes),
            .describeCluster,
            0,
            DescribeClusterResponse.self
        )
        let found = try #require(answer.hangingTransactions.first)
        #expect(found.topic == "t" && found.partition == 0 && found.startOffset == 0)
        #expect(found.producerId == 7 && found.transactionalId == "payments")
        stage.manual.close()
    }

    @Test func `a coordinator's trouble is retried, and no batch overtakes another`() throws {
        let stage = try Stage()
        stage.send([transactionalBatch("0", 0), transactionalBatch("1", 1)])
        stage.verifier.answer(.concurrentTransactions)
        #expect(try stage.answers() == [[19, -1], [19, -1]])
        // The second one comes again first.
        stage.send([transactionalBatch("1", 1)])
        #expect(try stage.answers() == [[19, -1]])
        stage.send([transactionalBatch("0", 0), transactionalBatch("1", 1)])
        stage.verifier.answer(.none)
        #expect(try stage.answers() == [[0, 0], [0, 1]])
        stage.manual.close()
    }

    @Test func `a partition that joins by being written to begins at sequence zero`() throws {
        let stage = try Stage()
        stage.send([transactionalBatch("3", 3)], version: 12)
        #expect(try stage.answers(version: 12) == [[45, -1]])
        stage.send([transactionalBatch("0", 0)], version: 12)
        #expect(stage.verifier.questions == [.init(producerID: 7, epoch: 0, addsPartition: true)])
        stage.verifier.answer(.none)
        #expect(try stage.answers(version: 12) == [[0, 0]])
        stage.manual.close()
    }

    @Test func `what waits is turned away with the leadership`() throws {
        let stage = try Stage()
        stage.send([transactionalBatch("0", 0)])
        stage.partition.failConfirmations()
        #expect(try stage.answers() == [[6, -1]])
        stage.verifier.answer(.none)
        #expect(try stage.answers().isEmpty && stage.partition.highWatermark == 0)
        stage.manual.close()
    }

    @Test func `one user cannot take the open transactions that others need`() throws {
        let stage = try Stage()
        /// Whether the coordinator is asked, or has been.
        func isLetIn(_ producer: Int64, of name: String) -> Bool {
            var result: KafkaError?
            let transaction = OffsetsTransaction(
                transactionalID: "x",
                producerID: producer,
                producerEpoch: 0,
                usesTransactionsV2: true,
                user: Principal(name)
            )
            stage.partition.confirm(transaction) { result = $0 }
            return result != .policyViolation
        }
        let most = Int64(TransactionHistory.openMax)
        #expect((0...most).count { isLetIn($0, of: "eve") } == TransactionHistory.openMax)
        #expect(isLetIn(most + 1, of: "alice"))
        stage.verifier.answer(.invalidProducerIDMapping)
        #expect(isLetIn(0, of: "eve") && !isLetIn(most, of: "eve"), "a refused one counts no more")
        for _ in 0...most { stage.verifier.answer(.none) }
        #expect(!isLetIn(most, of: "eve"), "confirmed ones count")
        #expect(stage.end(DrawnLog.marker()) == KafkaError.none)
        #expect(isLetIn(most, of: "eve") && !isLetIn(7, of: "eve"), "until their markers come")
        stage.partition.failConfirmations()
        #expect(stage.partition.confirmations.count(of: Principal("eve")) == 0)
        stage.manual.close()
    }

    @Test func `one user cannot take the aborted transactions that others need`() throws {
        let stage = try Stage()
        let (partition, eve) = (stage.partition, Principal("eve"))
        let old = AbortedTransaction(
            producerID: 1,
            firstOffset: 0,
            lastOffset: 0,
            lastStableOffset: 1
        )
        let many = repeatElement(old, count: TransactionHistory.abortedMax - 2)
        partition.retention = .never
        partition.producers = ProducerState(
            producersMax: 10,
            committed: [:],
            lostIndex: 0,
            transactions: TransactionHistory(aborted: .init(many))
        )
        /// Whether it is let in; it has a record then, unless it `writes` none.
        func begins(_ id: Int64, epoch: Int16 = 0, of user: Principal, writes: Bool = true) -> Bool
        {
            var result: KafkaError?
            partition.enterTransaction(
                "x",
                producerID: id,
                epoch: epoch,
                addsPartition: true,
                user: user
            ) {
                result = $0
            }
            if result == nil { stage.verifier.answer(.none) }
            guard result == KafkaError.none else { return false }
            let batch = transactionalBatch("offset", 0, producer: id, epoch: epoch)
            if writes { partition.appendOwn(Array(batch.readableBytesView)) { _ in } }
            stage.manual.settle()
            return true
        }
        #expect(begins(5, of: eve) && begins(6, of: eve, writes: false))
        #expect(stage.end(DrawnLog.marker(producer: 5)) == KafkaError.none)
        #expect(stage.end(DrawnLog.marker(producer: 6, commits: false)) == KafkaError.none)
        #expect(partition.abortsOfUsers.count(of: eve) == 0, "neither has to be remembered")
        #expect(begins(7, of: eve) && begins(8, of: eve))
        #expect(stage.end(DrawnLog.marker(commits: false)) == KafkaError.none)
        partition.tend(now: stage.manual.broker.shard.unixMilliseconds)
        #expect(!begins(9, of: eve), "she has as many as are free")
        #expect(!begins(8, epoch: 1, of: eve), "also before the marker of her last one")
        #expect(begins(8, of: eve, writes: false), "an open one goes on")
        #expect(begins(10, of: Principal("alice")))
        partition.producers.trim(before: partition.highWatermark)
        partition.tend(now: stage.manual.broker.shard.unixMilliseconds)
        #expect(partition.abortsOfUsers.count(of: eve) == 0 && begins(11, of: eve))
        stage.manual.close()
    }

    @Test func `a compacted log with many aborted transactions ends its segment`() throws {
        let stage = try Stage()
        let partition = stage.partition
        stage.send([transactionalBatch("aborted", 0)])
        stage.verifier.answer(.none)
        #expect(stage.end(DrawnLog.marker(commits: false)) == KafkaError.none)
        let one = try #require(partition.producers.transactions.aborted.first)
        let many = repeatElement(one, count: TransactionHistory.abortedKept)
        partition.producers = ProducerState(
            producersMax: 10,
            committed: [:],
            lostIndex: 0,
            transactions: TransactionHistory(aborted: .init(many))
        )
        let now = stage.manual.broker.shard.unixMilliseconds
        partition.retention = .never
        #expect(!partition.tend(now: now), "only cleaning would shorten the list")
        partition.compaction = CompactionRules(
            TopicConfigs([ConfigEntry("cleanup.policy", "compact")])
        )
        #expect(partition.tend(now: now))
        stage.manual.settle()
        #expect(partition.history.ended.map(\.end) == [2])
        stage.send([transactionalBatch("next", 0)])
        stage.verifier.answer(.none)
        stage.manual.settle()
        #expect(partition.highWatermark == 3 && !partition.tend(now: now), "once is enough")
        stage.manual.close()
    }
}
