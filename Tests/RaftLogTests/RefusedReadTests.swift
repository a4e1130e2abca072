import Disk
import Model
import Raft
import Testing

@testable import RaftLog

/// The disk refuses reads from each read of some work on, and later works again: nothing is lost.
@Suite struct RefusedReadTests {
    /// How many reads fail in a row: one, one and its repetition, a few, all.
    static let lengths = [1, 2, 7, Int.max]

    /// Counts the reads of some work, and does it again with a failure at each of them.
    ///
    /// - Parameter prepare: what comes before the failures, on a copy of the files.
    /// - Parameter check: gets the files after a kill, when the disk works again.
    private func sweep<Subject>(
        _ files: MemoryFiles,
        length: Int,
        prepare: (MemoryFiles) throws -> Subject,
        work: (Subject) throws -> Void,
        check: (MemoryFiles, String) throws -> Void = { _, _ in }
    ) throws {
        let healthy = files.copy()
        let first = try prepare(healthy)
        let before = healthy.readCount
        try work(first)
        #expect(healthy.readCount > before)
        for skip in 0..<healthy.readCount - before {
            let copy = files.copy()
            let subject = try prepare(copy)
            copy.failRead(skip: skip, times: length)
            // The work may fail.
            do { try work(subject) } catch is RaftLogError {}
            copy.restart(after: .nothing)
            try check(copy, "\(length) reads from read \(skip) on")
        }
    }

    /// An only copy with a base, segments, states, and entries that only the write-ahead log has.
    private func crashed() throws -> (files: MemoryFiles, records: [SeenRecord]) {
        let harness = try BaseCopyTests.Source().harness
        let log = try #require(harness.groups[1001])
        try harness.fillKeyed(segments: 2, from: 5, log)
        let records = try harness.readRecords()
        harness.files.restart(after: .everythingUnsynced)
        return (harness.files, records)
    }

    @Test(arguments: lengths, [false, true])
    func `a start loses nothing that was acknowledged`(length: Int, refers: Bool) throws {
        let options = refers ? PowerLossTests.referring : PowerLossTests.options
        let scenario = Scenario(try Harness(options: options), seed: 21)
        try scenario.run(PowerLossTests.actions)
        scenario.harness.files.restart(after: .everythingUnsynced)
        try sweep(
            scenario.harness.files,
            length: length,
            prepare: { $0 },
            work: { files in
                let started = try Harness(files, options: options)
                #expect(started.directory.damage == nil)
                for log in started.groups.values {
                    #expect(!log.isSuspect && log.damagedEntries.isEmpty)
                }
            },
            check: { try scenario.check(Harness($0, options: options), $1) }
        )
    }

    @Test(arguments: lengths)
    func `a start and a cleaning lose no key of an only copy`(length: Int) throws {
        let (files, records) = try crashed()
        let newest = CleaningTests.cleaned(records)
        try sweep(
            files,
            length: length,
            prepare: { $0 },
            work: { files in
                let started = try Harness(files)
                let log = try #require(started.groups[1001])
                #expect(log.baseDamage == nil)
                do throws(RaftLogError) { _ = try started.directory.loadState(of: log) } catch {
                    #expect(!error.isDamage)
                }
                _ = try started.clean()
            },
            check: { files, comment in
                let found = try Harness(files).readRecords()
                #expect(CleaningTests.cleaned(found) == newest, "\(comment)")
            }
        )
    }

    @Test(arguments: lengths + [20, 40], [2, 33] as [Int64])
    func `a move skips no record`(length: Int, offset: Int64) throws {
        try sweep(crashed().files, length: length, prepare: settled) { harness in
            let piece = try BaseCopyTests.piece(
                of: harness,
                from: Offset(offset),
                below: Offset(offset + 4),
                skipsDamaged: true
            )
            #expect(piece.lost == nil && !piece.bytes.isEmpty)
        }
    }

