import Disk
public import Model
import NIOCore

extension LogDirectory {
    /// Calls `body` with every entry of `from ... to`, read from disk; blocks.
    ///
    /// - Thread: meant for the start, before the loops run; everything recovered is in segments.
    /// - Parameters:
    ///   - headersOnly: batches are cut to their first 61 bytes, and the rest is read only where
    ///     these are in doubt. Control batches are always whole.
    ///   - isOnlyCopy: whether a read that the disk refuses ends the start with `readRefused`.
    ///   - passes: whether to go on behind an entry that is damaged; by default `entryDamaged` is
    ///     thrown.
    ///   - marked: learns of entries of which only the header is needed, and right, while the rest
    ///     was found to be damaged at some time.
    public func scan(
        _ group: RaftGroupID,
        from: LogIndex,
        to: LogIndex,
        headersOnly: Bool,
        isOnlyCopy: Bool = false,
        passes: (EntryRow, DamagedEntry) -> Bool = { _, _ in false },
        marked: (DamagedEntry) -> Void = { _ in },
        body: (EntryRow, [UInt8]) -> Void
    ) throws(RaftLogError) {
        guard let store = writer.store(of: group) else { throw .unknownGroup(group) }
        let reader = segmentsAtStart(store)
        func scan(_ reader: SegmentReader) throws(RaftLogError) {
            try reader.scan(
                from: from,
                through: to,
                headersOnly: headersOnly,
                passes: { (refusedReads.areAccepted || !$1.mayBeWhole) && passes($0, $1) },
                marked: marked,
                body
            )
        }
        // Another copy waits for a repair. An only copy would go on without these entries for ever.
        guard isOnlyCopy else { return try scan(reader) }
        try refusedReads.watch(writer.files) { files throws(RaftLogError) in
            try scan(reader.through(files))
        }
    }

    /// What stands on disk in the place of a damaged command, not verified; blocks.
    ///
    /// Zeros stand for what cannot be read. The answer is nil for any other entry.
    /// - Thread: as for a scan, which may be under way.
    public func remains(of row: EntryRow, in group: RaftGroupID) -> [UInt8]? {
        guard let store = writer.store(of: group) else { return nil }
        return segmentsAtStart(store).remains(of: row)
    }

    /// Reads what is left of one damaged entry while its group runs; nil if its row is lost, too.
    ///
    /// - Parameter completion: called on the reader's thread.
    public func readRemains(
        _ group: RaftGroupID,
        at index: LogIndex,
        completion: @escaping @Sendable (Result<EntryRemains?, RaftLogError>) -> Void
    ) {
        let isEnough = { @Sendable (view: GroupView) in view.written.index >= index }
        let body = { @Sendable (reader: SegmentReader) throws(RaftLogError) -> EntryRemains? in
            if let entry = reader.view.unwritten(at: index) {
                return entry.row.flags.contains(.lost) ? nil : EntryRemains(row: entry.row)
            }
            let row: EntryRow = try reader.row(at: index)
            guard !row.flags.contains(.lost) else { return nil }
            return EntryRemains(row: row, bytes: reader.remains(of: row))
        }
        read(group, until: isEnough, body, completion: completion)
    }
}

/// What is left of an entry whose payload is damaged.
public struct EntryRemains: Sendable {
    /// Its row, which is whole.
    public let row: EntryRow
    /// The bytes of a command, any of which may be wrong; nil for any other entry.
    public let bytes: [UInt8]?

    init(row: EntryRow, bytes: [UInt8]? = nil) {
        self.row = row
        self.bytes = bytes
    }
}

extension SegmentReader {
    fileprivate func remains(of row: EntryRow) -> [UInt8]? {
        guard row.isCommand, !row.flags.contains(.lost), let span = view.span(holding: row.index)
        else { return nil }
        var buffer = ByteBufferAllocator().buffer(capacity: row.length)
        try? read(source(span, "side"), row.length, at: row.position, into: &buffer)
        let bytes: [UInt8] = buffer.withUnsafeReadableBytes { Array($0) }
        return bytes + [UInt8](repeating: 0, count: row.length - bytes.count)
    }
}
