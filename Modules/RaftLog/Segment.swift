import Disk
import Model
import Raft
import Synchronization
import Telemetry

/// A segment while it is written to: its open files and how far they are filled and reserved.
///
/// - Thread: that of whoever holds the segments: see ``LogWriter/withSegments(_:)``.
final class Segment {
    /// The place before the first entry.
    let before: LogPoint
    /// The last entry; `first - 1` when there is none.
    private(set) var last: LogIndex
    /// Distinguishes this segment from an earlier one of the same name.
    let id: UInt64
    private let times = SegmentTimes()
    /// Whether its entries are lost: it holds their places until they are restored.
    let isLost: Bool
    /// Whether the names of some files may not be durable yet, so that the directory must be
    /// synced.
    ///
    /// True at first: a process that was killed may have made the files.
    var hasNewFiles = true
    /// Whether it never grows again: entries were cut off its end, or it is not known where it
    /// ends.
    private(set) var isCut: Bool
    /// Whether its last entry says that the segment ends there.
    private(set) var isEnded: Bool
    /// Whether it holds bytes that no sync has made durable.
    var isDirty = false
    /// Whether the start has found less in its file of batches than its rows name.
    var lacksBatches = false
    /// Whether the name of its `.log` file is known to be durable; any thread.
    let hasDurableName = Atomic(false)
    let directory: String
    private(set) var logBytes: UInt64
    private(set) var sideBytes: UInt64
    private var log: Reserved?
    private var rows: Reserved?
    private var side: Reserved?

    private static let ids = Atomic<UInt64>(0)

    /// A number that no other segment of this process has, nor will have.
    ///
    /// Open files are looked up by it: if two segments had the same number, one would be read
    /// instead of the other.
    static func newID() -> UInt64 { ids.add(1, ordering: .relaxed).newValue }

    /// A file and how much of it is reserved.
    private struct Reserved {
        let file: any OpenFile
        var bytes: UInt64
        /// Where what was written since begins; nil if nothing was.
        var unsent: UInt64?

        /// So much is written out at once.
        private static let sentBytesMin: UInt64 = 128 << 10
        private static let pageBytes: UInt64 = 4096

        /// Starts to write to the disk what was appended, so that a checkpoint has little left to
        /// do.
        ///
        /// The last page is left out, since more will follow on it.
        mutating func wrote(from start: UInt64, to end: UInt64) {
            let first = min(unsent ?? start, start)
            let last = end - end % Self.pageBytes
            unsent = first
            guard last >= first + Self.sentBytesMin else { return }
            file.writeOut(from: first, to: last)
            unsent = last
        }
    }

    /// Continues a segment whose files are filled up to the given places.
    init(
        before: LogPoint,
        last: LogIndex,
        directory: String,
        logBytes: UInt64,
        sideBytes: UInt64,
        isLost: Bool = false,
        isCut: Bool = false,
        isEnded: Bool = false
    ) {
        self.isLost = isLost
        self.isCut = isCut
        self.isEnded = isEnded
        id = Self.newID()
        self.before = before
        self.last = last
        self.directory = directory
        self.logBytes = logBytes
        self.sideBytes = sideBytes
    }

    /// Creates a segment after `header.before`; old files with its names are emptied.
    ///
    /// - Parameter keepsLog: whether the `.log` file holds batches that entries still refer to.
    static func create(
        _ header: SegmentHeader,
        in directory: String,
        isLost: Bool = false,
        keepsLog: Bool = false,
        _ files: any FileStore
    ) throws(DiskError) -> Segment {
        let first = header.before.index + 1
        let segment = Segment(
            before: header.before,
            last: header.before.index,
            directory: directory,
            logBytes: 0,
            sideBytes: 0,
            isLost: isLost
        )
        for ending in SegmentPath.endings where !(keepsLog && ending == "log") {
            let path = SegmentPath.of(directory, first, ending)
            guard try files.kind(of: path) == .file else { continue }
            try files.open(path, .write).truncate(to: 0)
        }
        let path = SegmentPath.of(directory, first, "entries")
        let file = try files.open(path, .create)
        try file.write(header.encoded(SegmentHeader.rowsMagic), at: 0)
        segment.rows = Reserved(file: file, bytes: UInt64(SegmentHeader.bytes))
        return segment
    }

