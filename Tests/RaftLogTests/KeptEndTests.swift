import Disk
import Glibc
import Model
import Raft
import Testing

@testable import RaftLog

/// The way out of a disk without a free byte, when records have filled the write-ahead log, too.
@Suite struct KeptEndTests {
    private static let state = { @Sendable in [1, 2, 3] as [UInt8] }

    private static var options: RaftLogOptions {
        var options = Harness.options
        (options.walFileBytes, options.walFilesMax) = (1 << 20, 2)
        (options.segmentBytesMax, options.frameBytesMax) = (1 << 30, 8 << 20)
        return options
    }

    private func fill(_ files: MemoryFiles) { files.setCapacity(files.usedBytes) }

    /// Whether a batch is stored.
    private func append(_ batch: BatchPayload, to log: GroupLog, _ harness: Harness) throws -> Bool
    {
        let done = Box<Result<Void, RaftLogError>>()
        let write = try harness.prepare(log, term: 1, [batch], commit: log.lastIndex)
        harness.directory.submit([write]) { done.set($0) }
        harness.run()
        return done.value != nil
    }

    private func hasRoom(for bytes: Int, _ harness: Harness) throws -> Bool {
        let answer = Box<Bool>()
        harness.directory.makeRoom(for: bytes, of: 1001) { answer.set($0) }
        harness.run()
        return try #require(answer.value as Bool?)
    }

    /// A group with one small segment on a disk that is full.
    private func started() throws -> (Harness, GroupLog) {
        let harness = try Harness(options: Self.options)
        let log = try harness.create(1001, isAlone: true)
        #expect(try append(makeBatch(bytes: 100_000), to: log, harness))
        fill(harness.files)
        return (harness, log)
    }

    /// Does what a broker does for a trim to the end; the disk takes records again after that.
    private func trimAll(_ harness: Harness) throws {
        let log = try #require(harness.groups[1001])
        try harness.append(log, term: 1, [nil])
        try StatePointTests.command(harness, log, .trim(log.nextOffset))
        let end = try StatePointTests.command(harness, log, .endSegment(time: 7))
        fill(harness.files)
        let saved = Box<Result<Int, RaftLogError>>()
        harness.directory.saveNeededState(1001, after: end, Self.state) { saved.set($0) }
        harness.run()
        _ = try #require(saved.value).get()
        try StatePointTests.trim(harness, below: log.nextOffset)
        #expect(try StatePointTests.files(harness) == ([], [end.index]))
        let crashed = harness.files.copy()
        crashed.restart(after: .everythingUnsynced)
        let found = try #require(try Harness(crashed, options: Self.options).groups[1001])
        #expect(found.suspicion == nil && found.firstIndex == end.index + 1)
        // What has waited for room is forgotten, too: it was far more than has become free.
        #expect(try hasRoom(for: 500_000, harness))
        #expect(try append(makeBatch(), to: log, harness))
        #expect(harness.directory.room()?.isShort == false)
        #expect(harness.failure.value == nil)
    }

