import Disk
import Model
import Raft
import Testing

@testable import RaftLog

/// A checkpoint that has found no room comes when there is some, however quiet the log is.
@Suite struct OwedCheckpointTests {
    private func look(_ harness: Harness) {
        for _ in 0..<3 {
            harness.directory.tryAgain()
            harness.run()
        }
    }

    /// Lets an entry wait for its segment.
    private func fillDisk(_ harness: Harness, _ log: GroupLog) throws {
        harness.files.setCapacity(harness.files.usedBytes)
        try harness.append(log, term: 1, [makeBatch()])
        try #require(harness.directory.writer.hasNoRoomForSegments)
    }

    private func expectOneCheckpointWithRoom(_ harness: Harness) {
        look(harness)
        let sequence = harness.directory.writer.checkpointSequence
        harness.files.setCapacity(nil)
        look(harness)
        #expect(harness.directory.writer.checkpointSequence == sequence + 1)
        #expect(harness.directory.room()?.isShort == false)
    }

    @Test func `that of a start is not forgotten`() throws {
        let first = try Harness()
        try fillDisk(first, first.create(1001, isAlone: true))
        first.files.restart(after: .nothing)
        expectOneCheckpointWithRoom(try Harness(first.files))
    }

    @Test func `one whose file found no room is not forgotten`() throws {
        var options = Harness.options
        options.walFileBytes = 1 << 20
        let harness = try Harness(options: options)
        let log = try harness.create(1001, isAlone: true)
        // With these, the file has to grow.
        for group in 1002...1100 as ClosedRange<UInt64> { _ = try harness.create(group) }
        harness.files.setCapacity(harness.files.usedBytes)
        harness.directory.writer.beginCheckpoint()
        harness.run()
        try #require(harness.directory.isShortOfRoom)
        try fillDisk(harness, log)
        expectOneCheckpointWithRoom(harness)
    }
}
