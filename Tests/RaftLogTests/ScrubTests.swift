import Disk
import Model
import Raft
import TestBuild
import Testing

@testable import RaftLog

/// All that lies on disk is read: nothing wrong stays unnoticed, and nothing right is suspected.
@Suite struct ScrubTests {
    /// A group with a leader's first entry and nine batches of 100 bytes behind it.
    private func started() throws -> Harness {
        let harness = try Harness()
        let log = try harness.create(1001)
        for number in 1...10 {
            let batch = number == 1 ? nil : makeBatch(seed: UInt64(number))
            try harness.append(log, term: 1, [batch], commit: log.lastIndex)
        }
        return harness
    }

    private func path(_ ending: String, _ harness: Harness) throws -> String {
        try #require(
            harness.files.paths.first { $0.hasSuffix(ending) && $0.contains("/partitions/") }
        )
    }

    /// Reads a whole log in slices and says what was found, and how many bytes were read.
    private func scrub(
        _ harness: Harness,
        from first: LogIndex = 0,
        through last: LogIndex = 1_000_000,
        bytesMax: Int = 1 << 20
    ) throws -> (findings: [ScrubbedSlice.Finding], bytes: Int, slices: Int) {
        var (findings, bytes, slices) = ([ScrubbedSlice.Finding](), 0, 0)
        var place: ScrubPlace? = ScrubPlace(before: first)
        while let next = place {
            let done = Box<Result<ScrubbedSlice, RaftLogError>>()
            harness.directory.scrub(1001, from: next, through: last, bytesMax: bytesMax) {
                done.set($0)
            }
            harness.run()
            let slice = try #require(done.value).get()
            if let finding = slice.finding { findings.append(finding) }
            bytes += slice.bytes
            slices += 1
            place = slice.next
            try #require(slices < 10_000, "it never ends")
        }
        return (findings, bytes, slices)
    }

    @Test func `a sound log has nothing to find, in slices of any size`() throws {
        let harness = try started()
        let all = 9 * 100 + 10 * 64
        for bytesMax in [1, 70, 1000, 1 << 20] {
            let (findings, bytes, slices) = try scrub(harness, bytesMax: bytesMax)
            #expect(findings == [])
            #expect(bytes == all)
            #expect(slices <= 2 + all / min(bytesMax, 64))
        }
        #expect(harness.directory.segmentBytes(of: 1001) == UInt64(all))
        #expect(try scrub(harness, from: 6).bytes == 5 * 164)
        #expect(try scrub(harness, through: 5).bytes == 5 * 64 + 4 * 100)
        #expect(try scrub(harness, from: 11).bytes == 0)
    }

    @Test func `each changed byte of a batch damages its entry and no other`() throws {
        let harness = try started()
        let path = try path(".log", harness)
        let bytes = try #require(harness.files.contents(of: path))
        for place in stride(from: 0, to: 900, by: TestSize.isAll ? 1 : 37) {
            harness.files.flipBit(of: path, at: place * 8 + place % 8)
            let found = try scrub(harness, bytesMax: 250).findings
            guard case .damage(.entryDamaged(let damage)) = found.first else {
                Issue.record("byte \(place): \(found)")
                continue
            }
            #expect(found.count == 1)
            #expect(damage.index == LogIndex(UInt64(2 + place / 100)))
            #expect(damage.path == path)
            harness.files.replaceContents(of: path, with: bytes)
        }
        #expect(try scrub(harness).findings == [])
    }

    @Test func `what cleaning has left is read, too`() throws {
        let harness = try CleaningTests.fill()
        _ = try harness.clean()
        for bytesMax in [1, 100, 1 << 20] {
            let (findings, bytes, _) = try scrub(harness, bytesMax: bytesMax)
            #expect(findings == [])
            #expect(bytes > 15 * 64)
        }
        for path in try CleaningTests.baseFiles(harness) where path.hasSuffix(".log") {
            let sound = try #require(harness.files.contents(of: path))
            harness.files.flipBit(of: path, at: 1500)
            let found = try scrub(harness, bytesMax: 200).findings
            guard case .damage(.baseDamaged(let damage)) = found.first else {
                Issue.record("\(path): \(found)")
                continue
            }
            #expect(found.count == 1)
            #expect(damage.nextOffset < 10, "a part of it is named")
            harness.files.replaceContents(of: path, with: sound)
        }
    }

    @Test func `a log that is cleaned faster than it is read comes to an end`() throws {
        let harness = try CleaningTests.fill()
        let log = try #require(harness.groups[1001])
        let last = log.lastIndex
        var place: ScrubPlace? = ScrubPlace(before: 0)
        for round in 0..<5 {
            guard let next = place else { break }
            try harness.fillKeyed(segments: 1, from: 5 + round, log)
            _ = try #require(try harness.clean())
            let done = Box<Result<ScrubbedSlice, RaftLogError>>()
            harness.directory.scrub(1001, from: next, through: last, bytesMax: 200) { done.set($0) }
            harness.run()
            let slice = try #require(done.value).get()
            #expect(slice.finding == nil)
            place = slice.next
        }
        #expect(place == nil)
    }

    @Test func `a batch is repaired only when it can be read back`() throws {
        let harness = try started()
        let entry = try harness.readAll(try #require(harness.groups[1001]))[5]
        let log = try path(".log", harness)
        harness.files.flipBit(of: log, at: 450 * 8)
        harness.files.failRead(path: log)
        for repaired in [0, 1] {
            let rows = Box<[EntryRow]>()
            harness.directory.repair(1001, [entry]) { rows.set($0) }
            harness.run()
            #expect(rows.value?.count == repaired)
        }
        #expect(try scrub(harness).findings == [])
    }

    @Test func `a damaged state at the beginning of a log is found`() throws {
        let harness = try Harness()
        _ = try StatePointTests.fill(harness, segments: 2)
        try StatePointTests.trim(harness, below: 6)
        func found() throws -> String? {
            let done = Box<Result<ScrubbedSlice, RaftLogError>>()
            harness.directory.scrub(1001, from: ScrubPlace(before: 0), through: 8, bytesMax: 9999) {
                done.set($0)
            }
            harness.run()
            return try #require(done.value).get().damagedFirstState
        }
        harness.files.flipBit(of: try path("8.state", harness), at: 80)
        #expect(try found() == nil, "nothing depends on a later one")
        let first = try path("4.state", harness)
        harness.files.flipBit(of: first, at: 80)
        #expect(try found() == first)
    }

    @Test func `a damaged snapshot is found and written again`() throws {
        let harness = try Harness()
        let log = try harness.create(1001)
        try harness.submit([RecoveryTests.install(log, at: 50, term: 2)])
        func found() throws -> String? {
            let done = Box<Result<ScrubbedSlice, RaftLogError>>()
            let place = ScrubPlace(before: 0)
            harness.directory.scrub(1001, from: place, through: 50, bytesMax: 9999) { done.set($0) }
            harness.run()
            return try #require(done.value).get().damagedFirstState
        }
        let file = try path(".snapshot", harness)
        harness.files.flipBit(of: file, at: 3)
        #expect(try found() == file)
        harness.directory.repairFirstState(1001, with: log.firstState([9])) { _ in }
        harness.run()
        #expect(try found() == nil)
        harness.files.restart(after: .everythingUnsynced)
        #expect(try Harness(harness.files).directory.loadSnapshot(1001)?.data.copyBytes() == [9])
    }

    @Test(arguments: [false, true])
    func `a damaged snapshot does not cost an only copy its log`(isAlone: Bool) throws {
        let harness = try Harness()
        let log = try harness.create(1001, isAlone: isAlone)
        try harness.submit([RecoveryTests.install(log, at: 50, term: 2)])
        try harness.close()
        harness.files.flipBit(of: try path(".snapshot", harness), at: 3)
        let again = try Harness(harness.files)
        let found = try #require(again.groups[1001])
        #expect(found.isSuspect == !isAlone)
        #expect(throws: RaftLogError.self) { try again.directory.loadState(of: found) }
    }

    @Test func `a copy with a later state starts without its damaged snapshot`() throws {
        let harness = try Harness()
        let log = try harness.create(1001)
        try harness.submit([RecoveryTests.install(log, at: 50, term: 1)])
        try StatePointTests.addSegment(harness, log, state: 7)
        try harness.close()
        harness.files.flipBit(of: try path(".snapshot", harness), at: 3)
        let again = try Harness(harness.files)
        let found = try #require(again.groups[1001])
        #expect(!found.isSuspect)
        #expect(try again.directory.loadState(of: found)?.state == [7, 1, 2])
    }

    @Test func `a long batch is read in parts`() throws {
        let harness = try Harness()
        let log = try harness.create(1001)
        try harness.append(log, term: 1, [makeBatch(bytes: 300_000)], commit: 1)
        #expect(try scrub(harness, bytesMax: 1).findings == [])
        #expect(try scrub(harness, bytesMax: 1).slices > 4)
        harness.files.flipBit(of: try path(".log", harness), at: 1000 * 8)
        let found = try scrub(harness, bytesMax: 1).findings
        guard case .damage(.entryDamaged(let damage)) = found.first else {
            Issue.record("\(found)")
            return
        }
        #expect(damage.index == 1)
    }

    @Test func `rows and headers are written again from what is whole`() throws {
        let harness = try started()
        let path = try path(".entries", harness)
        let bytes = try #require(harness.files.contents(of: path))
        let end = 128 + 10 * 64
        for place in stride(from: 0, to: end, by: TestSize.isAll ? 1 : 23) {
            harness.files.flipBit(of: path, at: place * 8 + place % 8)
            let found = try scrub(harness).findings
            guard case .mended(let entry) = found.first else {
                Issue.record("byte \(place): \(found)")
                continue
            }
            #expect(found.count == 1)
            #expect(entry.index == LogIndex(UInt64(1 + max(0, place - 128) / 64)))
            let now = try #require(harness.files.contents(of: path))
            #expect(now.prefix(end) == bytes.prefix(end), "byte \(place)")
        }
        harness.files.breakSector(of: path, at: 300)
        #expect(try scrub(harness).findings.count == 1)
        #expect(try scrub(harness).findings == [])
        let now = try #require(harness.files.contents(of: path))
        #expect(now.prefix(end) == bytes.prefix(end))
        #expect(harness.failure.value == nil)
    }

    @Test func `an entry that was marked and is whole loses its mark`() throws {
        let harness = try started()
        let log = try path(".log", harness)
        harness.files.flipBit(of: log, at: 450 * 8)
        guard case .damage(.entryDamaged(let damage)) = try scrub(harness).findings.first else {
            Issue.record("nothing was found")
            return
        }
        harness.directory.mark(damage, of: 1001)
        harness.run()
        harness.files.flipBit(of: log, at: 450 * 8)
        guard case .mended(let entry) = try scrub(harness).findings.first else {
            Issue.record("the mark was not found")
            return
        }
        #expect(entry.index == damage.index)
        #expect(try scrub(harness).findings == [])
    }

    @Test func `an older entry with right checksums breaks the running hash`() throws {
        let harness = try started()
        let log = try #require(harness.groups[1001])
        let path = try path(".entries", harness)
        var row = try #require(log.row(at: 7))
        row.chain ^= 1
        var bytes = try #require(harness.files.contents(of: path))
        let place = 128 + 6 * 64
        // Its place in the file is known to the disk alone.
        row.position = bytes[(place + 24)..<(place + 32)].reversed().reduce(UInt64(0)) {
            $0 << 8 | UInt64($1)
        }
        bytes.replaceSubrange(place..<place + 64, with: row.encoded(group: 1001))
        harness.files.replaceContents(of: path, with: bytes)
        let found = try scrub(harness).findings
        guard case .damage(.damaged(let file, let reason)) = found.first else {
            Issue.record("\(found)")
            return
        }
        #expect(file == path)
        #expect(reason.contains("entry 7"))
    }

    @Test func `entries that a new leader has replaced meanwhile are no damage`() throws {
        let harness = try started()
        let log = try #require(harness.groups[1001])
        let done = Box<Result<ScrubbedSlice, RaftLogError>>()
        let entries = (71...73).map { makeBatch(seed: $0) }
        try harness.append(log, term: 1, entries, commit: 10)
        // A slice has ended there, and remembers the running hash.
        var place = ScrubPlace(before: 13)
        place.chain = log.chain(at: 12)
        let others = (74...76).map { makeBatch(seed: $0) }
        try harness.append(log, term: 2, from: 11, others, commit: 13)
        harness.directory.scrub(1001, from: place, through: 13, bytesMax: 1 << 20) { done.set($0) }
        harness.run()
        let slice = try #require(done.value).get()
        #expect(slice.finding == nil)
        #expect(try scrub(harness).findings == [])
    }

    @Test func `sectors that cannot be read are found in every file`() throws {
        let harness = try started()
        harness.files.breakSector(of: try path(".log", harness), at: 450)
        let found = try scrub(harness).findings
        #expect(found.count == 9)
        #expect(
            found.allSatisfy { finding in
                if case .damage(.entryDamaged) = finding { true } else { false }
            }
        )
        #expect(harness.failure.value == nil)
    }

    @Test func `a missing file of batches is damage of each of them`() throws {
        let harness = try started()
        try harness.files.remove(try path(".log", harness))
        let damaged = try scrub(harness).findings.map { finding -> LogIndex? in
            guard case .damage(.entryDamaged(let entry)) = finding else { return nil }
            return entry.isOfMissingFile ? entry.index : nil
        }
        #expect(damaged == (2...10).map { LogIndex($0) })
    }

    @Test func `a missing file of rows is made again, and a deleted group is no damage`() throws {
        let harness = try started()
        try harness.files.remove(try path(".entries", harness))
        let found = try scrub(harness).findings
        #expect(!found.isEmpty)
        #expect(try scrub(harness).findings == [])
        #expect(found.allSatisfy { if case .mended = $0 { true } else { false } }, "\(found)")
        let done = Box<Result<ScrubbedSlice, RaftLogError>>()
        harness.directory.delete(1001) { _ in }
        harness.runWriters()
        harness.directory.scrub(1001, from: ScrubPlace(before: 0), through: 9, bytesMax: 1) {
            done.set($0)
        }
        harness.run()
        guard case .failure(.unknownGroup) = done.value else {
            Issue.record("\(String(describing: done.value))")
            return
        }
        #expect(harness.directory.segmentBytes(of: 1001) == 0)
    }

    @Test func `a log of many segments is read to its end, also after a start`() throws {
        let first = try Harness()
        let log = try first.create(1001)
        for number in 0..<60 {
            try first.append(
                log,
                term: Term(UInt64(1 + number / 20)),
                [makeBatch(bytes: 1000, seed: UInt64(number))],
                commit: log.lastIndex
            )
        }
        #expect(first.files.paths.filter { $0.hasSuffix(".log") }.count > 2)
        #expect(try scrub(first, bytesMax: 5000).bytes == 60 * 1064)
        try first.close()
        let harness = try Harness(first.files)
        let (findings, bytes, _) = try scrub(harness, bytesMax: 5000)
        #expect(findings == [])
        #expect(bytes == 60 * 1064)
        #expect(harness.directory.segmentBytes(of: 1001) == 60 * 1064)
    }
}
