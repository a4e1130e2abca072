import Disk
import Model
import Raft
import RecordBatch

/// Makes damaged rows of a ``LogBase`` again.
///
/// A base holds nothing but batches, and there are gaps between their offsets and terms. So each
/// row takes these from its own batch, and not from the row before it.
extension SegmentReader {
    /// The rows of a gap in a base; nil if one of their batches is damaged, too.
    func madeInBase(_ gap: RowGap, in span: GroupView.Span) -> [EntryRow]? {
        var (before, logEnd) = (gap.before, gap.logEnd)
        var rows: [EntryRow] = []
        while before.index < gap.last {
            guard let row = rowInBase(at: logEnd, after: before, below: gap.nextOffset, in: span)
            else { return nil }
            rows.append(row)
            (before, logEnd) = (LogPoint(after: row), row.logEnd)
        }
        switch gap.end {
        case .followed(let next):
            guard before.isFollowed(by: next, isCleaned: true) else { return nil }
            // Without this flag their keys are only learnt once more.
            guard next.flags.contains(.compacted) else { return rows }
            for place in rows.indices { rows[place].flags.insert(.compacted) }
            return rows
        case .place(let end) where end.chain == 0:
            // The running hash at the end of a base stands only in its last row. Kafka's checksums
            // and the offset at which the base must end are all that can be compared.
            return before.nextOffset == end.nextOffset ? rows : nil
        case .place(let end): return before == end ? rows : nil
        }
    }

    /// The row of a batch, if that is whole and may lie between a place and an offset.
    func rowInBase(
        at position: UInt64,
        after before: LogPoint,
        below end: Offset,
        in span: GroupView.Span
    ) -> EntryRow? {
        guard let batch = batch(at: position, in: span), batch.hasRightChecksum else { return nil }
        guard before.nextOffset <= batch.baseOffset, batch.baseOffset < end else { return nil }
        let term = Term(UInt64(clamping: batch.leaderEpoch))
        var place = before
        place.nextOffset = batch.baseOffset
        let entry = Entry(term: term, index: before.index + 1, payload: Payload(batch))
        let placement = EntryPlacement(group: view.identity.group, entryBytesMax: .max)
        guard term >= before.term else { return nil }
        var row = try? placement.loggedEntry(entry, after: place).row
        row?.position = position
        return row
    }
}
