import NIOCore
import Synchronization

/// What is known of the controllers' clock.
///
/// A leader deletes records on all replicas when it finds them too old. A clock that is days ahead
/// must not delete what was just written: so both clocks have to agree that it is old. The
/// controller leader often runs on a broker's machine, so most brokers have to agree as well.
///
/// - Thread: any.
final class ControllersClock: Sendable {
    /// Their Unix time less this machine's uptime, in milliseconds; `unknown` before they told it.
    private let difference = Atomic(unknown)
    private static let unknown = Int64.max
    /// The uptime in milliseconds from which this machine's clock counts without that of the
    /// controllers.
    private let waitEnd = Atomic(Int64(0))
    private let differs = Atomic(false)
    /// Clocks that differ by less count as equal; milliseconds.
    private static let tolerance: Int64 = 60_000
    /// How long nothing is too old because no controller answers; milliseconds.
    private static let waitMax: Int64 = 600_000

    /// Waits for the controllers' time: nothing is too old before.
    func await(uptime: Int64) { waitEnd.store(uptime + Self.waitMax, ordering: .relaxed) }

    /// Notes the controllers' time.
    ///
    /// - Parameters:
    ///   - time: theirs, in Unix milliseconds.
    ///   - brokers: that of most brokers, as in `BrokerHeartbeatResponse`.
    ///   - unix: this machine's.
    /// - Returns: the difference in seconds once it is too large, 0 when that is over, else nil.
    func note(_ time: Int64, brokers: Int64? = nil, unix: Int64, uptime: Int64) -> Int64? {
        // Years that no clock shows would overflow.
        guard (0..<1 << 50).contains(time) else { return nil }
        let agreed = min(time, brokers ?? time)
        // Until a new leader has heard enough brokers, what was told before still counts.
        if agreed >= 0 { difference.store(agreed - uptime, ordering: .relaxed) }
        let seconds = (unix - time) / 1_000
        let differs = abs(unix - time) > Self.tolerance
        guard self.differs.exchange(differs, ordering: .relaxed) != differs else { return nil }
        return differs ? seconds : 0
    }

    /// The time by which records grow old; nil while the controllers' is awaited.
    ///
    /// A step of this machine's clock does not change what they have told.
    func earlier(unix: Int64, uptime: Int64) -> Int64? {
        let difference = difference.load(ordering: .relaxed)
        guard difference == Self.unknown else {
            return min(unix, uptime + difference + Self.tolerance)
        }
        return uptime < waitEnd.load(ordering: .relaxed) ? nil : unix
    }
}

extension Shard {
    private var uptime: Int64 { Int64(NIODeadline.now().uptimeNanoseconds / 1_000_000) }

    /// The time by which records grow old, in Unix milliseconds; nil while nothing does.
    var retentionTime: Int64? {
        shared.limits.controllersClock.earlier(unix: unixMilliseconds, uptime: uptime)
    }

    /// Begins to wait for the controllers' time.
    func awaitClock() { shared.limits.controllersClock.await(uptime: uptime) }

    /// Compares this machine's clock with the controllers'; called with each heartbeat.
    func compareClock(with time: Int64, ofBrokers brokers: Int64?) {
        let clock = shared.limits.controllersClock
        if let seconds = clock.note(time, brokers: brokers, unix: unixMilliseconds, uptime: uptime)
        {
            BrokerLogLines.clockDiffers(by: seconds, logger)
        }
    }
}
