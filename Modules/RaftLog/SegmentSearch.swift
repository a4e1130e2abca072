import Disk
import Model
import NIOCore
import Raft

/// Looks in a group's segments for entries that the write-ahead log has lost.
///
/// Segments are not believed beyond a checkpoint, since nothing says that they are durable. But if
/// the checksums of row and payload and the running hash are all right, it is the lost entry, and
/// it is written again.
///
/// - Thread: the one that recovers the directory, before anything is written to the segments.
struct SegmentSearch {
    /// The folder in a group's directory in which a start keeps a copy of what it has found.
    ///
    /// By this ending it is removed when a start is complete.
    static let copiesName = "found.tmp"

    private let group: RaftGroupID
    private let files: any FileStore
    /// All segments that lie there, newest first, and then the copies of an unfinished start.
    private var segments: [(directory: String, first: LogIndex)] = []

    init(
        _ directory: String,
        _ group: RaftGroupID,
        _ files: any FileStore
    ) throws(RaftLogError) {
        self.group = group
        self.files = files
        for path in [directory, "\(directory)/\(Self.copiesName)"] {
            guard try files.has(.directory, at: path) else { return }
            let names = try reading { () throws(DiskError) in try files.list(path) }
            let firsts = names.filter { $0.hasSuffix(".entries") }.compactMap(SegmentPath.first)
            segments += firsts.sorted(by: >).map { (path, $0) }
        }
    }

    /// Finds what is missing of a group's entries.
    ///
    /// - Parameter start: the place before the first of them.
    func complete(_ entries: inout [WALEntry], after start: LogPoint) {
        var before = start
        var place = 0
        while place < entries.count {
            let row = entries[place].row
            if row.flags.contains(.lost) {
                let end = entries[place...].firstIndex { !$0.row.flags.contains(.lost) }
                let range = place..<(end ?? entries.count)
                if let run = run(after: before, entries, range) {
                    entries.replaceSubrange(range, with: run)
                }
                place = range.upperBound
                before = LogPoint(after: entries[place - 1].row)
                continue
            }
            if entries[place].isDamaged {
                let known = { (found: EntryRow) in
                    found.payloadCRC == row.payloadCRC && found.chain == row.chain
                }
                entries[place].found = entry(at: row.index, where: known)?.payload
            }
            before = LogPoint(after: row)
            place += 1
        }
    }

    /// Finds all entries of a range of lost ones; nil unless they connect to what follows them.
    private func run(
        after start: LogPoint,
        _ entries: [WALEntry],
        _ range: Range<Int>
    ) -> [WALEntry]? {
        if range.upperBound < entries.count {
            return run(after: start, to: entries[range.upperBound].row)
        }
        let last = entries[range.upperBound - 1].row
        guard let (found, end) = run(after: start, count: range.count) else { return nil }
        return end == LogPoint(after: last) ? found : nil
    }

    /// Finds all entries between a place and a later entry; nil unless they connect the two.
    func run(after start: LogPoint, to next: EntryRow) -> [WALEntry]? {
        guard next.index > start.index else { return nil }
        let count = Int(next.index.rawValue - start.index.rawValue) - 1
        guard let (found, end) = run(after: start, count: count) else { return nil }
        return end.isFollowed(by: next) ? found : nil
    }

    private func run(after start: LogPoint, count: Int) -> ([WALEntry], LogPoint)? {
        var found: [WALEntry] = []
        var before = start
        for _ in 0..<count {
            let next = entry(at: before.index + 1) { before.isFollowed(by: $0) }
            guard let next else { return nil }
            var entry = WALEntry(row: next.row, file: 0, position: 0)
            entry.found = next.payload
            found.append(entry)
            before = LogPoint(after: next.row)
        }
        return (found, before)
    }

    /// The newest whole entry at an index that is the right one.
    private func entry(at index: LogIndex, where isRight: (EntryRow) -> Bool) -> LoggedEntry? {
        for (directory, first) in segments where first <= index {
            guard var row = row(at: index, first, directory), isRight(row) else { continue }
            guard row.length > 0 else { return LoggedEntry(row: row, payload: .empty) }
            let ending = row.flags.contains(.side) ? "side" : "log"
            let path = SegmentPath.of(directory, first, ending)
            guard let bytes = read(path, row.length, at: row.position),
                Checksum.crc(bytes) == row.payloadCRC,
                let payload = try? SegmentReader.payload(of: row, ByteBuffer(bytes: bytes), path)
            else { continue }
            row.flags.remove(.damaged)
            return LoggedEntry(row: row, payload: payload)
        }
        return nil
    }

    /// An entry's row in the segment that begins at `first`; nil if it is damaged or lost.
    func row(at index: LogIndex, _ first: LogIndex, _ directory: String) -> EntryRow? {
        let position = SegmentPath.rowPosition(index, first: first)
        let path = SegmentPath.of(directory, first, "entries")
        guard let bytes = read(path, EntryRow.diskBytes, at: position) else { return nil }
        let row = bytes.withUnsafeBytes { EntryRow(verifying: $0, group: group, index: index) }
        return row.flatMap { $0.flags.contains(.lost) ? nil : $0 }
    }

    private func read(_ path: String, _ count: Int, at position: UInt64) -> [UInt8]? {
        guard let bytes = try? files.open(path, .read).read(count, at: position) else { return nil }
        return bytes.count == count ? bytes : nil
    }
}

extension LogPoint {
    /// Whether an entry's row goes on exactly here.
    ///
    /// - Parameter isCleaned: whether offsets may be passed over, as in a ``LogBase``.
    func isFollowed(by row: EntryRow, isCleaned: Bool = false) -> Bool {
        row.index == index + 1 && row.term >= term
            && (row.baseOffset == nextOffset || (isCleaned && row.baseOffset > nextOffset))
            && row.chain
                == Chain.next(
                    after: chain,
                    term: row.term,
                    index: row.index,
                    type: row.typeCode,
                    payloadCRC: row.payloadCRC
                )
    }
}
