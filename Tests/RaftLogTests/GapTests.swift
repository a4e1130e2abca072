import Disk
import Model
import Raft
import TestBuild
import Testing

@testable import RaftLog

/// Several frames of the write-ahead log are lost, in its middle or at its end.
@Suite struct GapTests {
    @Test func `lost frames cost no more than they must`() throws {
        let count: UInt64 = TestSize.pick(quick: 15, usual: 200, all: 1_500)
        // These have shown rare mistakes.
        let rare: [UInt64] = [13, 44, 80, 150, 161, 558, 610, 906, 1_490, 2_449]
        for seed in Set(0..<count).union(rare).sorted() {
            let history = try GapHistory(seed: seed)
            let before = try history.harness.groups.mapValues {
                try history.harness.consume($0).records
            }
            for _ in 0..<6 {
                guard let gap = try Gap(history, before) else { break }
                let text = "seed \(seed), \(gap): \(history.steps.joined(separator: ", "))"
                do { try gap.check() } catch {
                    Issue.record("\(error); \(text)")
                }
            }
        }
    }

    @Test func `a start that is cut short or finds no room costs an only copy nothing`() throws {
        let count: UInt64 = TestSize.pick(quick: 5, usual: 15, all: 100)
        for seed in 0..<count {
            let history = try GapHistory(seed: seed)
            guard let gap = try Gap(history, [:]) else { continue }
            do { try gap.checkHinderedStarts() } catch {
                Issue.record("\(error); seed \(seed), \(gap): \(history.steps)")
            }
        }
    }
}

/// A copy of a history's files that has lost frames.
private struct Gap: CustomStringConvertible {
    struct Broken: Error { let promise: String }

    let history: GapHistory
    /// What consumers could read before.
    let before: [RaftGroupID: [SeenRecord]]
    let files: MemoryFiles
    let isCut: Bool
    let losesPower: Bool
    var blocks: Set<Int> = []

    var description: String { "blocks \(blocks.sorted()), cut \(isCut), power \(losesPower)" }

