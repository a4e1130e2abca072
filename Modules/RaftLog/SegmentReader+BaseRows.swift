import Disk
import Model
import Raft
import RecordBatch

/// Makes damaged rows of a ``LogBase`` again.
///
/// A base holds nothing but batches, and there are gaps between their offsets and terms. So each
/// row takes these from its own batch, and not from the row before it.
extension SegmentReader {
    /// The row of a damaged stretch covers no more of its bytes than these.
    private static let stretchBytesMax: UInt64 = 4 << 20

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
            return gap.markingLearnt(rows)
        case .place(let end) where end.chain == 0:
            // The running hash at the end of a base stands only in its last row. Kafka's checksums
            // and the offset at which the base must end are all that can be compared.
            return before.nextOffset == end.nextOffset ? rows : nil
        case .place(let end): return before == end ? rows : nil
        }
    }

    /// The rows of a gap in a base whose batches are whole but for one stretch; nil if not so.
    ///
    /// The running hash does not lead through that stretch, so Kafka's checksums have to do. Nil
    /// also if the disk refuses a read: that stretch may be whole.
    func madeInBaseAroundDamage(_ gap: RowGap, in span: GroupView.Span) -> [EntryRow]? {
        guard view.isBase, gap.before.nextOffset < gap.nextOffset else { return nil }
        return try? strictly(files.store) { files throws(RaftLogError) -> [EntryRow]? in
            through(files).rowsAroundStretch(gap, in: span)
        }
    }

    private func rowsAroundStretch(_ gap: RowGap, in span: GroupView.Span) -> [EntryRow]? {
        let end = if case .followed(let next) = gap.end { next.position } else { span.bytes }
        let head = wholeRows(from: gap.logEnd, to: end, after: gap.before, gap, span)
        let before = head.last.map { LogPoint(after: $0) } ?? gap.before
        let start = head.last?.logEnd ?? gap.logEnd
        let offsets = gap.before.nextOffset..<gap.nextOffset
        let next = firstWholeBatch(from: start, to: end, offsets: offsets, in: span) ?? end
        // If nothing is damaged here, a wrong offset or term may have been taken for right.
        guard start < next else { return nil }
        // A record may hold a batch, too. Whole batches lead from there to the end only if it was
        // made to end with the batch around it. Then only the counts below can show it.
        let tail = wholeRows(from: next, to: end, after: before, gap, span)
        guard tail.last?.logEnd ?? next == end else { return nil }
        let count = Int(clamping: gap.last - gap.before.index) - head.count - tail.count
        let nextOffset = tail.first?.baseOffset ?? gap.nextOffset
        let hidden = nextOffset.rawValue - before.nextOffset.rawValue
        guard count > 0, hidden > 0, let offsetCount = Int32(exactly: hidden) else { return nil }
        // A reader loads so many bytes of the stretch, and a cleaning keeps them.
        let length = min(max(next - start, UInt64(BatchPayload.bytesMin)), Self.stretchBytesMax)
        let empty = DamagedBatch(position: start, end: start, offsetCount: 0, epochs: [])
        let all = DamagedBatch(
            position: start,
            end: start + length,
            offsetCount: offsetCount,
            epochs: []
        )
        // The last of the damaged rows stands for all of their batches.
        var rows = head + [EntryRow](repeating: empty.row(after: before), count: count - 1)
        rows += [all.row(after: before)] + tail
        for place in head.count..<rows.count {
            rows[place].index = gap.first + UInt64(place)
            rows[place].chain = 0
        }
        guard let last = rows.last, last.nextOffset <= gap.nextOffset else { return nil }
        if case .place = gap.end, last.nextOffset < gap.nextOffset { return nil }
        return gap.markingLearnt(rows)
    }

    /// The rows of the whole batches that lie end to end from a place on.
    private func wholeRows(
        from start: UInt64,
        to end: UInt64,
        after place: LogPoint,
        _ gap: RowGap,
        _ span: GroupView.Span
    ) -> [EntryRow] {
        var (before, position) = (place, start)
        var rows: [EntryRow] = []
        while position < end,
            let row = rowInBase(at: position, after: before, below: gap.nextOffset, in: span)
        {
            rows.append(row)
            (before, position) = (LogPoint(after: row), row.logEnd)
        }
        return rows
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

extension RowGap {
    /// Its rows, marked as learnt if the row behind them is.
    ///
    /// Without that flag their keys are only learnt once more.
    fileprivate func markingLearnt(_ made: [EntryRow]) -> [EntryRow] {
        guard case .followed(let next) = end, next.flags.contains(.compacted) else { return made }
        var rows = made
        for place in rows.indices { rows[place].flags.insert(.compacted) }
        return rows
    }
}