    /// The first entry.
    var first: LogIndex { before.index + 1 }

    /// What readers need to know of it.
    var span: GroupView.Span {
        GroupView.Span(
            first: first,
            last: last,
            firstOffset: before.nextOffset,
            before: before,
            id: id,
            bytes: logBytes,
            times: times
        )
    }

    /// The files that were written to and not given up since.
    var openFiles: [any OpenFile] { [log?.file, rows?.file, side?.file].compactMap { $0 } }

    /// Forgets the entries from `index` on.
    func cut(from index: LogIndex) {
        precondition(index > first && index <= last, "a cut at \(index) of \(first)...\(last)")
        last = index - 1
        (isCut, isEnded) = (true, false)
    }

    /// Lets go of the open files; the next write opens them again.
    func closeFiles() {
        log = nil
        rows = nil
        side = nil
    }

    /// Writes consecutive entries after the last one, with rows that say where their payloads are.
    ///
    /// After an error they may be written again: the segment ends where it ended before.
    func append(_ entries: ArraySlice<LoggedEntry>, _ context: SegmentContext) throws(DiskError) {
        let ends = (logBytes, sideBytes)
        do throws(DiskError) { try write(entries, context) } catch {
            (logBytes, sideBytes) = ends
            throw error
        }
    }

    /// Whether nothing can be appended because what is at the end of a file cannot be read.
    ///
    /// - Parameter error: what an append has thrown.
    func isUnreadable(after error: DiskError) -> Bool {
        guard last >= first, let file = openFiles.first(where: { $0.path == error.path }) else {
            return false
        }
        let end =
            switch file.path {
            case SegmentPath.of(directory, first, "log"): logBytes
            case SegmentPath.of(directory, first, "side"): sideBytes
            default: SegmentPath.rowPosition(last + 1, first: first)
            }
        return file.isUnreadable(from: end, after: error)
    }

    /// Whether it holds no entry yet.
    var isEmpty: Bool { last < first }

    /// Whether no batch can be written because what is at the end of the batches cannot be read.
    func isLogUnreadable(after error: DiskError) -> Bool {
        log?.file.isUnreadable(from: logBytes, after: error) ?? false
    }

    /// Empties a `.log` file that holds no batch yet, to get rid of blocks that cannot be read.
    func emptyLog() throws(DiskError) {
        try log?.file.truncate(to: 0)
        log = nil
    }

    /// Writes batches behind the last entry, without their rows: ``append(_:_:)`` writes these when
    /// the batches are durable.
    ///
    /// - Parameter position: where they begin: the end of the file's batches, or of others that
    ///   were written ahead.
    /// - Returns: the file, which is to be synced, and where the batches end now.
    func writeAhead(
        _ entries: inout ArraySlice<LoggedEntry>,
        at position: UInt64,
        _ context: SegmentContext
    ) throws(DiskError) -> (file: any OpenFile, end: UInt64) {
        context.batches.reset()
        for place in entries.indices {
            entries[place].row.position = position + UInt64(context.batches.byteCount)
            entries[place].place = SegmentPlace(first: first, isWritten: entries[place].row.isBatch)
            if entries[place].row.isBatch { context.batches.add(entries[place].payload) }
        }
        let end = position + UInt64(context.batches.byteCount)
        let file = try open(&log, "log", upTo: end, context, stepMin: context.stepBytesMin)
        context.parts.removeAll(keepingCapacity: true)
        context.batches.collect(into: &context.parts)
        try context.writeParts(to: file, at: position)
        context.segmentBytes.add(context.batches.byteCount)
        return (file, end)
    }