    @Test(arguments: [30_000, 1_000_000])
    func `records that ask for room leave enough to be forgotten`(bytes: Int) throws {
        let (harness, log) = try started()
        let batch = makeBatch(bytes: bytes)
        while try hasRoom(for: bytes, harness) { try #require(try append(batch, to: log, harness)) }
        #expect(log.lastIndex > 1)
        try trimAll(harness)
    }

    @Test func `records that do not ask leave enough for after a restart`() throws {
        let (harness, log) = try started()
        let batch = makeBatch(bytes: 10_000)
        while try append(batch, to: log, harness) {}
        try harness.close()
        harness.files.restart(after: .nothing)
        try trimAll(try Harness(harness.files, options: Self.options))
    }

    /// Submits a new term; `stored` gets it when it is acknowledged.
    private func vote(_ log: GroupLog, _ harness: Harness, _ stored: Box<Term>) throws {
        let (term, commit) = (log.hardState.term + 1, log.hardState.commit)
        let hard = HardState(term: term, vote: .none, commit: commit)
        let write = try log.prepare(entries: [], hardState: hard, snapshot: nil)
        harness.directory.submit([write]) { if case .success = $0 { stored.set(term) } }
    }

    @Test func `a vote is stored although records behind it find no room`() throws {
        let (harness, log) = try started()
        let batch = makeBatch(bytes: 30_000)
        while harness.directory.roomForRecords > 40_000 { _ = try append(batch, to: log, harness) }
        let stored = Box<Term>()
        while harness.directory.roomForRecords > 0 {
            try vote(log, harness, stored)
            harness.run()
        }
        try vote(log, harness, stored)
        let term = log.hardState.term
        try harness.append(log, term: term, [batch])
        #expect(stored.value == term)
    }

    @Test(arguments: [false, true])
    func `no frame is written where half a checkpoint hides it`(givesRoom: Bool) throws {
        let (harness, log) = try started()
        let stored = Box<Term>()
        // The checkpoint has become longer, so no file of the log gets free.
        while harness.directory.roomForRecords >= Self.options.walKeptBytes / 2 {
            try vote(log, harness, stored)
            harness.run()
        }
        for _ in 0..<100 where !givesRoom { harness.files.fail(.truncate, code: ENOSPC) }
        // At some time there is room for one of its files, and not for the other.
        for _ in 0..<12 {
            harness.files.setCapacity(harness.files.usedBytes + 40)
            harness.directory.tryAgain()
            try vote(log, harness, stored)
            harness.run()
            if givesRoom { #expect(stored.value == log.hardState.term) }
            let crashed = harness.files.copy()
            crashed.restart(after: .everythingUnsynced)
            let found = try #require(try Harness(crashed, options: Self.options).groups[1001])
            #expect(found.hardState.term == stored.value)
        }
    }

    @Test func `more groups are deleted one by one than free any room`() throws {
        let (harness, log) = try started()
        for group in 1...8 as ClosedRange<UInt64> { try harness.create(2000 + group) }
        let batch = makeBatch(bytes: 30_000)
        while try append(batch, to: log, harness) {}
        for group in 1...8 as ClosedRange<UInt64> {
            let done = Box<Result<Void, RaftLogError>>()
            harness.groups[RaftGroupID(2000 + group)] = nil
            harness.directory.delete(RaftGroupID(2000 + group)) { done.set($0) }
            harness.run()
            try #require(done.value).get()
        }
    }

    @Test func `the write-ahead log does not give and give where that makes no room`() throws {
        let (harness, log) = try started()
        let end = try StatePointTests.command(harness, log, .endSegment(time: 7))
        let used = harness.files.usedBytes
        harness.files.setCapacity(0)
        for _ in 0..<20 {
            let saved = Box<Result<Int, RaftLogError>>()
            harness.directory.saveNeededState(1001, after: end, Self.state) { saved.set($0) }
            harness.run()
            #expect(throws: RaftLogError.self) { try saved.value?.get() }
        }
        #expect(used - harness.files.usedBytes <= Self.options.walKeptBytes / 4)
    }

    @Test func `a large batch for a group without segments waits in the write-ahead log`() throws {
        let (harness, _) = try started()
        harness.directory.allowReferences()
        #expect(try append(makeBatch(bytes: 600_000), to: harness.create(1002), harness))
        #expect(harness.failure.value == nil)
    }

    @Test func `a state waits for room also where its group has no directory yet`() throws {
        let (harness, _) = try started()
        let log = try harness.create(1002)
        let end = try StatePointTests.command(harness, log, .endSegment(time: 7))
        let saved = Box<Result<Int, RaftLogError>>()
        harness.directory.saveState(1002, after: end, Self.state) { saved.set($0) }
        harness.run()
        guard case .failure(.disk(let error))? = saved.value, error.isOutOfRoom else {
            Issue.record("it has ended as \(String(describing: saved.value))")
            return
        }
    }

    @Test func `a new file is made for an entry that fits only files of the full size`() throws {
        let (harness, log) = try started()
        let end = try StatePointTests.command(harness, log, .endSegment(time: 7))
        // Each of the two files gives its end.
        for _ in 0..<2 {
            fill(harness.files)
            let state = { @Sendable in [UInt8](repeating: 1, count: 200_000) }
            harness.directory.saveNeededState(1001, after: end, state) { _ in }
            harness.run()
            let store = try #require(harness.directory.writer.store(of: 1001))
            try harness.files.remove("\(store.directory)/\(SnapshotFile.name(end.index, "state"))")
        }
        harness.files.setCapacity(nil)
        harness.directory.tryAgain()
        #expect(try append(makeBatch(bytes: 1_000_000), to: log, harness))
    }
}
