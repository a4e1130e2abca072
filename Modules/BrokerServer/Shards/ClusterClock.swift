import Synchronization

/// This machine's clock, as long as most brokers agree with it; otherwise their time.
///
/// What a leader stores or delivers by a wrong clock stays wrong when that clock is set right. So a
/// large step counts only when most brokers have made it. Until then, and while they do not agree,
/// the time runs on with the uptime. All values are milliseconds.
///
/// - Thread: any for reading, one at a time for changes.
final class ClusterClock: Sendable {
    /// The cluster's Unix time less this machine's uptime.
    private let difference = Atomic(unknown)
    /// How many answers in a row fit neither this machine's clock nor the time counted so far.
    private let strangeAnswers = Atomic(0)
    /// The uptime at which nobody waits for the first agreed time any more.
    private let waitEnd = Atomic(Int64.min)
    private let start = ContinuousClock.now
    private static let waitMax: Int64 = 10_000
    private static let unknown = Int64.max
    /// This machine's clock stops counting when it has drifted further than this.
    private static let driftMax: Int64 = 60_000
    /// It counts again when it is as near as this, so a clock at the limit does not change sides
    /// with each heartbeat.
    ///
    /// Steps up to this size count at once.
    private static let stepMax: Int64 = 30_000
    /// Answers differ by their time on the way; following that would reorder delayed messages.
    private static let jitterMax: Int64 = 2_000
    /// After a daemon was paused, a few answers may tell the time from before the pause.
    private static let strangeAnswersMax = 10

    /// The uptime to pass to the methods; unlike the event loop's, it runs on during a suspend.
    var uptime: Int64 {
        let (seconds, attoseconds) = start.duration(to: .now).components
        return seconds * 1_000 + attoseconds / 1_000_000_000_000_000
    }

    /// Whether most brokers have agreed on a time; until then this machine's clock counts.
    var isKnown: Bool { difference.load(ordering: .relaxed) != Self.unknown }

    /// Begins to wait for an agreed time: a machine may have started with any.
    func beginWaiting() { waitEnd.store(.max, ordering: .relaxed) }

    /// Lets that wait end after `waitMax`; called when the broker begins to ask the controllers.
    func limitWaiting(uptime: Int64) { waitEnd.min(uptime + Self.waitMax, ordering: .relaxed) }

    /// Whether the first agreed time is still waited for.
    func isAwaited(uptime: Int64) -> Bool { uptime < waitEnd.load(ordering: .acquiring) }

    /// Lets this machine's clock count, whatever it shows.
    func forget() {
        difference.store(Self.unknown, ordering: .relaxed)
        waitEnd.store(.min, ordering: .releasing)
    }

    /// Notes what the brokers' clocks show.
    ///
    /// - Parameters:
    ///   - earliest: the time that most of them have reached; negative if it is unknown.
    ///   - latest: the time that most of them have not passed; nil from older releases.
    ///   - unix: what this machine's clock shows.
    func note(earliest: Int64, latest: Int64?, unix: Int64, uptime: Int64) {
        // Years that no clock shows would overflow.
        guard (0..<1 << 50).contains(earliest) else { return }
        let agrees = abs(unix - earliest) <= Self.driftMax
        let latest = max(earliest, latest ?? (agrees ? earliest : .max))
        guard latest - earliest > Self.driftMax else {
            follow(earliest, unix: unix, uptime: uptime)
            return waitEnd.store(.min, ordering: .releasing)
        }
        // The brokers disagree. The time counts on, unless most of their clocks are far ahead of
        // it, or most are far behind.
        let current = time(unix: unix, uptime: uptime)
        let nearest = min(max(current, earliest), latest)
        if abs(nearest - current) > Self.driftMax { follow(nearest, unix: unix, uptime: uptime) }
    }

    private func follow(_ agreed: Int64, unix: Int64, uptime: Int64) {
        let current = time(unix: unix, uptime: uptime)
        let isOwnRight = abs(unix - agreed) <= (current == unix ? Self.driftMax : Self.stepMax)
        if !isOwnRight, abs(current - agreed) > Self.jitterMax {
            let count = strangeAnswers.add(1, ordering: .relaxed).newValue
            guard count > Self.strangeAnswersMax || counted(uptime) == nil else { return }
            difference.store(agreed - uptime, ordering: .relaxed)
        }
        if isOwnRight { difference.store(unix - uptime, ordering: .relaxed) }
        strangeAnswers.store(0, ordering: .relaxed)
    }

    /// The cluster's Unix time; this machine's until another was told.
    func time(unix: Int64, uptime: Int64) -> Int64 {
        guard let counted = counted(uptime), abs(unix - counted) > Self.stepMax else { return unix }
        return counted
    }

    /// A time as it may be stored: at most a minute behind the cluster's.
    func raised(_ time: Int64, uptime: Int64) -> Int64 {
        counted(uptime).map { max(time, $0 - Self.driftMax) } ?? time
    }

    private func counted(_ uptime: Int64) -> Int64? {
        let difference = difference.load(ordering: .relaxed)
        return difference == Self.unknown ? nil : uptime + difference
    }
}
