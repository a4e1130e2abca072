import Disk
import Model
import Raft

extension Segment {
    /// Writes entries of this segment again, each in its place; durable when this returns.
    ///
    /// If an entry comes without its payload, only its row is written.
    ///
    /// - Parameter withRows: whether their rows are wrong, too. They are written last: until then,
    ///   the entries count as damaged. If a payload gets another place, its row is always written.
    func rewrite(
        _ entries: [LoggedEntry],
        withRows: Bool,
        _ context: SegmentContext
    ) throws(DiskError) -> [EntryRow] {
        defer { if !isDirty { closeFiles() } }
        // Somebody may have removed an open file: what is written to it then is lost.
        if openFiles.contains(where: { $0.isDisplaced }) {
            for file in openFiles { try file.sync() }
            closeFiles()
        }
        var rows: [EntryRow] = []
        for entry in entries {
            precondition(entry.row.index >= first && entry.row.index <= last, "another segment's")
            var row = entry.row
            row.flags.remove(.damaged)
            if entry.payload.count > 0 { try rewrite(entry.payload.copyBytes(), of: &row, context) }
            rows.append(row)
        }
        for file in openFiles { try file.sync() }
        try syncNames(context)
        let isMoved = zip(entries, rows).contains { $0.row.position != $1.position }
        guard withRows || isMoved else { return rows }
        let file = try openRows(context)
        // The header may have been in the same damaged block.
        try file.overwrite(context.header.encoded(SegmentHeader.rowsMagic), at: 0)
        for row in rows {
            let position = SegmentPath.rowPosition(row.index, first: first)
            try file.overwrite(row.encoded(group: context.header.group), at: position)
        }
        try file.sync()
        try syncNames(context)
        return rows
    }

    /// Makes the names of files durable that were missing and were made again.
    private func syncNames(_ context: SegmentContext) throws(DiskError) {
        if hasNewFiles { try context.files.syncDirectory(directory) }
        hasNewFiles = false
    }

    /// Cuts what lies behind the last entry of a segment that no longer grows.
    static func trim(
        _ span: GroupView.Span,
        in directory: String,
        group: RaftGroupID,
        _ files: any FileStore
    ) throws(DiskError) {
        let path = SegmentPath.of(directory, span.first, "entries")
        guard (try? files.kind(of: path)) == .file, span.last >= span.first else { return }
        let rows = try files.open(path, .write)
        // If this cannot be read, the file only keeps some space that nobody needs.
        guard let logEnd = try logEnd(of: span, rows, group) else { return }
        try cut(rows, to: SegmentPath.rowPosition(span.last + 1, first: span.first))
        let logPath = SegmentPath.of(directory, span.first, "log")
        guard (try? files.kind(of: logPath)) == .file else { return }
        try cut(files.open(logPath, .write), to: logEnd)
    }

    /// Where the batches of a segment end; nil if that cannot be read.
    private static func logEnd(
        of span: GroupView.Span,
        _ rows: any OpenFile,
        _ group: RaftGroupID
    ) throws(DiskError) -> UInt64? {
        var index = span.last
        // The row of a payload in the side file does not say it; an earlier row does.
        while index >= span.first {
            let position = SegmentPath.rowPosition(index, first: span.first)
            let bytes: [UInt8]
            do throws(DiskError) { bytes = try rows.read(EntryRow.diskBytes, at: position) } catch {
                if error.isUnreadable { return nil }
                throw error
            }
            let row = bytes.withUnsafeBytes { EntryRow(verifying: $0, group: group, index: index) }
            guard let row else { return nil }
            if !row.flags.contains(.side) { return row.logEnd }
            index = index - 1
        }
        return 0
    }

    /// Cuts a file, unless the block where it would end cannot be read.
    static func cut(_ file: any OpenFile, to end: UInt64) throws(DiskError) {
        guard try file.size() > end else { return }
        do throws(DiskError) { try file.truncate(to: end) } catch {
            guard file.isUnreadable(from: end, after: error) else { throw error }
        }
    }
}
