import Disk
import Model
import Raft
import Testing

@testable import RaftLog

/// A copy that is suspect after lost frames goes on alone, when a person says so.
@Suite struct SalvageTests {
    private static let (one, two) = (
        NodeID(owner: 1, incarnation: 1), NodeID(owner: 2, incarnation: 1)
    )
    private static let members = [
        ConfState(voters: [one], learners: [two]), ConfState(voters: [one, two]),
    ]

    /// Loses three frames of one of two groups; `later` writes more behind them.
    private func lose(
        framesOf group: RaftGroupID,
        _ members: ConfState,
        later: (Harness, GroupLog) throws -> Void = { _, _ in }
    ) throws -> (Harness, written: [[UInt8]]) {
        var options = Harness.options
        options.walFileBytes = 128 << 10
        let harness = try Harness(options: options)
        let (log, other) = (try harness.create(1001), try harness.create(1002, isAlone: true))
        try harness.append(log, term: 1, [makeBatch()], commit: 1)
        try harness.submit([log.prepare(configuration: members, at: 1)])
        let writer = harness.directory.writer
        writer.beginCheckpoint()
        harness.run()
        writer.isCheckpointing = true
        var places: [UInt64] = []
        for seed: UInt64 in 0..<6 {
            try harness.append(group == 1001 ? log : other, term: 1, [makeBatch(seed: seed)])
            places.append(writer.position)
        }
        let written = try harness.readAll(log).map { $0.payload.copyBytes() }
        try later(harness, log)
        harness.files.restart(after: .nothing)
        let file = try harness.files.open(try #require(writer.current).file.path, .write)
        try file.writeZeros(from: places[0], to: places[3])
        return (try Harness(harness.files, options: options), written)
    }

    private func restart(_ harness: Harness) throws -> Harness {
        harness.files.restart(after: .everythingUnsynced)
        return try Harness(harness.files, options: harness.options)
    }

    @Test(arguments: [1001, 1002] as [RaftGroupID], members)
    func `it keeps its records, also behind the gap`(group: RaftGroupID, members: ConfState) throws
    {
        let (first, written) = try lose(framesOf: group, members)
        let harness = try restart(first)
        let suspect = try #require(harness.groups[1001])
        #expect(suspect.isSuspect && suspect.wholeEndOffset == suspect.nextOffset)
        // The record alone has to be enough.
        harness.directory.writer.isCheckpointing = true
        try harness.submit([try #require(suspect.salvage(after: 70))])
        let again = try restart(harness)
        let log = try #require(again.groups[1001])
        #expect(!log.isSuspect && log.isSoleVoter && log.hardState.term == 71)
        #expect(try again.readAll(log).map { $0.payload.copyBytes() } == written)
        #expect(log.salvage(after: 80) == nil)
    }

    @Test func `it knows where its first hole is, also after a restart`() throws {
        var hole: Offset?
        let (harness, _) = try lose(framesOf: 1001, Self.members[1]) { harness, log in
            let row = try #require(log.row(at: 3))
            hole = row.baseOffset
            let path = SegmentPath.of(log.store.directory, 1, "log")
            try harness.files.open(path, .write).truncate(to: UInt64(row.length))
        }
        #expect(harness.groups[1001]?.wholeEndOffset == hole)
        #expect(try restart(harness).groups[1001]?.wholeEndOffset == hole)
    }

    @Test func `it ends before a segment that a lost cut has written anew`() throws {
        let first = try Harness()
        let (old, other) = (try first.create(1001), try first.create(1002, isAlone: true))
        let large = makeBatch(bytes: first.options.segmentBytesMax)
        try first.append(old, term: 1, [large], commit: 1)
        try first.append(old, term: 1, [makeBatch(), makeBatch()])
        let writer = first.directory.writer
        writer.beginCheckpoint()
        first.run()
        writer.isCheckpointing = true
        let start = writer.position
        try first.submit([first.prepare(old, term: 2, from: 2, [makeBatch(records: 9)])])
        _ = try first.readAll(old)
        try first.append(other, term: 1, [makeBatch()])
        let end = writer.position
        try first.append(other, term: 1, [makeBatch()])
        first.files.restart(after: .nothing)
        let file = try first.files.open(try #require(writer.current).file.path, .write)
        try file.writeZeros(from: start, to: end)

        let harness = try Harness(first.files)
        try harness.submit([try #require(harness.groups[1001]?.salvage(after: 70))])
        let log = try harness.directory.newGroupLog(1001)
        #expect(log.lastIndex == 1 && log.nextOffset == 1)
        try harness.append(log, term: 71, [makeBatch()])
        let again = try restart(harness)
        #expect(try again.readAll(try #require(again.groups[1001])).map(\.term) == [1, 71])
    }

    @Test func `members that were recorded before the damage end no suspicion`() throws {
        let (harness, _) = try lose(framesOf: 1001, Self.members[1]) { harness, log in
            let alone = ConfState(voters: [Self.one])
            try harness.submit([log.prepare(configuration: alone, at: log.lastIndex)])
        }
        #expect(harness.groups[1001]?.isSuspect == true)
    }

    @Test func `a copy whose files are gone cannot be salvaged`() throws {
        let (harness, _) = try lose(framesOf: 1002, Self.members[0]) { harness, log in
            try Recovery.removeTree(log.store.directory, harness.files)
        }
        let log = try #require(try restart(harness).groups[1001])
        #expect(log.isSuspect && !log.canBeSalvaged)
    }
}
