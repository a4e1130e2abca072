import Disk
import Model
import RecordBatch

// All that the rows of a base say stands in its batches, too.
extension BaseParts {
    /// Whether a file of rows is shorter than a base needs, or nothing of the base can be read.
    func mayLackRows(of base: LogBase) -> Bool {
        base.damage != nil
            || base.view.spans.contains { span in
                rowBytes(of: span.first) < SegmentPath.rowPosition(span.last + 1, first: span.first)
            }
    }

    /// Writes the files of rows again that are missing or cut short, and returns their paths.
    ///
    /// Nothing is written unless all batches are whole and lead to the offset where the base ends.
    ///
    /// - Parameter read: is told of the bytes of each batch, since all of them are read.
    /// - Throws: only if the disk fails. A lack of room is no failure, but sets `lacksRoom`.
    func restoreRows(
        upTo end: Offset,
        _ cluster: ClusterID,
        lacksRoom: inout Bool,
        read: (_ bytes: Int, _ total: UInt64) -> Void
    ) throws(RaftLogError) -> [String] {
        guard try files.has(.directory, at: directory) else { return [] }
        let names = try readingGroup { () throws(DiskError) in try files.list(directory) }
        let firsts = names.filter { $0.hasSuffix(".log") }.compactMap(SegmentPath.first).sorted()
        let total = try firsts.map(logBytes).reduce(0, +)
        let reader = reader(LogBase(former: 0, of: identity, at: directory).view)
        var before = LogBase.origin(identity, 0)
        var made: [(first: LogIndex, bytes: [UInt8])] = []
        for first in firsts {
            guard first == before.index + 1 else { return [] }
            let header = SegmentHeader(cluster: cluster, identity: identity, before: before)
            var bytes = header.encoded(SegmentHeader.rowsMagic)
            let span = try span(after: before, through: first)
            var position: UInt64 = 0
            while position < span.bytes {
                guard let row = reader.rowInBase(at: position, after: before, below: end, in: span)
                else { return [] }
                bytes += row.encoded(group: identity.group)
                (before, position) = (LogPoint(after: row), row.logEnd)
                read(row.length, total)
            }
            if rowBytes(of: first) < UInt64(bytes.count) { made.append((first, bytes)) }
        }
        guard before.nextOffset == end else { return [] }
        let written = try write(made)
        lacksRoom = written.count < made.count
        return written
    }

    /// Writes files of rows as far as there is room, and returns their paths.
    private func write(_ made: [(first: LogIndex, bytes: [UInt8])]) throws(RaftLogError) -> [String]
    {
        var paths: [String] = []
        do throws(DiskError) {
            for (first, bytes) in made {
                let path = SegmentPath.of(directory, first, "entries")
                let name = String(path.dropFirst(directory.count + 1))
                try files.replace(name, in: directory, with: bytes)
                paths.append(path)
            }
        } catch {
            guard error.isOutOfRoom else { throw .disk(error) }
        }
        return paths
    }

    /// The size of a segment's file of rows; 0 if it is missing.
    private func rowBytes(of first: LogIndex) -> UInt64 {
        (try? files.open(SegmentPath.of(directory, first, "entries"), .read).size()) ?? 0
    }
}

extension Recovery {
    /// Gives a store the base with which its log begins, and writes missing rows again.
    func loadBase(of folded: FoldedGroup, into store: GroupStore) throws(RaftLogError) {
        let (start, identity) = (folded.state.start, folded.state.identity)
        var base = try LogBase.load(before: start, identity, in: store.directory, files)
        let parts = BaseParts(directory: base.directory, identity: identity, files: files)
        // Even if there are other replicas: they may lack their rows, too.
        if parts.mayLackRows(of: base) {
            var lacksRoom = false
            store.restoredFiles = try parts.restoreRows(
                upTo: start.nextOffset,
                directory.cluster ?? ClusterID(.zero),
                lacksRoom: &lacksRoom,
                read: RecoveryProgress(say: progress.note).readBase
            )
            base = try LogBase.load(before: start, identity, in: store.directory, files)
            if lacksRoom { base = base.lackingRoomForRows() }
        }
        store.recovered(base)
    }
}
