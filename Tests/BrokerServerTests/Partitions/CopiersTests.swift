import KafkaProtocol
import Model
import NIOCore
import NIOEmbedded
import Raft
import RaftHost
import RaftLog
import Testing

@testable import BrokerServer

/// How a leader keeps two mirrors from copying the same records.
@Suite struct CopiersTests {
    /// A batch of one record; with an `end` of -1 it is not a mirror's.
    private struct Sent {
        var producer: Int64
        var sequence: Int32 = 0
        var end: Int64 = -1
        var source: Int64 = 5
    }

    private static let taken = KafkaError.none.rawValue
    private static let refused = KafkaError.producerFenced.rawValue

    /// Sends the batches all at once, and gives their error codes.
    private func produce(_ batches: [Sent], at manual: ManualBroker) throws -> [Int16] {
        let client = try manual.connect()
        for sent in batches {
            let batch = testBatch(["a"], producer: (sent.producer, 0, sent.sequence))
            var request = ServingTests.produceRequest("t", 0, batch)
            request.topicData[0].partitionData[0].copySource = sent.source
            request.topicData[0].partitionData[0].copyEnd = sent.end
            manual.receive(TestClient.frame(.produce, 9, request), on: client)
        }
        manual.settle()
        return try manual.produced(on: client).flatMap(\.responses)
            .flatMap(\.partitionResponses).map(\.errorCode)
    }

    @Test func `of two mirrors only the faster one writes, until the other has looked`() throws {
        let manual = try ManualBroker()
        manual.createTopic("t")
        let both = [Sent(producer: 1, end: 0), Sent(producer: 2, end: 0)]
        #expect(try produce(both, at: manual) == [Self.taken, Self.refused])
        #expect(try produce([Sent(producer: 3, end: 1)], at: manual) == [Self.taken])
        // The second of these fits the end of the log, but would leave a record out.
        let stale = [
            Sent(producer: 1, sequence: 1, end: 1), Sent(producer: 1, sequence: 2, end: 2),
        ]
        let gap = KafkaError.outOfOrderSequenceNumber.rawValue
        #expect(try produce(stale, at: manual) == [Self.refused, gap])
        // A batch whose answer was lost is still known again.
        #expect(try produce([Sent(producer: 1, end: 0)], at: manual) == [Self.taken])
        #expect(manual.broker.shard.table.partition("t", 0)?.highWatermark == 2)
    }

    @Test func `producers and mirrors of other sources do not hold a mirror up`() throws {
        let manual = try ManualBroker()
        manual.createTopic("t")
        let batches = [
            Sent(producer: 9), Sent(producer: 1, end: 0), Sent(producer: 2, end: 0, source: 6),
            Sent(producer: 9, sequence: 1), Sent(producer: 1, sequence: 1, end: 1),
        ]
        #expect(try produce(batches, at: manual) == Array(repeating: Self.taken, count: 5))
    }

    @Test func `a new leader takes only a mirror that knows all its records`() throws {
        let manual = try ManualBroker()
        manual.createTopic("t")
        let partition = try #require(manual.broker.shard.table.partition("t", 0))
        let before = [Sent(producer: 1, end: 0), Sent(producer: 9)]
        #expect(try produce(before, at: manual) == [Self.taken, Self.taken])
        let news = Message(
            type: .heartbeat,
            to: partition.identity.node,
            from: NodeID(owner: 2, incarnation: 1),
            term: partition.leadership.term + 1
        )
        let group = partition.identity.group
        manual.broker.manager.receive([ReceivedMessage(group: group, message: news, chain: nil)])
        manual.settle()
        manual.broker.manager.campaign(group)
        manual.settle()
        let after = [Sent(producer: 1, sequence: 1, end: 1), Sent(producer: 2, end: 2)]
        #expect(try produce(after, at: manual) == [Self.refused, Self.taken])
    }

    @Test func `a source that is forgotten lets no stale mirror in`() {
        var copiers = Copiers()
        func admits(_ producer: Int64, _ claim: CopyClaim, logEnd: Int64) -> Bool {
            let batch = ProducerBatch(
                producerID: producer,
                epoch: 0,
                firstSequence: 0,
                recordCount: 1
            )
            return copiers.admit(claim, batch, logEnd: logEnd)
        }
        let count = Int64(Copiers.sourcesMax) + 1
        let taken = (0..<count).map { admits($0, CopyClaim(source: $0, end: $0), logEnd: $0) }
        let isStaleTaken = admits(1_000, CopyClaim(source: 0, end: 0), logEnd: count)
        #expect(!taken.contains(false) && !isStaleTaken)
    }
}
