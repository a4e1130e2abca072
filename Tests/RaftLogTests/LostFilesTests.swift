import Disk
import Model
import Raft
import Testing

@testable import RaftLog

/// Segments whose files are missing or cut short: everything that is known before and after the
/// hole keeps its place, and others give back what was in it.
@Suite struct LostFilesTests {
    /// What happens to the files of a segment; each with the endings that it concerns.
    enum Loss: CaseIterable {
        case rowsCut, batchesCut, bothCut, rowsGone, batchesGone, bothGone, allGone

        var endings: [String] {
            switch self {
            case .rowsCut, .rowsGone: ["entries"]
            case .batchesCut, .batchesGone: ["log"]
            case .bothCut, .bothGone: ["entries", "log"]
            case .allGone: ["entries", "log", "side"]
            }
        }

        var isCut: Bool { [.rowsCut, .batchesCut, .bothCut].contains(self) }
        /// Whether everything that is lost can be made of what is left.
        var isHarmless: Bool { [.rowsCut, .rowsGone].contains(self) }
    }

    /// Four segments in four terms, the last one open, each with a leader's first entry and four
    /// batches; the state is saved where segments end.
    private func closed(isAlone: Bool = false) throws -> (MemoryFiles, [Entry]) {
        let harness = try Harness()
        let log = try harness.create(1001, isAlone: isAlone)
        for number in 1...4 {
            let term = Term(UInt64(number))
            let batches: [BatchPayload?] = (0..<4).map {
                makeBatch(records: 2, seed: UInt64(10 * number + $0))
            }
            try harness.append(log, term: term, [nil] + batches, commit: log.lastIndex + 5)
            guard number < 4 else { continue }
            let payload = LogCommand.endSegment(time: 7).payload
            let entry = Entry(term: term, index: log.lastIndex + 1, payload: payload)
            let hard = HardState(term: term, vote: log.hardState.vote, commit: entry.index)
            try harness.submit([
                try log.prepare(entries: EntryList([entry]), hardState: hard, snapshot: nil)
            ])
            let end = try #require(log.row(at: entry.index))
            let state = { @Sendable in [1, 2, 3] as [UInt8] }
            harness.directory.saveState(1001, after: end, state) { _ in }
            harness.run()
        }
        let entries = try harness.readAll(log)
        #expect(entries.count == 23)
        try harness.close()
        return (harness.files, entries)
    }

    private let firsts: [LogIndex] = [1, 7, 13, 19]

    private func path(_ first: LogIndex, _ ending: String) -> String {
        let name = Harness.identity(1001).directoryName
        return SegmentPath.of("\(Harness.root)/partitions/\(name)", first, ending)
    }

    private func lose(
        _ loss: Loss,
        _ first: LogIndex,
        after part: Double,
        _ files: MemoryFiles
    ) throws {
        for ending in loss.endings {
            let path = path(first, ending)
            // A segment without commands has no side file.
            guard try files.kind(of: path) == .file else { continue }
            guard loss.isCut else {
                try files.remove(path)
                continue
            }
            let bytes = try #require(files.contents(of: path))
            let kept = Int(Double(bytes.count) * part)
            #expect(files.replaceContents(of: path, with: Array(bytes[..<kept])))
        }
    }

    private func repair(
        _ harness: Harness,
        _ entries: some Sequence<Entry>,
        haveTerms: Bool = false
    ) -> [LogIndex]? {
        let rows = Box<[EntryRow]>()
        harness.directory.repair(1001, Array(entries), haveTerms: haveTerms) { rows.set($0) }
        harness.run()
        return rows.value?.map(\.index)
    }

    private func read(_ harness: Harness, _ index: LogIndex) -> Result<[Entry], RaftLogError>? {
        let done = Box<Result<[Entry], RaftLogError>>()
        harness.directory.readEntries(1001, from: index, to: index + 1, maxBytes: 1) {
            done.set($0)
        }
        harness.run()
        return done.value
    }

    /// Reads every entry, and has those repaired that are lost; the answer says how many were.
    @discardableResult
    private func heal(
        _ harness: Harness,
        _ entries: [Entry],
        _ comment: String
    ) throws -> Int {
        let log = try #require(harness.groups[1001])
        #expect(log.suspicion == nil, "\(comment)")
        #expect(log.lastIndex == entries.last?.index, "\(comment)")
        var count = 0
        for entry in entries {
            if case .failure(let error) = read(harness, entry.index) {
                guard case .entryDamaged(let damage) = error else {
                    Issue.record("\(comment), entry \(entry.index): \(error)")
                    return count
                }
                let lost = entries.filter { damage.index <= $0.index && $0.index <= damage.last }
                #expect(repair(harness, lost) == lost.map(\.index), "\(comment): \(damage)")
                count += lost.count
            }
            #expect(try read(harness, entry.index)?.get() == [entry], "\(comment)")
        }
        #expect(try harness.readAll(log) == entries, "\(comment)")
        return count
    }

