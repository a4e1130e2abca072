import Model

/// Where a reader finds a group's entries: an unchanging picture of its segments.
struct GroupView: Sendable {
    /// One segment, as far as it is written.
    struct Span: Sendable {
        var first: LogIndex
        /// The last entry; `first - 1` when there is none.
        var last: LogIndex
        /// The base offset of the first entry.
        var firstOffset: Offset
        /// The place before the first entry; nil if only the segment's header says it.
        var before: LogPoint?
        /// Distinguishes the segment from an earlier one of the same name.
        var id = Segment.newID()
        /// How many bytes its batches take.
        var bytes: UInt64 = 0
        /// What is known of its timestamps.
        var times = SegmentTimes()
    }

    var identity: GroupIdentity
    var directory: String
    /// The place before the first entry.
    var start: LogPoint
    /// What is left of the records before that; nil if they are forgotten, or there were none.
    var base: LogBase?
    /// The segments in order, without gaps.
    var spans: [Span]
    /// The place after the last entry that was written to a segment.
    var written: LogPoint
    /// The entries after that, if there was no room for them when they were to be written.
    var unwritten: [LoggedEntry] = []
    /// The newest snapshot.
    var snapshot: SnapshotMark?
    /// Whether these are the segments of a ``LogBase``.
    var isBase = false

    /// The segment that holds an entry.
    func span(holding index: LogIndex) -> Span? {
        guard index > start.index else { return nil }
        return spans.last { $0.first <= index && index <= $0.last }
    }

    /// Whether the log lies in the same files as in another view of it, but for what is written
    /// since.
    func hasSameFiles(as other: GroupView) -> Bool {
        base === other.base && spans.elementsEqual(other.spans) { $0.id == $1.id }
    }

    /// An entry that there was no room for in a segment.
    func unwritten(at index: LogIndex) -> LoggedEntry? {
        guard let first = unwritten.first?.row.index, index >= first,
            index < first + UInt64(unwritten.count)
        else { return nil }
        return unwritten[Int(index - first)]
    }

    /// The segment in which the entry with a Kafka offset begins to be looked for.
    func span(holding offset: Offset) -> Span? {
        guard offset >= start.nextOffset, offset < written.nextOffset else { return nil }
        return spans.last { $0.firstOffset <= offset && $0.last >= $0.first }
    }
}
