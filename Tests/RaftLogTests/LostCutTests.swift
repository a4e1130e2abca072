import Disk
import Model
import Raft
import Testing

@testable import RaftLog

/// Lost frames have cut entries of the checkpoint, and written one of its segments anew.
@Suite struct LostCutTests {
    /// The checkpoint has the terms 1, 1 in one segment, and 2, 2, 2 in the next.
    ///
    /// - Parameters:
    ///   - cuts: where the leaders from term 3 on write one entry each, in the lost frames.
    ///   - isHidden: whether the last lost frame is another group's, so that none tells of the cut.
    private func lose(cuts: [LogIndex], isHidden: Bool) throws -> Harness {
        var options = Harness.options
        options.walFileBytes = 128 << 10
        let first = try Harness(options: options)
        let (log, other) = (try first.create(1001), try first.create(1002, isAlone: true))
        let three = (0..<3).map { makeBatch(seed: $0) }
        try first.append(log, term: 1, three, commit: 1)
        try first.submit([first.prepare(log, term: 2, from: 3, three)])
        let writer = first.directory.writer
        writer.beginCheckpoint()
        first.run()
        writer.isCheckpointing = true
        let start = writer.position
        for index in cuts {
            let term = log.hardState.term + 1
            try first.submit([first.prepare(log, term: term, from: index, [makeBatch(seed: 9)])])
        }
        if isHidden { try first.append(other, term: 1, [makeBatch()]) }
        let end = writer.position
        for _ in 0..<2 { try first.append(log, term: log.hardState.term, [makeBatch()]) }
        first.files.restart(after: .nothing)
        let file = try first.files.open(try #require(writer.current).file.path, .write)
        try file.writeZeros(from: start, to: end)
        _ = try Harness(first.files, options: options)
        first.files.restart(after: .everythingUnsynced)
        return try Harness(first.files, options: options)
    }

    @Test(arguments: [true, false])
    func `the new entries count if later frames go on from them`(isHidden: Bool) throws {
        let harness = try lose(cuts: [3], isHidden: isHidden)
        let log = try #require(harness.groups[1001])
        #expect(isHidden ? !log.isSuspect : log.canBeSalvaged)
        try #require(log.lastIndex == 5)
        #expect(try log.term(at: 3) == 3)
        #expect(try harness.readAll(log).map(\.term) == [1, 1, 3, 3, 3])
    }

    @Test(arguments: [true, false])
    func `they are not joined to entries that were replaced, too`(isHidden: Bool) throws {
        let log = try #require(try lose(cuts: [2, 3, 3], isHidden: isHidden).groups[1001])
        #expect(log.canBeSalvaged && log.lastIndex == 2)
    }
}