    /// Has a damaged directory healed, and expects all of it after a loss of power.
    private func expectHealed(
        _ files: MemoryFiles,
        _ entries: [Entry],
        _ comment: String
    ) throws -> Int {
        let harness = try Harness(files)
        let count = try heal(harness, entries, comment)
        let log = try #require(harness.groups[1001])
        try harness.append(log, term: 5, [nil, makeBatch(seed: 99)])
        #expect(harness.failure.value == nil, "\(comment)")
        harness.files.restart(after: .everythingUnsynced)
        let later = try Harness(harness.files)
        let found = try #require(later.groups[1001])
        #expect(found.suspicion == nil, "\(comment)")
        #expect(try later.readAll(found).dropLast(2) == entries[...], "\(comment)")
        return count
    }

    @Test(arguments: Loss.allCases)
    func `whatever is lost of one segment comes back`(loss: Loss) throws {
        let (files, entries) = try closed()
        for first in firsts {
            for part in loss.isCut ? [0, 0.3, 0.7, 0.95] : [0] {
                let copy = files.copy()
                try lose(loss, first, after: part, copy)
                let comment = "\(loss) of \(first), after \(part)"
                let count = try expectHealed(copy, entries, comment)
                #expect(count <= 6, "\(comment)")
                if loss.isHarmless { #expect(count == 0, "\(comment)") }
            }
        }
    }

    @Test func `what is lost at a segment's end is known from the start on`() throws {
        let (files, _) = try closed()
        try lose(.bothGone, 7, after: 0, files)
        try lose(.batchesCut, 13, after: 0.5, files)
        let log = try #require(try Harness(files).groups[1001])
        #expect(log.damagedEntries.map(\.index) == [7])
        #expect(log.damagedEntries.map(\.last) == [12])
        #expect(log.lacksFiles)
    }

    /// With the states nothing is left that tells how the log stood between the two.
    @Test(arguments: [false, true])
    func `two segments in a row that are lost come back`(areStatesLost: Bool) throws {
        let (files, entries) = try closed()
        for first in firsts.dropLast() {
            let copy = files.copy()
            for lost in [first, first + 6] { try lose(.allGone, lost, after: 0, copy) }
            if areStatesLost {
                for path in copy.paths where path.hasSuffix(".state") { try copy.remove(path) }
            }
            #expect(try expectHealed(copy, entries, "\(first)") <= 12)
        }
    }

    /// The first of two segments still has rows that were replaced, where the second one begins.
    @Test func `replaced entries do not come back with a lost segment`() throws {
        let harness = try Harness()
        let log = try harness.create(1001)
        let batches: [BatchPayload?] = (1...9).map { makeBatch(seed: UInt64($0)) }
        try harness.append(log, term: 1, [nil] + batches[..<5], commit: 2)
        #expect(try harness.readAll(log).count == 6)
        let rows = path(1, "entries")
        let former = try #require(harness.files.contents(of: rows))
        try harness.append(log, term: 2, from: 4, [nil] + batches[5...])
        let entries = try harness.readAll(log)
        try RecoveryTests.fillFiles(harness)
        harness.files.restart(after: .nothing)
        let files = harness.files
        // As if they had not been cut off yet.
        #expect(files.replaceContents(of: rows, with: former))
        // The third entry with its row, and all of the second segment.
        #expect(files.flipBit(of: rows, at: Int(SegmentPath.rowPosition(3, first: 1) + 9) * 8))
        #expect(files.flipBit(of: path(1, "log"), at: 190 * 8))
        try lose(.allGone, 4, after: 0, files)
        #expect(try expectHealed(files, entries, "") > 0)
    }

    @Test func `the end of what the checkpoint knew is found though entries were replaced`() throws
    {
        let harness = try Harness()
        let log = try harness.create(1001)
        let batches: [BatchPayload?] = (1...7).map { makeBatch(seed: UInt64($0)) }
        try harness.append(log, term: 1, [nil] + batches[..<5], commit: 2)
        try RecoveryTests.fillFiles(harness)
        try harness.append(log, term: 2, from: 5, [nil] + batches[5...])
        let entries = try harness.readAll(log)
        harness.files.restart(after: .nothing)
        for (ending, count) in [("entries", 270), ("log", 120)] {
            let bytes = try #require(harness.files.contents(of: path(1, ending)))
            #expect(
                harness.files.replaceContents(of: path(1, ending), with: Array(bytes[..<count]))
            )
        }
        #expect(try expectHealed(harness.files, entries, "") == 2)
    }

