import Disk
import Model
import Raft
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
}
