import Disk
import Model
import Raft
import Testing

@testable import RaftLog

/// A log begins behind entries of which nothing is left: neither their rows nor their batches.
@Suite struct HiddenEntriesTests {
    private func wipe(_ range: Range<Int>, of ending: String, in files: MemoryFiles) throws {
        let path = try #require(
            files.paths.first { $0.hasSuffix(ending) && $0.contains("/partitions/") }
        )
        var bytes = try #require(files.contents(of: path))
        for place in range { bytes[place] = 0 }
        #expect(files.replaceContents(of: path, with: bytes))
    }

    /// The second term begins with entry 7, and entry 12 is the last one.
    @Test(arguments: [5, 6, 8, 12] as [UInt64])
    func `the place behind lost rows is the one that was written`(number: UInt64) throws {
        let harness = try Harness()
        let log = try harness.create(1001, isAlone: true)
        let batches: [BatchPayload?] = (0..<5).map { makeBatch(records: 2, seed: UInt64($0)) }
        try harness.append(log, term: 1, [nil] + batches, commit: 6)
        try harness.append(log, term: 2, [nil] + batches, commit: 12)
        let last = LogIndex(number)
        let row = try #require(log.row(at: last))
        let later = try harness.readAll(log).filter { $0.index > last }
        try harness.close()

        let from = Int(SegmentPath.rowPosition(3, first: 1))
        let to = Int(SegmentPath.rowPosition(last + 1, first: 1))
        try wipe(from..<to, of: ".entries", in: harness.files)
        // A batch has two offsets and 100 bytes.
        let end = 50 * Int(row.nextOffset.rawValue)
        try wipe(100..<end, of: ".log", in: harness.files)

        let again = try Harness(harness.files)
        let found = try #require(again.groups[1001])
        let done = Box<Result<Void, RaftLogError>>()
        again.directory.hideEntries(of: found, through: last) { done.set($0) }
        again.run()
        try #require(done.value).get()
        found.adoptBeginning()
        #expect(found.start == LogPoint(after: row))
        #expect(try again.readAll(found) == later)
    }
}
