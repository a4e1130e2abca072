import Disk
import Glibc
import Model
import Raft
import TestBuild
import Testing

@testable import RaftLog

/// A start waits for nothing that can be done later, and may be followed by any number of crashes.
@Suite struct StartTests {
    /// One file of the write-ahead log holds all that is written here.
    private static var options: RaftLogOptions {
        var options = Harness.options
        options.walFileBytes = 1 << 20
        return options
    }

    /// Groups with some entries each, none of which a checkpoint knows.
    private func fill(_ files: MemoryFiles, groups: Int) throws {
        let harness = try Harness(files, options: Self.options)
        harness.runsReader = false
        for group in 1..<UInt64(groups + 1) {
            let log = try harness.create(1000 + group)
            try harness.append(log, term: 1, (0..<3).map { makeBatch(seed: group * 10 + $0) })
        }
        files.restart(after: .nothing)
    }

    @Test func `what cannot be a group's directory is left alone, and stops no start`() throws {
        let files = Harness.newFiles()
        try fill(files, groups: 1)
        let partitions = "\(Harness.root)/partitions"
        let name = Harness.identity(1001).directoryName
        _ = try files.open("\(partitions)/notes.txt", .create)
        try files.makeDirectory("\(partitions)/\(name).saved")
        let harness = try Harness(files, options: Self.options)
        #expect(harness.groups.count == 1)
        #expect(try files.list(partitions) == [name, "\(name).saved", "notes.txt"])
    }

