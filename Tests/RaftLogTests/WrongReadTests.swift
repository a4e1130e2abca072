import Disk
import Model
import Raft
import Testing

@testable import RaftLog

/// Reads go wrong for a moment, while the disk holds the right bytes.
@Suite struct WrongReadTests {
    /// An only copy after a loss of power; only the write-ahead log has its three entries.
    private func crashed() throws -> MemoryFiles {
        let harness = try Harness()
        let log = try harness.create(1001, isAlone: true)
        for seed: UInt64 in [1, 2, 3] { try harness.append(log, term: 1, [makeBatch(seed: seed)]) }
        harness.files.restart(after: .everythingUnsynced)
        return harness.files
    }

    private func entryCount(_ harness: Harness) throws -> Int {
        let log = try #require(harness.groups[1001])
        return try harness.readAll(log).count
    }

    @Test func `one wrong read of a start costs nothing`() throws {
        let files = try crashed()
        let healthy = files.copy()
        let before = healthy.readCount
        _ = try Harness(healthy)
        for skip in 0..<healthy.readCount - before {
            let copy = files.copy()
            copy.misread(skip: skip)
            let started = try Harness(copy)
            #expect(started.directory.damage == nil, "read \(skip)")
            #expect(try entryCount(started) == 3, "read \(skip)")
        }
    }
}
