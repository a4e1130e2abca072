import Disk
import Model
import Raft
import RecordBatch

/// Limits the reading of a search that takes each byte for the possible beginning of a batch.
///
/// The value of one record can hold thousands of headers, each of which claims a long batch.
struct SearchEffort {
    /// So many batches are checked at most; fewer if they are long.
    static let triesMax = 4_096
    private static let tryBytesMin = 64 << 10

    private var bytes = 0

    /// Counts a batch that was read in vain; true if the search has to end.
    mutating func isSpent(after batch: BatchPayload) -> Bool {
        bytes += max(batch.count, Self.tryBytesMin)
        return bytes >= Self.triesMax * Self.tryBytesMin
    }
}

/// Finds batches by their own checksums, where no row tells their places.
extension SegmentReader {
    /// So many bytes are searched at once.
    static let searchStepBytes = 64 << 10

    /// Whether a row is the last one of a gap that cannot be made again, and a batch of that gap is
    /// whole on the disk.
    ///
    /// - Throws: if the disk refuses a read.
    func hidesWholeBatch(_ row: EntryRow, in span: GroupView.Span) throws(RaftLogError) -> Bool {
        guard row.flags.contains(.lost), row.isBatch else { return false }
        return try strictly(files.store) { files throws(RaftLogError) -> Bool in
            let reader = through(files)
            let count = min(Self.rowsAtOnce, Int(clamping: span.last - row.index + 1))
            let stored = try reader.stored(from: row.index, count: count, in: span)
            // A row that is stored as lost stands for a frame that was lost.
            guard stored[0] == nil else { return false }
            let next = stored.compactMap { $0 }.first { !$0.flags.contains(.side) }
            let found = reader.firstWholeBatch(
                from: row.position,
                to: next?.position ?? .max,
                offsets: row.baseOffset..<row.nextOffset,
                in: span
            )
            return found != nil
        }
    }

    /// The place of the first batch in a stretch of a segment whose own checksum is right.
    ///
    /// Every byte may be its first one: behind a damaged header nothing tells where it begins.
    /// A refused read ends the search as if there were none, so call this `strictly`.
    /// After too many wrong batches it gives the place of the last one: a whole one may follow.
    ///
    /// - Parameter offsets: where its first offset must lie.
    func firstWholeBatch(
        from start: UInt64,
        to end: UInt64,
        offsets: Range<Offset>,
        in span: GroupView.Span
    ) -> UInt64? {
        let log = source(span, "log")
        var (position, effort) = (start, SearchEffort())
        while position < end, let file = try? log.open() {
            let count = min(Self.searchStepBytes, Int(clamping: end - position))
            file.forgetCached(count, at: position)
            guard let bytes = try? file.read(count, at: position),
                bytes.count >= RecordBatchHeader.size
            else { return nil }
            let places = 0..<bytes.count - RecordBatchHeader.size + 1
            for place in places where bytes[place + 16] == 2 {
                let header = bytes[place...].withUnsafeBytes { RecordBatchHeader($0) }
                let first = position + UInt64(place)
                guard let header, offsets.contains(header.baseOffset),
                    header.batchSize >= RecordBatchHeader.size,
                    UInt64(header.batchSize) <= end - first
                else { continue }
                file.forgetCached(header.batchSize, at: first)
                guard let found = batch(at: first, in: span) else { continue }
                if found.hasRightChecksum || effort.isSpent(after: found) { return first }
            }
            position += UInt64(places.count)
        }
        return nil
    }
}
