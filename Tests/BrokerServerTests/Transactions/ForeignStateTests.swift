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
}
