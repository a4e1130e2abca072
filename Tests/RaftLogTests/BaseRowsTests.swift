import Disk
import Model
import Raft
import RecordBatch
import Testing

@testable import RaftLog

/// Damaged rows of a base from which whole batches are gone, so that its offsets have gaps.
@Suite struct BaseRowsTests {
    /// Removes every third batch, beginning with the first one.
    private final class Thinning: LogCleaner {
        func scan(_ row: EntryRow, _ batch: [UInt8]) -> Bool { true }
        func clean(_ row: EntryRow, _ batch: [UInt8]) -> CleanedBatch {
            row.baseOffset.rawValue % 6 == 0 ? .nothing : .whole
        }
    }

    static let rowCount = 10

    /// A log whose base has ``rowCount`` batches, and the file of their rows.
    private static func thinned(isAlone: Bool) throws -> (harness: Harness, rows: String) {
        let harness = try CleaningTests.fill(isAlone: isAlone)
        let log = try #require(harness.groups[1001])
        let done = Box<Result<CleaningReport?, RaftLogError>>()
        harness.directory.clean(1001, upTo: log.lastIndex, by: Thinning()) { done.set($0) }
        harness.run()
        _ = try #require(done.value).get()
        log.adoptBeginning()
        #expect(try harness.readRecords().count == 2 * rowCount + 1)
        let files = try CleaningTests.baseFiles(harness)
        return (harness, try #require(files.first { $0.hasSuffix("entries") }))
    }

    private static func damage(rows: Range<Int>, of path: String, in harness: Harness) {
        for row in rows {
            let place = SegmentHeader.bytes + row * EntryRow.diskBytes + 20
            #expect(harness.files.flipBit(of: path, at: place * 8))
        }
    }

    @Test(arguments: [true, false], [true, false])
    func `no record is lost, and the next cleaning works`(isAlone: Bool, restarts: Bool) throws {
        for first in 0..<Self.rowCount {
            for count in [1, 3] where first + count <= Self.rowCount {
                var (harness, path) = try Self.thinned(isAlone: isAlone)
                let records = try harness.readRecords()
                Self.damage(rows: first..<first + count, of: path, in: harness)
                if restarts {
                    try harness.close()
                    harness = try Harness(harness.files)
                }
                let comment: Comment = "\(count) rows from \(first) on"
                #expect(try harness.readRecords() == records, comment)
                try harness.fillKeyed(segments: 2, from: 5, try #require(harness.groups[1001]))
                let left = CleaningTests.cleaned(try harness.readRecords())
                #expect(try harness.clean() != nil, comment)
                #expect(try harness.readRecords() == left, comment)
            }
        }
    }

    /// The first batch is gone, so the first row does not tell where the base begins.
    @Test(arguments: [true, false], [0, 1])
    func `a damaged header does not let the log begin later`(isAlone: Bool, rows: Int) throws {
        let (harness, path) = try Self.thinned(isAlone: isAlone)
        let records = try harness.readRecords()
        try #require(harness.groups[1001]?.logStartOffset == 0 && records.first?.offset == 2)
        try harness.close()
        #expect(harness.files.flipBit(of: path, at: 20 * 8))
        Self.damage(rows: 0..<rows, of: path, in: harness)
        let again = try Harness(harness.files)
        let log = try #require(again.groups[1001])
        #expect(log.logStartOffset == 0)
        #expect(try again.readRecords(from: 1) == records)
        // The next base takes its beginning from this one.
        try again.fillKeyed(segments: 2, from: 5, log)
        #expect(try again.clean() != nil)
        #expect(log.logStartOffset == 0)
    }

    @Test(arguments: [1, 70, rowCount * EntryRow.diskBytes, Int.max, nil])
    func `rows that are cut off or missing are written again`(bytes: Int?) throws {
        let (harness, path) = try Self.thinned(isAlone: true)
        let records = try harness.readRecords()
        try harness.close()
        let rows = try #require(harness.files.contents(of: path))
        if let bytes {
            harness.files.replaceContents(of: path, with: Array(rows.dropLast(bytes)))
        } else {
            try harness.files.remove(path)
        }
        let again = try Harness(harness.files)
        #expect(again.files.contents(of: path)?.count == rows.count)
        #expect(again.groups[1001]?.restoredFiles == [path])
        #expect(try again.readRecords() == records)
        try again.fillKeyed(segments: 2, from: 5, try #require(again.groups[1001]))
        let left = CleaningTests.cleaned(try again.readRecords())
        #expect(try again.clean() != nil)
        #expect(try again.readRecords() == left)
    }

    @Test(arguments: [true, false])
    func `missing rows stay missing if a batch is damaged`(isAlone: Bool) throws {
        let (harness, path) = try Self.thinned(isAlone: isAlone)
        let batches = try #require(try CleaningTests.baseFiles(harness).first { $0 != path })
        try harness.close()
        try harness.files.remove(path)
        #expect(harness.files.flipBit(of: batches, at: 70 * 8))
        let again = try Harness(harness.files)
        #expect(again.groups[1001]?.baseDamage != nil && again.files.contents(of: path) == nil)
    }

    @Test func `missing rows are written again while a new copy waits for them`() throws {
        let (harness, path) = try Self.thinned(isAlone: true)
        let log = try #require(harness.groups[1001])
        let records = try harness.readRecords()
        let learner = NodeID(owner: 2, incarnation: 1)
        let members = ConfState(voters: [log.identity.node], learners: [learner])
        try harness.submit([log.prepare(configuration: members, at: log.lastIndex)])
        try harness.close()
        try harness.files.remove(path)
        #expect(try Harness(harness.files).readRecords() == records)
    }

    @Test func `records whose rows find no room are not called lost`() throws {
        let (harness, path) = try Self.thinned(isAlone: true)
        let records = try harness.readRecords()
        try harness.close()
        try harness.files.remove(path)
        harness.files.setCapacity(0)
        let full = try Harness(harness.files)
        let damage = try #require(full.groups[1001]?.baseDamage)
        #expect(damage.hasSuffix("make room, then restart the broker"))
        full.files.setCapacity(nil)
        try full.close()
        #expect(try Harness(full.files).readRecords() == records)
    }

    @Test(arguments: [true, false])
    func `a new copy is not filled without a base that lacks its rows`(isFull: Bool) throws {
        let (harness, path) = try Self.thinned(isAlone: true)
        let batches = try #require(try CleaningTests.baseFiles(harness).first { $0 != path })
        try harness.close()
        try harness.files.remove(path)
        if isFull {
            harness.files.setCapacity(0)
        } else {
            #expect(harness.files.flipBit(of: batches, at: 70 * 8))
        }
        let again = try Harness(harness.files)
        #expect(again.groups[1001]?.baseDamage != nil)
        #expect(throws: RaftLogError.self) {
            try BaseCopyTests.piece(of: again, from: 0, below: 30, skipsDamaged: true)
        }
    }

    @Test func `whole batches without rows are left out by no copy and no cleaning`() throws {
        let (harness, path) = try Self.thinned(isAlone: true)
        let batches = try #require(try CleaningTests.baseFiles(harness).first { $0 != path })
        let size = try #require(harness.files.contents(of: batches)).count
        #expect(harness.files.flipBit(of: batches, at: (size - 3) * 8))
        Self.damage(rows: 6..<Self.rowCount, of: path, in: harness)
        #expect(throws: RaftLogError.self) {
            try BaseCopyTests.piece(of: harness, from: 20, below: 30, skipsDamaged: true)
        }
        try harness.fillKeyed(segments: 2, from: 5, try #require(harness.groups[1001]))
        #expect(throws: RaftLogError.self) { try harness.clean() }
    }

    @Test func `a scrub names all offsets of batches whose rows are lost`() throws {
        let (harness, path) = try Self.thinned(isAlone: true)
        let batches = try #require(try CleaningTests.baseFiles(harness).first { $0 != path })
        let size = try #require(harness.files.contents(of: batches)).count
        #expect(harness.files.flipBit(of: batches, at: (size - 3) * 8))
        Self.damage(rows: 6..<Self.rowCount, of: path, in: harness)
        var ends: [Offset] = []
        var next: ScrubPlace? = ScrubPlace(before: 0)
        while let place = next {
            let done = Box<Result<ScrubbedSlice, RaftLogError>>()
            harness.directory.scrub(1001, from: place, through: 1_000, bytesMax: 1 << 20) {
                done.set($0)
            }
            harness.run()
            let slice = try #require(done.value).get()
            if case .damage(.baseDamaged(let damage))? = slice.finding {
                ends.append(damage.nextOffset)
            }
            next = slice.next
        }
        #expect(ends == [30])
    }

    @Test func `rows that the disk refuses to read are made again`() throws {
        let (harness, path) = try Self.thinned(isAlone: true)
        try harness.fillKeyed(segments: 2, from: 5, try #require(harness.groups[1001]))
        let left = CleaningTests.cleaned(try harness.readRecords())
        harness.files.breakSector(of: path, at: 0)
        #expect(try harness.clean() != nil)
        #expect(try harness.readRecords() == left)
    }

    @Test func `a damaged batch is not taken for whole because its row is damaged, too`() throws {
        let (harness, path) = try Self.thinned(isAlone: true)
        let records = try harness.readRecords()
        let batches = try #require(try CleaningTests.baseFiles(harness).first { $0 != path })
        let size = try #require(harness.files.contents(of: batches)).count
        #expect(harness.files.flipBit(of: batches, at: (size - 3) * 8))
        Self.damage(rows: Self.rowCount - 1..<Self.rowCount, of: path, in: harness)
        try harness.close()
        #expect(try CleaningTests.readAround(try Harness(harness.files), records, "both") == 2)
    }

    @Test func `a whole batch corrects a row that was guessed`() throws {
        var builder = RecordBatchBuilder()
        builder.append(key: [1], value: [2], timestamp: 70)
        let bytes = builder.build()
        let place = LogPoint(index: 0, term: 0, chain: 0, nextOffset: 0)
        let guess = DamagedBatch(position: 0, end: UInt64(bytes.count), offsetCount: 5, epochs: [])
        #expect(!guess.row(after: place).agrees(with: bytes))
        #expect(StoredBatch(row: guess.row(after: place), bytes: bytes).row.agrees(with: bytes))
    }

    @Test func `a row is made again beside a gap of billions of offsets`() throws {
        final class WithoutWide: LogCleaner {
            func scan(_ row: EntryRow, _ batch: [UInt8]) -> Bool { true }
            func clean(_ row: EntryRow, _ batch: [UInt8]) -> CleanedBatch {
                row.offsetCount > 2 ? .nothing : .whole
            }
        }
        var builder = RecordBatchBuilder()
        builder.append(key: [1], value: [2], timestamp: 70)
        var wide = builder.build()
        // The first byte of the last offset delta.
        wide[23] = 0x70
        for row in [2, 3] {
            let harness = try Harness()
            let log = try harness.create(1001, isAlone: true)
            try harness.fillKeyed(segments: 1, log)
            let batches = [BatchPayload(bytes: wide), BatchPayload(bytes: wide)]
            try harness.append(log, term: 1, batches, commit: log.lastIndex + 2)
            try harness.fillKeyed(segments: 1, from: 2, log)
            let done = Box<Result<CleaningReport?, RaftLogError>>()
            harness.directory.clean(1001, upTo: log.lastIndex, by: WithoutWide()) { done.set($0) }
            harness.run()
            _ = try #require(done.value).get()
            log.adoptBeginning()
            let records = try harness.readRecords()
            #expect(records.count == 12 && log.nextOffset.rawValue > Int64(Int32.max))
            let files = try CleaningTests.baseFiles(harness)
            let path = try #require(files.first { $0.hasSuffix("entries") })
            Self.damage(rows: row..<row + 1, of: path, in: harness)
            #expect(try harness.readRecords() == records)
        }
    }
}
