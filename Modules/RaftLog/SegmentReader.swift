import Disk
import Model
import NIOCore
import Raft
import RecordBatch

/// Reads a group's entries from its segments and verifies every byte that it hands out.
///
/// - Thread: any; the calls block on the disk.
struct SegmentReader {
    var view: GroupView
    let files: FileCache
    /// Is told of each read of whole batches, so that it can read ahead; nil if nobody does.
    var sequentialReads: SequentialReads?
    /// Whether a missing file counts as damage.
    ///
    /// If not, it may have been removed since the view was taken.
    var takesMissingForDamage = false
    /// Is told of each use of a file: a job of many reads takes long on a disk that is only slow.
    var thread: (any DiskExecutor)?
    /// Whether a costly gap that was found to be lost is not searched again.
    ///
    /// Only for reads that are repeated often. Whatever drops records from a file looks again.
    var remembersLostGaps = false

    /// How many rows are read at once.
    static let rowsAtOnce = 512

    /// One file of a segment.
    struct Source {
        var path: String
        var key: FileCache.Key
        var files: FileCache
        var thread: (any DiskExecutor)?

        func open() throws(DiskError) -> any OpenFile {
            thread?.noteProgress()
            return try files.file(path, key)
        }
    }

    func source(_ span: GroupView.Span, _ ending: String) -> Source {
        Source(
            path: SegmentPath.of(view.directory, span.first, ending),
            key: FileCache.Key(segment: span.id, ending: ending),
            files: files,
            thread: thread
        )
    }

    func damaged(_ path: String, _ reason: String) -> RaftLogError {
        .damaged(path: path, reason: reason)
    }

    /// The row of one entry.
    func row(at index: LogIndex) throws(RaftLogError) -> EntryRow {
        guard let span = view.span(holding: index) else {
            throw index <= view.start.index ? .compacted : .outOfRange
        }
        return try rows(from: index, count: 1, in: span)[0]
    }

    /// The payload of an entry, verified.
    ///
    /// - Throws: `entryDamaged` when only this entry cannot be read.
    func payload(
        of row: EntryRow,
        in span: GroupView.Span
    ) throws(RaftLogError) -> Payload {
        let source = source(span, row.flags.contains(.side) ? "side" : "log")
        func damaged(_ reason: String) -> RaftLogError {
            .entryDamaged(DamagedEntry(row, path: source.path, reason: reason))
        }
        guard !row.flags.contains(.lost) else { throw lost(row, in: span) }
        guard row.length > 0 else { return .empty }
        var buffer = ByteBufferAllocator().buffer(capacity: Int(row.length))
        for _ in 1...2 {
            buffer.clear()
            do throws(RaftLogError) {
                try read(source, row.length, at: row.position, into: &buffer)
            } catch { throw concerning(row, source, error) }
            let crc = buffer.withUnsafeReadableBytes { Checksum.crc($0) }
            if crc == row.payloadCRC { return try Self.payload(of: row, buffer, source.path) }
            try? source.open().forgetCached(row.length, at: row.position)
        }
        throw damaged("its payload's checksum is wrong")
    }

    /// The payload of an entry that has no row in a segment yet.
    func payload(of entry: LoggedEntry) throws(RaftLogError) -> Payload {
        guard let place = entry.place, place.isWritten else { return entry.payload }
        let row = entry.row
        let span = GroupView.Span(first: place.first, last: row.index, firstOffset: row.baseOffset)
        return try payload(of: row, in: span)
    }

    static func payload(
        of row: EntryRow,
        _ buffer: ByteBuffer,
        _ path: String
    ) throws(RaftLogError) -> Payload {
        if row.flags.contains(.side) { return Payload(Array(buffer.readableBytesView)) }
        guard let batch = BatchPayload(batch: buffer) else {
            throw .damaged(path: path, reason: "entry \(row.index) is no record batch")
        }
        return Payload(batch)
    }

    /// Turns an error of reading a payload into damage of this entry alone, as long as its file is
    /// there.
    private func concerning(
        _ row: EntryRow,
        _ source: Source,
        _ error: RaftLogError
    ) -> RaftLogError {
        if case .disk(let failure) = error, failure.isUnreadable {
            let entry = DamagedEntry(row, path: source.path, reason: "\(failure)", mayBeWhole: true)
            return .entryDamaged(entry)
        }
        guard case .damaged(let path, let reason) = error,
            takesMissingForDamage || (try? files.store.kind(of: path)) != nil
        else {
            return error
        }
        return .entryDamaged(DamagedEntry(row, path: source.path, reason: reason))
    }

