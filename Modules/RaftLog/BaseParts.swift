import Disk
import Model
import Raft
import RecordBatch

/// The files of a base as they lie on the disk.
struct BaseParts {
    let directory: String
    let identity: GroupIdentity
    let files: any FileStore

    /// Puts the segments together, and checks that the base ends at the offset where it must.
    func view(upTo end: Offset) throws(RaftLogError) -> GroupView {
        do throws(RaftLogError) { return try view(upTo: end, countsBatches: false) } catch {
            guard case .damaged = error else { throw error }
            // A file of rows may be cut short. Rows that it lacks are made again like damaged ones.
            guard let view = try? view(upTo: end, countsBatches: true) else { throw error }
            return view
        }
    }

    /// - Parameter countsBatches: whether the length of a segment is taken from its batches, which
    ///   takes long, and not from its rows. Then the last ones must be whole.
    private func view(upTo end: Offset, countsBatches: Bool) throws(RaftLogError) -> GroupView {
        guard try files.has(.directory, at: directory) else {
            throw .damaged(path: directory, reason: FoldedGroup.missingDirectory)
        }
        let names = try readingGroup { () throws(DiskError) in try files.list(directory) }
        let firsts = names.filter { $0.hasSuffix(".entries") }.compactMap(SegmentPath.first)
            .sorted()
        guard firsts.first == 1 else {
            throw .damaged(path: directory, reason: "its first file is missing")
        }
        var view = GroupView(
            identity: identity,
            directory: directory,
            start: LogBase.origin(identity, 0),
            spans: [],
            // Not known yet, so no row is compared with it.
            written: LogPoint(index: 0, term: 0, chain: 0, nextOffset: end),
            isBase: true
        )
        for (number, first) in firsts.enumerated() {
            let next = number + 1 < firsts.count ? firsts[number + 1] : nil
            let last = try last(of: first, before: next, countsBatches)
            let before = try place(before: first, view)
            if first == 1 { view.start = before }
            view.spans.append(try span(after: before, through: last))
        }
        guard let last = view.spans.last?.last else { preconditionFailure("there is a first one") }
        // If its row is damaged, it keeps its place up to the end.
        view.written.index = last
        let row = try reader(view).row(at: last)
        guard row.nextOffset == end,
            !countsBatches || row.flags.isDisjoint(with: [.lost, .damaged])
        else {
            let reason =
                "its last file is missing or cut: it ends at offset \(row.nextOffset), not \(end)"
            throw .damaged(path: directory, reason: reason)
        }
        view.written = LogPoint(after: row)
        return view
    }

    /// The segment that begins behind a place.
    func span(after before: LogPoint, through last: LogIndex) throws(RaftLogError) -> GroupView.Span
    {
        // A segment gives it a number of its own, by which open files are known.
        Segment(
            before: before,
            last: last,
            directory: directory,
            logBytes: try logBytes(of: before.index + 1),
            sideBytes: 0
        ).span
    }

    /// The size of the file that holds a segment's batches, which is as long as these.
    func logBytes(of first: LogIndex) throws(RaftLogError) -> UInt64 {
        let path = SegmentPath.of(directory, first, "log")
        return try readingGroup { () throws(DiskError) in try files.open(path, .read).size() }
    }

    /// Up to where all keys were known; if a row on the way is damaged, none of them count.
    func learntEnd(in view: GroupView) throws(RaftLogError) -> Offset {
        let reader = reader(view)
        do throws(RaftLogError) {
            let first = try reader.firstUnlearnt()
            guard first <= view.written.index else { return view.written.nextOffset }
            return try reader.row(at: first).baseOffset
        } catch {
            switch error {
            case .damaged, .entryDamaged: return view.start.nextOffset
            default: throw error
            }
        }
    }

    func reader(_ view: GroupView) -> SegmentReader {
        SegmentReader(view: view, files: FileCache(files: files, countMax: 4))
    }

    /// The last batch of a segment, whose files must be there as a whole.
    private func last(
        of first: LogIndex,
        before next: LogIndex?,
        _ countsBatches: Bool
    ) throws(RaftLogError) -> LogIndex {
        let path = SegmentPath.of(directory, first, "entries")
        let size = try readingGroup { () throws(DiskError) in try files.open(path, .read).size() }
        let rows = size < UInt64(SegmentHeader.bytes) ? 0 : size - UInt64(SegmentHeader.bytes)
        let count = countsBatches ? try batchCount(of: first) : rows / UInt64(EntryRow.diskBytes)
        let last = first + count - 1
        guard last >= first, next.map({ $0 == last + 1 }) ?? true else {
            throw .damaged(path: path, reason: "it does not lead to the next file")
        }
        let log = SegmentPath.of(directory, first, "log")
        guard try files.has(.file, at: log) else {
            throw .damaged(path: log, reason: "the file is missing")
        }
        return last
    }

    /// How many batches lie end to end in a segment, by their headers.
    private func batchCount(of first: LogIndex) throws(RaftLogError) -> UInt64 {
        try readingGroup { () throws(DiskError) in
            let file = try files.open(SegmentPath.of(directory, first, "log"), .read)
            var (count, position): (UInt64, UInt64) = (0, 0)
            while let header = RecordBatchHeader(
                try file.read(RecordBatchHeader.size, at: position)
            ),
                header.batchSize >= RecordBatchHeader.size
            {
                count += 1
                position += UInt64(header.batchSize)
            }
            return count
        }
    }

    /// The place before a segment: from its header or, if that is damaged, from what is around it.
    private func place(before first: LogIndex, _ view: GroupView) throws(RaftLogError) -> LogPoint {
        let path = SegmentPath.of(directory, first, "entries")
        do throws(RaftLogError) {
            let bytes = try readingGroup { () throws(DiskError) in
                try files.open(path, .read).read(SegmentHeader.bytes, at: 0)
            }
            let header = try SegmentHeader(reading: bytes, SegmentHeader.rowsMagic, path: path)
            guard header.group == identity.group, header.topic == identity.topicID,
                header.partition == identity.partition, header.before.index + 1 == first
            else { throw .damaged(path: path, reason: "the header is another segment's") }
            return header.before
        } catch {
            guard case .damaged = error else { throw error }
            guard first == 1 else { return LogPoint(after: try reader(view).row(at: first - 1)) }
            // Nothing else tells where the base begins. Its first batch may be far behind that, and
            // a consumer in between would be out of range, and might jump to the end. To begin too
            // early is harmless: reads go on at the first batch, and the state knows of trims.
            return LogBase.origin(identity, 0)
        }
    }
}
