import Disk
import Model
import Raft
import Testing

@testable import RaftLog

/// Files whose checksums are right and whose numbers are not: they are refused, and nothing is
/// counted on from them.
@Suite struct ImpossibleNumbersTests {
    private static let identity = Harness.identity(1001, isAlone: true)
    private static let start = WALPosition(file: 1, position: 4096, frame: 1)

    private static func row(baseOffset: Offset = 0, offsetCount: Int32 = 1) -> EntryRow {
        EntryRow(
            index: 1,
            term: 1,
            type: .normal,
            flags: [],
            baseOffset: baseOffset,
            offsetCount: offsetCount,
            maxTimestamp: 0,
            length: 0,
            payloadCRC: 0,
            chain: 0
        )
    }

    @Test func `a record that names a place which no log reaches is refused`() throws {
        let far = LogIndex(UInt64.max)
        let records: [WALRecord] = [
            .prefixTruncated(LogPoint(index: far, term: 1, chain: 0, nextOffset: 0)),
            .prefixTruncated(LogPoint(index: 1, term: 1, chain: 0, nextOffset: Offset(Int64.max))),
            .prefixTruncated(LogPoint(index: 1, term: 1, chain: 0, nextOffset: -1)),
            .hardState(HardState(term: Term(UInt64.max), vote: 1, commit: 0)),
            .configuration(ConfState(voters: [1]), at: far),
        ]
        for record in records {
            var reader = ByteReader(record.encoded(for: 1001))
            #expect(throws: FormatError.self, "\(record)") { try WALRecord.read(&reader) }
        }
        // The highest place that a peer may name is one that a log can have.
        let last = LogIndex(Message.positionMax)
        let whole = WALRecord.prefixTruncated(
            LogPoint(index: last, term: 1, chain: 0, nextOffset: 0)
        )
        var reader = ByteReader(whole.encoded(for: 1001))
        #expect(try WALRecord.read(&reader).record == whole)
    }

    @Test func `a snapshot with members from a place which no log reaches is refused`() {
        let far = SnapshotState(chain: 0, nextOffset: 0, confIndex: LogIndex(UInt64.max), state: [])
        #expect(SnapshotState(far.payload) == nil)
    }

    @Test func `a row whose offsets overflow is damaged`() {
        func isRead(_ row: EntryRow) -> Bool {
            row.encoded(group: 1001).withUnsafeBytes {
                EntryRow(verifying: $0, group: 1001, index: row.index) != nil
            }
        }
        #expect(isRead(Self.row()))
        #expect(!isRead(Self.row(baseOffset: Offset(Int64.max))))
        #expect(!isRead(Self.row(offsetCount: -1)))
    }

    @Test func `a frame or a file with the highest number is none`() throws {
        let directory = FormatTests.directory
        let file = WALFormat.fileHeader(directory, sequence: .max)
        #expect(try WALFormat.fileSequence(in: file, directory, path: "f") == nil)
        for (file, frame) in [(1, UInt64.max), (UInt64.max, 1)] {
            let builder = FrameBuilder(copiedPayloadBytesMax: 64)
            builder.reset()
            builder.add(.tombstone(Self.identity.topicID), group: 1001)
            let parts = builder.finish(
                file: file,
                frame: frame,
                position: 4096,
                directory: directory
            )
            let header = parts.flatMap { Array($0) }.withUnsafeBytes { FrameHeader($0, left: 4096) }
            #expect(header == nil)
        }
    }

    @Test func `a checkpoint that ends where no log ends is refused`() {
        let place = WALPosition(file: .max, position: 4096, frame: 1)
        let checkpoint = Checkpoint(sequence: 1, replayFrom: place, groups: [], tombstones: [])
        let directory = FormatTests.directory
        #expect(throws: RaftLogError.self) {
            try Checkpoint(reading: checkpoint.encoded(directory), directory, path: "f")
        }
    }

    // MARK: Repeats

    /// Folds one frame behind a missing one, in a log of 8 KiB.
    private static func fold(_ repeats: WALRecord) throws -> FoldedGroup? {
        let checkpoint = Checkpoint(
            sequence: 1,
            replayFrom: start,
            groups: [GroupState(identity: identity)],
            tombstones: []
        )
        let file = try MemoryFiles().open("/1.wal", .create)
        let log = [WALScanner.File(file: file, sequence: 1, bytes: 8192)]
        var fold = LogFold(checkpoint, log: log)
        var frame = ScannedFrame(
            header: FrameHeader(file: 1, frame: 2, recordCount: 0, recordBytes: 0, payloadBytes: 0),
            file: 0,
            payloads: 0,
            records: []
        )
        frame.repeats = [(identity.group, repeats)]
        frame.missing = 1
        try fold.take(frame, path: "/1.wal")
        return fold.groups[identity.group]
    }

    @Test func `no more entries are missing than the log has room for`() throws {
        func fold(_ count: UInt64) throws -> FoldedGroup {
            let end = LogPoint(index: LogIndex(count), term: 1, chain: 5, nextOffset: 0)
            let standing = Standing(term: 1, vote: .none, from: 1, end: end)
            return try #require(try Self.fold(.standing(standing)))
        }
        let few = try fold(40)
        #expect(few.entries.count == 40)
        #expect(few.state.suspicion == nil)
        let many = try fold(100_000)
        #expect(many.entries.isEmpty)
        #expect(many.state.suspicion != nil)
    }

    @Test func `an entry among the repeats is refused`() {
        #expect(throws: RaftLogError.self) { try Self.fold(.entry(Self.row())) }
    }
}