    func read(
        _ source: Source,
        _ count: Int,
        at position: UInt64,
        into buffer: inout ByteBuffer
    ) throws(RaftLogError) {
        var failure: DiskError?
        var filled = 0
        buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: count) { target in
            do throws(DiskError) {
                let part = UnsafeMutableRawBufferPointer(rebasing: target[..<count])
                filled = try source.open().read(into: part, at: position)
            } catch { failure = error }
            return filled
        }
        if let failure { try reading { () throws(DiskError) in throw failure } }
        guard filled == count else { throw damaged(source.path, "ends early") }
    }

    /// Entries from `from` on, below `to`, as many as fit into `maxBytes`, at least one.
    func entries(
        from: LogIndex,
        to: LogIndex,
        maxBytes: Int
    ) throws(RaftLogError) -> [Entry] {
        var entries: [Entry] = []
        var bytes = 0
        var index = from
        while index < to {
            guard let span = view.span(holding: index) else {
                if !entries.isEmpty { return entries }
                throw index <= view.start.index ? .compacted : .outOfRange
            }
            let count = min(Self.rowsAtOnce, Int(clamping: to - index))
            for row in try rows(from: index, count: count, in: span) {
                bytes += Int(row.length) + Entry.overheadBytes
                if bytes > maxBytes, !entries.isEmpty { return entries }
                let payload: Payload
                do throws(RaftLogError) { payload = try self.payload(of: row, in: span) } catch {
                    // The entries before it are whole, and are given.
                    if case .entryDamaged = error, !entries.isEmpty { return entries }
                    throw error
                }
                entries.append(
                    Entry(term: row.term, index: row.index, type: row.type, payload: payload)
                )
                index = row.index + 1
            }
        }
        return entries
    }

    /// The first entry whose records end after `offset`.
    ///
    /// - Throws: `entryDamaged` if its row is lost.
    func row(holding offset: Offset) throws(RaftLogError) -> (EntryRow, GroupView.Span) {
        guard let span = view.span(holding: offset) else { throw .outOfRange }
        func known(_ index: LogIndex) throws(RaftLogError) -> EntryRow {
            let row = try rows(from: index, count: 1, in: span)[0]
            guard !row.flags.contains(.lost) else { throw lost(row, in: span) }
            return row
        }
        var row = try known(index(endingAfter: offset, in: span))
        // Rows that could not be read for a moment may have misled the search.
        while row.nextOffset <= offset {
            guard row.index < span.last else { throw .outOfRange }
            row = try known(row.index + 1)
        }
        while row.baseOffset > offset, row.index > span.first {
            let before = try known(row.index - 1)
            guard before.nextOffset > offset else { break }
            row = before
        }
        return (row, span)
    }

    /// The first entry of a segment whose records end after `offset`; the last one if none does.
    ///
    /// - Parameter isFinal: whether nobody checks the answer; then a refused row is an error.
    func index(
        endingAfter offset: Offset,
        in span: GroupView.Span,
        isFinal: Bool = false
    ) throws(RaftLogError) -> LogIndex {
        // Offsets grow from row to row: a binary search finds the first row that ends after it.
        var (low, high) = (span.first, span.last)
        while low < high {
            let middle = low + (high - low) / 2
            let row = try rows(from: middle, count: 1, in: span)
            let isBefore = row[0].nextOffset <= offset
            if isFinal, isBefore, row[0].flags.contains(.lost), !staysLost(row[0], in: span) {
                // A lost row may really end later, but not behind its gap.
                let error = lost(row[0], in: span)
                guard case .entryDamaged(let gap) = error, gap.baseOffset < gap.nextOffset,
                    gap.nextOffset <= offset
                else { throw error }
            }
            if isBefore { low = middle + 1 } else { high = middle }
        }
        return low
    }

    /// Reads whole batches from one segment: from the one that holds `from` on, all of them before
    /// `below`.
    ///
    /// Together they have at most `maxBytes`, but the first one is always given. The result ends
    /// before a damaged batch.
    ///
    /// - Throws: `entryDamaged` when the first one is damaged.
    func batches(
        from: Offset,
        below: Offset,
        maxBytes: Int
    ) throws(RaftLogError) -> ByteBuffer {
        guard from < below else { return ByteBuffer() }
        let (first, span) = try row(holding: from)
        var chosen: [EntryRow] = []
        var index = first.index
        search: while index <= span.last {
            for row in try rows(from: index, count: Self.rowsAtOnce, in: span) {
                index = row.index + 1
                // Even if it reaches beyond `below`: no bytes would mean that there are no records.
                if chosen.isEmpty, row.flags.contains(.lost) { throw lost(row, in: span) }
                guard row.isBatch else { continue }
                // A lost row has the position of its gap, which may begin before the first batch.
                guard !row.flags.contains(.lost), row.nextOffset <= below,
                    chosen.isEmpty || row.logEnd <= first.position + UInt64(maxBytes)
                else { break search }
                chosen.append(row)
            }
        }
        guard let next = chosen.first, let last = chosen.last else { return ByteBuffer() }
        let source = source(span, "log")
        let count = Int(last.logEnd - next.position)
        var buffer = ByteBufferAllocator().buffer(capacity: count)
        do throws(RaftLogError) {
            try read(source, count, at: next.position, into: &buffer)
        } catch {
            // One of them cannot be read. Reading the first one alone shows whether it is this one.
            if chosen.count > 1 { return try batches(from: from, below: below, maxBytes: 1) }
            throw concerning(next, source, error)
        }
        let whole = Self.wholeBytes(of: buffer, chosen)
        if whole == 0 {
            try? source.open().forgetCached(next.length, at: next.position)
            let reason = "its payload's checksum is wrong"
            throw .entryDamaged(DamagedEntry(next, path: source.path, reason: reason))
        }
        buffer.moveWriterIndex(to: buffer.readerIndex + whole)
        if let file = try? source.open() {
            sequentialReads?.note(
                from: from,
                to: last.nextOffset,
                count,
                of: file,
                upTo: last.logEnd,
                before: span.bytes
            )
        }
        return buffer
    }

    /// How many bytes from the beginning on are batches that verify.
    static func wholeBytes(of buffer: ByteBuffer, _ rows: [EntryRow]) -> Int {
        buffer.withUnsafeReadableBytes { bytes in
            var end = 0
            for row in rows {
                let start = Int(row.position - rows[0].position)
                // Rows in between were lost for a moment: nothing verifies their batches.
                guard start == end else { return end }
                let part = UnsafeRawBufferPointer(rebasing: bytes[start..<start + Int(row.length)])
                guard Checksum.crc(part) == row.payloadCRC else { return end }
                end = start + Int(row.length)
            }
            return end
        }
    }

    /// Calls `body` with each entry of `from ... to` in order.
    ///
    /// - Parameters:
    ///   - headersOnly: of a batch, give only the header (61 bytes). The rest is read and verified
    ///     only if ``ExpectedHeaders`` cannot tell that the header is right. A control batch is
    ///     always given whole: what it says stands in its record.
    ///   - passes: whether to go on behind an entry that is damaged; if not, its error is thrown.
    ///   - marked: is called for entries whose header is right, but whose row says that the rest is
    ///     damaged.
    func scan(
        from: LogIndex,
        through to: LogIndex,
        headersOnly: Bool,
        passes: (EntryRow, DamagedEntry) -> Bool,
        marked: (DamagedEntry) -> Void,
        _ body: (EntryRow, [UInt8]) -> Void
    ) throws(RaftLogError) {
        var index = from
        var expected = ExpectedHeaders()
        // A note may name the checksum of the next batch, and nothing else repeats that.
        var followsCommand = false
        var passed: DamagedEntry?
        func give(_ row: EntryRow, _ bytes: [UInt8]) {
            followsCommand = row.isCommand
            guard headersOnly, row.isBatch, let header = RecordBatchHeader(bytes) else {
                return body(row, bytes)
            }
            expected.advance(past: header)
            let isControl = header.attributes.contains(.control)
            body(row, isControl ? bytes : Array(bytes.prefix(BatchPayload.bytesMin)))
        }
        while index <= to {
            if let entry = view.unwritten(at: index) {
                give(entry.row, try payload(of: entry).copyBytes())
                index = index + 1
                continue
            }
            guard let span = view.span(holding: index) else {
                throw index <= view.start.index ? .compacted : .outOfRange
            }
            let count = min(Self.rowsAtOnce, Int(clamping: to - index + 1))
            let rows = try rows(from: index, count: count, in: span)
            var window = ReadWindow(source: source(span, "log"))
            for row in rows {
                do throws(RaftLogError) {
                    if row.flags.contains(.lost) { throw lost(row, in: span, after: passed) }
                    let mayBeEnough = row.isBatch && headersOnly && !followsCommand
                    let head = mayBeEnough ? try header(of: row, &window) : []
                    guard let header = RecordBatchHeader(head), expected.contains(header) else {
                        give(row, try payload(of: row, in: span).copyBytes())
                        continue
                    }
                    if row.flags.contains(.damaged) {
                        marked(try damagedBehindHeader(row, in: span))
                    }
                    give(row, head)
                } catch {
                    guard case .entryDamaged(let entry) = error, passes(row, entry) else {
                        throw error
                    }
                    passed = entry
                }
            }
            index += UInt64(rows.count)
        }
    }

    /// The error for a lost row: that of an earlier row, if they are of one gap.
    ///
    /// To find it anew, all batches of the gap are read several times.
    private func lost(
        _ row: EntryRow,
        in span: GroupView.Span,
        after known: DamagedEntry?
    ) -> RaftLogError {
        guard let known, row.index <= known.last, known.mayBeWhole || isLostForEver(row, in: span)
        else { return lost(row, in: span) }
        return .entryDamaged(known)
    }

    /// The damage of an entry whose row says that its payload is wrong, but whose header agrees
    /// with that row.
    ///
    /// - Throws: `entryDamaged` if the row was made of this very header: then nothing tells whether
    ///   the header is right.
    private func damagedBehindHeader(
        _ row: EntryRow,
        in span: GroupView.Span
    ) throws(RaftLogError) -> DamagedEntry {
        let path = source(span, "log").path
        guard try stored(from: row.index, count: 1, in: span)[0] != nil else {
            let reason = "its payload is wrong, and its row cannot be read"
            let mayBeWhole = !isLostForEver(row, in: span)
            let entry = DamagedEntry(row, path: path, reason: reason, mayBeWhole: mayBeWhole)
            throw .entryDamaged(entry)
        }
        let reason = "its payload was found to be wrong before"
        return DamagedEntry(row, path: path, reason: reason)
    }

    /// The header of an entry's batch, compared with its row.
    private func header(
        of row: EntryRow,
        _ window: inout ReadWindow
    ) throws(RaftLogError) -> [UInt8] {
        let count = BatchPayload.bytesMin
        var bytes: [UInt8]?
        if row.length < ReadWindow.bytesMax / 16 {
            // If this fails, the header itself may still be readable: it is read alone below.
            bytes = try? window.read(count, at: row.position, ahead: true)
        }
        let source = window.source
        if bytes == nil {
            do throws(RaftLogError) {
                bytes = try window.read(count, at: row.position, ahead: false)
            } catch { throw concerning(row, source, error) }
        }
        guard let bytes, row.agrees(with: bytes) else {
            let reason = "its batch is another one"
            throw .entryDamaged(DamagedEntry(row, path: source.path, reason: reason))
        }
        return bytes
    }

    /// A stretch of a file that was read ahead, so that small reads in order cost few calls.
    private struct ReadWindow {
        static let bytesMax = 1 << 18
        let source: Source
        private var bytes: [UInt8] = []
        private var start: UInt64 = 0

        init(source: Source) { self.source = source }

        mutating func read(
            _ count: Int,
            at position: UInt64,
            ahead: Bool
        ) throws(RaftLogError) -> [UInt8] {
            let isInside =
                position >= start && position - start + UInt64(count) <= UInt64(bytes.count)
            if !isInside {
                let source = source
                let wanted = ahead ? Self.bytesMax : count
                bytes = try reading { () throws(DiskError) in
                    try source.open().read(wanted, at: position)
                }
                start = position
                guard bytes.count >= count else {
                    throw .damaged(path: source.path, reason: "ends early")
                }
            }
            let place = Int(position - start)
            return Array(bytes[place..<place + count])
        }
    }
}
