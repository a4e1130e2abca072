import Disk
import Glibc
import Model
import Raft
import Synchronization
import Testing

@testable import RaftLog

/// Segments that end by command, the states that are saved there, and logs that begin at one.
@Suite struct StatePointTests {
    /// Writes segments of three batches and a command each, with a state after each.
    static func fill(_ harness: Harness, segments: Int) throws -> GroupLog {
        let log = try harness.create(1001, isAlone: true)
        for number in 0..<segments { try addSegment(harness, log, state: UInt8(number)) }
        return log
    }

    static func addSegment(_ harness: Harness, _ log: GroupLog, state: UInt8) throws {
        let batches = (0..<3).map { makeBatch(records: 2, bytes: 300, seed: $0) }
        let last = log.lastIndex + 4
        try harness.append(log, term: 1, batches, commit: last - 1)
        let end = try command(harness, log, .endSegment(time: 7))
        let saved = Box<Result<Int, RaftLogError>>()
        let bytes = { @Sendable in [state, 1, 2] as [UInt8] }
        harness.directory.saveState(1001, after: end, bytes) { saved.set($0) }
        harness.run()
        _ = try #require(saved.value).get()
    }

    @discardableResult
    static func command(
        _ harness: Harness,
        _ log: GroupLog,
        _ command: LogCommand
    ) throws -> EntryRow {
        let entry = Entry(term: 1, index: log.lastIndex + 1, payload: command.payload)
        let hard = HardState(term: 1, vote: log.hardState.vote, commit: entry.index)
        let write = try log.prepare(entries: EntryList([entry]), hardState: hard, snapshot: nil)
        try harness.submit([write])
        return try #require(log.row(at: entry.index))
    }

    static func trim(_ harness: Harness, below offset: Offset) throws {
        let log = try #require(harness.groups[1001])
        let done = Box<Result<Void, RaftLogError>>()
        harness.directory.trim(1001, below: offset, upTo: log.lastIndex) { done.set($0) }
        harness.run()
        try #require(done.value).get()
    }

    /// The first entries of the segments, and the places of the states, that lie on the disk.
    static func files(_ harness: Harness) throws -> (segments: [LogIndex], states: [LogIndex]) {
        let store = try #require(harness.directory.writer.store(of: 1001))
        let names = try harness.files.list(store.directory)
        let segments = Set(names.compactMap(SegmentPath.first)).sorted()
        return (segments, names.compactMap(StatePointFiles.index).sorted())
    }

    @Test func `commands are read as they were written`() {
        for command in [LogCommand.endSegment(time: -5), .endSegment(time: 9), .trim(0), .trim(8)] {
            #expect(LogCommand(command.payload.copyBytes()) == command)
            #expect(command.payload.count < BatchPayload.bytesMin)
        }
        for count in [0, 4, 49, 5_000] {
            let note = LogCommand.note([UInt8](repeating: 2, count: count))
            #expect(LogCommand(note.payload.copyBytes()) == note)
            #expect(BatchPayload(bytes: note.payload.copyBytes()) == nil)
        }
        #expect(LogCommand([]) == nil)
        #expect(LogCommand([UInt8](repeating: 0, count: 16)) == nil)
        #expect(LogCommand(LogCommand.trim(8).payload.copyBytes() + [0]) == nil)
    }

