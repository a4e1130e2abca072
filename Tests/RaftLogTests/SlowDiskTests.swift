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
    private func dirtyGroups(singleSyncsTime: Duration = .zero) throws -> Harness {
        var options = Harness.options
        options.walFileBytes = 1 << 20
        options.syncsAtOnceMax = 16
        options.singleSyncsTime = singleSyncsTime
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

    @Test(arguments: [true, false])
    func `only a checkpoint that is late syncs on several threads`(isLate: Bool) throws {
        let harness = try dirtyGroups(singleSyncsTime: isLate ? .zero : .seconds(3_600))
        let threads = ThreadsSeen()
        harness.files.setGate {
            threads.note()
            return true
        }
        try harness.close()
        #expect((threads.count > 1) == isLate)
        try expectAllEntries(harness.files)
    }

    @Test(arguments: [0, 1, 7, 8, 39], [true, false])
    func `there is no checkpoint if one of these syncs fails`(skip: Int, isLate: Bool) throws {
        let harness = try dirtyGroups(singleSyncsTime: isLate ? .zero : .seconds(3_600))
        let before = harness.directory.writer.durableCheckpoint
        harness.files.fail(.sync, path: ".log", skip: skip)
        #expect(throws: RaftLogError.self) { try harness.close() }
        #expect(harness.failure.value != nil)
        #expect(harness.directory.writer.durableCheckpoint == before)
        try expectAllEntries(harness.files)
    }

    @Test func `a failed sync counts while the syncs beside it still hang`() throws {
        let harness = try dirtyGroups()
        let (writer, own, calls) = (harness.directory.writer, pthread_self(), SideCalls())
        harness.files.setGate {
            if pthread_self() == own { return true }
            if calls.count.add(1, ordering: .relaxed).oldValue == 0 { return false }
            let deadline = ContinuousClock.now + .seconds(60)
            while !writer.hasFailed, ContinuousClock.now < deadline { sched_yield() }
            if !writer.hasFailed { calls.hasWaitedInVain.store(true, ordering: .relaxed) }
            return true
        }
        #expect(throws: RaftLogError.self) { try harness.close() }
        let hasWaitedInVain = calls.hasWaitedInVain.load(ordering: .relaxed)
        #expect(!hasWaitedInVain)
        harness.files.setGate(nil)
    }

    @Test(arguments: [1, 20, 80, 100, 120, 123])
    func `the last checkpoint may end anywhere`(calls: Int) throws {
        let harness = try dirtyGroups()
        harness.files.cut(at: harness.files.changeCount + calls)
        try? harness.close()
        try expectAllEntries(harness.files)
    }

    /// Writes, without a turn for the housekeeper, until a write waits for a free file.
    private func fillLog(_ harness: Harness, _ log: GroupLog) throws {
        for _ in 0..<100 {
            let done = Box<Result<Void, RaftLogError>>()
            let write = try harness.prepare(log, term: 1, [makeBatch(bytes: 10_000)])
            harness.directory.submit([write]) { done.set($0) }
            harness.runWriters()
            if done.value == nil { return }
        }
        Issue.record("the write-ahead log never became full")
    }

    @Test func `writes that wait for a free file are still under way`() throws {
        let harness = try Harness(hasReaders: true)
        let log = try harness.create(1001)
        let early = harness.directory.writesUnderWay()
        try fillLog(harness, log)
        #expect(early.haveEnded)
        let late = harness.directory.writesUnderWay()
        harness.directory.tryAgain()
        harness.runWriters()
        #expect(!late.haveEnded)
        harness.run()
        #expect(late.haveEnded)
    }

    @Test func `writes that wait for room do not hang`() throws {
        let harness = try Harness(hasReaders: true)
        let log = try harness.create(1001)
        harness.files.setCapacity(harness.files.usedBytes)
        try fillLog(harness, log)
        let writes = harness.directory.writesUnderWay()
        while harness.writer.runOne() || harness.segments.runOne() || harness.reader.runOne() {}
        #expect(writes.haveEnded)
    }
}

/// What has happened to the calls on other threads than the test's.
private final class SideCalls: Sendable {
    let count = Atomic(0)
    let hasWaitedInVain = Atomic(false)
}

/// The threads that have come by.
private final class ThreadsSeen: Sendable {
    private let threads = Mutex<Set<pthread_t>>([])

    var count: Int { threads.withLock { $0.count } }

    func note() { threads.withLock { _ = $0.insert(pthread_self()) } }
}
