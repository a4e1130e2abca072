import Disk
import Model
import Raft
import Synchronization
import Testing

@testable import RaftLog

/// Files that go while something else happens to their log.
@Suite struct RemovalTests {
    @Test func `a log that is replaced during a checkpoint leaves an idle disk`() throws {
        let harness = try Harness()
        let logs = [try harness.create(1001), try harness.create(1002)]
        for log in logs { try harness.append(log, term: 1, [makeBatch()]) }
        // The checkpoint that the first snapshot begins does not end before the second one.
        harness.runsReader = false
        for log in logs {
            let state = SnapshotState(chain: 7, nextOffset: 9, state: [1])
            let metadata = SnapshotMetadata(index: 9, term: 2, confState: log.confState)
            let write = try log.prepare(
                entries: [],
                hardState: HardState(term: 2, vote: .none, commit: 9),
                snapshot: Snapshot(metadata: metadata, data: state.payload)
            )
            try harness.submit([write])
        }
        harness.runsReader = true
        harness.run()
        harness.directory.tryAgain()
        harness.run()
        for log in logs {
            let store = try #require(harness.directory.writer.store(of: log.identity.group))
            #expect(try harness.files.list(store.directory) == [SnapshotFile.name(9)])
        }
    }

    @Test(arguments: [false, true])
    func `a trim right behind a cleaning leaves no base`(sharesFrame: Bool) throws {
        let harness = try CleaningTests.fill()
        let (directory, log) = (harness.directory, try #require(harness.groups[1001]))
        directory.clean(1001, upTo: log.lastIndex, by: NewestOfKeys()) { _ in }
        harness.runWriters()
        while harness.reader.runOne() {}
        // The cleaning waits for its first frame.
        let trim = { @Sendable [reader = harness.reader, last = log.lastIndex] in
            directory.trim(1001, below: 30, upTo: last) { _ in }
            while reader.runOne() {}
        }
        if sharesFrame {
            trim()
        } else {
            // Then the trim is queued after that frame, but before the second one.
            let item = WriteItem(change: .writes([])) { _ in trim() }
            directory.writer.queue.withLock { $0.items.insert(item, at: 0) }
        }
        harness.run()
        #expect(try CleaningTests.names(harness).filter { $0.hasSuffix(".base") } == [])
        harness.files.restart(after: .everythingUnsynced)
        let again = try Harness(harness.files)
        #expect(again.groups[1001]?.logStartOffset == 30)
        #expect(try again.readRecords().count == 1)
    }

    @Test func `an only copy with nothing but a base waits for its missing directory`() throws {
        let harness = try Harness()
        try harness.fillKeyed(segments: 2, harness.create(1001, isAlone: true))
        _ = try harness.clean()
        let records = try harness.readRecords()
        let path = try #require(harness.directory.writer.store(of: 1001)).directory
        try harness.close()
        try harness.files.rename(path, to: "/away")
        let without = try Harness(harness.files)
        #expect(without.groups[1001]?.isSuspect == true)
        try without.close()
        try harness.files.rename("/away", to: path)
        let again = try Harness(harness.files)
        #expect(again.groups[1001]?.isSuspect == false)
        #expect(try again.readRecords() == records)
    }

    @Test func `a group can be deleted after its directory was removed`() throws {
        let harness = try Harness()
        try harness.append(harness.create(1001), term: 1, [makeBatch()])
        let store = try #require(harness.directory.writer.store(of: 1001))
        try Recovery.removeTree(store.directory, harness.files)
        harness.groups[1001] = nil
        harness.directory.delete(1001) { _ in }
        harness.run()
        #expect(harness.failure.value == nil)
        try harness.close()
        #expect(try Harness(harness.files).groups.isEmpty)
    }
}
