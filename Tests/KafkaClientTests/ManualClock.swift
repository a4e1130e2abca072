import NIOCore
import Synchronization

/// A clock that moves only when the test says so.
final class ManualClock: Sendable {
    private let state = Mutex((now: NIODeadline.uptimeNanoseconds(0), wasRead: false))

    /// Whether somebody has read the clock since it last moved.
    var wasRead: Bool { state.withLock { $0.wasRead } }

    func read() -> NIODeadline {
        state.withLock {
            $0.wasRead = true
            return $0.now
        }
    }

    func advance(by time: TimeAmount) { state.withLock { $0 = ($0.now + time, false) } }
}
