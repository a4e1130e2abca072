import Model
import Raft

/// Builds one frame: records and payloads of many groups, to be written by one call.
///
/// - Thread: the writer's only.
final class FrameBuilder {
    private let records = Scratch(capacity: 64 << 10)
    private let payloads: PartsBuilder
    /// What the frame says of the one before it.
    private let repeats = Scratch()
    private var repeatCount = 0
    private var parts: [UnsafeRawBufferPointer] = []
    private(set) var recordCount = 0
    private let zeros: UnsafeMutableRawBufferPointer

    init(copiedPayloadBytesMax: Int) {
        payloads = PartsBuilder(copiedBytesMax: copiedPayloadBytesMax)
        zeros = .allocate(byteCount: WALFormat.blockBytes, alignment: 16)
        zeros.initializeMemory(as: UInt8.self, repeating: 0)
    }

    deinit { zeros.deallocate() }

    var isEmpty: Bool { recordCount == 0 }
    /// How long the frame is by now, padding included.
    var bytes: Int { bytes(adding: 0) }

    /// How long the frame would be with `more` bytes of records and payloads.
    func bytes(adding more: Int) -> Int {
        let header = WALFormat.frameHeaderBytes
        let taken = max(records.count, header) + payloads.byteCount + repeats.count
        return WALFormat.padded(taken + more)
    }

    /// What an entry takes, with as much of its payload as it carries.
    static func bytes(of entry: LoggedEntry) -> Int {
        WALFormat.entryRecordBytes + entry.payload.count
    }

    /// What entries take together.
    static func bytes(of entries: ArraySlice<LoggedEntry>) -> Int {
        var sum = 0
        for place in entries.indices { sum += bytes(of: entries[place]) }
        return sum
    }

    func reset() {
        records.reset()
        payloads.reset()
        repeats.reset()
        repeatCount = 0
        parts.removeAll(keepingCapacity: true)
        recordCount = 0
        _ = records.extend(by: WALFormat.frameHeaderBytes)
    }

    /// What a record other than an entry's takes.
    static func bytes(of record: WALRecord) -> Int {
        if case .hardState = record { return hardStateBytes }
        return record.encoded(for: 0).count
    }

    private static let hardStateBytes = WALFormat.recordHeaderBytes + 24

    func add(_ record: WALRecord, group: RaftGroupID) {
        if case .hardState(let state) = record { return add(state, group: group) }
        record.encoded(for: group).withUnsafeBytes { records.append($0) }
        recordCount += 1
    }

    /// The one record that comes often, without an array of its own.
    private func add(_ state: HardState, group: RaftGroupID) {
        let target = records.extend(by: Self.hardStateBytes)
        let code = UInt64(WALRecord.Code.hardState.rawValue)
        let head = code | UInt64(Self.hardStateBytes) << 32
        target.storeBytes(of: head.littleEndian, toByteOffset: 0, as: UInt64.self)
        target.storeBytes(of: group.rawValue.littleEndian, toByteOffset: 8, as: UInt64.self)
        target.storeBytes(of: state.term.rawValue.littleEndian, toByteOffset: 16, as: UInt64.self)
        target.storeBytes(of: state.vote.rawValue.littleEndian, toByteOffset: 24, as: UInt64.self)
        target.storeBytes(of: state.commit.rawValue.littleEndian, toByteOffset: 32, as: UInt64.self)
        recordCount += 1
    }

    func add(_ row: EntryRow, _ payload: Payload, group: RaftGroupID) {
        // In a frame, a row's position is the payload's place behind the records.
        var row = row
        row.position = UInt64(payloads.byteCount)
        add(row, as: .entry, bytes: WALFormat.entryRecordBytes, group: group)
        payloads.add(payload)
    }

    /// What an entry takes whose batch stands in a segment.
    static let referenceBytes = WALFormat.entryRecordBytes + 8

    /// Adds an entry whose batch stands in a segment, where its row says.
    func add(reference entry: LoggedEntry, segment: LogIndex, group: RaftGroupID) {
        let target = add(entry.row, as: .segmentRef, bytes: Self.referenceBytes, group: group)
        let place = WALFormat.entryRecordBytes
        target.storeBytes(of: segment.rawValue.littleEndian, toByteOffset: place, as: UInt64.self)
    }

