import Disk
import Model
import Synchronization

// What a scrub does about the damaged rows of a base. They are no damage of its records.
extension LogDirectory {
    /// Writes a damaged header or rows again, or names the damaged batches among these rows.
    ///
    /// - Parameter index: the batch at which the scrub has stopped.
    /// - Returns: the finding, and the last batch that it settles; nil if the batch itself is what
    ///   is wrong, or nothing can be made of the rows.
    /// - Thread: the housekeeper's, which also writes and replaces bases.
    func judgeRows(
        of base: LogBase,
        at index: LogIndex,
        _ scrubbing: SegmentReader
    ) throws(RaftLogError) -> (ScrubbedSlice.Finding, last: LogIndex)? {
        var reader = scrubbing
        reader.view = base.view
        guard let span = base.view.span(holding: index),
            let stored = try? reader.stored(from: index, count: 1, in: span)
        else { return nil }
        let path = reader.source(span, "entries").path
        if let row = stored[0] {
            guard !reader.isHeaderRight(before: index, nil, in: span),
                span.before?.isFollowed(by: row, isCleaned: true) == true,
                !row.flags.contains(.damaged), (try? reader.payload(of: row, in: span)) != nil
            else { return nil }
            try writeAgain([row], in: span, reader)
            let reason = "the header of its segment was wrong"
            return (.mended(DamagedEntry(row, path: path, reason: reason)), last: index)
        }
        guard let gap = try? reader.gap(around: index, after: nil, in: span) else { return nil }
        if var rows = reader.madeInBase(gap, in: span), let first = rows.first {
            // At the end of a segment no row behind them tells this.
            for place in rows.indices where rows[place].baseOffset < base.learntEnd {
                rows[place].flags.insert(.compacted)
            }
            try writeAgain(rows, in: span, reader)
            let entry = DamagedEntry(first, path: path, reason: "its row was wrong")
            return (.mended(entry), last: gap.last)
        }
        // No running hash checks these rows, so they are not written.
        guard let rows = reader.madeInBaseAroundDamage(gap, in: span),
            let stretch = rows.last(where: { $0.flags.contains(.damaged) })
        else { return nil }
        let reason = "it is not as it was written"
        let damage = DamagedEntry(stretch, path: base.directory, reason: reason)
        return (.damage(.baseDamaged(damage)), last: gap.last)
    }

    /// Writes rows of a base, and the header before them if that is wrong.
    ///
    /// Without room nothing is done; they are found again.
    private func writeAgain(
        _ rows: [EntryRow],
        in span: GroupView.Span,
        _ reader: SegmentReader
    ) throws(RaftLogError) {
        guard !writer.hasFailed else { throw .halted }
        let identity = reader.view.identity
        var pieces = rows.map { row -> ([UInt8], UInt64) in
            let position = SegmentPath.rowPosition(row.index, first: span.first)
            return (row.encoded(group: identity.group), position)
        }
        if let first = rows.first?.index, !reader.isHeaderRight(before: first, nil, in: span),
            let before = span.before
        {
            let cluster = adopted.withLock { $0 } ?? ClusterID(.zero)
            let header = SegmentHeader(cluster: cluster, identity: identity, before: before)
            pieces.insert((header.encoded(SegmentHeader.rowsMagic), 0), at: 0)
        }
        let file: any OpenFile
        do throws(DiskError) {
            file = try writer.files.open(reader.source(span, "entries").path, .write)
        } catch { throw .disk(error) }
        do throws(DiskError) {
            for (bytes, position) in pieces { try file.overwrite(bytes, at: position) }
            try file.sync()
        } catch {
            if error.isOutOfRoom { return }
            writer.failIfBroken(.disk(error))
            throw .disk(error)
        }
    }
}
