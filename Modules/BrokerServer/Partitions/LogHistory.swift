import DequeModule
import Model
import RaftLog

/// Where a partition's log begins for clients, and what its segments hold.
///
/// Retention needs nothing else, except the size of what cleaning has left.
///
/// - Invariant: a pure function of the committed entries: the same on all replicas, except where
///   records are lost for ever, or older than the commands that end segments.
struct LogHistory: Equatable, Sendable {
    /// A part of the log between two ends of segments.
    struct Segment: Equatable, Sendable {
        /// The offset after its last record.
        var end: Offset
        /// The bytes of its batches and notes; those of share groups count only while it is open.
        var bytes: UInt64
        /// The largest timestamp of its records in Unix milliseconds; -1 without records.
        var maxTimestamp: Int64
        /// When it ended, by the clock of the leader of that moment.
        ///
        /// For the open segment, the time when it began. Unix milliseconds, -1 if unknown.
        var time: Int64

        /// The time of its newest record, by which it grows old.
        ///
        /// That is its largest timestamp, even if the segment ended earlier: the clock that ended
        /// it may have been behind. But while that timestamp is far ahead of `now`, it counts for
        /// no more than the time when the segment ended.
        /// - Parameter leeway: how many milliseconds ahead are not far; a minute at least.
        func newest(at now: Int64, leeway: Int64 = 0) -> Int64 {
            guard maxTimestamp >= 0 else { return time }
            let hasCome = maxTimestamp - max(leeway, 60_000) <= now
            return hasCome ? maxTimestamp : min(maxTimestamp, time)
        }
    }

    /// The offset of the first record that clients see.
    private(set) var start: Offset
    /// The segments that have ended, in order, as far as they hold records after `start`.
    private(set) var ended: Deque<Segment>
    /// The one that grows.
    private(set) var open: Segment
    /// The bytes of all of them before any cleaning, without the notes of share groups.
    private(set) var bytes: UInt64
    /// How many bytes of the open segment are notes of share groups.
    private var shareBytes: UInt64 = 0

    /// The open segment as retention counts it.
    var countedOpen: Segment {
        var segment = open
        segment.bytes &-= shareBytes
        return segment
    }

    init() {
        self.init(start: 0, ended: [], open: Segment(end: 0, bytes: 0, maxTimestamp: -1, time: -1))
    }

    init(start: Offset, ended: Deque<Segment>, open: Segment) {
        self.start = start
        self.ended = ended
        self.open = open
        bytes = ended.reduce(open.bytes) { $0 &+ $1.bytes }
    }

    /// Takes a committed batch.
    mutating func append(_ row: EntryRow) {
        // Its age counts from its first record on.
        if open.bytes == 0 { open.time = max(open.time, row.maxTimestamp) }
        open.end = row.nextOffset
        open.bytes &+= UInt64(row.length)
        open.maxTimestamp = max(open.maxTimestamp, row.maxTimestamp)
        bytes &+= UInt64(row.length)
    }

    /// Counts a committed note, which has bytes and no offsets.
    ///
    /// Notes of share groups fill a segment, but do not count for `retention.bytes`: a client that
    /// may only read must not be able to push records out.
    mutating func appendNote(bytes count: UInt64, isOfShares: Bool) {
        open.bytes &+= count
        if isOfShares { shareBytes &+= count } else { bytes &+= count }
    }

    /// Takes a committed command.
    ///
    /// - Parameter end: the offset that the next record after it takes.
    mutating func apply(_ command: LogCommand, at end: Offset) {
        switch command {
        case .endSegment(let time):
            open.end = end
            // Earlier segments that no command has ended were over by now.
            if ended.last?.time == Self.unknownTime {
                for place in ended.indices { ended[place].time = min(ended[place].time, time) }
            }
            if end <= start {
                // It has only notes and deleted records: the state that is saved now replaces it.
                bytes &-= countedOpen.bytes
            } else if open.bytes > 0 {
                var segment = countedOpen
                segment.time = time
                ended.append(segment)
                if ended.count > Self.countMax { joinSmallestPair() }
            }
            // An empty one may stand for records of unknown age (`Partition.blankState`).
            let newest = open.bytes == 0 ? open.maxTimestamp : -1
            open = Segment(end: end, bytes: 0, maxTimestamp: newest, time: time)
            shareBytes = 0
        case .trim(let offset):
            start = max(start, min(offset, end))
            while let first = ended.first, first.end <= start {
                bytes &-= first.bytes
                ended.removeFirst()
            }
        case .note: break
        }
    }

