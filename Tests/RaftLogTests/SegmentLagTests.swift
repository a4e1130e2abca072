import Disk
import Model
import Raft
import Testing

@testable import RaftLog

/// Segments are written on a thread of their own, which may lag behind the write-ahead log.
@Suite struct SegmentLagTests {
    private typealias Answer = Box<Result<Void, RaftLogError>>

    /// Submits batches of 1,000 bytes one by one, without a turn for the segments' thread.
    private func submit(_ count: Int, to log: GroupLog, _ harness: Harness) throws -> [Answer] {
        try (0..<count).map { _ in
            let batch = makeBatch(bytes: 1_000, seed: log.lastIndex.rawValue + 1)
            let write = try harness.prepare(log, term: 1, [batch], commit: log.lastIndex)
            let answer = Answer()
            harness.directory.submit([write]) { answer.set($0) }
            while harness.writer.runOne() || harness.reader.runOne() {}
            return answer
        }
    }

    @Test func `a frame is acknowledged before any of it is in a segment`() throws {
        let harness = try Harness(Harness.newFiles(isLogging: true))
        let log = try harness.create(1001)
        for answer in try submit(5, to: log, harness) { try #require(answer.value).get() }
        #expect(!harness.files.operations.contains { $0.contains("/partitions/") })
        let copy = harness.files.copy()
        copy.restart(after: .everythingUnsynced)
        #expect(try Harness(copy).groups[1001]?.lastIndex == 5)
        #expect(try harness.readAll(log).count == 5)
    }

    @Test func `the writer waits while too much waits for its segments, and then goes on`() throws {
        var options = Harness.options
        options.segmentBacklogBytesMax = 8 << 10
        let harness = try Harness(options: options)
        let log = try harness.create(1001)
        let answers = try submit(20, to: log, harness)
        let count = answers.count { $0.value != nil }
        #expect((6...9).contains(count))
        harness.run()
        for answer in answers { try #require(answer.value).get() }
        #expect(try harness.readAll(log).count == 20)
        try harness.close()
    }

    @Test func `nobody waits while what has found no room is written to segments`() throws {
        var options = Harness.options
        options.segmentBacklogBytesMax = 8 << 10
        let harness = try Harness(options: options)
        let log = try harness.create(1001)
        try harness.append(log, term: 1, [makeBatch(bytes: 4_000)])
        harness.files.setCapacity(harness.files.usedBytes)
        for seed in 2...4 as ClosedRange<UInt64> {
            try harness.append(log, term: 1, [makeBatch(bytes: 4_000, seed: seed)])
        }
        #expect(harness.directory.room()?.isShort == true)
        harness.files.setCapacity(nil)
        // The second time, the first one is under way.
        for _ in 0..<2 {
            harness.directory.tryAgain()
            harness.writer.runAll()
            let answer = try #require(try submit(1, to: log, harness).first)
            try #require(answer.value).get()
        }
        harness.run()
        #expect(harness.directory.room()?.isShort == false)
        #expect(try harness.readAll(log).count == 6)
    }

    @Test func `no file of the write-ahead log is used again before segments hold its entries`()
        throws
    {
        let harness = try Harness()
        let log = try harness.create(1001)
        let answers = try submit(80, to: log, harness)
        let count = answers.count { $0.value != nil }
        #expect((20..<80).contains(count))
        let copy = harness.files.copy()
        copy.restart(after: .everythingUnsynced)
        let recovered = try Harness(copy)
        #expect(try recovered.readAll(#require(recovered.groups[1001])).count >= count)
        harness.run()
        for answer in answers { try #require(answer.value).get() }
        #expect(try harness.readAll(log).count == 80)
    }

    @Test func `a new file of the write-ahead log is filled a little at a time`() throws {
        var options = Harness.options
        options.walFileBytes = 4 << 20
        let harness = try Harness(Harness.newFiles(isLogging: true), options: options)
        try harness.create(1001)
        let syncs = harness.files.operations.count {
            $0.hasPrefix("sync ") && $0.contains("spare-2")
        }
        #expect(syncs == 4)
    }

    @Test func `a few groups wait for less company than many`() {
        var backlog = SegmentBacklog()
        func begins(groups: Int, mebibytes: Int) -> Bool {
            (backlog.waitingGroupCount, backlog.waitingBytes) = (groups, mebibytes << 20)
            backlog.hasTurn = false
            return backlog.beginsTurn(from: 16 << 20)
        }
        #expect(!begins(groups: 1, mebibytes: 1) && begins(groups: 1, mebibytes: 2))
        #expect(!begins(groups: 4, mebibytes: 7) && begins(groups: 4, mebibytes: 8))
        #expect(!begins(groups: 1000, mebibytes: 15) && begins(groups: 1000, mebibytes: 16))
    }

    @Test func `small entries wait for company and become one write`() throws {
        var options = Harness.options
        options.delaysSegments = true
        let harness = try Harness(Harness.newFiles(isLogging: true), options: options)
        let log = try harness.create(1001)
        for _ in 0..<8 { try harness.append(log, term: 1, [makeBatch()]) }
        func writeCount() -> Int {
            harness.files.operations.count { $0.hasPrefix("write ") && $0.contains(".log ") }
        }
        #expect(writeCount() == 0)
        harness.directory.tryAgain()
        harness.run()
        #expect(writeCount() == 1)
        #expect(try harness.readAll(log).count == 8)
    }

    @Test func `the log's end is marked when it is quiet, and not behind each entry`() throws {
        var options = Harness.options
        options.delaysSegments = true
        let harness = try Harness(Harness.newFiles(isLogging: true), options: options)
        let log = try harness.create(1001)
        func writeCount() -> Int {
            harness.files.operations.count { $0.hasPrefix("write ") && $0.contains(".wal ") }
        }
        let before = writeCount()
        for _ in 0..<4 { try harness.append(log, term: 1, [makeBatch()]) }
        #expect(writeCount() == before + 4)
        for _ in 0..<2 {
            harness.directory.settle()
            harness.run()
            // The empty frame and its copy are one write.
            #expect(writeCount() == before + 5)
        }
        #expect(harness.directory.writer.hasSeal)
    }

    @Test func `the log's end is marked behind a deletion, too, which no tick settles`() throws {
        var options = Harness.options
        options.delaysSegments = true
        let harness = try Harness(options: options)
        try harness.create(1001)
        harness.directory.delete(1001) { _ in }
        harness.run()
        #expect(!harness.directory.writer.hasSeal)
        harness.directory.tryAgain()
        harness.run()
        #expect(harness.directory.writer.hasSeal)
    }

    @Test func `what nobody waits for wakes no thread, and is written in its order`() throws {
        let harness = try Harness()
        let log = try harness.create(1001)
        try harness.append(log, term: 1, [makeBatch(), makeBatch(), makeBatch()])
        func store(commit: LogIndex) throws {
            harness.directory.submitLater([
                try harness.prepare(log, term: 1, [], commit: commit)
            ])
        }
        func stored() -> LogIndex? {
            harness.directory.writer.store(of: 1001)?.state.hardState.commit
        }
        try store(commit: 1)
        #expect(!harness.writer.runOne() && stored() == 0)
        try store(commit: 2)
        harness.directory.settle()
        harness.run()
        #expect(stored() == 2)
        try store(commit: 3)
        try harness.append(log, term: 1, [makeBatch()])
        #expect(stored() == 3)
        harness.files.restart(after: .everythingUnsynced)
        #expect(try Harness(harness.files).groups[1001]?.hardState.commit == 3)
    }

    @Test func `the disk begins early with what a checkpoint will sync`() throws {
        var options = Harness.options
        options.walFileBytes = 4 << 20
        options.segmentBytesMax = 1 << 20
        let harness = try Harness(Harness.newFiles(isLogging: true), options: options)
        let log = try harness.create(1001)
        for _ in 0..<20 { try harness.append(log, term: 1, [makeBatch(bytes: 10_000)]) }
        let path = try #require(harness.files.paths.first { $0.hasSuffix(".log") })
        #expect(harness.files.writesOut == ["\(path) 0..<139264"])
        try harness.close()
        let rest = harness.files.writesOut.dropFirst()
        #expect(rest.allSatisfy { $0.hasSuffix(" 0..<") })
        let synced = harness.files.operations.filter {
            $0.hasPrefix("sync ") && $0.contains("/partitions/")
        }
        #expect(Set(rest.map { "sync " + $0.dropLast(" 0..<".count) }) == Set(synced))
    }

    @Test func `what was cut is not read, though what replaced it is in no segment yet`() throws {
        let harness = try Harness()
        let log = try harness.create(1001)
        let batches = (1...3).map { makeBatch(seed: $0) }
        try harness.append(log, term: 1, batches, commit: 1)
        let write = try harness.prepare(log, term: 2, from: 2, [makeBatch(seed: 9)])
        harness.directory.submit([write]) { _ in }
        harness.writer.runAll()
        let read = Box<Result<[Entry], RaftLogError>>()
        harness.directory.readEntries(1001, from: 2, to: 3, maxBytes: 1) { read.set($0) }
        harness.reader.runAll()
        #expect(read.value == nil)
        harness.run()
        #expect(try #require(read.value).get().map(\.term) == [2])
    }

    @Test func `a write to a segment that fails ends all writing`() throws {
        let harness = try Harness()
        let log = try harness.create(1001)
        harness.files.fail(.write, path: ".log")
        let answer = try #require(try submit(1, to: log, harness).first)
        try #require(answer.value).get()
        harness.run()
        guard case .disk(let error)? = harness.failure.value else {
            Issue.record("\(String(describing: harness.failure.value))")
            return
        }
        #expect(error.operation == .write)
        #expect(throws: RaftLogError.halted) { try harness.append(log, term: 1, [makeBatch()]) }
        harness.files.restart(after: .everythingUnsynced)
        #expect(try Harness(harness.files).groups[1001]?.lastIndex == 1)
    }

    // MARK: Real threads

    /// An entry that goes on with a log, or replaces its last one.
    private func write(_ log: GroupLog, replacesLast: Bool, round: UInt64) throws -> GroupWrite {
        let index = replacesLast ? log.lastIndex : log.lastIndex + 1
        let term = replacesLast ? log.hardState.term + 1 : max(log.hardState.term, 1)
        let batch = makeBatch(bytes: 300, seed: round)
            .stamped(baseOffset: log.offset(after: index - 1), epoch: term.leaderEpoch)
        let entry = Entry(term: term, index: index, payload: Payload(batch))
        let commit = index > 4 ? index - 4 : 0
        let hard = HardState(term: term, vote: .none, commit: max(commit, log.hardState.commit))
        return try log.prepare(entries: EntryList([entry]), hardState: hard, snapshot: nil)
    }

    @Test func `threads that work at the same time lose nothing`() async throws {
        let files = Harness.newFiles()
        let writer = ThreadExecutor(name: "test-writer")
        let segments = ThreadExecutor(name: "test-segments")
        let reader = ThreadExecutor(name: "test-reader")
        defer { for executor in [writer, segments, reader] { executor.stop() } }
        var random = SeededRandom(1)
        let failure = Box<RaftLogError>()
        let (directory, _) = try LogDirectory.open(
            path: Harness.root,
            files: files,
            writer: writer,
            segments: segments,
            reader: reader,
            options: PowerLossTests.options,
            cluster: Harness.cluster,
            random: &random,
            onFailure: { failure.set($0) }
        )
        var logs: [GroupLog] = []
        for group in 1001...1006 as ClosedRange<UInt64> {
            try await withCheckedThrowingContinuation { (done: CheckedContinuation<Void, _>) in
                directory.create(Harness.identity(group)) { done.resume(with: $0) }
            }
            logs.append(try directory.newGroupLog(RaftGroupID(group)))
        }
        for round in 1...400 as ClosedRange<UInt64> {
            let writes = try logs.enumerated().map { number, log in
                let replacesLast = round > 9 && (round + UInt64(number)) % 7 == 0
                return try write(log, replacesLast: replacesLast, round: round)
            }
            directory.submit(writes) { _ in }
            if round % 50 == 0 { directory.tryAgain() }
        }
        try await withCheckedThrowingContinuation { (done: CheckedContinuation<Void, _>) in
            directory.close { done.resume(with: $0) }
        }
        #expect(failure.value == nil)
        files.restart(after: .everythingUnsynced)
        let again = try Harness(files, options: PowerLossTests.options)
        for log in logs {
            let found = try #require(again.groups[log.identity.group])
            #expect(found.suspicion == nil)
            #expect(found.lastIndex == log.lastIndex)
            #expect(found.chain(at: found.lastIndex) == log.chain(at: log.lastIndex))
            #expect(try again.readAll(found).count == Int(log.lastIndex.rawValue))
        }
    }
}
