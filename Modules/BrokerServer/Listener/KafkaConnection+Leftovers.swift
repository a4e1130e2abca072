import KafkaProtocol
import NIOCore

// Leftovers: requests that have arrived and were not dispatched when their client closed the
// connection. There may be thousands, since all that a socket holds is read at its end.
extension KafkaConnection {
    /// Dispatches the produces with `acks=0` among the leftovers, in turns, and then has the
    /// connection forgotten.
    ///
    /// A client has done with these once they are written. It sends other requests again if it
    /// still wants them. A quota counts these and does not hold them back: they are in memory
    /// already. The rest is dropped behind one that fails or has to be divided, and when the memory
    /// of all clients is used up.
    func dispatchLeftovers() {
        var turn = DispatchTurns.begin(of: self, at: .now())
        while wantsLeftovers, longSlot == nil, !broker.memory.isExhausted {
            guard let frame = next.take() ?? (try? splitter.next()) else { break }
            if Self.wantsNoAnswer(frame) { dispatch(frame) }
            guard broker.watch.turns.goesOn(&turn, after: nil, at: .now()) else {
                count()
                return broker.watch.advanceLater(self)
            }
        }
        broker.clients.closed(self)
        // What requests hold is given back with the last of them.
        splitter = KafkaFrameSplitter()
        next = nil
        count()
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
