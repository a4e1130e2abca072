import Disk
import Model
import Raft
import RecordBatch
import Testing

@testable import RaftLog

/// Whole batches whose rows cannot be made again: a person can still get them out.
@Suite struct RowlessBatchesTests {
    /// A closed directory with one segment: an empty entry, then ten batches of one record each.
    private static func closed(fifth: [UInt8] = [5]) throws -> MemoryFiles {
        let harness = try Harness()
        let log = try harness.create(1001, isAlone: true)
        var batches: [BatchPayload?] = [nil]
        for number in UInt8(0)..<10 {
            batches.append(BatchPayload(bytes: batch(number == 5 ? fifth : [number])))
        }
        try harness.append(log, term: 1, batches, commit: 11)
        try harness.close()
        return harness.files
    }

    private static func batch(_ value: [UInt8]) -> [UInt8] {
        var builder = RecordBatchBuilder()
        builder.append(key: nil, value: value, timestamp: 70)
        return builder.build()
    }

    private static func path(_ ending: String, _ files: MemoryFiles) throws -> String {
        try #require(files.paths.first { $0.hasSuffix(ending) && $0.contains("/partitions/") })
    }

    /// Damages the headers of the batches with some offsets.
    private static func damage(batches offsets: [Int], _ files: MemoryFiles) throws {
        let path = try Self.path(".log", files)
        for offset in offsets {
            #expect(files.flipBit(of: path, at: (offset * batch([0]).count + 16) * 8))
        }
    }

    private static func damage(rows: ClosedRange<UInt64>, _ files: MemoryFiles) throws {
        let path = try Self.path(".entries", files)
        for index in rows {
            let position = SegmentPath.rowPosition(LogIndex(index), first: 1)
            #expect(files.flipBit(of: path, at: Int(position) * 8))
        }
    }

    /// The first offsets of the batches that are given for all unreadable rows.
    private static func found(_ files: MemoryFiles, isCleaned: Bool = false) throws -> [Int64] {
        let inspector = try LogInspector.open(Harness.root, files: files)
        let group = try #require(inspector.group(1001))
        let last = isCleaned ? UInt64(max(1, group.cleanedBatchCount)) : group.lastIndex.rawValue
        var offsets: [Int64] = []
        for number in 1...last {
            let index = LogIndex(number)
            if isCleaned {
                let rows = try? inspector.cleanedRows(of: group, from: index, count: 1)
                if rows != nil { continue }
            } else if (try? inspector.rows(of: group, from: index, count: 1)) != nil {
                continue
            }
            let all = try inspector.rowlessBatches(of: group, endingAt: index, isCleaned: isCleaned)
            for var batches in all {
                while let (row, bytes) = try batches.next() {
                    #expect(row.agrees(with: bytes))
                    offsets.append(row.baseOffset.rawValue)
                }
            }
        }
        return offsets
    }

    @Test func `the batches around and between damaged ones are found`() throws {
        let files = try Self.closed()
        // These are the rows of the offsets 1 to 8.
        try Self.damage(rows: 3...10, files)
        try Self.damage(batches: [3, 4, 6], files)
        #expect(try Self.found(files) == [1, 2, 5, 7, 8])
    }

    @Test func `a missing file of rows hides no whole batch`() throws {
        let files = try Self.closed()
        try files.remove(try Self.path(".entries", files))
        try Self.damage(batches: [0, 9], files)
        #expect(try Self.found(files) == [1, 2, 3, 4, 5, 6, 7, 8])
    }

    @Test func `a false batch in a damaged one hides no true one`() throws {
        var inner = Self.batch([1])
        // The last byte of its offset.
        inner[7] = 8
        let files = try Self.closed(fifth: inner)
        try Self.damage(rows: 6...11, files)
        #expect(try Self.found(files) == [4, 5, 6, 7, 8, 9])
        try Self.damage(batches: [5], files)
        #expect(try Self.found(files) == [4, 8, 6, 7, 8, 9])
    }

    @Test func `a read that the disk refuses is not taken for the end`() throws {
        let files = try Self.closed()
        try Self.damage(rows: 3...10, files)
        files.breakSector(of: try Self.path(".log", files), at: 0)
        #expect(throws: RaftLogError.self) { try Self.found(files) }
    }

    @Test func `batches that cleaning has left are found without their file of rows`() throws {
        let harness = try CleaningTests.fill()
        _ = try harness.clean()
        let paths = try CleaningTests.baseFiles(harness)
        try harness.close()
        let inspector = try InspectorTests.open(harness)
        let group = try #require(inspector.group(1001))
        var offsets: [Int64] = []
        while offsets.count < group.cleanedBatchCount {
            let next = LogIndex(UInt64(offsets.count + 1))
            let rows = try inspector.cleanedRows(of: group, from: next, count: 512)
            offsets += rows.map(\.baseOffset.rawValue)
        }
        for path in paths where path.hasSuffix(".entries") { try harness.files.remove(path) }
        #expect(!offsets.isEmpty)
        #expect(try Self.found(harness.files, isCleaned: true) == offsets)
    }
}