    @Test func `a long run comes back in parts if the log has their terms`() throws {
        let (files, entries) = try closed()
        try lose(.bothGone, 7, after: 0, files)
        let harness = try Harness(files)
        guard case .failure(.entryDamaged(let damage))? = read(harness, 9) else {
            Issue.record("nothing is lost")
            return
        }
        #expect((damage.index, damage.last) == (7, 12))
        #expect(repair(harness, entries[6..<9]) == [])
        // Only from the beginning on: the running hash leads through them.
        #expect(repair(harness, entries[7..<9], haveTerms: true) == [])
        #expect(repair(harness, entries[6..<9], haveTerms: true) == [7, 8, 9])
        #expect(try read(harness, 9)?.get() == [entries[8]])
        guard case .failure(.entryDamaged(let rest))? = read(harness, 11) else {
            Issue.record("the rest is not lost")
            return
        }
        #expect((rest.index, rest.last) == (10, 12))
        // The last part has to lead to what follows, whatever its terms are.
        var wrong = Array(entries[9..<12])
        wrong[1].payload = Payload(
            makeBatch(records: 2, seed: 77).stamped(baseOffset: rest.baseOffset + 2, epoch: 2)
        )
        #expect(repair(harness, wrong, haveTerms: true) == [])
        #expect(try heal(harness, entries, "the rest") == 3)
    }

    @Test func `an only copy without its rows has lost nothing`() throws {
        let (files, entries) = try closed(isAlone: true)
        for first in firsts { try lose(.rowsGone, first, after: 0, files) }
        #expect(try expectHealed(files, entries, "") == 0)
    }

    @Test func `a group whose directory is missing is suspect`() throws {
        let (files, _) = try closed()
        let directory = path(1, "log").split(separator: "/").dropLast().joined(separator: "/")
        for path in files.paths where path.hasPrefix("/\(directory)/") { try files.remove(path) }
        try files.removeDirectory("/\(directory)")
        #expect(try Harness(files).groups[1001]?.isSuspect == true)
    }

    /// Starts without the group's directory, then with an empty one, and puts it back.
    private func startWithoutDirectory(_ files: MemoryFiles) throws {
        let directory = "\(Harness.root)/partitions/\(Harness.identity(1001).directoryName)"
        try files.rename(directory, to: "/away")
        for start in 1...3 {
            if start == 3 { try files.makeDirectory(directory) }
            let harness = try Harness(files)
            #expect(harness.groups[1001]?.isSuspect == true)
            try harness.close()
        }
        try files.removeDirectory(directory)
        try files.rename("/away", to: directory)
        for path in ["/", "\(Harness.root)/partitions"] { try files.syncDirectory(path) }
    }

    @Test func `an only copy goes on when its directory is back`() throws {
        let (files, entries) = try closed(isAlone: true)
        try startWithoutDirectory(files)
        #expect(try expectHealed(files, entries, "") == 0)
    }

    @Test func `a replica with other voters stays suspect when its directory is back`() throws {
        let (files, _) = try closed()
        try startWithoutDirectory(files)
        let suspicion = try Harness(files).groups[1001]?.suspicion
        #expect(suspicion == "its directory was missing at an earlier start")
    }

    @Test(arguments: [false, true])
    func `a directory that went missing after a crash gives what it holds, and no more`(
        losesPower: Bool
    ) throws {
        let (files, before) = try closed(isAlone: true)
        let harness = try Harness(files)
        harness.run()
        harness.runsReader = false
        let log = try #require(harness.groups[1001])
        // Enough for new segments, which no checkpoint knows.
        for seed in UInt64(1)...8 {
            let batch = makeBatch(bytes: 4000, seed: seed)
            try harness.append(log, term: 4, [batch], commit: log.lastIndex + 1)
        }
        let (last, offset) = (log.lastIndex, log.nextOffset)
        files.restart(after: losesPower ? .everythingUnsynced : .nothing)
        try startWithoutDirectory(files)

        let again = try Harness(files)
        let found = try #require(again.groups[1001])
        #expect(found.suspicion == nil && found.lastIndex == last && found.nextOffset == offset)
        for entry in before { #expect(try read(again, entry.index)?.get() == [entry]) }
        #expect(found.damagedEntries.isEmpty == !losesPower)
        for back in UInt64(0)..<8 {
            #expect(((try? read(again, last - back)?.get()) == nil) == losesPower)
        }
        try again.append(found, term: 5, [nil], commit: last + 1)
    }

    @Test func `batches that were written ahead of their rows come back with their directory`()
        throws
    {
        let (files, before) = try closed(isAlone: true)
        var options = Harness.options
        (options.delaysSegments, options.referencedBytesMin) = (true, 2000)
        let harness = try Harness(files, options: options)
        harness.run()
        harness.runsReader = false
        let log = try #require(harness.groups[1001])
        for seed in UInt64(1)...8 {
            let batch = makeBatch(bytes: seed < 8 ? 4000 : 100, seed: seed)
            try harness.append(log, term: 4, [batch], commit: log.lastIndex + 1)
        }
        let (last, offset) = (log.lastIndex, log.nextOffset)
        files.restart(after: .nothing)
        try startWithoutDirectory(files)

        let again = try Harness(files)
        let found = try #require(again.groups[1001])
        #expect(found.suspicion == nil && found.lastIndex == last && found.nextOffset == offset)
        for entry in before { #expect(try read(again, entry.index)?.get() == [entry]) }
        #expect(try read(again, last - 7)?.get().count == 1)
        #expect(found.damagedEntries.last?.last == last, "only the write-ahead log had it")
    }
}
