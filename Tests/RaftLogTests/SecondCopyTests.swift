import Disk
import Model
import Raft
import Testing

@testable import RaftLog

/// A directory gets a copy of a partition of which it has had one before, and loses frames.
@Suite struct SecondCopyTests {
    /// Starts again without the frames that `body` writes.
    private func lose(_ harness: Harness, framesOf body: () throws -> Void) throws -> Harness {
        let (writer, other) = (harness.directory.writer, try #require(harness.groups[1002]))
        try harness.append(other, term: 1, [makeBatch()])
        let start = writer.position
        try body()
        let end = writer.position
        try harness.append(other, term: 1, [makeBatch()])
        harness.files.restart(after: .nothing)
        let file = try harness.files.open(try #require(writer.current).file.path, .write)
        try file.writeZeros(from: start, to: end)
        return try Harness(harness.files)
    }

    private func fill(_ harness: Harness, incarnation: UInt32) throws {
        let log = try harness.create(1001, incarnation: incarnation, isAlone: true)
        try harness.append(log, term: 1, [makeBatch(records: Int(incarnation))])
    }

    @Test(arguments: [true, false])
    func `it is not taken for the deleted one`(losesDeletion: Bool) throws {
        let first = try Harness()
        _ = try first.create(1002, isAlone: true)
        try fill(first, incarnation: 1)
        let delete = { try first.wait { first.directory.delete(1001, completion: $0) } }
        if !losesDeletion { try delete() }
        let harness = try lose(first) {
            if losesDeletion { try delete() }
            try fill(first, incarnation: 2)
        }
        let log = try #require(harness.groups[1001])
        #expect(log.identity == first.groups[1001]?.identity && !log.isSuspect)
        #expect(try harness.readAll(log).count == 1 && log.nextOffset == 2)
    }

    @Test func `a first copy is safe, too, after some minutes and one checkpoint`() throws {
        let first = try Harness()
        _ = try first.create(1002, isAlone: true)
        let sequence = first.directory.writer.checkpointSequence
        let harness = try lose(first) {
            try fill(first, incarnation: 1)
            for _ in 0..<3 * LogWriter.newGroupLooksMax {
                first.directory.tryAgain()
                first.run()
            }
        }
        #expect(first.directory.writer.checkpointSequence == sequence + 1)
        #expect(harness.groups[1001]?.nextOffset == 1)
    }

    @Test func `its folder is kept beside one that was lost before`() throws {
        var harness = try Harness()
        _ = try harness.create(1002, isAlone: true)
        for incarnation: UInt32 in 1...2 {
            harness = try lose(harness) { try fill(harness, incarnation: incarnation) }
        }
        let names = try harness.files.list("\(Harness.root)/partitions")
        #expect(names.count { $0.hasPrefix("lost-") } == 2)
    }
}
