import KafkaProtocol
import NIOCore

// Leftovers: requests that have arrived and were not dispatched when their client closed the
// connection. There may be thousands, since all that a socket holds is read at its end.
extension KafkaConnection {
    /// Dispatches the produces with `acks=0` among the leftovers, in turns, and then has the
    /// connection forgotten.
    ///
    /// A client counts these produces as delivered once it has sent them. It repeats other
    /// requests. Quotas count them but do not hold them back: they are in memory already. They
    /// wait only while earlier ones fill the connection's share of the memory. The remaining ones
    /// are dropped after one that fails or has to be divided, and when the memory of all clients
    /// is used up; a line in the log says so.
    func dispatchLeftovers() {
        var turn = broker.watch.beginTurn(of: self)
        // If nothing can be dispatched, frames are read only for the log, and for one turn.
        let isHindered = obstacle != nil
        var goesOn = isHindered || broker.watch.turns.roundHasTime
        while let frame = next.take() ?? (try? splitter.next()) {
            let lacksRoom = !isHindered && requestsFillShare
            guard goesOn, !lacksRoom else {
                if isHindered { break }
                next = frame
                countMemory()
                if !lacksRoom { broker.watch.advanceLater(self) }
                return
            }
            if Self.wantsNoAnswer(frame) { dispatch(leftover: frame) }
            goesOn = broker.watch.goesOn(&turn, after: nil) && broker.watch.turns.roundHasTime
        }
        broker.clients.closed(self)
        // What requests hold is given back with the last of them.
        forgetLeftovers()
        countMemory()
    }

    /// Lets leftovers go on that may have waited for earlier requests.
    func resumeLeftovers() {
        if next != nil { broker.watch.advanceLater(self) }
    }

    /// Logs that a produce with `acks=0` has failed when there is no connection left to close.
    func noteAfterClose(_ reason: KafkaCloseReason) {
        resumeLeftovers()
        if case .unacknowledgedError = reason { dropLeftovers(because: reason.description) }
    }

    /// Why no leftover is dispatched any more; nil if they are.
    private var obstacle: String? {
        // Only the label: the text of a failed login has the user's name, which may be a password.
        if let closeReason { return "the broker has ended it (\(closeReason.label))" }
        if blockingSlot != nil { return "a long request or a login was under way" }
        return broker.memory.isExhausted ? "client_memory_bytes is used up" : nil
    }

    private func dispatch(leftover frame: ByteBuffer) {
        if let obstacle { return dropLeftovers(because: obstacle) }
        dispatch(frame)
        // The parts of a request do not begin on a closed connection.
        if blockingSlot != nil { dropLeftovers(because: "one of them names too many partitions") }
    }

    private func dropLeftovers(because reason: String) {
        broker.watch.droppedProduces(peer, reason, broker.logger)
        forgetLeftovers()
    }

    private func forgetLeftovers() {
        splitter = KafkaFrameSplitter()
        next = nil
        giveUpLoan()
    }

    /// Whether a frame is a produce with `acks=0`.
    private static func wantsNoAnswer(_ frame: ByteBuffer) -> Bool {
        var reader = KafkaReader(frame)
        do {
            let header = try RequestHeader(reading: &reader)
            guard header.apiKey == ApiKey.produce.rawValue else { return false }
            let flexible = ProduceRequest.isFlexible(header.apiVersion)
            // The transactional id stands before the acks.
            _ = try reader.readNullableString(flexible: flexible)
            return try reader.readInteger(as: Int16.self) == 0
        } catch {
            return false
        }
    }
}
