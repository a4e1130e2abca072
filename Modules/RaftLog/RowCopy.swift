import Disk
import Model
import Raft

/// A copy of an entry's row; it stands in the side file, just before the entry's payload.
///
/// A batch tells its own term and offsets, but no other payload says to which entry it belongs.
/// Without the copy, one damaged block of rows would cost all entries of that block.
/// - Shape: the entry's index 8, little endian, and its row 64. Releases before 0.10.49 write no
///   copies. They are not disturbed by them, since they read only where the rows point.
enum RowCopy {
    static let bytes = 8 + EntryRow.diskBytes
    /// Where the payload's position stands in a copy.
    private static let positionField = 8 + 24

    /// Makes the copy of a row, after setting the row's position to just behind that copy.
    ///
    /// - Parameter position: where the copy will begin in the side file.
    static func make(of row: inout EntryRow, at position: UInt64, group: RaftGroupID) -> [UInt8] {
        row.position = position + UInt64(bytes)
        var writer = ByteWriter()
        writer.put(row.index.rawValue)
        writer.put(raw: row.encoded(group: group))
        return writer.bytes
    }

    /// The first copy among so many bytes of a side file; nil if there is none, or the read fails.
    static func first(
        in file: any OpenFile,
        from start: UInt64,
        count: Int,
        group: RaftGroupID
    ) -> EntryRow? {
        guard let read = try? file.read(count, at: start), read.count >= bytes else { return nil }
        return read.withUnsafeBytes { read in
            func word(_ place: Int) -> UInt64 {
                UInt64(littleEndian: read.loadUnaligned(fromByteOffset: place, as: UInt64.self))
            }
            for place in 0...read.count - bytes {
                guard word(place + positionField) == start + UInt64(place + bytes) else { continue }
                let stored = UnsafeRawBufferPointer(rebasing: read[(place + 8)...])
                let row = EntryRow(verifying: stored, group: group, index: LogIndex(word(place)))
                if let row, row.flags.contains(.side) { return row }
            }
            return nil
        }
    }
}

extension SegmentReader {
    /// How far the next copy of a row is looked for, if it is not where the last payload ends.
    private static let copySearchBytesMax = 4 << 20

    /// The copies of a gap's rows by their index, the newest last.
    ///
    /// An entry may have several: a repair, or a start after a crash, writes its payload again.
    func rowCopies(of gap: RowGap, in span: GroupView.Span) -> [LogIndex: [EntryRow]] {
        guard let file = try? source(span, "side").open(), let size = try? file.size() else {
            return [:]
        }
        let group = view.identity.group
        var copies: [LogIndex: [EntryRow]] = [:]
        // A payload that a crash has cut short ends earlier than its row says.
        var payload = (start: UInt64(SegmentHeader.bytes), end: UInt64(SegmentHeader.bytes))
        while payload.end != size,
            let row = RowCopy.first(in: file, from: payload.end, count: RowCopy.bytes, group: group)
                ?? RowCopy.first(
                    in: file,
                    from: payload.start,
                    count: Self.copySearchBytesMax,
                    group: group
                )
        {
            if row.index >= gap.first, row.index <= gap.last {
                copies[row.index, default: []].append(row)
            }
            payload = (row.position, row.position + UInt64(row.length))
        }
        return copies
    }
}
