import KafkaProtocol
import NIOCore

// A produce that is half read when its connection may take no more borrows from `ProduceReserve`.
extension KafkaConnection {
    /// How far a connection is with the one loan that it may have.
    enum Loan {
        /// It waits for it. If other memory is free sooner, it goes on with that.
        case asked(ProduceReserve.Ticket)
        /// The request may be read to its end.
        case reading(ProduceReserve.Ticket, since: NIODeadline)
        /// The request waits for its answer.
        case dispatched(ProduceReserve.Ticket, slot: UInt64)
    }

    /// What the connection has borrowed, in bytes.
    var borrowedBytes: Int {
        switch loan {
        case .reading(let ticket, _), .dispatched(let ticket, _): ticket.bytes
        case .asked, nil: 0
        }
    }

    /// Whether the next request has a loan, and so needs no shared memory.
    var readsWithLoan: Bool {
        if case .reading = loan { return true }
        return false
    }

    /// Whether a request has a loan and is not whole yet.
    ///
    /// It is read to its end even if it cannot be dispatched: others wait for the loan.
    var needsRestOfLoan: Bool { readsWithLoan && splitter.missingBytes > 0 }

    /// Whether a produce is half read.
    ///
    /// Before a login none is served, so none counts.
    var readsProduce: Bool { splitter.partialKey == ApiKey.produce.rawValue && !isLoggingIn }

    /// Whether a request of another kind is half read.
    var readsOtherRequest: Bool { splitter.partialKey != nil && !readsProduce }

    /// Asks for a loan if a produce is half read, and the connection has none.
    func askForLoan() {
        guard loan == nil, next == nil, readsProduce else { return }
        let bound = NIOLoopBound(self, eventLoop: broker.eventLoop)
        let ticket = broker.memory.reserve.ask(for: splitter.partialSize) { ticket in
            bound.eventLoop.execute { bound.value.takeLoan(ticket) }
        }
        loan = .asked(ticket)
    }

    private func takeLoan(_ ticket: ProduceReserve.Ticket) {
        guard case .asked(ticket) = loan else { return broker.memory.reserve.repay(ticket) }
        loan = .reading(ticket, since: .now())
        // A connection that is held back for another reason asks again when that is over.
        guard !isClosed, mayDispatch else { return giveUpLoan() }
        advance()
    }

    /// Notes that the request for which the loan was meant is dispatched.
    func keepLoan(untilAnswerOf request: KafkaRequest) {
        guard case .reading(let ticket, _) = loan else { return giveUpLoan() }
        loan = .dispatched(ticket, slot: request.slot)
    }

    /// Repays the loan if it is for this request, which is answered.
    func repayLoan(of request: KafkaRequest) {
        guard case .dispatched(let ticket, request.slot) = loan else { return }
        loan = nil
        broker.memory.reserve.repay(ticket)
    }

    /// Does without a loan for the request that is being read; a dispatched one keeps its own.
    func giveUpLoan() {
        switch loan {
        case .asked(let ticket): broker.memory.reserve.cancel(ticket)
        case .reading(let ticket, _): broker.memory.reserve.repay(ticket)
        case .dispatched, nil: return
        }
        loan = nil
    }

    /// Ends a loan with which nothing happens; called while others wait for one.
    ///
    /// A client that does not send the rest is closed. A whole request may be held back for hours,
    /// by a quota for instance. It moves to the shared memory, unless that is full.
    func endLoanIfUnused(at now: NIODeadline) {
        guard case .reading(_, let since) = loan,
            max(lastActivity, since) + limits.shortTimeMax < now
        else { return }
        if needsRestOfLoan { return close(.unfinished(after: limits.shortTimeMax)) }
        guard broker.memory.hasRoomForProduces else { return }
        giveUpLoan()
        countMemory()
    }
}