    private func write(_ entries: ArraySlice<LoggedEntry>, _ context: SegmentContext)
        throws(DiskError)
    {
        precondition(entries.first?.row.index == last + 1, "a gap in segment \(first)")
        context.batches.reset()
        context.rows.reset()
        let start = logBytes
        if let row = entries.first?.row, entries.first?.place?.isWritten == true {
            precondition(row.position == logBytes, "entry \(row.index) is in the wrong place")
            logBytes = entries.last?.row.logEnd ?? logBytes
            for place in entries.indices { context.add(entries[place].row) }
            return try finish(entries, context)
        }
        // Through a span no entry is copied.
        let span = entries.span
        for place in span.indices {
            var row = span[place].row
            if row.flags.contains(.side) {
                try writeSide(span[place].payload, of: &row, context)
            } else {
                // An entry without payload remembers where the batches end.
                row.position = start + UInt64(context.batches.byteCount)
                context.batches.add(span[place].payload)
            }
            context.add(row)
        }
        if context.batches.byteCount > 0 {
            let end = start + UInt64(context.batches.byteCount)
            let file = try open(&log, "log", upTo: end, context, stepMin: context.stepBytesMin)
            context.parts.removeAll(keepingCapacity: true)
            context.batches.collect(into: &context.parts)
            try writeBatches(context, to: file, at: start)
            if !context.keepsInMemory { log?.wrote(from: start, to: end) }
            context.segmentBytes.add(context.batches.byteCount)
            logBytes = end
        }
        try finish(entries, context)
    }

    private func writeBatches(
        _ context: SegmentContext,
        to file: any OpenFile,
        at start: UInt64
    ) throws(DiskError) {
        do throws(DiskError) {
            try context.writeParts(to: file, at: start)
        } catch {
            // During a start, batches may follow here that must stay: so nothing is emptied, only
            // overwritten.
            guard isEmpty, isLogUnreadable(after: error) else { throw error }
            try file.overwrite(context.parts.flatMap { Array($0) }, at: start)
        }
    }

    /// Writes the rows of entries whose payloads are there: now they belong to the segment.
    private func finish(
        _ entries: ArraySlice<LoggedEntry>,
        _ context: SegmentContext
    ) throws(DiskError) {
        try writeRows(context)
        let end = entries.last?.row.flags.contains(.endsSegment) ?? isEnded
        if end { try returnReserve(after: last + UInt64(entries.count), context) }
        last = last + UInt64(entries.count)
        isEnded = end
    }

    /// Gives back the space that is reserved behind the last entry, since the segment ends here.
    ///
    /// A checkpoint would do it later. Until then, a log with a size limit would take more room
    /// than it may.
    private func returnReserve(
        after last: LogIndex,
        _ context: SegmentContext
    ) throws(DiskError) {
        try Self.cut(openRows(context), to: SegmentPath.rowPosition(last + 1, first: first))
        guard logBytes > 0 else { return }
        try Self.cut(open(&log, "log", upTo: 0, context, stepMin: 0), to: logBytes)
    }

    private func writeRows(_ context: SegmentContext) throws(DiskError) {
        let position = SegmentPath.rowPosition(last + 1, first: first)
        let end = position + UInt64(context.rows.count)
        let file = try open(&rows, "entries", upTo: end, context, stepMin: 4096)
        try file.write(
            [UnsafeRawBufferPointer(start: context.rows.base, count: context.rows.count)],
            at: position
        )
        rows?.wrote(from: position, to: end)
    }

    private func writeSide(
        _ payload: Payload,
        of row: inout EntryRow,
        _ context: SegmentContext
    ) throws(DiskError) {
        let file = try openSide(context)
        let copy = RowCopy.make(of: &row, at: sideBytes, group: context.header.group)
        try file.write(copy + payload.copyBytes(), at: sideBytes)
        sideBytes = row.position + UInt64(payload.count)
    }

    /// Writes a payload again: a batch in the place that its row names, any other one at the end of
    /// the side file.
    ///
    /// If that file was cut short, others may have been written since where the payload was.
    func rewrite(
        _ payload: [UInt8],
        of row: inout EntryRow,
        _ context: SegmentContext
    ) throws(DiskError) {
        guard row.flags.contains(.side) else {
            let file = try open(&log, "log", upTo: 0, context, stepMin: 0)
            try file.overwrite(payload, at: row.position)
            logBytes = max(logBytes, row.logEnd)
            return
        }
        let file = try openSide(context)
        let copy = RowCopy.make(of: &row, at: sideBytes, group: context.header.group)
        try file.overwrite(copy + payload, at: sideBytes)
        sideBytes = row.position + UInt64(payload.count)
    }

