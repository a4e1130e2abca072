import DequeModule
import Synchronization

/// The memory that is kept aside for produces that are half read and may take no more.
///
/// Half-read requests can fill all shared memory, and none of them frees any before it is whole. So
/// each of them borrows its whole size here, in the order of asking, and gives it back with its
/// answer. One queue serves all event loops: otherwise the busiest one would keep the memory.
///
/// - Thread: any.
/// - Invariant: at most nine eighths of `size` are lent.
final class ProduceReserve: Sendable {
    /// A place in the queue.
    struct Ticket: Equatable, Sendable {
        fileprivate let number: UInt64
        /// How much is lent for it.
        let bytes: Int
    }

    private struct State {
        var lent = 0
        var lastNumber: UInt64 = 0
        /// In the order of their numbers.
        var queue: Deque<(ticket: Ticket, grant: @Sendable (Ticket) -> Void)> = []
    }

    /// How much there is to lend, in bytes.
    let size: Int
    private let state = Mutex(State())

    init(size: Int) { self.size = size }

    /// How much is lent, in bytes.
    var lent: Int { state.withLock { $0.lent } }

    /// Whether somebody waits for a loan.
    var isAwaited: Bool { state.withLock { !$0.queue.isEmpty } }

    /// Asks for the memory of one request; one that is larger than the reserve gets all of it.
    ///
    /// - Parameter grant: called once the memory is lent, on any thread, perhaps before this
    ///   returns. It must not use the reserve. The ticket has to be repaid then.
    func ask(for bytes: Int, grant: @escaping @Sendable (Ticket) -> Void) -> Ticket {
        state.withLock { state in
            state.lastNumber += 1
            let ticket = Ticket(number: state.lastNumber, bytes: min(bytes, size))
            state.queue.append((ticket, grant))
            lend(&state)
            return ticket
        }
    }

    /// Leaves the queue.
    ///
    /// A ticket that is granted already still has to be repaid.
    func cancel(_ ticket: Ticket) {
        state.withLock { state in
            guard let place = state.queue.firstIndex(where: { $0.ticket == ticket }) else { return }
            state.queue.remove(at: place)
            lend(&state)
        }
    }

    /// Takes back what was lent for a ticket.
    func repay(_ ticket: Ticket) {
        state.withLock { state in
            state.lent -= ticket.bytes
            precondition(state.lent >= 0, "a loan was repaid twice")
            lend(&state)
        }
    }

    private func lend(_ state: inout State) {
        // A very large request does not wait for the last few loans: their answers may take long,
        // and the whole queue would wait with it.
        while let first = state.queue.first,
            state.lent + first.ticket.bytes <= size || state.lent <= size / 8
        {
            state.queue.removeFirst()
            state.lent += first.ticket.bytes
            first.grant(first.ticket)
        }
    }
}
