import Model

/// What retention has deleted since the journal was told of it last.
///
/// Many partitions may delete something every minute. So one line tells of all of them, and the
/// next one comes some minutes later.
struct ExpiredRecords {
    /// What one partition has lost.
    struct Part: Equatable {
        let topic: String
        let partition: Int32
        /// The first offset that is left.
        var start: Offset
        var bytes: UInt64
    }

    /// How long it is from one line to the next at least; milliseconds.
    static let periodMilliseconds: Int64 = 300_000

    private var parts: [RaftGroupID: Part] = [:]
    /// When the last line was written; Unix milliseconds.
    private var lastLine: Int64?

    /// Notes that a partition begins later than before.
    mutating func add(_ part: Part, of group: RaftGroupID) {
        guard let known = parts[group] else {
            parts[group] = part
            return
        }
        parts[group]?.start = max(known.start, part.start)
        parts[group]?.bytes = known.bytes &+ part.bytes
    }

    /// The content of the next log line, the largest part first; empty if no line is due.
    ///
    /// - Parameter now: Unix milliseconds.
    mutating func take(now: Int64) -> [Part] {
        guard !parts.isEmpty else { return [] }
        // If the clock was set back, the next line does not wait until it has caught up.
        if let lastLine, now >= lastLine, now - lastLine < Self.periodMilliseconds { return [] }
        lastLine = now
        defer { parts = [:] }
        return parts.values.sorted { one, other in
            one.bytes == other.bytes
                ? (one.topic, one.partition) < (other.topic, other.partition)
                : one.bytes > other.bytes
        }
    }
}
