public import Daemon
import Synchronization

/// The parts of a daemon that exist only after its data directory is recovered.
///
/// - Thread: any.
public final class Recovered<Parts: Sendable>: Sendable {
    private let held = Mutex<Parts?>(nil)

    /// Has nothing yet.
    public init() {}

    /// The parts; nil before the recovery, and after one that failed.
    public var parts: Parts? { held.withLock { $0 } }

    /// Takes what the recovery has made.
    public func set(_ parts: Parts) { held.withLock { $0 = parts } }

    /// The parts, for services that start after the recovery.
    ///
    /// - Throws: a fault of the program itself if they are not there.
    public func get() throws(DaemonFailure) -> Parts {
        guard let parts else {
            throw DaemonFailure(status: .software, reason: "the log is not recovered yet")
        }
        return parts
    }
}
