import Disk
import Model
import Raft
import RecordBatch
import Testing

@testable import RaftLog

/// An only copy is cleaned around its damage, which may pass.
@Suite struct CleaningDamageTests {
    /// Keeps the newest record of each key, and does something before it learns the first one.
    private final class Cleaner: LogCleaner {
        private let keys = NewestOfKeys()
        private let atFirst: @Sendable () -> Void
        let firstOffset: Offset

        init(from first: Offset = 0, atFirst: @escaping @Sendable () -> Void = {}) {
            self.firstOffset = first
            self.atFirst = atFirst
        }

        func scan(_ row: EntryRow, _ batch: [UInt8]) throws(RaftLogError) -> Bool {
            if keys.scanned == 0 { atFirst() }
            return try keys.scan(row, batch)
        }

        func clean(_ row: EntryRow, _ batch: [UInt8]) throws(RaftLogError) -> CleanedBatch {
            try keys.clean(row, batch)
        }
    }

    private static func clean(_ harness: Harness, by cleaner: Cleaner) throws {
        let log = try #require(harness.groups[1001])
        let done = Box<Result<CleaningReport?, RaftLogError>>()
        harness.directory.clean(1001, upTo: log.lastIndex, by: cleaner) { done.set($0) }
        harness.run()
        _ = try #require(done.value).get()
        log.adoptBeginning()
    }

    /// Changes a bit of the second batch, which has the offsets 2 and 3, and names its file.
    @discardableResult
    private static func damage(_ harness: Harness) throws -> String {
        let store = try #require(harness.directory.writer.store(of: 1001))
        let path = SegmentPath.of(store.directory, 1, "log")
        #expect(harness.files.flipBit(of: path, at: 800))
        return path
    }

    /// Each of five segments is read once to learn its keys, and once to clean it.
    @Test(arguments: 0..<10)
    func `a batch that the disk refuses twice is cleaned like all others`(skip: Int) throws {
        let harness = try CleaningTests.fill()
        let left = CleaningTests.cleaned(try harness.readRecords())
        harness.files.failRead(path: ".log", skip: skip, times: 2)
        #expect(try harness.clean() != nil)
        #expect(try harness.readRecords() == left)
    }

    @Test func `a batch that is whole again does not count as learnt`() throws {
        let harness = try CleaningTests.fill()
        let all = try harness.readRecords()
        let (files, path) = (harness.files, try Self.damage(harness))
        let healing = Cleaner(atFirst: { _ = files.flipBit(of: path, at: 800) })
        #expect(throws: RaftLogError.self) { try Self.clean(harness, by: healing) }
        #expect(harness.failure.value == nil)
        #expect(try harness.readRecords() == all)
        #expect(try harness.clean() != nil)
        #expect(try harness.readRecords() == CleaningTests.cleaned(all))
    }

    @Test func `all damaged batches that a copy leaves out are named`() throws {
        let harness = try CleaningTests.fill()
        _ = try harness.clean()
        let path = try #require(try CleaningTests.baseFiles(harness).first { $0.hasSuffix(".log") })
        let bytes = try #require(harness.files.contents(of: path))
        // Batches have fewer than 150 bytes, so this hits at least the first three.
        let damaged: [UInt8] = bytes.prefix(300).map { ~$0 } + bytes.dropFirst(300)
        #expect(harness.files.replaceContents(of: path, with: damaged))
        let piece = try BaseCopyTests.piece(of: harness, from: 0, below: 30, skipsDamaged: true)
        let lost = try #require(piece.lost)
        #expect(lost.baseOffset == 0 && lost.nextOffset >= 6)
        #expect(RecordBatchHeader(piece.bytes)?.baseOffset == lost.nextOffset)
    }

