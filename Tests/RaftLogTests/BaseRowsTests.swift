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

    /// The file of the base's batches, and where each of them begins and the last one ends.
    private static func places(in harness: Harness) throws -> (path: String, places: [Int]) {
        let base = try #require(harness.groups[1001]?.base)
        let span = try #require(base.view.spans.first)
        let store = try #require(harness.directory.writer.store(of: 1001))
        var reader = harness.directory.segments(store)
        reader.view = base.view
        let rows = try reader.rows(from: 1, count: rowCount, in: span)
        let ends = rows.map { Int($0.logEnd) }
        return (SegmentPath.of(base.directory, 1, "log"), [0] + ends)
    }

    /// Overwrites batches of the base with zeros; their rows must still be whole.
    private static func destroy(batches: Range<Int>, in harness: Harness) throws {
        let (path, places) = try Self.places(in: harness)
        var bytes = try #require(harness.files.contents(of: path))
        for place in places[batches.lowerBound]..<places[batches.upperBound] { bytes[place] = 0 }
        #expect(harness.files.replaceContents(of: path, with: bytes))
    }

    /// The records of the base that a consumer gets who goes on behind damage.
    private static func readable(_ harness: Harness) throws -> [SeenRecord] {
        var (records, offset): ([SeenRecord], Offset) = ([], 0)
        while offset < 30 {
            do {
                let bytes = try harness.readBatches(from: offset, below: 30, maxBytes: 300)
                let (found, next) = try SeenRecord.read(bytes)
                records += found
                offset = try #require(next)
            } catch RaftLogError.baseDamaged(let damage) {
                try #require(damage.nextOffset > offset && !damage.mayBeWhole)
                offset = damage.nextOffset
            }
        }
        return records
    }

    /// The records of the base that a new copy gets.
    private static func copied(_ harness: Harness) throws -> [SeenRecord] {
        var (records, offset): ([SeenRecord], Offset) = ([], 0)
        while offset < 30 {
            let piece = try BaseCopyTests.piece(
                of: harness,
                from: offset,
                below: 30,
                skipsDamaged: true
            )
            let (found, next) = try SeenRecord.read(piece.bytes)
            records += found
            offset = next ?? 30
        }
        return records
    }

    private static func scrubbed(_ harness: Harness) throws -> [ScrubbedSlice.Finding] {
        var findings: [ScrubbedSlice.Finding] = []
        var next: ScrubPlace? = ScrubPlace(before: 0)
        while let place = next {
            let done = Box<Result<ScrubbedSlice, RaftLogError>>()
            harness.directory.scrub(1001, from: place, through: 1_000, bytesMax: 1 << 20) {
                done.set($0)
            }
            harness.run()
            let slice = try #require(done.value).get()
            if let finding = slice.finding { findings.append(finding) }
            next = slice.next
        }
        return findings
    }

    private static func damagedOffsets(_ findings: [ScrubbedSlice.Finding]) -> [Range<Offset>] {
        findings.compactMap { finding -> Range<Offset>? in
            guard case .damage(.baseDamaged(let damage)) = finding else { return nil }
            return damage.baseOffset..<damage.nextOffset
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

    @Test(arguments: [0..<1, 0..<3, 3..<4, 4..<7, 7..<10, 9..<10], [true, false])
    func `a destroyed stretch among lost rows costs only its own batches`(
        batches: Range<Int>,
        restarts: Bool
    ) throws {
        // All rows, and only those of the stretch and one on each side.
        let around = max(0, batches.lowerBound - 1)..<min(Self.rowCount, batches.upperBound + 1)
        for rows in [0..<Self.rowCount, around] {
            var (harness, path) = try Self.thinned(isAlone: true)
            var whole = try Self.readable(harness)
            whole.removeSubrange(2 * batches.lowerBound..<2 * batches.upperBound)
            try Self.destroy(batches: batches, in: harness)
            Self.damage(rows: rows, of: path, in: harness)
            if restarts {
                try harness.close()
                harness = try Harness(harness.files)
            }
            #expect(try Self.readable(harness) == whole, "rows \(rows)")
            #expect(try Self.copied(harness) == whole, "rows \(rows)")
            try harness.fillKeyed(segments: 2, from: 5, try #require(harness.groups[1001]))
            #expect(try harness.clean() != nil, "rows \(rows)")
            // Later records have replaced those of the other keys.
            let left = try Self.readable(harness)
            #expect(left == whole.filter { $0.key.hasPrefix("only") }, "rows \(rows)")
        }
    }

    @Test func `a batch among lost rows is not given with a changed offset`() throws {
        let (harness, path) = try Self.thinned(isAlone: true)
        let (batches, places) = try Self.places(in: harness)
        // The batch at offset 8 now says 9, which the next one does not follow.
        #expect(harness.files.flipBit(of: batches, at: (places[2] + 7) * 8))
        Self.damage(rows: 1..<5, of: path, in: harness)
        #expect(try Self.readable(harness).map(\.offset.rawValue).prefix(3) == [2, 3, 16])
        #expect(throws: RaftLogError.self) { try Self.copied(harness) }
    }

    @Test func `batches among lost rows are not given up while the disk refuses them`() throws {
        let (harness, path) = try Self.thinned(isAlone: true)
        let (batches, _) = try Self.places(in: harness)
        Self.damage(rows: 1..<5, of: path, in: harness)
        harness.files.breakSector(of: batches, at: 0)
        let error = #expect(throws: RaftLogError.self) {
            try harness.readBatches(from: 8, below: 30, maxBytes: 1)
        }
        #expect(error?.mayBeWhole == true)
    }

    /// Two stretches are damaged, with whole batches between them.
    @Test func `whole batches without rows are left out by no copy and no cleaning`() throws {
        let (harness, path) = try Self.thinned(isAlone: true)
        for number in [6, 9] { try Self.destroy(batches: number..<number + 1, in: harness) }
        Self.damage(rows: 6..<Self.rowCount, of: path, in: harness)
        #expect(throws: RaftLogError.self) {
            try BaseCopyTests.piece(of: harness, from: 20, below: 30, skipsDamaged: true)
        }
        try harness.fillKeyed(segments: 2, from: 5, try #require(harness.groups[1001]))
        #expect(throws: RaftLogError.self) { try harness.clean() }
    }

    @Test func `a scrub names all offsets of batches whose rows are lost`() throws {
        let (harness, path) = try Self.thinned(isAlone: true)
        for number in [6, 9] { try Self.destroy(batches: number..<number + 1, in: harness) }
        Self.damage(rows: 6..<Self.rowCount, of: path, in: harness)
        #expect(Self.damagedOffsets(try Self.scrubbed(harness)).map(\.upperBound) == [30])
    }

    @Test(arguments: [0..<0, 0..<4, 3..<7, 6..<10], [true, false])
    func `a scrub writes rows again, and calls no whole batch damaged`(
        rows: Range<Int>,
        isAlone: Bool
    ) throws {
        let (harness, path) = try Self.thinned(isAlone: isAlone)
        let sound = harness.files.contents(of: path)
        if rows.lowerBound == 0 { #expect(harness.files.flipBit(of: path, at: 20 * 8)) }
        Self.damage(rows: rows, of: path, in: harness)
        let findings = try Self.scrubbed(harness)
        #expect(findings.count == 1 && Self.damagedOffsets(findings).isEmpty)
        #expect(try Self.scrubbed(harness).isEmpty)
        #expect(harness.files.contents(of: path) == sound)
    }

    @Test func `a scrub names only the destroyed stretch among lost rows`() throws {
        let (harness, path) = try Self.thinned(isAlone: true)
        // These have the offsets 14 to 17; those around them end at 12 and begin at 20.
        try Self.destroy(batches: 4..<6, in: harness)
        Self.damage(rows: 1..<9, of: path, in: harness)
        let stretch = Offset(12)..<Offset(20)
        #expect(Self.damagedOffsets(try Self.scrubbed(harness)) == [stretch])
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
