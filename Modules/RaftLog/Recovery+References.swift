import Disk
import Model
import NIOCore
import Raft

// Batches that the write-ahead log only refers to, since they stand in segments.
extension Recovery {
    /// Marks batches as damaged whose segment has lost them.
    ///
    /// They were durable when they were referred to: so only their files' sizes are looked at.
    func checkReferences(
        _ entries: inout [WALEntry],
        in directory: String
    ) throws(RaftLogError) {
        var sizes: [LogIndex: UInt64] = [:]
        for place in entries.indices {
            guard let segment = entries[place].segment else { continue }
            if sizes[segment] == nil {
                let path = SegmentPath.of(directory, segment, "log")
                let (files, isThere) = (files, try files.has(.file, at: path))
                sizes[segment] = try reading { () throws(DiskError) in
                    isThere ? try files.open(path, .read).size() : 0
                }
            }
            let end = entries[place].position + UInt64(entries[place].row.length)
            if end > sizes[segment] ?? 0 { entries[place].isDamaged = true }
        }
    }

    /// An entry's payload, to be written to a segment.
    ///
    /// A damaged one is given as it is; its row will say so to later readers.
    func payload(
        of entry: inout WALEntry,
        _ wal: [WALScanner.File],
        in directory: String
    ) throws(RaftLogError) -> Payload {
        do throws(RaftLogError) {
            return try Self.payload(of: entry, wal, in: directory, files)
        } catch {
            // The content of batches in segments is verified here for the first time.
            guard entry.segment != nil, !entry.isDamaged, case .damaged = error else { throw error }
            entry.isDamaged = true
            return try Self.payload(of: entry, wal, in: directory, files)
        }
    }

    /// An entry's payload; it was verified when its frame was read.
    ///
    /// - Parameter directory: the group's.
    static func payload(
        of entry: WALEntry,
        _ wal: [WALScanner.File],
        in directory: String,
        _ files: any FileStore
    ) throws(RaftLogError) -> Payload {
        if let found = entry.found { return found }
        guard entry.row.length > 0 else { return .empty }
        var (bytes, path) = try Self.bytes(of: entry, wal, in: directory, files)
        if entry.isDamaged {
            return Payload(bytes + [UInt8](repeating: 0, count: entry.row.length - bytes.count))
        }
        if Checksum.crc(bytes) != entry.row.payloadCRC {
            // Nothing is given up before the disk itself was asked once more.
            try? files.open(path, .read).forgetCached(entry.row.length, at: entry.position)
            (bytes, path) = try Self.bytes(of: entry, wal, in: directory, files)
            guard Checksum.crc(bytes) == entry.row.payloadCRC else {
                throw .damaged(path: path, reason: "entry \(entry.row.index) changed while read")
            }
        }
        return try SegmentReader.payload(of: entry.row, ByteBuffer(bytes: bytes), path)
    }

    private static func bytes(
        of entry: WALEntry,
        _ wal: [WALScanner.File],
        in directory: String,
        _ files: any FileStore
    ) throws(RaftLogError) -> (bytes: [UInt8], path: String) {
        guard let segment = entry.segment else {
            var source = wal[entry.file]
            let bytes = try source.read(entry.row.length, at: entry.position) ?? []
            return (bytes, source.file.path)
        }
        let path = SegmentPath.of(directory, segment, "log")
        let bytes = try reading { () throws(DiskError) in
            try files.readIfThere(path, entry.row.length, at: entry.position)
        }
        return (bytes, path)
    }
}

extension FileStore {
    /// Reads bytes of a file; none if it is missing or cannot be read there.
    func readIfThere(
        _ path: String,
        _ count: Int,
        at position: UInt64
    ) throws(DiskError) -> [UInt8] {
        do throws(DiskError) { return try open(path, .read).read(count, at: position) } catch {
            guard error.isUnreadable || error.isMissing else { throw error }
            return []
        }
    }
}
