import Disk
import Glibc
import Model
import Raft
import Synchronization
import Testing

@testable import RaftLog

/// Where each sync takes long, a checkpoint must not wait for one after the other.
@Suite struct SlowDiskTests {
    /// Forty groups with one entry each that only the write-ahead log has durably.
    private func dirtyGroups() throws -> Harness {
        var options = Harness.options
        options.walFileBytes = 1 << 20
        options.syncsAtOnceMax = 16
        options.wholeSyncFilesMin = .max
        let harness = try Harness(options: options)
        let logs = try (0..<40).map { try harness.create(1001 + UInt64($0)) }
        try harness.submit(logs.map { try harness.prepare($0, term: 1, [makeBatch()]) })
        return harness
    }

    private func expectAllEntries(_ files: MemoryFiles) throws {
        files.restart(after: .everythingUnsynced)
        let again = try Harness(files)
        #expect(again.groups.count == 40)
        for log in again.groups.values { #expect(try again.readAll(log).count == 1) }
    }

    @Test func `a checkpoint syncs its files on several threads`() throws {
        let harness = try dirtyGroups()
        let threads = ThreadsSeen()
        harness.files.setGate {
            threads.note()
            return true
        }
        try harness.close()
        #expect(threads.count > 1)
        try expectAllEntries(harness.files)
    }

    @Test(arguments: [0, 1, 7, 8, 39])
    func `there is no checkpoint if one of these syncs fails`(skip: Int) throws {
        let harness = try dirtyGroups()
        let before = harness.directory.writer.durableCheckpoint
        harness.files.fail(.sync, path: ".log", skip: skip)
        #expect(throws: RaftLogError.self) { try harness.close() }
        #expect(harness.failure.value != nil)
        #expect(harness.directory.writer.durableCheckpoint == before)
        try expectAllEntries(harness.files)
    }

    @Test(arguments: [1, 20, 80, 100, 120, 123])
    func `the last checkpoint may end anywhere`(calls: Int) throws {
        let harness = try dirtyGroups()
        harness.files.cut(at: harness.files.changeCount + calls)
        try? harness.close()
        try expectAllEntries(harness.files)
    }
}

/// The threads that have come by.
private final class ThreadsSeen: Sendable {
    private let threads = Mutex<Set<pthread_t>>([])

    var count: Int { threads.withLock { $0.count } }

    func note() { threads.withLock { _ = $0.insert(pthread_self()) } }
}
