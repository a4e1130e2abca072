/// From when on a daemon minds how little room its disk has; both in percent that are free.
public struct DiskLimits: Equatable, Sendable {
    /// Below this the daemon warns; default 5.
    public var lowPercent: Int
    /// Below this it takes no more of clients' records; default 2, never above `lowPercent`.
    public var fullPercent: Int
    /// Whether clients' records come to this daemon; none come to a controller.
    public var keepsRecords = true

    /// The defaults, or others.
    public init(lowPercent: Int = 5, fullPercent: Int = 2) {
        self.lowPercent = lowPercent
        self.fullPercent = fullPercent
    }
}

/// How much room the disk of a daemon has.
public enum DiskState: Int, Comparable, Sendable {
    /// Enough.
    case ample = 0
    /// Little: an operator should know.
    case low = 1
    /// Too little for clients' records; everything else goes on.
    case full = 2

    /// Whether the left one has more room.
    public static func < (left: DiskState, right: DiskState) -> Bool {
        left.rawValue < right.rawValue
    }

    /// The state after a look at the disk.
    ///
    /// To get better takes a little more than the limit, so that a state does not come and go.
    /// - Parameter isShort: whether something found no room, whatever the disk says: a quota.
    package func next(percentFree: Double, isShort: Bool, _ limits: DiskLimits) -> DiskState {
        let margin = Double(limits.lowPercent - limits.fullPercent) / 4
        func isBelow(_ percent: Int, _ state: DiskState) -> Bool {
            percentFree < Double(percent) + (self >= state ? margin : 0)
        }
        if isShort || isBelow(limits.fullPercent, .full) { return .full }
        return isBelow(limits.lowPercent, .low) ? .low : .ample
    }
}
