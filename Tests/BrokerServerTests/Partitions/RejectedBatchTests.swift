import Disk
import KafkaProtocol
import Model
import NIOCore
import NIOEmbedded
import Raft
import RaftHost
import RaftLog
import Testing

@testable import BrokerServer

/// What becomes of a producer's batches behind one that was turned away.
@Suite struct RejectedBatchTests {
    private static let again = KafkaError.notEnoughReplicas

    /// Sends one batch for each sequence number, all at once.
    private func produce(_ sequences: [Int32], at manual: ManualBroker) throws -> [KafkaError?] {
        let client = try manual.connect()
        for sequence in sequences {
            let batch = testBatch(["a"], producer: (7, 0, sequence))
            let request = ServingTests.produceRequest("t", 0, batch)
            manual.receive(TestClient.frame(.produce, 9, request), on: client)
        }
        manual.settle()
        return try manual.produced(on: client).flatMap(\.responses)
            .flatMap(\.partitionResponses).map { KafkaError(rawValue: $0.errorCode) }
    }

    @Test func `the second batch of a new producer does not shut the first one out`() throws {
        let manual = try ManualBroker()
        #expect(try produce([0], at: manual) != [KafkaError.none])
        manual.createTopic("t")
        #expect(try produce([1, 2], at: manual) == [Self.again, Self.again])
        #expect(try produce([0, 1, 2], at: manual).allSatisfy { $0 == KafkaError.none })
        #expect(manual.broker.shard.table.partition("t", 0)?.highWatermark == 3)
    }

    @Test func `a producer that is not known any more goes on at its second try`() throws {
        let manual = try ManualBroker()
        manual.createTopic("t")
        #expect(try produce([.max, 1], at: manual) == [Self.again, Self.again])
        #expect(try produce([.max, 0, 1], at: manual).allSatisfy { $0 == KafkaError.none })
    }

    @Test func `a batch that was turned away just before an election leaves no gap`() throws {
        let manual = try ManualBroker()
        manual.createTopic("t")
        let partition = try #require(manual.broker.shard.table.partition("t", 0))
        #expect(try produce([0], at: manual) == [KafkaError.none])
        announceOtherLeader(of: partition, at: manual)
        #expect(try produce([1], at: manual) == [.notLeaderOrFollower])
        manual.broker.manager.campaign(partition.identity.group)
        manual.settle()
        #expect(try produce([2], at: manual) == [Self.again])
        #expect(try produce([1, 2], at: manual).allSatisfy { $0 == KafkaError.none })
    }

    @Test func `a batch that the former leader has turned away leaves no gap`() throws {
        let manual = try ManualBroker()
        manual.createTopic("t")
        let partition = try #require(manual.broker.shard.table.partition("t", 0))
        #expect(try produce([0, 2], at: manual) == [KafkaError.none, .outOfOrderSequenceNumber])
        announceOtherLeader(of: partition, at: manual)
        manual.settle()
        manual.broker.manager.campaign(partition.identity.group)
        manual.settle()
        #expect(try produce([2], at: manual) == [Self.again])
        #expect(try produce([1, 2], at: manual).allSatisfy { $0 == KafkaError.none })
    }

    @Test func `a leader that has heard of no other since its start lets a gap be filled`() throws {
        let disks = [MemoryFiles()]
        let former = try ManualBroker(on: disks)
        former.createTopic("t")
        #expect(try produce([0], at: former) == [KafkaError.none])
        former.close()
        let manual = try ManualBroker(on: disks, cluster: former.controller.cluster)
        defer { manual.close() }
        let partition = try #require(manual.broker.shard.table.partition("t", 0))
        for _ in 0..<100 where !partition.isConfirmedLeader {
            manual.settle()
            manual.loop.advanceTime(by: .milliseconds(100))
        }
        #expect(try produce([2], at: manual) == [Self.again])
        #expect(try produce([1, 2], at: manual).allSatisfy { $0 == KafkaError.none })
    }

    /// Lets a partition hear of a leader of the next term.
    private func announceOtherLeader(of partition: Partition, at manual: ManualBroker) {
        let (group, manager) = (partition.identity.group, manual.broker.manager)
        let news = Message(
            type: .heartbeat,
            to: partition.identity.node,
            from: NodeID(owner: 2, incarnation: 1),
            term: partition.leadership.term + 1
        )
        manager.receive([ReceivedMessage(group: group, message: news, chain: nil)])
    }

    private func batch(_ sequence: Int32, of producer: Int64 = 1) -> ProducerBatch {
        ProducerBatch(producerID: producer, epoch: 0, firstSequence: sequence, recordCount: 1)
    }

    @Test func `a producer that was turned away is remembered for a while`() {
        var rejections = RecentRejections()
        let now = NIODeadline.now()
        rejections.note(batch(0), at: now)
        #expect(rejections.contains(1, at: now) && !rejections.contains(2, at: now))
        #expect(!rejections.contains(1, at: now + RecentRejections.memory))
        rejections.forget(1)
        #expect(!rejections.contains(1, at: now))
        for producer in 0..<Int64(RecentRejections.producersMax) + 1 {
            rejections.note(batch(0, of: producer), at: now)
        }
        #expect(!rejections.contains(0, at: now))
        #expect(rejections.contains(Int64(RecentRejections.producersMax), at: now))
    }

    @Test func `a producer that hears late of a new leader has time to fill its gap`() {
        var rejections = RecentRejections()
        let now = NIODeadline.now()
        func waits(_ producer: Int64, after seconds: Int64) -> Bool {
            rejections.mayBeElsewhere(producer, at: now + .seconds(seconds))
        }
        rejections.noteLeading(in: 1, at: now)
        rejections.noteLeading(in: 2, at: now)
        #expect(!waits(1, after: 0))
        rejections.noteLeading(in: 4, at: now)
        #expect(waits(1, after: 0) && waits(1, after: 9) && !waits(1, after: 10))
        #expect(waits(2, after: 60) && waits(2, after: 61) && !waits(2, after: 62))
        rejections.forget(2)
        #expect(waits(2, after: 63))
    }

    @Test func `nobody waits for ever for a batch that does not come again`() {
        var rejections = RecentRejections()
        let now = NIODeadline.now()
        rejections.note(batch(3), at: now)
        rejections.noteIfOldest(batch(4), at: now + .seconds(9))
        #expect(rejections.isOldest(batch(3)) && !rejections.isOldest(batch(4)))
        rejections.noteIfOldest(batch(4), at: now + RecentRejections.memory)
        rejections.forgetIfOld(at: now + .minutes(1))
        #expect(rejections.isOldest(batch(4)))
        rejections.forgetIfOld(at: now + .hours(1))
        #expect(!rejections.isOldest(batch(4)))
    }
}