    @Test(arguments: lengths + [20, 40], [(45, 10), (139, 28)] as [(Int64, Int64)])
    func `a search by time skips no record`(length: Int, wanted: (Int64, Int64)) throws {
        try sweep(crashed().files, length: length, prepare: settled) { harness in
            let done = Box<Result<(offset: Offset, timestamp: Int64)?, RaftLogError>>()
            harness.directory.offset(at: wanted.0, of: 1001) { done.set($0) }
            harness.run()
            let found = try #require(done.value).get()
            #expect(found?.offset == Offset(wanted.1))
        }
    }

    @Test(arguments: lengths)
    func `a fetch across a damaged row gives only the right batches`(length: Int) throws {
        let source = try Harness()
        let log = try source.create(1001, isAlone: true)
        let batches: [BatchPayload?] = (0..<6).map { _ in makeBatch() }
        try source.append(log, term: 1, batches, commit: 6)
        source.files.restart(after: .nothing)
        var whole: [UInt8] = []
        func damaged(_ files: MemoryFiles) throws -> Harness {
            let harness = try settled(files)
            whole = try harness.readBatches(from: 1, below: 6, maxBytes: 1000)
            let store = try #require(harness.directory.writer.store(of: 1001))
            let path = SegmentPath.of(store.directory, 1, "entries")
            #expect(files.flipBit(of: path, at: 8 * Int(SegmentPath.rowPosition(3, first: 1))))
            return harness
        }
        try sweep(source.files, length: length, prepare: damaged) { harness in
            let bytes = try harness.readBatches(from: 1, below: 6, maxBytes: 1000)
            #expect(!bytes.isEmpty && whole.starts(with: bytes))
        }
    }

    @Test func `no snapshot is saved at an entry whose row cannot be read`() throws {
        let harness = try Harness()
        let log = try harness.create(1001)
        let batches: [BatchPayload?] = (0..<6).map { _ in makeBatch() }
        try harness.append(log, term: 1, batches, commit: 6)
        let store = try #require(harness.directory.writer.store(of: 1001))
        // This read brings the entries into their segment.
        _ = try harness.readBatches(from: 0, below: 6, maxBytes: 1000)
        let path = SegmentPath.of(store.directory, 1, "entries")
        let bit = 8 * Int(SegmentPath.rowPosition(3, first: 1))
        let next = bit + 8 * EntryRow.diskBytes
        #expect(harness.files.flipBit(of: path, at: bit))
        #expect(harness.files.flipBit(of: path, at: next))
        harness.files.failRead(path: ".log", times: .max)
        let done = Box<Result<Void, RaftLogError>>()
        let snapshot = try RecoveryTests.snapshot(log, at: 3)
        harness.directory.saveSnapshot(1001, snapshot) { done.set($0) }
        harness.run()
        #expect(throws: RaftLogError.self) { try done.value?.get() }
        #expect(try harness.directory.loadSnapshot(1001) == nil)
    }

    private func settled(_ files: MemoryFiles) throws -> Harness {
        let harness = try Harness(files)
        harness.run()
        return harness
    }

    @Test func `a refusal names the file, and the operator's consent holds for one start`() throws {
        let (files, records) = try crashed()
        let path = "\(Harness.root)/\(Checkpoint.names[0])"
        files.failRead(path: path, times: 2)
        let error = #expect(throws: RaftLogError.self) { _ = try Harness(files) }
        guard case .readRefused(let failure, let consent)? = error else {
            Issue.record("no refusal")
            return
        }
        #expect(failure.path == path)
        files.restart(after: .nothing)
        _ = try files.open(consent, .create)
        files.failRead(path: path, times: 2)
        #expect(try Harness(files).readRecords() == records)
        #expect(try files.kind(of: consent) == nil)
    }

    @Test func `nothing is changed by work that passes over a refused read`() throws {
        let files = Harness.newFiles()
        try files.replace("a", in: Harness.root, with: [1])
        let (path, strict) = ("\(Harness.root)/a", StrictFiles(files))
        let file = try strict.open(path, .write)
        files.failRead(times: 2)
        _ = try? file.read(1, at: 0)
        try? file.write([2], at: 0)
        try? file.truncate(to: 0)
        try? strict.remove(path)
        #expect(files.contents(of: path) == [1])
        #expect(throws: DiskError.self) { try strict.finish() }
    }
}