    /// Begins a record of so many bytes with a row; the frame's checksum stands for the row's.
    ///
    /// - Returns: where the record begins.
    @discardableResult
    private func add(
        _ row: EntryRow,
        as code: WALRecord.Code,
        bytes: Int,
        group: RaftGroupID
    ) -> UnsafeMutableRawPointer {
        let target = records.extend(by: bytes)
        let head = UInt64(code.rawValue) | UInt64(bytes) << 32
        target.storeBytes(of: head.littleEndian, toByteOffset: 0, as: UInt64.self)
        target.storeBytes(of: group.rawValue.littleEndian, toByteOffset: 8, as: UInt64.self)
        target.storeBytes(of: row.index.rawValue.littleEndian, toByteOffset: 16, as: UInt64.self)
        row.storeFields(to: target + 24)
        recordCount += 1
        return target
    }

    /// Says where groups stood after the frame before this one, if there is room for all of it.
    ///
    /// Half of it would be worse than nothing: recovery believes that a group which is not named
    /// there has lost nothing.
    func add(_ groups: [RepeatedGroup], bytesMax: Int) {
        for group in groups {
            for record in group.controls { repeated(record, group.store.state.identity.group) }
            if !group.isDeleted { repeated(group) }
        }
        guard bytes > bytesMax else { return }
        repeats.reset()
        repeatCount = 0
    }

    private func repeated(_ record: WALRecord, _ group: RaftGroupID) {
        record.encoded(for: group).withUnsafeBytes { repeats.append($0) }
        repeatCount += 1
    }

    private static let standingBytes = WALFormat.recordHeaderBytes + 56

    /// The one repeat that every frame has, without an array of its own.
    private func repeated(_ group: RepeatedGroup) {
        let (state, end) = (group.store.state.hardState, group.store.state.end)
        let target = repeats.extend(by: Self.standingBytes)
        func put(_ word: UInt64, _ place: Int) {
            target.storeBytes(of: word.littleEndian, toByteOffset: 8 * place, as: UInt64.self)
        }
        put(UInt64(WALRecord.Code.standing.rawValue) | UInt64(Self.standingBytes) << 32, 0)
        put(group.store.state.identity.group.rawValue, 1)
        put(state.term.rawValue, 2)
        put(state.vote.rawValue, 3)
        put(group.from.rawValue, 4)
        put(end.index.rawValue, 5)
        put(end.term.rawValue, 6)
        put(end.chain, 7)
        put(UInt64(bitPattern: end.nextOffset.rawValue), 8)
        repeatCount += 1
    }

    /// Seals the frame for its place and returns the parts to write; valid until `reset`.
    ///
    /// - Parameter clearsNextBlock: whether a block of zeros follows the frame.
    func finish(
        file: UInt64,
        frame: UInt64,
        position: UInt64,
        directory: DirectoryID,
        clearsNextBlock: Bool = false
    ) -> [UnsafeRawBufferPointer] {
        let headerBytes = WALFormat.frameHeaderBytes
        var header = FrameHeader(
            file: file,
            frame: frame,
            recordCount: recordCount,
            recordBytes: records.count - headerBytes,
            payloadBytes: payloads.byteCount + repeats.count
        )
        let repeated = UnsafeRawBufferPointer(start: repeats.base, count: repeats.count)
        header.repeatCount = repeatCount
        header.repeatBytes = repeats.count
        header.repeatCRC = Checksum.crc(repeated)
        let body = UnsafeRawBufferPointer(
            start: records.base + headerBytes,
            count: records.count - headerBytes
        )
        let seed = WALFormat.seed(directory, file: file, position: position)
        header.store(to: records.base, seed: seed, records: body)
        parts.removeAll(keepingCapacity: true)
        parts.append(UnsafeRawBufferPointer(start: records.base, count: records.count))
        payloads.collect(into: &parts)
        if repeats.count > 0 { parts.append(repeated) }
        let rest = header.bytes - records.count - payloads.byteCount - repeats.count
        if rest > 0 { parts.append(UnsafeRawBufferPointer(rebasing: zeros[..<rest])) }
        if clearsNextBlock { parts.append(UnsafeRawBufferPointer(zeros)) }
        return parts
    }
}