    /// The file of the rows, as it is.
    func openRows(_ context: SegmentContext) throws(DiskError) -> any OpenFile {
        try open(&rows, "entries", upTo: 0, context, stepMin: 0)
    }

    /// Opens the side file, which begins with a header.
    private func openSide(_ context: SegmentContext) throws(DiskError) -> any OpenFile {
        let file = try open(&side, "side", upTo: 0, context, stepMin: 0)
        if sideBytes == 0 {
            try file.write(context.header.encoded(SegmentHeader.sideMagic), at: 0)
            sideBytes = UInt64(SegmentHeader.bytes)
        }
        return file
    }

    /// Opens a file if need be and reserves space, so that few writes extend it.
    private func open(
        _ slot: inout Reserved?,
        _ ending: String,
        upTo end: UInt64,
        _ context: SegmentContext,
        stepMin: UInt64
    ) throws(DiskError) -> any OpenFile {
        if slot == nil {
            let path = SegmentPath.of(directory, first, ending)
            let file = try context.files.open(path, .create)
            let bytes = try file.size()
            if bytes == 0 {
                hasNewFiles = true
                // Readers may still hold a file of this name that somebody has removed.
                context.cache?.forget(key: FileCache.Key(segment: id, ending: ending))
            }
            slot = Reserved(file: file, bytes: bytes)
        }
        guard var reserved = slot else { preconditionFailure("just opened") }
        if end > reserved.bytes, stepMin > 0 {
            let step = min(max(reserved.bytes / 4, stepMin), context.stepBytesMax)
            let target = max(end, reserved.bytes + step)
            do throws(DiskError) {
                try reserved.file.allocate(from: reserved.bytes, to: target)
                reserved.bytes = target
            } catch {
                guard error.isOutOfRoom else { throw error }
                // Some file systems keep the part that they could reserve. Give it back: the write
                // takes what it needs.
                try reserved.file.truncate(to: reserved.bytes)
                reserved.bytes = end
            }
        }
        slot = reserved
        return reserved.file
    }
}

/// Buffers and options that all segments of a writer use while they are written to.
final class SegmentContext {
    let files: any FileStore
    let stepBytesMin: UInt64
    var stepBytesMax: UInt64
    var header: SegmentHeader
    let batches: PartsBuilder
    let rows = Scratch()
    var parts: [UnsafeRawBufferPointer] = []
    let segmentBytes: CounterMetric
    /// Whether batches stay in the page cache, and nobody waits for the disk.
    var keepsInMemory = false
    /// Whether clients may soon read the batches from this replica.
    var hasReaders = true
    /// The files that readers have open; nil while nobody reads these segments.
    var cache: FileCache?

    init(files: any FileStore, options: RaftLogOptions, header: SegmentHeader) {
        self.files = files
        self.header = header
        stepBytesMin = UInt64(options.segmentStepBytesMin)
        stepBytesMax = UInt64(options.segmentStepBytesMax)
        batches = PartsBuilder(copiedBytesMax: options.copiedPayloadBytesMax)
        segmentBytes = options.metrics.segmentBytes
    }

    /// Adds a row to ``rows``, as it is to stand on disk.
    func add(_ row: EntryRow) {
        row.store(to: rows.extend(by: EntryRow.diskBytes), group: header.group)
    }

    /// The smallest write that goes past the page cache, and so waits for the disk; bytes.
    ///
    /// Smaller ones, one after the other, would leave a disk with a high latency idle.
    private static let uncachedBytesMin = 512 << 10

    /// Writes ``parts`` to a file of batches.
    func writeParts(to file: any OpenFile, at position: UInt64) throws(DiskError) {
        if keepsInMemory {
            try file.write(parts, at: position)
        } else if hasReaders || batches.byteCount < Self.uncachedBytesMin {
            try file.writeBulk(parts, at: position)
        } else {
            try file.writeUncached(parts, at: position)
        }
    }
}
