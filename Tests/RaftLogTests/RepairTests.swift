import Disk
import Glibc
import Model
import NIOCore
import Raft
import Testing

@testable import RaftLog

/// Damage in segments: what it costs, and how it is mended while everything goes on.
@Suite struct RepairTests {
    /// A group with a leader's first entry and batches of 100 bytes behind it, in one segment.
    private func started(_ count: Int = 10, isAlone: Bool = false) throws -> (Harness, [Entry]) {
        let harness = try Harness()
        let log = try harness.create(1001, isAlone: isAlone)
        for number in 1...count {
            try harness.append(
                log,
                term: 1,
                [number == 1 ? nil : makeBatch(seed: UInt64(number))],
                commit: log.lastIndex
            )
        }
        let entries = try harness.readAll(log)
        #expect(entries.count == count)
        return (harness, entries)
    }

    private func path(_ ending: String, _ harness: Harness) throws -> String {
        try #require(
            harness.files.paths.first { $0.hasSuffix(ending) && $0.contains("/partitions/") }
        )
    }

    private func repair(_ harness: Harness, _ entries: [Entry]) -> [LogIndex]? {
        let rows = Box<[EntryRow]>()
        harness.directory.repair(1001, entries) { rows.set($0) }
        harness.run()
        return rows.value?.map(\.index)
    }

    /// The damage that a reader of an entry meets.
    private func findDamage(_ harness: Harness, at index: LogIndex) -> DamagedEntry? {
        let done = Box<Result<[Entry], RaftLogError>>()
        harness.directory.readEntries(1001, from: index, to: index + 1, maxBytes: 1) {
            done.set($0)
        }
        harness.run()
        guard case .failure(.entryDamaged(let damage)) = done.value else { return nil }
        return damage
    }

    @Test func `a repair of a group that is deleted meanwhile changes nothing`() throws {
        let (harness, entries) = try started()
        let rows = Box<[EntryRow]>()
        harness.directory.delete(1001) { _ in }
        harness.directory.repair(1001, [entries[3]]) { rows.set($0) }
        harness.run()
        #expect(rows.value == [])
        #expect(harness.failure.value == nil)
    }

    @Test func `readers find new batches after their open file was removed`() throws {
        let (harness, _) = try started()
        try harness.close()
        let again = try Harness(harness.files)
        again.run()
        let log = try #require(again.groups[1001])
        #expect(findDamage(again, at: 2) == nil)
        try again.files.remove(try path(".log", again))
        try again.append(log, term: 1, [makeBatch(seed: 11)])
        #expect(findDamage(again, at: 11) == nil)
    }

    @Test func `a repair makes a file again that was removed while it was written to`() throws {
        let (harness, entries) = try started()
        let name = try path(".log", harness)
        let batches = try #require(harness.files.contents(of: name)).prefix(900)
        try harness.files.remove(name)
        for entry in entries.dropFirst() { #expect(repair(harness, [entry]) == [entry.index]) }
        #expect(harness.files.contents(of: name)?.prefix(900) == batches)
    }

    /// The rows of a repair replace those in memory, which may be ahead of the segments.
    @Test func `a run is taken only if the log still has its terms`() throws {
        let (harness, entries) = try started()
        try harness.close()
        let again = try Harness(harness.files)
        for batch in 2...3 {
            again.files.flipBit(of: try path(".log", again), at: (batch * 100 + 80) * 8)
        }
        let run = Array(entries[3...])
        #expect(repair(again, run) == [])
        let rows = Box<[EntryRow]>()
        again.directory.repair(1001, run, haveTerms: true) { rows.set($0) }
        again.run()
        #expect(rows.value?.map(\.index) == [4, 5])
        #expect(try again.readAll(#require(again.groups[1001])) == entries)
    }

    @Test func `entries of a block that cannot be read are repaired one by one`() throws {
        let (harness, entries) = try started()
        harness.files.breakSector(of: try path(".log", harness), at: 450)
        #expect(findDamage(harness, at: 2) != nil)
        for entry in entries.reversed() {
            #expect(repair(harness, [entry]) == [entry.index])
        }
        #expect(harness.failure.value == nil)
        let log = try #require(harness.groups[1001])
        #expect(try harness.readAll(log) == entries)
        harness.files.restart(after: .everythingUnsynced)
        let again = try Harness(harness.files)
        #expect(try again.readAll(#require(again.groups[1001])) == entries)
    }

    @Test(arguments: [".log", ".entries"], [false, true])
    func `a log goes on behind an end that cannot be read`(
        ending: String,
        isCrash: Bool
    ) throws {
        let (harness, entries) = try started()
        try harness.close()
        var again = try Harness(harness.files)
        // The checkpoint of the start does not vouch for what comes next.
        again.run()
        let log = try #require(again.groups[1001])
        if isCrash {
            // What the checkpoint does not vouch for is written to segments again.
            try again.append(log, term: 1, [makeBatch(seed: 11)])
            again.files.restart(after: .nothing)
            again.files.breakSector(of: try path(ending, again), at: 700)
            again = try Harness(again.files)
        } else {
            again.files.breakSector(of: try path(ending, again), at: 700)
            try again.append(log, term: 1, [makeBatch(seed: 11)])
        }
        #expect(again.failure.value == nil)
        let found = try #require(again.groups[1001])
        #expect(found.suspicion == nil)
        try again.append(found, term: 1, [makeBatch(seed: 12)])
        #expect(findDamage(again, at: 11) == nil && findDamage(again, at: 12) == nil)
        // What is lost with the block can be had from others, and nothing else is.
        if ending == ".log" { #expect(findDamage(again, at: 10)?.index == 10) }
        for entry in entries where findDamage(again, at: entry.index) != nil {
            #expect(repair(again, [entry]) == [entry.index])
        }
        try again.close()
        #expect(again.failure.value == nil)
        let later = try Harness(again.files)
        #expect(try later.readAll(#require(later.groups[1001])).prefix(10) == entries[...])
    }

    @Test func `a row that is lost with its batch costs that entry alone`() throws {
        for isAlone in [true, false] {
            let (harness, entries) = try started(isAlone: isAlone)
            try harness.close()
            // The fifth entry's row, and a byte of its records.
            let rows = try path(".entries", harness)
            harness.files.flipBit(of: rows, at: (128 + 4 * 64 + 20) * 8)
            harness.files.flipBit(of: try path(".log", harness), at: (3 * 100 + 80) * 8)
            let again = try Harness(harness.files)
            let log = try #require(again.groups[1001])
            #expect(log.suspicion == nil)
            for entry in entries {
                let damage = findDamage(again, at: entry.index)
                #expect((damage != nil) == (entry.index == 5), "\(entry.index)")
                guard let damage else { continue }
                #expect((damage.index, damage.last) == (5, 5))
                #expect((damage.baseOffset, damage.nextOffset) == (3, 4))
            }
            // Readers find every other offset.
            for offset in 0..<9 where offset != 3 {
                let done = Box<Result<ByteBuffer, RaftLogError>>()
                again.directory.readBatches(
                    1001,
                    from: Offset(Int64(offset)),
                    below: 9,
                    maxBytes: 1
                ) { done.set($0) }
                again.run()
                #expect(try #require(done.value).get().readableBytes == 100, "\(offset)")
            }
            #expect(repair(again, [entries[5]]) == [6])
            #expect(repair(again, [entries[4]]) == [5])
            #expect(try again.readAll(log) == entries)
            again.files.restart(after: .everythingUnsynced)
            let later = try Harness(again.files)
            #expect(try later.readAll(#require(later.groups[1001])) == entries)
        }
    }

    @Test func `all rows are lost with one batch, and come back together`() throws {
        for isRestarted in [false, true] {
            let (harness, entries) = try started()
            try harness.close()
            var again = try Harness(harness.files)
            if isRestarted { again.files.restart(after: .nothing) }
            again.files.breakSector(of: try path(".entries", again), at: 0)
            again.files.flipBit(of: try path(".log", again), at: (4 * 100 + 80) * 8)
            if isRestarted { again = try Harness(again.files) }
            let damage = try #require(findDamage(again, at: 7))
            #expect((damage.index, damage.last) == (1, 10))
            #expect((damage.baseOffset, damage.nextOffset) == (0, 9))
            #expect(repair(again, [entries[6]]) == [])
            #expect(repair(again, entries) == entries.map(\.index))
            let log = try #require(again.groups[1001])
            #expect(try again.readAll(log) == entries)
            try again.append(log, term: 1, [makeBatch(seed: 11)])
            again.files.restart(after: .everythingUnsynced)
            let later = try Harness(again.files)
            #expect(try later.readAll(#require(later.groups[1001])).prefix(10) == entries[...])
        }
    }

    @Test func `a segment keeps its header when there is no room to reserve`() throws {
        let harness = try Harness()
        let log = try harness.create(1001)
        harness.files.fail(.allocate, path: ".entries", code: ENOSPC)
        try harness.append(log, term: 1, [makeBatch()])
        let path = try path(".entries", harness)
        let bytes = try #require(harness.files.contents(of: path))
        let header = try SegmentHeader(reading: bytes, SegmentHeader.rowsMagic, path: path)
        #expect(header.group == 1001)
    }

    @Test func `small batches count for all that they keep in memory`() throws {
        var options = Harness.options
        options.tailCacheBytes = 100_000
        let harness = try Harness(options: options)
        let log = try harness.create(1001)
        for _ in 0..<300 {
            try harness.append(log, term: 1, [makeBatch(bytes: 61)], commit: log.lastIndex + 1)
            log.releaseTail(upTo: log.lastIndex)
        }
        #expect(log.lastIndex - log.tail.firstPayload < 150)
    }

    @Test func `what a state machine cannot take yet need not stay in memory`() throws {
        var options = Harness.options
        options.tailCacheBytes = 10_000
        let first = try Harness(options: options)
        let created = try first.create(1001)
        for _ in 0..<3 {
            try first.append(created, term: 1, [makeBatch()], commit: created.lastIndex)
        }
        try first.close()
        let harness = try Harness(first.files, options: options)
        let log = try #require(harness.groups[1001])
        // The first entry is damaged, say, and nobody has given it back yet.
        log.lag(after: nil, from: nil)
        for _ in 0..<50 {
            try harness.append(log, term: 1, [makeBatch(bytes: 1000)], commit: log.lastIndex)
            log.persisted(upTo: log.lastIndex)
            #expect(log.tail.heldBytes <= 10_000)
        }
        // Their places are known, and they are read when their turn comes.
        #expect(log.row(at: 20)?.length == 1000)
        #expect(throws: LogStorageError.temporarilyUnavailable) { try log.entry(at: 20) }
        #expect(log.takeWantedRange()?.0 == 20)
    }
}
