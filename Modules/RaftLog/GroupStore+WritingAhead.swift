import Disk
import Model
import Raft
import Synchronization

// Large batches that stand in their segment before the write-ahead log tells of them.
extension GroupStore {
    /// Writes entries behind everything that the group has in segments, without rows.
    ///
    /// They belong to the log once they come back by ``take(_:before:)``. Nothing may wait for
    /// segments, and nothing but more of this may come in between.
    ///
    /// - Parameter former: what was written so before, for the same frame.
    /// - Returns: the file, which is to be synced, and where the batches end now; nil if there is
    ///   no room for them.
    func writeAhead(
        _ entries: inout ArraySlice<LoggedEntry>,
        after former: WrittenAhead?,
        _ writer: SegmentWriter
    ) throws(DiskError) -> WrittenAhead? {
        guard let first = entries.first, let last = entries.last else { return nil }
        do throws(DiskError) {
            let segment =
                if let former { former.segment } else {
                    try segment(for: first, after: written, writer)
                }
            if former == nil, segment.logBytes == 0 {
                let path = SegmentPath.of(directory, segment.first, "log")
                let isNew = try writer.context.files.kind(of: path) == nil
                if isNew { try writer.reused.give(to: path) }
            }
            prepare(writer, after: written)
            let start = former?.end ?? segment.logBytes
            let (file, end) = try segment.writeAhead(&entries, at: start, writer.context)
            return WrittenAhead(
                store: self,
                segment: segment,
                file: file,
                end: end,
                last: last.row.index,
                isEnded: last.row.flags.contains(.endsSegment)
            )
        } catch {
            // The write-ahead log takes them, and what waits for a segment deals with it later.
            if error.isOutOfRoom { return nil }
            guard let last = segments.last, last.isLogUnreadable(after: error) else { throw error }
            // A file that was used before may have bad blocks anywhere.
            if former == nil, last.isEmpty { try last.emptyLog() }
            return nil
        }
    }

    /// An entry that is to be written to another segment than the one that holds its batch.
    ///
    /// - Throws: if the disk refuses to read the batch of an only copy. That may pass, and after a
    ///   failure no checkpoint cuts the batch off: the next start finds it where it is.
    func moved(_ entry: LoggedEntry, _ writer: SegmentWriter) throws(DiskError) -> LoggedEntry {
        guard let place = entry.place else { return entry }
        var moved = entry
        moved.place = nil
        let path = SegmentPath.of(directory, place.first, "log")
        let (files, row) = (writer.context.files, entry.row)
        var bytes = try files.readIfThere(path, row.length, at: row.position)
        // One failure may be chance, and the next checkpoint cuts off the old place.
        if Checksum.crc(bytes) != row.payloadCRC {
            try? files.open(path, .read).forgetCached(row.length, at: row.position)
            do throws(DiskError) {
                bytes = try files.open(path, .read).read(row.length, at: row.position)
            } catch {
                let mayGiveUp = writer.isStarting || !isOnlyCopy.load(ordering: .relaxed)
                guard error.isMissing || (error.isUnreadable && mayGiveUp) else { throw error }
                bytes = []
            }
        }
        // Then this batch is damaged, and nothing else.
        bytes += [UInt8](repeating: 0, count: entry.row.length - bytes.count)
        if Checksum.crc(bytes) != row.payloadCRC {
            moved.row.flags.insert(.damaged)
            writer.givenUp.add(row.index, of: identity.group)
        }
        moved.payload = Payload(bytes)
        return moved
    }

    /// The segment that goes on, and where its batches end; nil if the next entry begins one.
    var openEnd: (first: LogIndex, bytes: UInt64)? {
        guard let last = growing, !last.isLost, last.last == written.index else { return nil }
        return (last.first, last.logBytes)
    }
}

/// Batches that stand in a segment and are not durable yet.
struct WrittenAhead {
    let store: GroupStore
    let segment: Segment
    let file: any OpenFile
    /// Where they end in the file.
    let end: UInt64
    /// The last entry.
    let last: LogIndex
    /// Whether the segment ends with it.
    let isEnded: Bool
}