    /// Nil if too few frames follow the last checkpoint.
    init?(_ history: GapHistory, _ before: [RaftGroupID: [SeenRecord]]) throws {
        (self.history, self.before) = (history, before)
        files = history.harness.files.copy()
        (isCut, losesPower) = (history.random.below(4) == 0, history.random.below(4) == 0)
        let (writer, size) = (history.harness.directory.writer, WALFormat.blockBytes)
        let newest = try Checkpoint.newest(in: Harness.root, writer.id, files, syncs: false)
        let first = Int(try #require(newest).0.replayFrom.position) / size
        // Zeros at the very end are not noticed, and the empty frame there is not yet durable.
        let end = history.block - (losesPower ? 1 : 0)
        guard first + 2 < end else { return nil }
        for _ in 0...history.random.below(2) {
            var from = first + history.random.below(end - first)
            if history.random.below(4) > 0,
                let rare = history.rareBlocks.first(where: { (from..<end).contains($0) })
            {
                from = max(first, rare - history.random.below(4))
            }
            blocks.formUnion(
                from..<(isCut ? end + 3 : min(end, from + 1 + history.random.below(7)))
            )
        }
        files.restart(after: losesPower ? .everythingUnsynced : .nothing)
        let file = try files.open(try #require(writer.current).file.path, .write)
        for block in blocks {
            try file.writeZeros(from: UInt64(block * size), to: UInt64((block + 1) * size))
        }
        if isCut, let block = blocks.min() { try file.truncate(to: UInt64(block * size)) }
        try file.sync()
    }

    private func require(_ holds: Bool, _ promise: @autoclosure () -> String) throws {
        if !holds { throw Broken(promise: promise()) }
    }

    func check() throws {
        let first: Harness
        do { first = try Harness(files, options: history.harness.options) } catch RaftLogError
            .missingHardState where isCut
        {
            return try require(
                history.truths.values.contains { blocks.contains($0.created) },
                "it starts"
            )
        }
        var seen: [RaftGroupID: [SeenRecord]] = [:]
        for (group, truth) in history.truths.sorted(by: { $0.key < $1.key }) {
            let old = try #require(history.harness.groups[group])
            guard let log = first.groups[group], log.identity == old.identity else {
                // The controller does not know a former replica any more.
                try require(blocks.contains(truth.created), "\(group) is there")
                continue
            }
            do { seen[group] = try check(log, old, truth, first) } catch {
                throw Broken(
                    promise: "\(old.isSoleVoter ? "only" : "replicated") \(group): \(error)"
                )
            }
        }
        for (group, log) in first.groups.sorted(by: { $0.key < $1.key })
        where log.identity == history.harness.groups[group]?.identity && blocks.count % 3 > 0 {
            if let records = try salvage(log, first) { seen[group] = records }
        }
        for isLast in [false, true] {
            files.restart(after: .everythingUnsynced)
            let again = try Harness(files, options: first.options)
            for (group, log) in again.groups.sorted(by: { $0.key < $1.key }) {
                try require(
                    log.isSuspect == first.groups[group]?.isSuspect,
                    "\(group) stays as it is: \(log.suspicion ?? "sound")"
                )
                guard let records = seen[group] else { continue }
                let found = try again.consume(log).records
                try require(records.allSatisfy(found.contains), "\(group) keeps its records")
                // Removed records may come back with their files.
                let written = history.truths[group]?.records ?? [:]
                // So may a batch that a salvaged copy refers to, and a lost cut has overwritten.
                let refers = first.options.referencedBytesMin < Harness.options.referencedBytesMin
                let isSalvaged = log.hardState.term > 1_000
                let own = isSalvaged && refers ? history.truths[group]?.replaced ?? [] : []
                let more = found.filter { !records.contains($0) && !own.contains($0) }
                try require(more.allSatisfy { written[$0.offset] == $0 }, "\(group) invents none")
                if isLast { continue }
                try again.append(log, term: log.hardState.term + 1, [history.batch()])
                seen[group] = try again.consume(log).records
                try require(seen[group]?.count == found.count + 2, "\(group) takes records")
            }
        }
    }

    /// Lets a suspect copy go on alone; its records, or nil if it cannot be salvaged.
    private func salvage(_ suspect: GroupLog, _ harness: Harness) throws -> [SeenRecord]? {
        guard let write = suspect.salvage(after: 1_000) else { return nil }
        try harness.submit([write])
        let log = try harness.directory.newGroupLog(write.group)
        harness.groups[write.group] = log
        try require(!log.isSuspect, "it is salvaged: \(log.suspicion ?? "")")
        let (kept, damaged) = try harness.consume(log)
        if log.end == history.harness.groups[write.group]?.end {
            for record in before[write.group] ?? [] where !damaged.contains(record.offset) {
                try require(kept.contains(record), "\(record.offset) is salvaged as it was")
            }
        }
        try harness.append(log, term: log.hardState.term, [history.batch()])
        let records = try harness.consume(log).records
        try require(records.dropLast(2).elementsEqual(kept), "a salvaged copy takes records")
        return records
    }

    /// Holds a start after one that has failed to a start that nothing has hindered.
    func checkHinderedStarts() throws {
        let (options, whole) = (history.harness.options, files.copy())
        let begin = whole.changeCount
        guard let first = try? Harness(whole, options: options) else { return }
        let changes = whole.changeCount - begin
        let wanted = try first.groups.filter { $1.isSoleVoter && !$1.isSuspect }
            .mapValues { try first.consume($0).records }
        guard !wanted.isEmpty else { return }
        for step in 0..<changes + 6 {
            let files = files.copy()
            if step < changes {
                files.cut(at: files.changeCount + step + 1)
            } else {
                files.setCapacity(files.usedBytes + (step - changes) * 1_500)
            }
            _ = try? Harness(files, options: options)
            files.restart(after: .nothing)
            files.setCapacity(nil)
            let again = try Harness(files, options: options)
            for (group, records) in wanted {
                let log = try #require(again.groups[group])
                let place = "after step \(step) of \(changes)"
                try require(!log.isSuspect, "\(group) goes on \(place): \(log.suspicion ?? "")")
                let found = try again.consume(log).records
                try require(records.allSatisfy(found.contains), "\(group) is whole \(place)")
            }
            try require(!files.paths.contains { $0.contains(".tmp/") }, "no copy is left")
        }
    }

    /// Holds a replica to what was acknowledged; its records, or nil if it is suspect.
    private func check(
        _ log: GroupLog,
        _ old: GroupLog,
        _ truth: GapHistory.Truth,
        _ harness: Harness
    ) throws -> [SeenRecord]? {
        try require(log.firstIndex <= log.lastIndex + 1, "it begins before its end")
        if let reason = log.suspicion {
            let wasAlone =
                old.isSoleVoter
                && (truth.changed == truth.created || blocks.allSatisfy { $0 > truth.changed })
            try require(!wasAlone || log.identity.group == .metadata, "it goes on: \(reason)")
            return nil
        }
        if log.isSoleVoter {
            try require(old.isSoleVoter, "it knows of other voters")
            let known = truth.ends.filter { !blocks.contains($0.key) }.max { $0.key < $1.key }
            try require(log.lastIndex >= known?.value ?? 0, "whole frames count")
        } else {
            try require(log.end == old.end, "it has all entries")
            var index = max(log.firstIndex, old.firstIndex)
            while index <= log.lastIndex {
                try require(log.term(at: index) == old.term(at: index), "it knows its terms")
                index += 1
            }
            try require(
                log.hardState.term == old.hardState.term
                    && log.hardState.vote == old.hardState.vote,
                "it knows its vote"
            )
            let applied = try harness.directory.loadState(of: log)?.point.index ?? 0
            try require(
                log.confState == old.confState || old.confIndex > applied,
                "its members can be known"
            )
        }
        let (records, damaged) = try harness.consume(log)
        try require(records.allSatisfy { truth.records[$0.offset] == $0 }, "records are right")
        let offsets = Set(records.map(\.offset))
        for record in before[log.identity.group] ?? []
        where record.offset < log.nextOffset && !offsets.contains(record.offset) {
            try require(damaged.contains(record.offset), "\(record.offset) is not passed over")
            // A loss of power may bring removed segments back: then the base seems unfinished.
            let wasUnsynced = losesPower && record.offset >= log.entriesStartOffset
            // A replica that has missed a cleaning gets the base from the others.
            let isFetched = !log.isSoleVoter && log.firstIndex < old.firstIndex
            try require(wasUnsynced || isFetched, "\(record.offset) was whole on the disk")
        }
        _ = try harness.directory.loadState(of: log)
        return records
    }
}
