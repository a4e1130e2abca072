import DequeModule
import Model
import Testing

@testable import BrokerServer

/// What a state that another replica has made knows of aborted transactions.
@Suite struct ForeignStateTests {
    private func abort(from first: Offset, to last: Offset) -> AbortedTransaction {
        AbortedTransaction(
            producerID: 1,
            firstOffset: first,
            lastOffset: last,
            lastStableOffset: last + 1
        )
    }

    private func producers(aborted: [AbortedTransaction]) -> ProducerState {
        ProducerState(
            producersMax: 100,
            committed: [:],
            lostIndex: 0,
            transactions: TransactionHistory(aborted: Deque(aborted))
        )
    }

    @Test func `a saved state tells up to where it relies on cleaning`() throws {
        let manual = try ManualBroker(options: { _ in })
        defer { manual.close() }
        manual.createTopic("t")
        let partition = try #require(manual.broker.shard.table.partition("t", 0))
        let one = abort(from: 5, to: 7)
        let many = Array(repeating: one, count: TransactionHistory.abortedKept)
        partition.producers = producers(aborted: many)
        let full = partition.captureState()()
        partition.producers = producers(aborted: [one])
        let short = partition.captureState()()
        #expect(partition.cleanedEnd(neededBy: full) == 7)
        #expect(partition.cleanedEnd(neededBy: short) == 0)
    }

    @Test func `a blank state knows the aborted transactions before it`() throws {
        let manual = try ManualBroker(options: { _ in })
        defer { manual.close() }
        manual.createTopic("t")
        let partition = try #require(manual.broker.shard.table.partition("t", 0))
        let early = abort(from: 5, to: 7)
        partition.producers = producers(aborted: [early, abort(from: 10, to: 12)])
        let blank = try #require(partition.blankState(after: 1, at: 10, from: 0))
        let state = try #require(PartitionState(blank, producersMax: 100))
        #expect(state.producers.transactions == TransactionHistory(aborted: [early]))
    }

    @Test func `no blank state cuts through a transaction whose records may not count`() {
        var history = TransactionHistory()
        history.begin(
            TransactionHistory.Open(producerID: 1, firstOffset: 8, startTime: 0, bytesBefore: 0)
        )
        #expect(history.ended(before: 10, cleanedEnd: 9) == nil)
        #expect(history.ended(before: 8, cleanedEnd: 0) != nil)
        var committed = history
        committed.end(from: 8, to: 12, isCommit: true)
        #expect(committed.ended(before: 10, cleanedEnd: 9) != nil)
        history.end(from: 8, to: 12, isCommit: false)
        #expect(history.ended(before: 10, cleanedEnd: 9) == nil)
        #expect(history.ended(before: 10, cleanedEnd: 10) != nil)
    }
}
