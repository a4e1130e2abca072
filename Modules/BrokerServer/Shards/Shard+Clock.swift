import Metadata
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
    /// The same for the middle one of three clocks: theirs, most brokers' and this machine's.
    private let middle = Atomic(unknown)
    private let isAwaited = Atomic(false)
    /// The uptime in milliseconds from which their time counts without that of most brokers.
    private let waitEnd = Atomic(unknown)
    /// Whether the time of most brokers was ever told.
    private let wasAgreed = Atomic(false)
    private let differs = Atomic(false)
    /// Clocks that differ by less count as equal; milliseconds.
    private static let tolerance: Int64 = 60_000
    /// How long nothing is too old because the controllers hear too few brokers; milliseconds.
    private static let waitMax: Int64 = 600_000

    /// Waits for the controllers' time: nothing is too old before.
    func beginWaiting() { isAwaited.store(true, ordering: .relaxed) }

    /// Notes the controllers' time.
    ///
    /// - Parameters:
    ///   - time: theirs, in Unix milliseconds.
    ///   - brokers: that of most brokers, as in `BrokerHeartbeatResponse`.
    ///   - unix: this machine's.
    /// - Returns: the difference in seconds once it is too large, 0 when that is over, else nil.
    func note(_ time: Int64, brokers: Int64? = nil, unix: Int64, uptime: Int64) -> Int64? {
        // Years that no clock shows would overflow.
        let possible: Range<Int64> = 0..<1 << 50
        guard possible.contains(time) else { return nil }
        if possible.contains(brokers ?? time) {
            middle.store([unix, time, brokers ?? unix].sorted()[1] - uptime, ordering: .relaxed)
        }
        let agreed = min(time, brokers ?? time)
        // Until a new leader has heard enough brokers, what was told before still counts.
        if agreed >= 0 {
            difference.store(agreed - uptime, ordering: .relaxed)
            wasAgreed.store(true, ordering: .relaxed)
        } else if !wasAgreed.load(ordering: .relaxed) {
            // Controllers with full disks cannot note that absent brokers are offline.
            let end = min(waitEnd.load(ordering: .relaxed), uptime + Self.waitMax)
            waitEnd.store(end, ordering: .relaxed)
            if uptime >= end { difference.store(time - uptime, ordering: .relaxed) }
        }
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
        return isAwaited.load(ordering: .relaxed) ? nil : unix
    }

    /// A time as it may be stored: at most `tolerance` behind the middle one of the three clocks.
    func raised(_ time: Int64, uptime: Int64) -> Int64 {
        let middle = middle.load(ordering: .relaxed)
        return middle == Self.unknown ? time : max(time, uptime + middle - Self.tolerance)
    }
}

extension Shard {
    private var uptime: Int64 { Int64(NIODeadline.now().uptimeNanoseconds / 1_000_000) }
    private var clusterClock: ClusterClock { shared.limits.clusterClock }

    /// Whether settings may have changed while this broker was away: nothing is given up by them.
    var doubtsSettings: Bool { !hasCaughtUp && shared.limits.mayHaveOldSettings }

    /// The time by which records grow old, in Unix milliseconds; nil while nothing does.
    var retentionTime: Int64? {
        guard !doubtsSettings else { return nil }
        let own = min(unixMilliseconds, clusterTime)
        return shared.limits.controllersClock.earlier(unix: own, uptime: uptime)
    }

    /// The time that is stored, and by which messages are due; Unix milliseconds.
    var clusterTime: Int64 {
        clusterClock.time(unix: unixMilliseconds, uptime: clusterClock.uptime)
    }

    /// Whether held messages wait, shortly after a start, until the clocks have been compared.
    var awaitsClusterTime: Bool {
        clusterClock.isAwaited(uptime: clusterClock.uptime) && !isOnlyBroker
    }

    private var isOnlyBroker: Bool { shared.metadata.brokers.count == 1 }

    /// Learns what the brokers' clocks show; called with each heartbeat.
    func noteBrokerClocks(earliest: Int64?, latest: Int64?) {
        guard !isOnlyBroker else { return clusterClock.forget() }
        let (unix, uptime) = (unixMilliseconds, clusterClock.uptime)
        clusterClock.note(earliest: earliest ?? -1, latest: latest, unix: unix, uptime: uptime)
    }

    /// Raises a time that is about to be stored to at most a minute behind the cluster's.
    ///
    /// One broker, or two that disagree, have no such time. Then the controller leader's clock
    /// helps to outvote a slow one.
    func stamp(for time: Int64) -> Int64 {
        clusterClock.isKnown
            ? clusterClock.raised(time, uptime: clusterClock.uptime)
            : shared.limits.controllersClock.raised(time, uptime: uptime)
    }

    /// The present time for a decision that skips records; `own` is what this broker takes it for.
    ///
    /// It is the earliest of the clocks. Where there are enough brokers to outvote one clock, it is
    /// at most a minute behind the cluster's time.
    func cautiousTime(for own: Int64) -> Int64 {
        let earliest = min(own, retentionTime ?? own)
        return canOutvoteOneClock ? stamp(for: earliest) : earliest
    }

    private var canOutvoteOneClock: Bool { shared.metadata.onlineBrokers.count >= 3 }

    /// Begins to wait for the controllers' time, and for the changes that this broker has missed.
    func awaitControllers() {
        shared.limits.mayHaveOldSettings = true
        shared.limits.controllersClock.beginWaiting()
        clusterClock.limitWaiting(uptime: clusterClock.uptime)
    }

    /// Compares this machine's clock with the controllers'; called with each heartbeat.
    func compareClock(with time: Int64, ofBrokers brokers: Int64?) {
        let seconds = shared.limits.controllersClock.note(
            time,
            brokers: brokers,
            unix: unixMilliseconds,
            uptime: uptime
        )
        if let seconds { BrokerLogLines.clockDiffers(by: seconds, logger) }
    }
}

extension SharedLimits {
    /// Keeps held messages back until the clocks are compared; for a broker with a controller link.
    public func awaitClusterTime() { clusterClock.beginWaiting() }
}
