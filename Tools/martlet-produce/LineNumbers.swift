/// Numbers of lines, written as "2, 7-4000".
struct LineNumbers: CustomStringConvertible {
    /// Only so many runs are kept: the input may never end.
    private static let runsMax = 10_000
    /// Fewer are shown: lines fail partition by partition, so most runs are joined later.
    private static let shownMax = 100

    private var numbers = RangeSet<UInt64>()
    /// Lines from this one on are not kept, so that the list has no holes.
    private var end = UInt64.max

    /// Whether some are left out.
    var isCut: Bool { end < .max || numbers.ranges.count > Self.shownMax }

    var first: UInt64? { numbers.ranges.first?.lowerBound }

    mutating func add(_ lines: [UInt64]) {
        for line in lines where line < end {
            numbers.insert(contentsOf: line..<line + 1)
            guard numbers.ranges.count > Self.runsMax, let last = numbers.ranges.last else {
                continue
            }
            numbers.remove(contentsOf: last)
            end = last.lowerBound
        }
    }

    var description: String {
        let runs = numbers.ranges.prefix(Self.shownMax).map {
            $0.count == 1 ? "\($0.lowerBound)" : "\($0.lowerBound)-\($0.upperBound - 1)"
        }
        return runs.joined(separator: ", ") + (isCut ? ", ..." : "")
    }
}
