/// Lets one shard at a time clean a log, in the order in which they have asked.
///
/// Shards ask with each tick, each at its own moment. Without an order, the one whose moment comes
/// first would win every time, and the logs of the others would grow.
struct CleaningTurns: Sendable {
    private var isTaken = false
    /// The shards that have a log to clean.
    private var waiting: [Int] = []

    /// Whether a shard has a place in the line, and it is not its turn yet.
    func keepsWaiting(_ shard: Int) -> Bool {
        waiting.contains(shard) && (isTaken || waiting.first != shard)
    }

    /// Whether a shard may begin now; if not, it keeps its place until it may, or leaves.
    mutating func begin(_ shard: Int) -> Bool {
        if !waiting.contains(shard) { waiting.append(shard) }
        guard !isTaken, waiting.first == shard else { return false }
        waiting.removeFirst()
        isTaken = true
        return true
    }

    /// Learns that the cleaning has ended.
    mutating func end() { isTaken = false }

    /// Learns that a shard has nothing to clean.
    mutating func leave(_ shard: Int) { waiting.removeAll { $0 == shard } }
}
