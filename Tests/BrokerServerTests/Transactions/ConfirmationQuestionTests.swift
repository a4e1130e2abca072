import Model
import NIOCore
import Testing

@testable import BrokerServer

/// The questions to coordinators, without a partition.
@Suite struct ConfirmationQuestionTests {
    private func question(_ epoch: Int16 = 0) -> TransactionConfirmations.Question {
        .init(transactionalID: "x", producerID: 7, epoch: epoch, addsPartition: false)
    }

    @Test func `a question that nobody answers is asked again`() {
        var confirmations = TransactionConfirmations()
        let now = NIODeadline.uptimeNanoseconds(1)
        let asked = question()
        #expect(confirmations.wait(for: asked, at: now) { _ in } == .asks(asked, number: 1))
        #expect(confirmations.wait(for: question(), at: now) { _ in } == .waits)
        let later = now + .seconds(61)
        // What waits longest is asked about, whatever comes last.
        let last = confirmations.wait(for: question(4), at: later) { _ in }
        #expect(last == .asks(asked, number: 2))
        guard case .stale = confirmations.answer(.none, to: asked, 1) else {
            Issue.record("the first answer counts no more")
            return
        }
        guard case .settled(_, let waiting) = confirmations.answer(.none, to: asked, 2) else {
            Issue.record("the second one does")
            return
        }
        #expect(waiting.count == 3 && !confirmations.contains(7, as: ""))
    }

    @Test(arguments: [512, 513])
    func `a long transactional id is not kept`(length: Int) {
        var (confirmations, asked) = (TransactionConfirmations(), question())
        asked.transactionalID = String(repeating: "x", count: length)
        _ = confirmations.wait(for: asked) { _ in }
        _ = confirmations.answer(.none, to: asked, 1)
        let isKept = confirmations.transactionalID(of: 7) != nil
        #expect(isKept == (length == 512))
    }

    @Test func `only so many ids are asked about for one producer`() {
        var confirmations = TransactionConfirmations()
        func isTaken(_ id: String, producer: Int64 = 7) -> Bool {
            let asked = TransactionConfirmations.Question(
                transactionalID: id,
                producerID: producer,
                epoch: 0,
                addsPartition: false
            )
            return confirmations.wait(for: asked, isOpen: true) { _ in } != .refused
        }
        _ = confirmations.wait(for: question()) { _ in }
        let taken = (0..<2_000).count { isTaken("id\($0)") }
        #expect(taken == TransactionConfirmations.furtherIDsMax)
        #expect(isTaken("other", producer: 8))
        _ = confirmations.answer(.invalidProducerIDMapping, to: question(), 1)
        let later = [isTaken("next"), isTaken("last")]
        #expect(later == [true, false])
    }

    @Test func `only so many wait for one answer`() {
        var confirmations = TransactionConfirmations()
        var refused = 0
        for _ in 0..<50 where confirmations.wait(for: question(), { _ in }) == .refused {
            refused += 1
        }
        #expect(refused == 30 && confirmations.beginning == 1)
    }

    @Test func `a question about an open transaction takes no second place from others`() {
        var confirmations = TransactionConfirmations()
        _ = confirmations.wait(for: question(), isOpen: true) { _ in }
        #expect(confirmations.beginning == 0)
        for _ in 0..<2 { confirmations.void(7) }
        #expect(confirmations.beginning == 1)
        _ = confirmations.answer(.invalidTransactionState, to: question(), 1)
        #expect(confirmations.beginning == 0)
    }
}
