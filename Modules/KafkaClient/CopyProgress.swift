import DequeModule
import Model
import RecordBatch

/// How far a partition is copied: what was sent, what was written, and which offset became which.
public struct CopyProgress: Sendable {
    private struct Sent {
        let offsets: [Range<Int64>]
        /// The offset in the source behind all that was seen until the next batch was sent.
        var next: Int64
    }

    /// The offset in the source from which another start would go on.
    public private(set) var source: Int64
    /// The offset in the copy behind the last record that was written; what lies further behind may
    /// be copied, too.
    public private(set) var target: Int64
    /// Which offset became which.
    public private(set) var map: OffsetMap
    /// A leader epoch in which the source had all records before ``source``; nil if not known.
    public var epoch: Int32?
    /// The time up to which the source was read, in milliseconds since 1970; nil if not known.
    ///
    /// It is that of the newest record, but never before the first one was copied.
    public var time: Int64?
    /// How many milliseconds the copying was behind, at most, where it found records missing.
    ///
    /// If that is more than `delete.retention.ms`, they may have deleted keys that the copy has.
    public private(set) var lagAtGap: Int64 = 0
    /// Whether it has found records missing since this start.
    public private(set) var hasMetGap = false
    /// Where others have written before copied records since this start.
    ///
    /// There are 50 ranges at most. The last of so many may also cover copied records.
    public private(set) var foreign: [Range<Int64>] = []
    private static let foreignMax = 50
    /// Whether a batch got offsets that earlier records had: the copy has lost these.
    public private(set) var hasLostRecords = false
    private var sent: Deque<Sent> = []
    /// The offsets that are to be translated exactly and are not reached yet, the next one last.
    private var wanted: [Int64]
    private var exact: [Int64: Int64] = [:]
    /// How many records were written behind ``target`` at offsets that no broker has told.
    private var unplacedCount: Int64 = 0

    /// Begins, or goes on with what an earlier start has remembered.
    ///
    /// - Parameter wanted: offsets of the source that are translated exactly, also when the map
    ///   has forgotten the details around them.
    public init(source: Int64, target: Int64, map: OffsetMap = OffsetMap(), wanted: [Int64] = []) {
        self.wanted = wanted.sorted(by: >)
        self.source = source
        self.target = target
        self.map = map
    }

    /// Where a consumer goes on in the copy that wants an offset of the source next.
    ///
    /// What is not copied yet translates to the copy's end.
    public func translate(_ offset: Int64) -> Int64 {
        exact[offset] ?? map.translate(offset) ?? target
    }

    /// Notes the next batch of the source, before it is sent or skipped.
    public mutating func read(_ batch: FetchedBatch, now: Int64) {
        let hasCopied = !sent.isEmpty || !map.stretches.isEmpty
        // The clock may have been set back.
        let before = hasCopied ? min(max(0, time ?? now), now) : now
        let (header, next) = (batch.header, sent.last?.next ?? source)
        if header.baseOffset.rawValue > next || header.recordCount != header.offsetCount {
            lagAtGap = max(lagAtGap, now - before)
            hasMetGap = true
        }
        time = max(before, min(header.maxTimestamp, now))
    }

    /// Notes that the source's next record was found in the copy already.
    public mutating func found(_ offset: Int64, at place: Int64) {
        map.add(offset..<offset + 1, at: place)
        (source, target) = (offset + 1, place + 1)
    }

    /// Notes where the copy ends: the next batch is written there unless somebody else writes, too.
    public mutating func begin(at end: Int64) { target = end }

    /// Notes that a batch is on its way to the copy; `next` is the source's offset behind it.
    public mutating func send(_ copy: BatchCopy, next: Int64) {
        sent.append(Sent(offsets: copy.offsets, next: next))
    }

    /// Notes that everything before an offset of the source is done with, without being copied now.
    public mutating func skip(to next: Int64) {
        if sent.isEmpty { source = max(source, next) } else { sent[sent.count - 1].next = next }
    }

    /// Notes that the oldest batch on its way was written, and where.
    ///
    /// - Parameter offset: the offset of its first record in the copy; -1 where the broker does not
    ///   tell, which leaves the batch out of the map.
    public mutating func written(at offset: Int64) {
        guard let batch = sent.popFirst() else { return }
        source = batch.next
        guard offset >= 0, offset < .max / 4 else {
            unplacedCount += batch.offsets.reduce(0) { $0 + Int64($1.count) }
            return
        }
        if offset < target { hasLostRecords = true }
        if offset - unplacedCount > target {
            let first = foreign.count < Self.foreignMax ? target : foreign.removeLast().lowerBound
            foreign.append(min(first, target)..<offset)
        }
        unplacedCount = 0
        var place = offset
        for stretch in batch.offsets {
            map.add(stretch, at: place)
            while let next = wanted.last, next < stretch.upperBound {
                exact[next] = place + (max(next, stretch.lowerBound) - stretch.lowerBound)
                wanted.removeLast()
            }
            place += Int64(stretch.count)
        }
        target = place
    }
}
