import KafkaProtocol
import NIOCore

// Leftovers: requests that have arrived and were not dispatched when their client closed the
// connection. There may be thousands, since all that a socket holds is read at its end.
extension KafkaConnection {
    /// Dispatches the produces with `acks=0` among the leftovers, in turns, and then has the
    /// connection forgotten.
    ///
    /// A client has done with these once they are written. It sends other requests again if it
    /// still wants them. Limits and quotas do not hold these back: they are in memory already, and
    /// nothing follows them.
    func dispatchLeftovers() {
        var turn = DispatchTurns.begin(of: self, at: .now())
        while !broker.memory.isExhausted, let frame = next.take() ?? (try? splitter.next()) {
            if Self.wantsNoAnswer(frame) { dispatch(frame) }
            guard broker.watch.turns.goesOn(&turn, after: nil, at: .now()) else {
                count()
                return broker.watch.advanceLater(self)
            }
        }
        broker.clients.closed(self)
        // What requests hold is given back with the last of them.
        forgetLeftovers()
        count()
    }

    /// Drops all that was not dispatched.
    func forgetLeftovers() {
        splitter = KafkaFrameSplitter()
        next = nil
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
