import Synchronization

/// This machine's clock, as long as most brokers agree with it; otherwise their time.
///
/// What a leader stores or delivers by a wrong clock stays wrong when that clock is set right. So a
/// large step counts only when most brokers have made it. Until then, and while they do not agree,
/// the time runs on with the uptime. All values are milliseconds.
///
/// - Thread: any for reading, one for `note`.
final class ClusterClock: Sendable {
    /// The cluster's Unix time less this machine's uptime.
    private let difference = Atomic(unknown)
    /// How many answers in a row have told a time that this machine has never seen.
    private let strangeAnswers = Atomic(0)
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

    /// Notes the time on which most brokers agree.
    ///
    /// - Parameter unix: what this machine's clock shows.
    func note(_ agreed: Int64, unix: Int64, uptime: Int64) {
        // Years that no clock shows would overflow.
        guard (0..<1 << 50).contains(agreed) else { return }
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
