import Disk
import Model
import Raft
import Synchronization

/// Keeps what has come of gaps that are costly to search.
///
/// One read asks for rows of the same gap up to twenty times, and its client comes again.
extension SegmentReader {
    /// A gap with so many bytes of batches is costly, even if it has few rows.
    private static let costlyGapBytes: UInt64 = 1 << 20

    /// The same reader, with ``remembersLostGaps``.
    var rememberingLostGaps: SegmentReader {
        var reader = self
        reader.remembersLostGaps = true
        return reader
    }

    /// The rows of a gap, made again or lost; nil if lost ones cannot stand for so many offsets.
    func allRows(of gap: RowGap, in span: GroupView.Span) -> [EntryRow]? {
        if isKnownAsLost(gap, in: span) { return gap.lostRows }
        guard view.isBase else { return madeOnce(gap, in: span) ?? gap.lostRows }
        if let rows = madeInBase(gap, in: span) { return rows }
        guard gap.offsetCount != nil else { return nil }
        return madeAroundDamage(gap, in: span) ?? madeInBaseAroundDamage(gap, in: span)
            ?? gap.lostRows
    }

    /// Like ``staysLost(_:in:)``, and remembers it of a costly gap.
    ///
    /// - Parameter gap: the row's; nil if the row is stored as lost.
    func staysLost(_ row: EntryRow, of gap: RowGap?, in span: GroupView.Span) -> Bool {
        if let gap, isKnownAsLost(gap, in: span) { return true }
        guard staysLost(row, in: span) else { return false }
        // A missing file costs no search, and a person may put it back.
        guard remembersLostGaps, let gap, gap.offsetCount != nil, isCostly(gap, in: span),
            (try? source(span, "log").open()) != nil
        else { return true }
        files.lostGaps.withLock { gaps in
            if gaps.count >= FileCache.shortGapsMax { gaps = [:] }
            gaps[FileCache.GapKey(segment: span.id, first: gap.first)] = gap
        }
        return true
    }

    private func isKnownAsLost(_ gap: RowGap, in span: GroupView.Span) -> Bool {
        guard remembersLostGaps else { return false }
        let key = FileCache.GapKey(segment: span.id, first: gap.first)
        return files.lostGaps.withLock { $0[key] } == gap
    }

    private func isCostly(_ gap: RowGap, in span: GroupView.Span) -> Bool {
        let count: UInt64 = gap.last - gap.before.index
        let end = gap.logEndAfter ?? span.bytes
        return count > UInt64(Self.rowsAtOnce) || end - min(end, gap.logEnd) >= Self.costlyGapBytes
    }

    /// The rows of a gap; those that were costly to make are kept, and used while they fit it.
    private func madeOnce(_ gap: RowGap, in span: GroupView.Span) -> [EntryRow]? {
        func fit(_ rows: [EntryRow]) -> Bool {
            gap.isFilled(by: rows) && !rows.contains { hasBecomeWhole($0, in: span) }
        }
        if let (segment, rows) = files.madeRows.withLock({ $0 }), segment == span.id, fit(rows) {
            return rows
        }
        let key = FileCache.GapKey(segment: span.id, first: gap.first)
        if let rows = files.madeShortGaps.withLock({ $0[key] }), fit(rows) { return rows }
        guard let rows = made(gap, in: span) ?? madeAroundDamage(gap, in: span) else { return nil }
        if rows.count > Self.rowsAtOnce {
            files.madeRows.withLock { $0 = (span.id, rows) }
        } else if isCostly(gap, in: span) || rows.contains(where: { $0.flags.contains(.side) }) {
            files.madeShortGaps.withLock { gaps in
                if gaps.count >= FileCache.shortGapsMax { gaps = [:] }
                gaps[key] = rows
            }
        }
        return rows
    }

    /// Whether a row was made for a damaged batch, which the disk gives whole by now.
    private func hasBecomeWhole(_ row: EntryRow, in span: GroupView.Span) -> Bool {
        guard row.flags.contains(.damaged), row.isBatch,
            let batch = batch(at: row.position, in: span)
        else { return false }
        return Checksum.crc(Payload(batch).copyBytes()) == row.payloadCRC
    }
}
