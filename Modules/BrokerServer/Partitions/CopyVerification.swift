import Model
import RaftHost

/// Scrubs the copy that is to be the only one, while the others can still repair it.
struct CopyVerification {
    /// Whether another scrub would be of no use.
    private(set) var isFinished = false
    private var hasBegun = false
    private var series = ScrubSeries()
    private var failedLooks = 0

    /// How many looks go by before a failed scrub is repeated; about 10 s.
    static let pauseLooks = 100

    /// Takes note of how far the scrub is; true if one is to begin now.
    ///
    /// - Parameter progress: nil if there was no scrub yet, or if a read has failed.
    mutating func look(at progress: ScrubProgress?) -> Bool {
        // A scrub that has ended before may be old.
        guard hasBegun else {
            hasBegun = true
            return true
        }
        guard let progress else {
            failedLooks += 1
            return failedLooks.isMultiple(of: Self.pauseLooks)
        }
        guard !progress.isUnderWay else { return false }
        isFinished = !series.goesOn(afterFinding: progress.findingCount)
        return !isFinished
    }
}
