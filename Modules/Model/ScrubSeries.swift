/// What scrubs of the same copies have found, one after the other.
///
/// A scrub that finds damage is repeated, because a replica remembers only so many damaged entries.
/// That ends when a scrub finds nothing, or no less than the one before.
public struct ScrubSeries: Sendable {
    private var lastFindingCount = Int.max

    /// Begins before the first scrub.
    public init() {}

    /// Takes the result of a scrub; true if another one is of use.
    public mutating func goesOn(afterFinding count: Int) -> Bool {
        defer { lastFindingCount = count }
        return count > 0 && count < lastFindingCount
    }
}
