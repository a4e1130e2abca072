import Disk
import Model
import Raft
import RecordBatch

/// Writes a log's base, batch by batch: see ``LogBase``.
///
/// Nothing of it counts before the write-ahead log says so; ``discard()`` removes it.
///
/// - Thread: any, one call at a time; the calls block.
final class BaseWriter {
    /// The last entry that the base stands for.
    let index: LogIndex
    /// How many bytes its batches have.
    private(set) var batchBytes: UInt64 = 0
    /// The offset of the first of them whose keys were not all known.
    private var firstUnlearnt: Offset?
    private let group: String
    let identity: GroupIdentity
    private let cluster: ClusterID
    private let files: any FileStore
    private let segmentBytesMax: UInt64
    private let stepBytesMax: UInt64
    private let percentFreeMin: Double
    private let context: SegmentContext
    let directory: String
    private let start: LogPoint
    private var end: LogPoint
    private var segments: [Segment] = []
    private var run: [LoggedEntry] = []

    /// Makes the base's directory; what an earlier attempt has left there must be gone.
    ///
    /// - Parameters:
    ///   - index: the last entry that the base stands for.
    ///   - group: the group's directory.
    ///   - firstOffset: the first offset that it covers.
    ///   - ending: the ending of the directory's name.
    init(
        _ index: LogIndex,
        of identity: GroupIdentity,
        in group: String,
        from firstOffset: Offset,
        _ writer: LogWriter,
        _ cluster: ClusterID,
        ending: String = LogBase.ending
    ) throws(DiskError) {
        self.index = index
        self.group = group
        self.identity = identity
        self.cluster = cluster
        files = writer.files
        segmentBytesMax = UInt64(writer.options.segmentBytesMax)
        stepBytesMax = UInt64(writer.options.segmentStepBytesMax)
        percentFreeMin = writer.options.cleanedPercentFreeMin
        directory = LogBase.directory(index, in: group, ending)
        start = LogBase.origin(identity, firstOffset)
        end = start
        context = SegmentContext(
            files: files,
            options: writer.options,
            header: SegmentHeader(cluster: cluster, identity: identity, before: start)
        )
        try files.makeDirectory(directory)
    }

    /// Takes the next batch; it is written with the next ``flush()``.
    ///
    /// - Parameters:
    ///   - row: the batch's, here or in the log that it comes from; of it the term and the offsets
    ///     are used.
    ///   - maxTimestamp: the largest timestamp of its records; -1 without records.
    ///   - isLearnt: whether all of its keys were known to the cleaner.
    ///   - isDamaged: whether it is known to be damaged; then its readers get an error, too.
    func add(
        _ batch: [UInt8],
        _ row: EntryRow,
        maxTimestamp: Int64,
        isLearnt: Bool,
        isDamaged: Bool = false
    ) {
        let crc = isDamaged ? row.payloadCRC : Checksum.crc(batch)
        var left = EntryRow(
            index: end.index + 1,
            term: row.term,
            type: .normal,
            flags: isLearnt ? .compacted : [],
            baseOffset: row.baseOffset,
            offsetCount: row.offsetCount,
            maxTimestamp: maxTimestamp,
            length: batch.count,
            payloadCRC: crc,
            chain: 0
        )
        precondition(row.baseOffset >= end.nextOffset, "batches in disorder")
        if isDamaged { left.flags.insert(.damaged) }
        precondition(
            isDamaged || left.agrees(with: batch),
            "what is left of a batch has its place and offsets"
        )
        left.chain = Chain.next(
            after: end.chain,
            term: left.term,
            index: left.index,
            type: left.typeCode,
            payloadCRC: crc
        )
        run.append(LoggedEntry(row: left, payload: Payload(batch)))
        end = LogPoint(after: left)
        if !isLearnt { firstUnlearnt = firstUnlearnt ?? row.baseOffset }
        batchBytes += UInt64(batch.count)
    }

