import Disk
import Model
import Raft
import Testing

@testable import RaftLog

/// The write-ahead log loses a record of members, but no entry of that group.
@Suite struct GapMembersTests {
    private let one = NodeID(owner: 1, incarnation: 1)
    private let two = NodeID(owner: 2, incarnation: 1)

    /// The log after a start that misses the frames behind a change.
    ///
    /// - Parameter voters: what is recorded after the change; nil if nothing is.
    private func start(after change: ConfChangeSingle, voters: [NodeID]?, savesState: Bool) throws
        -> GroupLog
    {
        var options = Harness.options
        options.walFileBytes = 128 << 10
        let harness = try Harness(options: options)
        let (log, other) = (try harness.create(1001), try harness.create(1002, isAlone: true))
        let payload = Payload(ConfChange(changes: [change]).bytes)
        let entry = Entry(term: 1, index: 1, type: .confChangeV2, payload: payload)
        let hard = HardState(term: 1, vote: .none, commit: 1)
        let write = try log.prepare(entries: EntryList([entry]), hardState: hard, snapshot: nil)
        try harness.submit([write])
        let writer = harness.directory.writer
        let from = writer.position
        if let voters {
            try harness.submit([log.prepare(configuration: ConfState(voters: voters), at: 1)])
        }
        for _ in 0..<2 { try harness.append(other, term: 1, [makeBatch()]) }
        let to = writer.position
        for _ in 0..<2 { try harness.append(log, term: 1, [makeBatch()]) }
        if savesState { try StatePointTests.addSegment(harness, log, state: 1) }
        harness.files.restart(after: .nothing)
        let file = try harness.files.open(try #require(writer.current).file.path, .write)
        try file.writeZeros(from: from, to: to)
        return try #require(try Harness(harness.files, options: options).groups[1001])
    }

    @Test(arguments: [false, true])
    func `a copy is suspect if a state hides the change`(savesState: Bool) throws {
        let three = NodeID(owner: 3, incarnation: 1)
        let change = ConfChangeSingle(.addNode, three)
        let log = try start(after: change, voters: [one, two, three], savesState: savesState)
        #expect(log.isSuspect == savesState)
    }

    @Test func `a note needs no record`() throws {
        let note = ConfChangeSingle(.updateNode, one)
        #expect(try !start(after: note, voters: nil, savesState: true).isSuspect)
    }

    @Test func `a copy that has become the only one goes on alone`() throws {
        let change = ConfChangeSingle(.removeNode, two)
        let log = try start(after: change, voters: [one], savesState: true)
        #expect(log.isSoleVoter && !log.isSuspect)
    }
}