    @Test func `the directory of a group that is not known stops the start`() throws {
        let files = Harness.newFiles()
        try fill(files, groups: 1)
        let path = "\(Harness.root)/partitions/\(Harness.identity(1002).directoryName)"
        try files.makeDirectory(path)
        #expect(throws: RaftLogError.missingHardState(path: path)) {
            _ = try Harness(files, options: Self.options)
        }
    }

    @Test func `a start syncs no group's files, and the next one finds nothing to do`() throws {
        let files = Harness.newFiles(isLogging: true)
        try fill(files, groups: 20)
        func start() throws -> (Harness, calls: [String]) {
            let before = files.operations.count
            let harness = try Harness(files, options: Self.options)
            return (harness, Array(files.operations[before...]))
        }
        let (harness, calls) = try start()
        #expect(calls.contains { $0.hasPrefix("write ") && $0.contains("/partitions/") })
        #expect(!calls.contains { $0.hasPrefix("sync") && $0.contains("/partitions/") })
        // The last checkpoint is written again as it is, and no new one yet.
        #expect(calls.count { $0.hasPrefix("write ") && $0.contains("/checkpoint.") } == 1)
        // That is done while others write already.
        harness.run()
        #expect(harness.failure.value == nil)
        files.restart(after: .everythingUnsynced)
        let (again, rest) = try start()
        #expect(!rest.contains { $0.contains("/partitions/") })
        #expect(again.groups.count == 20)
        for log in again.groups.values { #expect(try again.readAll(log).count == 3) }
    }

    /// Starts a directory, lets all threads work, and cuts the power in a changing call.
    private func cut(_ files: MemoryFiles, at call: Int, _ run: PowerLossTests.Run) {
        files.cut(at: call)
        let harness = try? Harness(files, options: run.options)
        harness?.run()
    }

    /// The changing calls of a start and of all that follows it by itself.
    private func calls(_ files: MemoryFiles, _ run: PowerLossTests.Run) throws -> Range<Int> {
        let whole = files.copy()
        let harness = try Harness(whole, options: run.options)
        harness.run()
        #expect(harness.failure.value == nil)
        return files.changeCount + 1..<whole.changeCount + 1
    }

    @Test(arguments: PowerLossTests.Kind.allCases, [false, true])
    func `two crashes in a row after a crash lose nothing, wherever they come`(
        kind: PowerLossTests.Kind,
        refers: Bool
    ) throws {
        var cuts = 0
        for seed in 51...(TestSize.isAll ? 60 : 51) as ClosedRange<UInt64> {
            let run = PowerLossTests.Run(kind: kind, seed: seed, refers: refers)
            let count = try PowerLossTests().callCount(run)
            let harness = try Harness(options: run.options)
            let scenario = Scenario(harness, seed: seed)
            harness.files.cut(at: count * 2 / 3)
            try scenario.run(PowerLossTests.actions)
            harness.files.restart(after: kind.loss(seed))
            let some = try calls(harness.files, run)
            for first in stride(
                from: some.lowerBound,
                to: some.upperBound,
                by: TestSize.isAll ? 1 : 3
            ) {
                let once = harness.files.copy()
                cut(once, at: first, run)
                once.restart(after: kind.loss(UInt64(first)))
                let left = try calls(once, run)
                let step = max(1, left.count / (TestSize.isAll ? 20 : 4))
                for second in stride(from: left.lowerBound, to: left.upperBound, by: step) {
                    let twice = once.copy()
                    cut(twice, at: second, run)
                    let next = PowerLossTests.Kind.allCases[second % 5]
                    twice.restart(after: (kind == .kill ? next : kind).loss(UInt64(second)))
                    let recovered = try Harness(twice, options: run.options)
                    try scenario.check(recovered, "\(run), \(first), \(second)")
                    cuts += 1
                }
            }
        }
        print("cut twice in \(cuts) ways, \(kind)\(refers ? ", with references" : "")")
        #expect(cuts > 20)
    }

    @Test func `a frame after a start is not taken for the end of the log before it`() throws {
        let first = try Harness()
        try first.append(first.create(1001), term: 1, [makeBatch()])
        first.files.restart(after: .nothing)
        // It goes on where an empty frame stands, and its copy behind that.
        let harness = try Harness(first.files)
        let writer = harness.directory.writer
        let (place, path) = (Int(writer.position), try #require(writer.current?.file.path))
        #expect(writer.hasSeal && writer.secondSeal != nil)
        let log = try #require(harness.groups[1001])
        let done = Box<Result<Void, RaftLogError>>()
        let write = try harness.prepare(log, term: 1, [makeBatch()])
        harness.directory.submit([write]) { done.set($0) }
        // The process ends before it has said that the frame was the last one.
        while done.value == nil, harness.writer.runOne() {}
        try #require(done.value).get()
        harness.files.restart(after: .everythingUnsynced)
        harness.files.breakSector(of: path, at: place)
        let again = try Harness(harness.files)
        #expect(again.directory.damage != nil)
        #expect(again.groups[1001]?.isSuspect == true)
    }

    @Test(arguments: [100, 3000])
    func `the last frame before a start can be damaged later, and is missed`(
        bytes: Int
    ) throws {
        // Of a large batch, the frame only says where it stands.
        let options = ReferenceTests.options
        let first = try Harness(options: options)
        let log = try first.create(1001)
        try first.append(log, term: 1, [makeBatch(bytes: bytes, seed: 1)])
        let place = Int(first.directory.writer.position)
        try first.append(log, term: 1, [makeBatch(bytes: bytes, seed: 2)])
        let path = try #require(first.directory.writer.current?.file.path)
        first.files.restart(after: .nothing)
        let harness = try Harness(first.files, options: options)
        harness.runsReader = false
        let found = try #require(harness.groups[1001])
        try harness.append(found, term: 1, [makeBatch(seed: 3)])
        harness.files.restart(after: .nothing)
        // The first frame of this life repeats what the last one of that life held.
        harness.files.breakSector(of: path, at: place)
        let again = try Harness(harness.files, options: options)
        #expect(again.directory.damage != nil)
        let last = try #require(again.groups[1001])
        #expect(last.suspicion == nil)
        #expect(try again.readAll(last).count == 3)
    }

    @Test func `what only the page cache has after a failed sync is written again`() throws {
        let harness = try Harness()
        let log = try harness.create(1001)
        try harness.append(log, term: 1, [makeBatch(seed: 1)])
        harness.files.fail(.sync, path: "/wal/")
        #expect(throws: RaftLogError.self) {
            try harness.append(log, term: 1, [makeBatch(seed: 2)])
        }
        // Started again by somebody who does not look.
        harness.files.restart(after: .nothing)
        let second = try Harness(harness.files)
        second.runsReader = false
        let found = try #require(second.groups[1001])
        let end = found.lastIndex
        try second.append(found, term: 1, [makeBatch(seed: 3)])
        harness.files.restart(after: .everythingUnsynced)
        let third = try Harness(harness.files)
        #expect(third.directory.damage == nil)
        #expect(try third.readAll(#require(third.groups[1001])).count == Int(end.rawValue) + 1)
    }

    // MARK: Checkpoints

    @Test func `many files are made durable at once, and a failure of that is final`() throws {
        for fails in [false, true] {
            var options = Harness.options
            options.wholeSyncFilesMin = 4
            let harness = try Harness(Harness.newFiles(isLogging: true), options: options)
            for group in 1001...1003 as ClosedRange<UInt64> {
                try harness.append(harness.create(group), term: 1, [makeBatch(seed: group)])
            }
            let before = harness.files.operations.count
            if fails { harness.files.fail(.syncFileSystem) }
            harness.directory.close()
            harness.run()
            let calls = harness.files.operations[before...]
            #expect(calls.count { $0.hasPrefix("syncfs ") } == 1)
            // What a file has lost only its own sync says for sure.
            #expect(calls.count { $0.hasPrefix("sync ") && $0.contains("/partitions/") } == 1)
            #expect(calls.contains { $0.contains("/checkpoint.") } == !fails)
            if fails {
                guard case .disk(let error)? = harness.failure.value else {
                    Issue.record("\(String(describing: harness.failure.value))")
                    continue
                }
                #expect(error.operation == .sync)
            }
            harness.files.restart(after: .everythingUnsynced)
            let again = try Harness(harness.files, options: options)
            #expect(again.groups.count == 3)
            for log in again.groups.values { #expect(try again.readAll(log).count == 1) }
        }
    }

    @Test(arguments: [false, true])
    func `what a checkpoint has let go is removed though the next one finds no room`(
        endsMeanwhile: Bool
    ) throws {
        let harness = try Harness(hasReaders: true)
        let log = try harness.create(1001)
        try harness.append(log, term: 1, (1...4).map { makeBatch(seed: $0) })
        // Each cut begins a segment; the second one takes the first one's away.
        try harness.append(log, term: 2, from: 3, [makeBatch(seed: 5), makeBatch(seed: 6)])
        try harness.append(log, term: 3, from: 2, [makeBatch(seed: 7)])
        #expect(try StatePointTests.files(harness).segments == [1, 2, 3])
        let writer = harness.directory.writer
        func work() {
            while harness.writer.runOne() || harness.segments.runOne() || harness.reader.runOne() {}
        }
        // Readers are busy all the time.
        writer.step { $0.beginCheckpoint() }
        work()
        #expect(!writer.isCheckpointing)
        #expect(try StatePointTests.files(harness).segments == [1, 2, 3])
        harness.files.fail(.write, path: "/checkpoint.", code: ENOSPC)
        writer.step { $0.beginCheckpoint() }
        if endsMeanwhile { harness.writer.runAll() } else { work() }
        for reader in harness.readers { reader.runAll() }
        work()
        #expect(writer.shortage.contains(.checkpoint))
        #expect(try StatePointTests.files(harness).segments == [1, 2])
        #expect(harness.failure.value == nil)
    }
}