    @Test func `what is neither a batch nor a known command is refused`() throws {
        let harness = try Harness()
        let log = try harness.create(1001)
        let entry = Entry(term: 1, index: 1, payload: Payload([9, 9, 9]))
        #expect(throws: RaftLogError.self) {
            try log.prepare(
                entries: EntryList([entry]),
                hardState: HardState(term: 1, vote: .none, commit: 0),
                snapshot: nil
            )
        }
        #expect(log.lastIndex == 0)
    }

    @Test func `segments end by command, and go when all before them is trimmed`() throws {
        let harness = try Harness()
        let log = try Self.fill(harness, segments: 4)
        try harness.append(log, term: 1, [makeBatch()], commit: log.lastIndex + 1)
        #expect(try Self.files(harness) == ([1, 5, 9, 13, 17], [4, 8, 12, 16]))
        // In the middle of the third one: what is before that goes.
        try Self.trim(harness, below: 15)
        #expect(try Self.files(harness) == ([9, 13, 17], [8, 12, 16]))
        log.adoptBeginning()
        #expect(log.firstIndex == 9)
        #expect(log.logStartOffset == 12)
        #expect(try harness.readAll(log).map(\.index.rawValue) == Array(9...17))
        // Not as far as the next state: nothing more can go.
        try Self.trim(harness, below: 17)
        #expect(log.firstIndex == 9)
        try Self.trim(harness, below: 18)
        #expect(try Self.files(harness) == ([13, 17], [12, 16]))
    }

    @Test func `a log of many segments can begin near any of them`() throws {
        let harness = try Harness()
        let log = try Self.fill(harness, segments: 1)
        let store = try #require(harness.directory.writer.store(of: 1001))
        let states = harness.directory.statePoints(store)
        // Only the ends of the segments matter here; real ones would take too long.
        var view = store.view.withLock { $0 }
        view.start.index = log.lastIndex
        view.spans = []
        for number in 2...700 as ClosedRange<UInt64> {
            let last = LogIndex(4 * number)
            view.spans.append(GroupView.Span(first: last - 3, last: last, firstOffset: 0))
            try states.write([1], at: last)
            try states.thinOut(in: view)
        }
        let left = try states.indexes().reversed().map { $0.rawValue / 4 }
        #expect(left.count <= 129)
        #expect(left.first == 1 && left.last == 700)
        let widest = try #require(zip(left.dropFirst(), left).map(-).max())
        #expect(widest <= 12)
    }

    @Test func `the state up to which a log is being cleaned is not thinned out`() throws {
        /// Has a state saved while the cleaning is under way.
        final class Interrupting: LogCleaner {
            let save: @Sendable () -> Void
            init(save: @escaping @Sendable () -> Void) { self.save = save }
            func scan(_ row: EntryRow, _ batch: [UInt8]) -> Bool {
                save()
                return true
            }
            func clean(_ row: EntryRow, _ batch: [UInt8]) -> CleanedBatch { .whole }
        }
        let harness = try Harness()
        let log = try harness.create(1001, isAlone: true)
        try harness.fillKeyed(segments: 2, log)
        let (place, directory) = (log.lastIndex, harness.directory)
        let state = { @Sendable in [1] as [UInt8] }
        for _ in 3...128 {
            let end = try Self.command(harness, log, .endSegment(time: 7))
            directory.saveState(1001, after: end, state) { _ in }
        }
        // With this one there are too many, and the second is missed least.
        let end = try Self.command(harness, log, .endSegment(time: 7))
        let cleaner = Interrupting { directory.saveState(1001, after: end, state) { _ in } }
        let done = Box<Result<CleaningReport?, RaftLogError>>()
        directory.clean(1001, upTo: place, by: cleaner) { done.set($0) }
        harness.run()
        #expect(try #require(done.value).get() != nil)
        log.adoptBeginning()
        #expect(log.firstIndex == place + 1)
    }

    @Test func `a term of which everything is forgotten gives way to the next one`() throws {
        let harness = try Harness()
        let log = try Self.fill(harness, segments: 2)
        try Self.trim(harness, below: 12)
        log.adoptBeginning()
        #expect((log.firstIndex, log.lastIndex) == (9, 8))
        try harness.append(log, term: 2, [makeBatch()])
        let epochs = [TermRun(term: 2, firstIndex: 9, firstOffset: 12)]
        #expect(log.epochs == epochs)
        harness.files.restart(after: .everythingUnsynced)
        #expect(try Harness(harness.files).groups[1001]?.epochs == epochs)
    }

    @Test func `a segment that has ended takes no more room than it needs`() throws {
        let harness = try Harness()
        let log = try Self.fill(harness, segments: 1)
        let store = try #require(harness.directory.writer.store(of: 1001))
        let batches = (1...3).compactMap { log.row(at: LogIndex($0))?.length }
        #expect(batches.count == 3)
        let sizes = try ["log", "entries"].map { ending in
            try harness.files.open(SegmentPath.of(store.directory, 1, ending), .read).size()
        }
        // No checkpoint was written, which would have cut them.
        let bytes = batches.reduce(UInt64(0)) { $0 + UInt64($1) }
        #expect(sizes == [bytes, SegmentPath.rowPosition(5, first: 1)])
    }

    @Test func `a state that found no room is passed over, and the next one does`() throws {
        let harness = try Harness()
        let log = try Self.fill(harness, segments: 1)
        harness.files.fail(.write, path: ".state", code: ENOSPC)
        #expect(throws: RaftLogError.self) { try Self.addSegment(harness, log, state: 1) }
        #expect(try Self.files(harness) == ([1, 5], [4]))
        #expect(harness.failure.value == nil)
        // Only what is before the last saved one can go.
        try Self.trim(harness, below: log.nextOffset)
        #expect(try Self.files(harness) == ([5], [4]))
        for state in 2...4 as ClosedRange<UInt8> { try Self.addSegment(harness, log, state: state) }
        try Self.trim(harness, below: log.nextOffset)
        #expect(try Self.files(harness) == ([], [20]))
    }

    @Test func `damaged states on the way do not keep a log from beginning later`() throws {
        for damaged in [[4], [8], [12], [4, 8], [8, 12], [4, 8, 12]] as [[LogIndex]] {
            let harness = try Harness()
            let log = try Self.fill(harness, segments: 4)
            let store = try #require(harness.directory.writer.store(of: 1001))
            for index in damaged {
                let name = SnapshotFile.name(index, StatePointFiles.ending)
                #expect(harness.files.flipBit(of: "\(store.directory)/\(name)", at: 999))
            }
            try Self.trim(harness, below: log.nextOffset)
            #expect(try Self.files(harness) == ([], [16]), "\(damaged)")
        }
    }

    @Test func `verifying names the state with which a log begins, and no spare one`() throws {
        let harness = try Harness()
        _ = try Self.fill(harness, segments: 4)
        try Self.trim(harness, below: 6)
        #expect(try Self.files(harness).states == [4, 8, 12, 16])
        let store = try #require(harness.directory.writer.store(of: 1001))
        try harness.close()
        func problems(afterDamageAt index: LogIndex) throws -> [String] {
            let path = "\(store.directory)/\(SnapshotFile.name(index, StatePointFiles.ending))"
            #expect(harness.files.flipBit(of: path, at: 999))
            let inspector = try InspectorTests.open(harness)
            return inspector.verify(try #require(inspector.group(1001))).problems.map { "\($0)" }
                .filter { $0.contains("state") }
        }
        let spare = try problems(afterDamageAt: 8)
        #expect(spare == [])
        let first = try problems(afterDamageAt: 4)
        #expect(first.count == 1 && first[0].contains("the state with which the log begins"))
    }

    @Test func `a start takes the newest state, and an older one if that is damaged`() throws {
        let harness = try Harness()
        _ = try Self.fill(harness, segments: 3)
        try Self.trim(harness, below: 6)
        harness.files.restart(after: .nothing)
        var again = try Harness(harness.files)
        var log = try #require(again.groups[1001])
        #expect(log.firstIndex == 5)
        #expect(try again.directory.loadState(of: log)?.state == [2, 1, 2])
        let store = try #require(again.directory.writer.store(of: 1001))
        let newest = "\(store.directory)/\(SnapshotFile.name(12, StatePointFiles.ending))"
        #expect(harness.files.flipBit(of: newest, at: 999))
        #expect(try again.directory.loadState(of: log)?.state == [1, 1, 2])
        for index in [4, 8] as [LogIndex] {
            let path = "\(store.directory)/\(SnapshotFile.name(index, StatePointFiles.ending))"
            #expect(harness.files.flipBit(of: path, at: 999))
        }
        harness.files.restart(after: .nothing)
        again = try Harness(harness.files)
        log = try #require(again.groups[1001])
        let error = #expect(throws: RaftLogError.self) { try again.directory.loadState(of: log) }
        #expect(error?.description.contains("the file 00000000000000000004.state") == true)
    }

    @Test func `a log can lose all of its records and goes on`() throws {
        let harness = try Harness()
        let log = try Self.fill(harness, segments: 2)
        try Self.trim(harness, below: log.nextOffset)
        #expect(try Self.files(harness) == ([], [8]))
        try Self.addSegment(harness, log, state: 9)
        #expect(try harness.readAll(log).map(\.index.rawValue) == Array(9...12))
        harness.files.restart(after: .everythingUnsynced)
        let again = try Harness(harness.files)
        let found = try #require(again.groups[1001])
        #expect(found.suspicion == nil)
        #expect(try again.readAll(found).map(\.index.rawValue) == Array(9...12))
    }

    @Test func `a power loss in any call leaves a log that begins with a whole state`() throws {
        let whole = try Harness(Harness.newFiles())
        _ = try Self.fill(whole, segments: 2)
        let first = whole.files.changeCount
        try Self.trim(whole, below: 8)
        try Self.addSegment(whole, try #require(whole.groups[1001]), state: 5)
        for call in first...whole.files.changeCount {
            for loss in [
                MemoryFiles.Loss.everythingUnsynced, .random(seed: UInt64(call)), .nothing,
            ] {
                let harness = try Harness()
                let log = try Self.fill(harness, segments: 2)
                harness.files.cut(at: call)
                try? Self.trim(harness, below: 8)
                try? Self.addSegment(harness, log, state: 5)
                harness.files.restart(after: loss)
                let again = try Harness(harness.files)
                let found = try #require(again.groups[1001])
                #expect(found.suspicion == nil, "call \(call)")
                let state = try again.directory.loadState(of: found)
                #expect(found.firstIndex == 1 || state != nil, "call \(call)")
                let read = try again.readAll(found)
                #expect(read.first?.index == found.firstIndex, "call \(call)")
                #expect(found.lastIndex >= 8, "call \(call)")
            }
        }
    }

    @Test func `a state that a start needs outlives a loss of power`() throws {
        let harness = try Harness()
        let log = try Self.fill(harness, segments: 1)
        try harness.append(log, term: 1, [makeBatch()], commit: log.lastIndex + 1)
        let row = try #require(log.row(at: log.lastIndex))
        let bytes = { @Sendable in [9] as [UInt8] }
        harness.directory.saveState(1001, after: row, syncs: true, bytes) { _ in }
        harness.run()
        harness.files.restart(after: .everythingUnsynced)
        let again = try Harness(harness.files)
        let found = try #require(again.groups[1001])
        #expect(try again.directory.loadState(of: found)?.state == [9])
    }

    @Test func `of the states between the ends of segments the newest one is kept`() throws {
        let harness = try Harness()
        let log = try Self.fill(harness, segments: 1)
        for state in 1...3 as ClosedRange<UInt8> {
            try harness.append(log, term: 1, [makeBatch()], commit: log.lastIndex + 1)
            let row = try #require(log.row(at: log.lastIndex))
            let bytes = { @Sendable in [state] }
            harness.directory.saveState(1001, after: row, bytes) { _ in }
            harness.run()
        }
        #expect(try Self.files(harness).states == [4, 7])
        // No log begins with it: it may go at any time.
        try Self.trim(harness, below: log.nextOffset)
        log.adoptBeginning()
        #expect(log.firstIndex == 5)
        harness.files.restart(after: .nothing)
        let again = try Harness(harness.files)
        let found = try #require(again.groups[1001])
        #expect(try again.directory.loadState(of: found)?.state == [3])
        try Self.addSegment(again, found, state: 8)
        #expect(try Self.files(again).states == [4, 11])
    }
}
