import Model
import Raft

// Records and saved states come from peers, and are read again at every start. A number that no
// broker writes is cut and not refused, so that the rest of what was stored still counts.

extension Int64 {
    /// A broker's time in Unix milliseconds, or -1 for none, cut so that sums cannot overflow.
    init(storedTime time: Int64) { self = Swift.min(Swift.max(time, -1), 1 << 50) }
}

extension Offset {
    /// An offset of a log, cut to what a log's files can hold, so that sums cannot overflow.
    init(stored offset: Int64) {
        self.init(Swift.min(Swift.max(offset, 0), Int64(Message.positionMax / 2 * 3)))
    }
}
