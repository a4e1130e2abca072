import Disk
import Model
import Raft
import Testing

@testable import RaftLog

/// Lost frames have cut entries of the checkpoint, and written one of its segments anew.
@Suite struct LostCutTests {
    private var options: RaftLogOptions {
        var options = Harness.options
        options.walFileBytes = 128 << 10
        return options
    }

    /// The checkpoint has the terms 1, 1 in one segment, and 2, 2, 2 in the next.
    ///
    /// - Parameters:
    ///   - cuts: where later leaders write one entry each, in the lost frames.
    ///   - isHidden: whether the last lost frame is another group's, so that none tells of the cut.
    ///   - known: where a leader writes one before them, in a frame that stays whole.
    ///   - next: the same, behind them.
    private func lose(
        cuts: [LogIndex],
        isHidden: Bool,
        after known: LogIndex? = nil,
        next: LogIndex? = nil
    ) throws -> MemoryFiles {
        let first = try Harness(options: options)
        let (log, other) = (try first.create(1001), try first.create(1002, isAlone: true))
        let three = (0..<3).map { makeBatch(seed: $0) }
        try first.append(log, term: 1, three, commit: 1)
        try first.submit([first.prepare(log, term: 2, from: 3, three)])
        let writer = first.directory.writer
        writer.beginCheckpoint()
        first.run()
        writer.isCheckpointing = true
        if let known { try first.append(log, term: 3, from: known, [makeBatch()]) }
        let start = writer.position
        for index in cuts {
            let term = log.hardState.term + 1
            try first.submit([first.prepare(log, term: term, from: index, [makeBatch(seed: 9)])])
        }
        if isHidden { try first.append(other, term: 1, [makeBatch()]) }
        let end = writer.position
        if let next { try first.append(log, term: 9, from: next, [makeBatch()]) }
        for _ in 0..<2 { try first.append(log, term: log.hardState.term, [makeBatch()]) }
        first.files.restart(after: .nothing)
        let file = try first.files.open(try #require(writer.current).file.path, .write)
        try file.writeZeros(from: start, to: end)
        return first.files
    }

    /// Starts twice, with a loss of power in between.
    private func start(_ files: MemoryFiles) throws -> Harness {
        _ = try Harness(files, options: options)
        files.restart(after: .everythingUnsynced)
        return try Harness(files, options: options)
    }

    @Test(arguments: [true, false])
    func `the new entries count if later frames go on from them`(isHidden: Bool) throws {
        let harness = try start(lose(cuts: [3], isHidden: isHidden))
        let log = try #require(harness.groups[1001])
        #expect(isHidden ? !log.isSuspect : log.canBeSalvaged)
        try #require(log.lastIndex == 5)
        #expect(try log.term(at: 3) == 3)
        #expect(try harness.readAll(log).map(\.term) == [1, 1, 3, 3, 3])
    }

    @Test func `an entry in the place of a known cut does not hide the lost one`() throws {
        let harness = try start(lose(cuts: [3], isHidden: true, after: 4))
        let log = try #require(harness.groups[1001])
        try #require(!log.isSuspect)
        #expect(try log.term(at: 3) == 4)
        #expect(try harness.readAll(log).map(\.term) == [1, 1, 4, 4, 4])
    }

    @Test(arguments: [true, false])
    func `a start that is cut short leaves no wrong terms`(isHidden: Bool) throws {
        let damaged = try lose(cuts: [3], isHidden: isHidden)
        let whole = damaged.copy()
        let begin = whole.changeCount
        _ = try Harness(whole, options: options)
        for step in 1...whole.changeCount - begin {
            let files = damaged.copy()
            files.cut(at: files.changeCount + step)
            _ = try? Harness(files, options: options)
            files.restart(after: .nothing)
            let log = try #require(try Harness(files, options: options).groups[1001])
            if log.canBeSalvaged, log.lastIndex == 2 { continue }
            #expect(try log.term(at: 3) == 3, "step \(step)")
        }
    }

    @Test func `a damaged first row alone is no sign of a cut`() throws {
        let files = try lose(cuts: [5], isHidden: true, next: 5)
        let folder = "\(Harness.root)/partitions/\(Harness.identity(1001).directoryName)"
        let row = SegmentPath.rowPosition(3, first: 3)
        try files.open(SegmentPath.of(folder, 3, "entries"), .write).write([9, 9, 9], at: row)
        #expect(try start(files).groups[1001]?.isSuspect == false)
    }

    @Test(arguments: [true, false])
    func `they are not joined to entries that were replaced, too`(isHidden: Bool) throws {
        let log = try #require(try start(lose(cuts: [2, 3, 3], isHidden: isHidden)).groups[1001])
        #expect(log.canBeSalvaged && log.lastIndex == 2)
    }
}