    @Test func `whole batches without rows stay until their records are deleted`() throws {
        let harness = try CleaningTests.fill()
        let path = try Self.damage(harness)
        // With two damaged batches the rows cannot be made again. The first batch is whole.
        let size = try #require(harness.files.contents(of: path)).count
        #expect(harness.files.flipBit(of: path, at: (size - 3) * 8))
        let rows = String(path.dropLast("log".count)) + "entries"
        let header = Array(try #require(harness.files.contents(of: rows))[..<SegmentHeader.bytes])
        #expect(harness.files.replaceContents(of: rows, with: header))
        #expect(throws: RaftLogError.self) { try Self.clean(harness, by: Cleaner(from: 0)) }
        #expect(harness.files.contents(of: path)?.count == size)
        try Self.clean(harness, by: Cleaner(from: 6))
        #expect(harness.groups[1001]?.entriesStartOffset == 30)
    }

    /// The offset, the length and the magic byte of the first of three batches.
    @Test(arguments: [1, 9, 11, 16])
    func `a whole batch without a row stays behind a destroyed header`(byte: Int) throws {
        let harness = try CleaningTests.fill()
        let store = try #require(harness.directory.writer.store(of: 1001))
        let path = SegmentPath.of(store.directory, 1, "log")
        let size = try #require(harness.files.contents(of: path)).count
        for place in [byte, size - 3] { #expect(harness.files.flipBit(of: path, at: place * 8)) }
        let rows = SegmentPath.of(store.directory, 1, "entries")
        let header = Array(try #require(harness.files.contents(of: rows))[..<SegmentHeader.bytes])
        #expect(harness.files.replaceContents(of: rows, with: header))
        #expect(throws: RaftLogError.self) { try Self.clean(harness, by: Cleaner()) }
        #expect(harness.files.contents(of: path)?.count == size)
        #expect(throws: RaftLogError.self) {
            try BaseCopyTests.piece(of: harness, from: 0, below: 30, skipsDamaged: true)
        }
    }

    @Test func `lost rows hold up no cleaning if none of their batches is whole`() throws {
        let harness = try CleaningTests.fill()
        let store = try #require(harness.directory.writer.store(of: 1001))
        let path = SegmentPath.of(store.directory, 1, "log")
        let zeros = try #require(harness.files.contents(of: path)).map { _ in UInt8(0) }
        #expect(harness.files.replaceContents(of: path, with: zeros))
        let rows = SegmentPath.of(store.directory, 1, "entries")
        let header = Array(try #require(harness.files.contents(of: rows))[..<SegmentHeader.bytes])
        #expect(harness.files.replaceContents(of: rows, with: header))
        try Self.clean(harness, by: Cleaner())
        #expect(harness.groups[1001]?.entriesStartOffset == 30)
    }

    @Test(arguments: [-62, -61, -60, -17, -1, 0, 1])
    func `a batch is found where two steps of the search meet`(shift: Int) throws {
        let harness = try CleaningTests.fill()
        let store = try #require(harness.directory.writer.store(of: 1001))
        let path = SegmentPath.of(store.directory, 1, "log")
        let batches = try #require(harness.files.contents(of: path))
        let place = SegmentReader.searchStepBytes + shift
        let filling = [UInt8](repeating: 0, count: place)
        #expect(harness.files.replaceContents(of: path, with: filling + batches))
        let reader = harness.directory.segments(store)
        let span = try #require(reader.view.spans.first)
        let found = reader.firstWholeBatch(from: 0, to: .max, offsets: 0..<6, in: span)
        #expect(found == UInt64(place))
    }

    @Test(arguments: [true, false])
    func `a search among false headers ends, and rules out no whole batch`(areMany: Bool) throws {
        let harness = try CleaningTests.fill()
        let store = try #require(harness.directory.writer.store(of: 1001))
        let path = SegmentPath.of(store.directory, 1, "log")
        var header = [UInt8](repeating: 0, count: RecordBatchHeader.size)
        // The length and the magic byte.
        header[11] = UInt8(RecordBatchHeader.size - 12)
        header[16] = 2
        let count = areMany ? SearchEffort.triesMax + 10 : 100
        let bytes = Array([[UInt8]](repeating: header, count: count).joined())
        #expect(harness.files.replaceContents(of: path, with: bytes))
        let reader = harness.directory.segments(store)
        let span = try #require(reader.view.spans.first)
        let found = reader.firstWholeBatch(from: 0, to: .max, offsets: 0..<6, in: span)
        #expect((found != nil) == areMany)
    }

    @Test func `a damaged batch goes when all of its records are deleted`() throws {
        let harness = try CleaningTests.fill()
        let log = try #require(harness.groups[1001])
        try Self.damage(harness)
        try Self.clean(harness, by: Cleaner(from: 3))
        #expect(throws: RaftLogError.self) { try harness.readRecords() }
        try harness.fillKeyed(segments: 1, from: 5, log)
        let left = CleaningTests.cleaned(try harness.readRecords(from: 4))
        try Self.clean(harness, by: Cleaner(from: 4))
        #expect(try harness.readRecords().filter { $0.offset >= 4 } == left)
    }
}
