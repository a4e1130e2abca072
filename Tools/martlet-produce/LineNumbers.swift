/// Numbers of lines, written as "2, 7-4000".
struct LineNumbers: CustomStringConvertible {
    /// Only so many runs are kept: the input may never end.
    private static let runsMax = 100

    private var numbers = RangeSet<UInt64>()
    /// Whether some were left out.
    private(set) var isCut = false

    var first: UInt64? { numbers.ranges.first?.lowerBound }

    mutating func add(_ lines: [UInt64]) {
        for line in lines {
            numbers.insert(contentsOf: line..<line + 1)
            guard numbers.ranges.count > Self.runsMax, let last = numbers.ranges.last else {
                continue
            }
            numbers.remove(contentsOf: last)
            isCut = true
        }
    }

    var description: String {
        let runs = numbers.ranges.map {
            $0.count == 1 ? "\($0.lowerBound)" : "\($0.lowerBound)-\($0.upperBound - 1)"
        }
        return runs.joined(separator: ", ") + (isCut ? ", ..." : "")
    }
}