    /// Where the first segment begins that may have a record at or after a time; nil if none has.
    func place(of timestamp: Int64) -> Offset? {
        var place = start
        for segment in ended {
            if segment.maxTimestamp >= timestamp { return place }
            place = max(place, segment.end)
        }
        return open.maxTimestamp >= timestamp ? place : nil
    }

    /// How many bytes the segments have that end at or before an offset.
    func bytes(before offset: Offset) -> UInt64 {
        ended.prefix { $0.end <= offset }.reduce(0) { $0 &+ $1.bytes }
    }

    /// The largest timestamp that any record of these segments has had; -1 if there was none.
    var maxTimestamp: Int64 { ended.reduce(open.maxTimestamp) { max($0, $1.maxTimestamp) } }

    /// How many records the open segment has.
    var openCount: Int64 { max(0, open.end - (ended.last?.end ?? start)) }

    /// What cleaning has left between the end of the part before it and an offset.
    typealias CleanedPart = (end: Offset, bytes: UInt64)

    /// The same with as many bytes before an offset as cleaning has left there.
    ///
    /// What is not known counts for nothing, so that retention never deletes too much. That goes
    /// for the rest of a segment of which only the beginning was cleaned, too.
    ///
    /// - Parameters:
    ///   - end: the offset up to which the log was cleaned.
    ///   - parts: what is left before it, in order; none if that is not known.
    func cleaned(before end: Offset, leaving parts: [CleanedPart]) -> LogHistory {
        var segments = ended
        var (next, rest) = (start, parts.drop { $0.end <= start })
        for (place, segment) in ended.enumerated() {
            guard next < end || segment.end <= end else { break }
            let own = rest.prefix { $0.end <= segment.end }
            segments[place].bytes = own.reduce(0) { $0 &+ $1.bytes }
            (next, rest) = (segment.end, rest.dropFirst(own.count))
        }
        var history = LogHistory(start: start, ended: segments, open: countedOpen)
        history.appendNote(bytes: shareBytes, isOfShares: true)
        return history
    }

    /// The end time of a segment that has ended without a command.
    private static let unknownTime = Int64.max

    /// Ends a segment that was written before there were commands for it.
    ///
    /// Where that is depends on the replica.
    mutating func endOldSegment() {
        apply(.endSegment(time: Self.unknownTime), at: open.end)
        open.time = -1
    }

    /// How many segments are told apart.
    ///
    /// With more, two neighbours are joined, since each saved state holds all of them.
    static let countMax = 256

    /// Joins the two neighbours that are the smallest part of the log from them to its end, in
    /// bytes and in time.
    ///
    /// Joined segments are deleted and cleaned only together. So each stays a small part of what is
    /// kept behind it, and new ones stay apart. The oldest one is never joined: if it grew again
    /// and again, it would never be old enough to be deleted.
    private mutating func joinSmallestPair() {
        let last = ended.count - 1
        var bytesToEnd = Double(ended[last].bytes)
        var smallest = (place: 1, part: Double.infinity)
        for place in (1..<last).reversed() {
            let (older, newer) = (ended[place], ended[place + 1])
            bytesToEnd += Double(older.bytes)
            let began = Double(ended[place - 1].time)
            let part = max(
                (Double(older.bytes) + Double(newer.bytes)) / max(1, bytesToEnd),
                (Double(newer.time) - began) / max(1, Double(ended[last].time) - began)
            )
            if part <= smallest.part { smallest = (place, part) }
        }
        let older = ended.remove(at: smallest.place)
        ended[smallest.place].bytes &+= older.bytes
        ended[smallest.place].maxTimestamp = max(
            ended[smallest.place].maxTimestamp,
            older.maxTimestamp
        )
    }
}