    /// Writes what was taken.
    func flush() throws(DiskError) {
        guard let first = run.first?.row.index else { return }
        if let room = try? files.room(of: group) {
            guard room.percentFree >= percentFreeMin else { throw .outOfRoom(directory) }
            // Files reserve space ahead. On a small disk, one such step could take all the rest.
            let kept = UInt64(Double(room.bytesTotal) * percentFreeMin / 100)
            let spare = room.bytesFree - min(kept, room.bytesFree)
            if room.bytesTotal > 0 { context.stepBytesMax = min(stepBytesMax, spare / 4) }
        }
        if segments.last.map({ $0.logBytes >= segmentBytesMax }) ?? true {
            try sealLast()
            let header = SegmentHeader(cluster: cluster, identity: identity, before: place(first))
            segments.append(try Segment.create(header, in: directory, files))
        }
        let entries = run[...]
        run = []
        try segments.last?.append(entries, context)
        written = entries.last.map { LogPoint(after: $0.row) } ?? written
    }

    /// The place after the last batch that was written; nil before the first.
    private var written: LogPoint?

    private func place(_ first: LogIndex) -> LogPoint {
        let place = written ?? start
        precondition(place.index + 1 == first, "a gap before batch \(first)")
        return place
    }

    /// Cuts off the space that the last segment has reserved, and makes it durable.
    private func sealLast() throws(DiskError) {
        guard let segment = segments.last else { return }
        try Segment.trim(segment.span, in: directory, group: identity.group, files)
        for file in segment.openFiles { try file.sync() }
        segment.closeFiles()
    }

    /// Ends the base; it is durable when this returns.
    ///
    /// - Returns: nil if it has no batches: then nothing is left of it on the disk.
    func finish() throws(DiskError) -> LogBase? {
        try flush()
        guard let written else {
            try discard()
            return nil
        }
        try sealLast()
        try files.syncDirectory(directory)
        try files.syncDirectory(group)
        let view = GroupView(
            identity: identity,
            directory: directory,
            start: start,
            spans: segments.map(\.span),
            written: written,
            isBase: true
        )
        return LogBase(
            index,
            view,
            bytes: batchBytes,
            learntEnd: firstUnlearnt ?? written.nextOffset
        )
    }

    /// Removes what was written.
    func discard() throws(DiskError) {
        for segment in segments { segment.closeFiles() }
        try Recovery.removeTree(directory, files)
    }

    /// A batch without records at an offset: so readers learn that the log goes on behind it.
    static func empty(at offset: Offset, _ term: Term) -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: RecordBatchHeader.size)
        let place = withUnsafeBytes(of: offset.rawValue.bigEndian) { Array($0) }
        let epoch = withUnsafeBytes(of: term.leaderEpoch.bigEndian) { Array($0) }
        bytes.replaceSubrange(0..<8, with: place)
        bytes.replaceSubrange(12..<16, with: epoch)
        bytes[16] = 2
        // No times, and no producer.
        for place in 27..<57 { bytes[place] = 0xff }
        return emptied(bytes)
    }

    /// A batch in the place of another one of which no record is left.
    ///
    /// It keeps offsets, epoch and producer: so readers learn that the log goes on behind it.
    static func emptied(_ batch: [UInt8]) -> [UInt8] {
        var bytes = Array(batch.prefix(RecordBatchHeader.size))
        func put<Value: FixedWidthInteger>(_ value: Value, at place: Int) {
            withUnsafeBytes(of: value.bigEndian) { source in
                for (number, byte) in source.enumerated() { bytes[place + number] = byte }
            }
        }
        put(Int32(RecordBatchHeader.size - RecordBatchHeader.lengthPrefix), at: 8)
        // Neither compressed nor a marker.
        put(Int16(0), at: 21)
        put(Int64(-1), at: 35)
        put(Int32(0), at: 57)
        put(Checksum.crc(Array(bytes[21...])), at: 17)
        return bytes
    }
}
