import DequeModule
import Model
import NIOCore

/// How old some segments are at least, measured by a clock that nobody can set.
///
/// A wrong clock may have stored times that lie years ahead. Without this, such a segment would
/// stay until then, and all later ones with it.
struct SegmentAge {
    /// The segments up to this offset had ended when the measuring began.
    private(set) var end: Offset = 0
    /// How long ago that was.
    private(set) var milliseconds: Int64 = 0
    private var began: (time: NIODeadline, term: Term)?

    /// Goes on measuring, or begins if the times of the oldest segment are in doubt.
    ///
    /// - Parameters:
    ///   - now: Unix milliseconds.
    ///   - term: the leader's; in another one, a recovery may have given out offsets again.
    mutating func look(at log: LogHistory, now: Int64, uptime: NIODeadline, term: Term) {
        if let began, began.term == term, log.ended.first?.end ?? Offset(.max) <= end {
            milliseconds = (uptime - began.time).nanoseconds / 1_000_000
            return
        }
        self = SegmentAge()
        guard let first = log.ended.first, let last = log.ended.last,
            first.time > now || first.maxTimestamp > first.time
        else { return }
        (end, began) = (last.end, (uptime, term))
    }
}
