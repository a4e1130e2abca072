import Disk
import Model
import Raft
import Testing

@testable import RaftLog

/// The newest file of the write-ahead log is missed if it is gone, and never after a mere crash.
@Suite struct LostEndTests {
    /// After an orderly stop: the metadata and 1001 with one voter, 1002 with two.
    private func stopped() throws -> MemoryFiles {
        let harness = try Harness()
        for group in [RaftGroupID.metadata.rawValue, 1001, 1002] {
            let log = try harness.create(group, isAlone: group != 1002)
            try harness.append(log, term: 1, [makeBatch()])
        }
        try harness.close()
        return harness.files
    }

    /// Starts, and writes so many entries with a second after each.
    private func live(_ files: MemoryFiles, entries: Int) throws -> Harness {
        let harness = try Harness(files)
        harness.run()
        for _ in 0..<entries {
            try harness.append(#require(harness.groups[1002]), term: 1, [makeBatch(bytes: 9000)])
            harness.directory.tryAgain()
            harness.run()
        }
        return harness
    }

    @Test(arguments: [2, 7])
    func `a missing file stops all but a partition's only copy`(entries: Int) throws {
        let harness = try live(stopped(), entries: entries)
        let (files, path) = (
            harness.files, try #require(harness.directory.writer.current).file.path
        )
        files.restart(after: .nothing)
        try files.remove(path)
        #expect(try LogInspector.open(Harness.root, files: files).problems.count == 1)
        for start in 1...2 {
            let again = try Harness(files)
            #expect((again.directory.damage != nil) == (start == 1))
            #expect(again.directory.mayHaveLostEntries == (start == 1))
            #expect(again.groups[.metadata]?.isSuspect == true)
            #expect(again.groups[1002]?.isSuspect == true)
            let alone = try #require(again.groups[1001])
            try #require(!alone.isSuspect)
            try again.append(alone, term: 1, [makeBatch()])
            #expect(try again.readAll(alone).count == 1 + start)
            files.restart(after: .everythingUnsynced)
        }
    }

    @Test func `a copy that has got other voters does not go on alone`() throws {
        let harness = try live(stopped(), entries: 1)
        let log = try #require(harness.groups[1001])
        let voters = ConfState(voters: Harness.identity(1001).members.map(\.node))
        try harness.submit([log.prepare(configuration: voters, at: log.lastIndex)])
        let path = try #require(harness.directory.writer.current).file.path
        harness.files.restart(after: .nothing)
        try harness.files.remove(path)
        #expect(try Harness(harness.files).groups[1001]?.isSuspect == true)
    }

    /// Begins a file that gets no checkpoint at once, as under heavy load, and lets a second pass.
    ///
    /// - Parameter isLate: whether a checkpoint has freed all files before; else one is under way.
    private func hurry(_ files: MemoryFiles, isLate: Bool) throws -> Harness {
        let harness = try live(files, entries: 1)
        let log = try #require(harness.groups[1002])
        let writer = harness.directory.writer
        if isLate { writer.retireFile() }
        writer.beginCheckpoint()
        if isLate { harness.run() } else { harness.runWriters() }
        let next = writer.nextFile
        for _ in 0..<6 where writer.nextFile == next {
            let write = try harness.prepare(log, term: 1, [makeBatch(bytes: 9000)])
            harness.directory.submit([write]) { _ in }
            harness.runWriters()
        }
        harness.run()
        harness.directory.tryAgain()
        harness.run()
        return harness
    }

    @Test(arguments: [false, true])
    func `a file that was begun under heavy load is missed, too`(isLate: Bool) throws {
        let harness = try hurry(stopped(), isLate: isLate)
        let writer = harness.directory.writer
        let file = try #require(writer.current)
        #expect(file.sequence == 3)
        #expect(!harness.directory.mayHaveLostEntries)
        // One checkpoint is enough for that.
        let checkpoint = writer.checkpointSequence
        harness.directory.tryAgain()
        harness.run()
        #expect(writer.checkpointSequence == checkpoint)
        harness.files.restart(after: .nothing)
        try harness.files.remove(file.file.path)
        #expect(try Harness(harness.files).groups[1002]?.isSuspect == true)
    }

    @Test(arguments: PowerLossTests.Kind.allCases, [false, true])
    func `no crash under heavy load raises an alarm`(kind: PowerLossTests.Kind, isLate: Bool) throws
    {
        let before = try stopped()
        let first = try live(before.copy(), entries: 1).files.changeCount + 1
        let last = try hurry(before.copy(), isLate: isLate).files.changeCount
        for call in first...last {
            let files = before.copy()
            files.cut(at: call)
            _ = try? hurry(files, isLate: isLate)
            files.restart(after: kind.loss(UInt64(call)))
            #expect(try Harness(files).directory.damage == nil, "call \(call)")
        }
    }

    @Test func `files may be missing after an orderly stop`() throws {
        let files = try stopped()
        for path in files.paths where path.contains("/wal/") { try files.remove(path) }
        #expect(try Harness(files).directory.damage == nil)
    }

    @Test(arguments: PowerLossTests.Kind.allCases)
    func `no crash after an orderly stop raises an alarm`(kind: PowerLossTests.Kind) throws {
        let before = try stopped()
        let whole = try live(before.copy(), entries: 7).files
        for call in (before.changeCount + 1)...whole.changeCount {
            let files = before.copy()
            files.cut(at: call)
            _ = try? live(files, entries: 7)
            files.restart(after: kind.loss(UInt64(call)))
            #expect(try Harness(files).directory.damage == nil, "call \(call)")
        }
    }

    @Test func `a torn frame whose room went to a full disk raises no alarm`() throws {
        let harness = try live(stopped(), entries: 1)
        let writer = harness.directory.writer
        let file = try #require(writer.current)
        let header = FrameHeader(
            file: file.sequence,
            frame: writer.nextFrame,
            recordCount: 1,
            recordBytes: WALFormat.entryRecordBytes,
            payloadBytes: 20_000
        )
        let end = Int(writer.position) + WALFormat.endBytes
        var bytes = Array(try #require(harness.files.contents(of: file.file.path))[..<end])
        let none = UnsafeRawBufferPointer(start: nil, count: 0)
        bytes.withUnsafeMutableBytes { all in
            guard let base = all.baseAddress else { return }
            header.store(to: base + Int(writer.position), seed: 0, records: none)
        }
        harness.files.restart(after: .nothing)
        #expect(harness.files.replaceContents(of: file.file.path, with: bytes))
        #expect(try Harness(harness.files).directory.damage == nil)
    }
}
