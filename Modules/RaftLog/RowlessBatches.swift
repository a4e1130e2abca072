import Disk
import Model
import Raft
import RecordBatch

/// The batches with a right Kafka checksum in a stretch of a segment whose rows cannot be read.
///
/// They are for a person who saves records, and never for a log. That checksum does not cover a
/// batch's offset and term, and the records of a damaged batch may hold bytes that are a batch.
///
/// - Thread: any; the calls block on the disk.
public struct RowlessBatches {
    fileprivate let reader: SegmentReader
    fileprivate let span: GroupView.Span
    /// The bytes of the segment that are still to be searched.
    fileprivate var places: Range<UInt64>
    /// Where their first offsets must lie.
    ///
    /// A batch that is found does not narrow this: a false one would hide the true ones behind it.
    fileprivate let offsets: Range<Offset>

    /// The next batch, and a row without index and running hash; nil behind the last one.
    ///
    /// - Throws: if the disk refuses a read.
    public mutating func next() throws(RaftLogError) -> (row: EntryRow, bytes: [UInt8])? {
        let found = try strictly(reader.files.store) {
            files throws(RaftLogError) -> (UInt64, BatchPayload)? in
            reader.through(files).nextWholeBatch(among: places, offsets: offsets, in: span)
        }
        guard let (position, batch) = found else { return nil }
        places = (position + UInt64(batch.count))..<places.upperBound
        let row = EntryRow(
            index: 0,
            term: Term(UInt64(clamping: batch.leaderEpoch)),
            type: .normal,
            flags: [],
            baseOffset: batch.baseOffset,
            offsetCount: batch.offsetCount,
            maxTimestamp: batch.maxTimestamp,
            length: batch.count,
            payloadCRC: 0,
            chain: 0
        )
        return (row, Payload(batch).copyBytes())
    }
}

extension LogInspector {
    /// The batches of the unreadable rows that end with an entry's.
    ///
    /// There are none if more such rows follow. So whoever asks for each unreadable row gets each
    /// batch once.
    ///
    /// - Parameter isCleaned: whether `index` counts the batches that cleaning has left. If none of
    ///   these can be read, all of them are given.
    public func rowlessBatches(
        of group: InspectedGroup,
        endingAt index: LogIndex,
        isCleaned: Bool = false
    ) throws(RaftLogError) -> [RowlessBatches] {
        var reader = group.reader
        reader.takesMissingForDamage = true
        if isCleaned {
            guard let base = reader.view.base else { return [] }
            reader.view = base.view
            if base.damage != nil { return try reader.batchesOfAllFiles() }
        }
        guard let span = reader.view.span(holding: index) else { return [] }
        // Behind its last entry a file may hold batches that were replaced.
        var end = reader.view.written.nextOffset
        if !isCleaned, let next = try? rows(of: group, from: span.last + 1, count: 1).first {
            end = next.baseOffset
        }
        let found = try reader.rowlessBatches(endingAt: index, in: span, below: end)
        return found.map { [$0] } ?? []
    }
}

extension SegmentReader {
    /// The stretch between two whole rows that tell where batches lie; the side file's do not.
    ///
    /// - Parameter end: the offset behind the segment, or a later one.
    fileprivate func rowlessBatches(
        endingAt index: LogIndex,
        in span: GroupView.Span,
        below end: Offset
    ) throws(RaftLogError) -> RowlessBatches? {
        var (from, to) = ((UInt64(0), view.start.nextOffset), (UInt64.max, end))
        var probe = index
        while probe < span.last {
            probe += 1
            guard let row = try stored(from: probe, count: 1, in: span)[0] else { return nil }
            if row.flags.contains(.side) { continue }
            to = (row.position, row.baseOffset)
            break
        }
        probe = index
        while probe > span.first {
            probe = probe - 1
            guard let row = try stored(from: probe, count: 1, in: span)[0],
                !row.flags.contains(.side)
            else { continue }
            from = (row.logEnd, row.nextOffset)
            break
        }
        guard from.0 < to.0, from.1 < to.1 else { return nil }
        let (places, offsets) = (from.0..<to.0, from.1..<to.1)
        return RowlessBatches(reader: self, span: span, places: places, offsets: offsets)
    }

    /// The batches of a base whose segments could not be put together.
    fileprivate func batchesOfAllFiles() throws(RaftLogError) -> [RowlessBatches] {
        guard try files.store.has(.directory, at: view.directory) else { return [] }
        let names = try reading { () throws(DiskError) in try files.store.list(view.directory) }
        let firsts = names.filter { $0.hasSuffix(".log") }.compactMap(SegmentPath.first).sorted()
        let offsets = Offset(0)..<max(Offset(0), view.written.nextOffset)
        let places = UInt64(0)..<UInt64.max
        return firsts.map { first in
            let span = GroupView.Span(first: first, last: first, firstOffset: 0)
            return RowlessBatches(reader: self, span: span, places: places, offsets: offsets)
        }
    }

    /// The first whole batch among some bytes of a segment, and its place.
    fileprivate func nextWholeBatch(
        among places: Range<UInt64>,
        offsets: Range<Offset>,
        in span: GroupView.Span
    ) -> (UInt64, BatchPayload)? {
        let end = places.upperBound
        var position = places.lowerBound
        // Most batches follow each other. And a search that gives up names a wrong one.
        while position < end {
            if let found = batch(at: position, in: span), UInt64(found.count) <= end - position,
                offsets.contains(found.baseOffset), found.hasRightChecksum
            {
                return (position, found)
            }
            position =
                firstWholeBatch(from: position + 1, to: end, offsets: offsets, in: span) ?? end
        }
        return nil
    }
}
