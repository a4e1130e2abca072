import Disk
import Glibc
import Model
import Raft
import RecordBatch
import TestBuild
import Testing

@testable import RaftLog

/// Logs whose beginning is cleaned: what is left of it, and what a crash or damage leaves of that.
@Suite struct CleaningTests {
    /// A log of five segments, with a batch after the last state.
    static func fill(isAlone: Bool = true) throws -> Harness {
        let harness = try Harness()
        let log = try harness.create(1001, isAlone: isAlone)
        try harness.fillKeyed(segments: 5, log)
        try harness.append(log, term: 1, [InspectorTests.batch("last")], commit: log.lastIndex + 1)
        return harness
    }

    /// What must be left of some records: the newest of each key.
    static func cleaned(_ records: [SeenRecord]) -> [SeenRecord] {
        records.filter { record in
            !records.contains { $0.key == record.key && $0.offset > record.offset }
        }
    }

    static func names(_ harness: Harness) throws -> [String] {
        let store = try #require(harness.directory.writer.store(of: 1001))
        return try harness.files.list(store.directory)
    }

    @Test func `the newest record of each key is left, each at its offset`() throws {
        let harness = try Self.fill()
        let log = try #require(harness.groups[1001])
        let all = try harness.readRecords()
        #expect(all.count == 31)
        let left = Self.cleaned(all)
        let report = try #require(try harness.clean())
        #expect(report.bytesAfter < report.bytesBefore)
        #expect(try harness.readRecords() == left)
        #expect(left.count == 20)
        // It goes on after the last state, and nothing else lies about.
        #expect(log.logStartOffset == 0)
        #expect(log.entriesStartOffset == 30)
        let start = log.firstIndex - 1
        #expect(
            try Self.names(harness) == [
                SnapshotFile.name(start, "base"), SnapshotFile.name(start, "state"),
                SnapshotFile.name(start + 1, "entries"), SnapshotFile.name(start + 1, "log"),
            ]
        )
        for offset in 0..<31 as Range<Int64> {
            let expected = left.filter { $0.offset >= Offset(offset) }
            #expect(try harness.readRecords(from: Offset(offset)) == expected)
        }
        harness.files.restart(after: .everythingUnsynced)
        let again = try Harness(harness.files)
        #expect(again.groups[1001]?.logStartOffset == 0)
        #expect(try again.readRecords() == left)
        // There is no further state to begin at.
        #expect(try again.clean() == nil)
    }

    @Test func `times are found in what is left`() throws {
        let harness = try Self.fill()
        _ = try harness.clean()
        for time in [0, 45, 139, 150] as [Int64] {
            let done = Box<Result<(offset: Offset, timestamp: Int64)?, RaftLogError>>()
            harness.directory.offset(at: time, of: 1001) { done.set($0) }
            harness.run()
            let found = try #require(done.value).get()
            // The last batch has timestamp 1000.
            let expected = time <= 140 ? (time + 9) / 10 * 2 : 30
            #expect(found?.offset == Offset(expected), "time \(time)")
        }
    }

    @Test func `what was cleaned is cleaned again, and forgotten as a whole`() throws {
        let harness = try Self.fill()
        let log = try #require(harness.groups[1001])
        _ = try harness.clean()
        try harness.fillKeyed(segments: 3, from: 5, log)
        let left = Self.cleaned(try harness.readRecords())
        let cleaner = NewestOfKeys()
        _ = try #require(try harness.clean(cleaner))
        #expect(try harness.readRecords() == left)
        // Only what was not cleaned before is learnt: nine batches, and the single one.
        #expect(cleaner.scanned == 10)
        #expect(try Self.names(harness).filter { $0.hasSuffix("base") }.count == 1)
        try harness.fillKeyed(segments: 1, from: 8, log)
        try StatePointTests.trim(harness, below: log.nextOffset)
        log.adoptBeginning()
        #expect(log.logStartOffset == log.nextOffset)
        #expect(try Self.names(harness) == [SnapshotFile.name(log.lastIndex, "state")])
        harness.files.restart(after: .everythingUnsynced)
        let again = try Harness(harness.files)
        #expect(again.groups[1001]?.suspicion == nil)
        #expect(again.groups[1001]?.logStartOffset == log.nextOffset)
    }

    @Test func `a base has many files, and readers get to the end if all is gone`() throws {
        var options = Harness.options
        options.segmentBytesMax = 300
        let harness = try Harness(options: options)
        let log = try harness.create(1001, isAlone: true)
        try harness.fillKeyed(segments: 6, log)
        let left = Self.cleaned(try harness.readRecords())
        _ = try harness.clean()
        #expect(try harness.readRecords() == left)
        let base = try #require(log.base)
        #expect(base.view.spans.count > 2)
        harness.files.restart(after: .everythingUnsynced)
        let again = try Harness(harness.files, options: options)
        #expect(again.groups[1001]?.base?.view.spans.count == base.view.spans.count)
        #expect(try again.readRecords() == left)
        let found = try #require(again.groups[1001])
        let end = try StatePointTests.command(again, found, .endSegment(time: 7))
        let bytes = { @Sendable in [1] as [UInt8] }
        again.directory.saveState(1001, after: end, bytes) { _ in }
        again.run()
        final class Nothing: LogCleaner {
            func scan(_ row: EntryRow, _ batch: [UInt8]) -> Bool { true }
            func clean(_ row: EntryRow, _ batch: [UInt8]) -> CleanedBatch { .nothing }
        }
        let done = Box<Result<CleaningReport?, RaftLogError>>()
        again.directory.clean(1001, upTo: found.lastIndex, by: Nothing()) { done.set($0) }
        again.run()
        found.adoptBeginning()
        #expect(try #require(done.value).get()?.bytesAfter == 61)
        #expect(try again.readRecords() == [])
    }

    @Test func `without memory for all keys the log is cleaned as far as it goes`() throws {
        for keysMax in 1...16 {
            let harness = try Self.fill()
            let log = try #require(harness.groups[1001])
            let all = try harness.readRecords()
            _ = try #require(try harness.clean(NewestOfKeys(keysMax: keysMax)))
            // A segment has three keys of its own, and there are four others.
            let segments = max(1, (keysMax - 4) / 3)
            #expect(log.entriesStartOffset == Offset(Int64(segments * 6)), "\(keysMax) keys")
            let now = try harness.readRecords()
            #expect(Self.cleaned(now) == Self.cleaned(all))
            #expect(now.allSatisfy(all.contains))
        }
    }

    @Test func `what was not learnt of is learnt the next time, and no deletion goes before that`()
        throws
    {
        /// Takes deletions away as soon as it may, and knows few keys.
        final class Forgetful: LogCleaner {
            let keys = NewestOfKeys(keysMax: 7)
            func scan(_ row: EntryRow, _ batch: [UInt8]) throws(RaftLogError) -> Bool {
                try keys.scan(row, batch)
            }
            func clean(_ row: EntryRow, _ batch: [UInt8]) throws(RaftLogError) -> CleanedBatch {
                // The newest record of each key says that it is deleted.
                let left = try keys.clean(row, batch)
                let isNewest = (try? SeenRecord.read(batch).records.map(\.value)) == ["v14", "v14"]
                return isNewest ? .nothing : left
            }
        }
        let harness = try Self.fill()
        let log = try #require(harness.groups[1001])
        for round in 0..<12 {
            let done = Box<Result<CleaningReport?, RaftLogError>>()
            harness.directory.clean(1001, upTo: log.lastIndex, by: Forgetful()) { done.set($0) }
            harness.run()
            _ = try #require(done.value).get()
            log.adoptBeginning()
            // Key k2 ends with v14: once that is gone, so are the others.
            let values = try harness.readRecords().filter { $0.key == "k2" }.map(\.value)
            #expect(values.isEmpty || values.last == "v14", "round \(round): \(values)")
            try harness.fillKeyed(segments: 1, from: 5 + round * 4, log)
        }
    }

    // MARK: Crashes and failures

    /// The log is one of the two, and whole.
    static func expect(
        _ harness: Harness,
        is before: [SeenRecord],
        or after: [SeenRecord],
        _ comment: String
    ) throws {
        let log = try #require(harness.groups[1001])
        #expect(log.suspicion == nil, "\(comment)")
        let hasBase = log.base != nil
        #expect(try harness.readRecords() == (hasBase ? after : before), "\(comment)")
        #expect(log.base?.damage == nil, "\(comment)")
        // States are made durable only when a log begins with one.
        #expect(try !hasBase || harness.directory.loadState(of: log) != nil, "\(comment)")
        let bases = try names(harness).filter { $0.hasSuffix(".base") }
        #expect(bases.count == (hasBase ? 1 : 0), "\(comment): \(bases)")
    }

    @Test func `a power loss in any call leaves the old beginning or the new one`() throws {
        let whole = try Self.fill()
        let before = try whole.readRecords()
        let first = whole.files.changeCount
        _ = try whole.clean()
        let after = try whole.readRecords()
        let last = whole.files.changeCount
        var cleaned = 0
        for call in first + 1...last + 1 {
            for kind in PowerLossTests.Kind.allCases {
                let harness = try Self.fill()
                harness.files.cut(at: call)
                _ = try? harness.clean()
                harness.files.restart(after: kind.loss(UInt64(call)))
                let again = try Harness(harness.files)
                let comment = "call \(call), \(kind)"
                try Self.expect(again, is: before, or: after, comment)
                if again.groups[1001]?.base != nil { cleaned += 1 }
                // What this one has left is not in the way of the next cleaning.
                _ = try again.clean()
                // It goes as far as the newest state that has survived.
                let now = try again.readRecords()
                #expect(Self.cleaned(now) == after, "\(comment), then again")
                #expect(now.allSatisfy(before.contains), "\(comment), then again")
            }
        }
        #expect(cleaned > 0)
    }

    @Test(arguments: [EIO, ENOSPC])
    func `a call that fails leaves everything as it was`(code: Int32) throws {
        let whole = try Self.fill()
        let before = try whole.readRecords()
        let first = whole.files.changeCount
        _ = try whole.clean()
        let after = try whole.readRecords()
        for call in 0..<whole.files.changeCount - first {
            let harness = try Self.fill()
            harness.files.fail(skip: call, code: code)
            let comment = "call \(call), error \(code)"
            let report = try? harness.clean()
            if harness.failure.value == nil {
                // It was a lack of room, or what was to be removed is there for longer.
                let now = try harness.readRecords()
                #expect(now == (report == nil ? before : after), "\(comment)")
                _ = try harness.clean()
                #expect(try harness.readRecords() == after, "\(comment), then again")
            }
            harness.files.restart(after: .everythingUnsynced)
            try Self.expect(try Harness(harness.files), is: before, or: after, comment)
        }
    }

    @Test func `a full disk makes it give up, and the log goes on`() throws {
        let harness = try Self.fill()
        let before = try harness.readRecords()
        harness.files.setCapacity(harness.files.usedBytes + 200)
        #expect(throws: RaftLogError.self) { try harness.clean() }
        #expect(harness.failure.value == nil)
        #expect(try harness.readRecords() == before)
        #expect(try Self.names(harness).allSatisfy { !$0.hasSuffix(".base") })
        harness.files.setCapacity(nil)
        #expect(try harness.clean() != nil)
    }

    @Test func `a log that changes meanwhile ends its cleaning`() throws {
        // However far it has come by then.
        for slices in 0..<16 {
            for change in 0..<3 {
                let harness = try Self.fill()
                let log = try #require(harness.groups[1001])
                let done = Box<Result<CleaningReport?, RaftLogError>>()
                harness.directory.clean(1001, upTo: log.lastIndex, by: NewestOfKeys()) {
                    done.set($0)
                }
                harness.writer.runOne()
                for _ in 0..<slices { harness.reader.runOne() }
                switch change {
                case 0: harness.directory.delete(1001) { _ in }
                case 1: try StatePointTests.trim(harness, below: 20)
                default:
                    let state = SnapshotState(chain: 99, nextOffset: 500, state: [9])
                    let metadata = SnapshotMetadata(index: 99, term: 2, confState: log.confState)
                    let write = try log.prepare(
                        entries: [],
                        hardState: HardState(term: 2, vote: .none, commit: 99),
                        snapshot: Snapshot(metadata: metadata, data: state.payload)
                    )
                    try harness.submit([write])
                }
                harness.run()
                let comment = "after \(slices) slices, change \(change)"
                #expect(done.value != nil, "\(comment)")
                #expect(harness.failure.value == nil, "\(comment)")
                harness.files.restart(after: .everythingUnsynced)
                let again = try Harness(harness.files)
                guard change > 0 else {
                    #expect(again.groups[1001] == nil, "\(comment)")
                    continue
                }
                let found = try #require(again.groups[1001])
                #expect(found.suspicion == nil, "\(comment)")
                #expect(found.nextOffset == (change == 1 ? 31 : 500), "\(comment)")
                #expect(try again.readRecords().last?.offset == (change == 1 ? 30 : nil))
            }
        }
    }

    // MARK: Damage

    /// The files of the base that group 1001 begins with.
    static func baseFiles(_ harness: Harness) throws -> [String] {
        let base = try #require(harness.groups[1001]?.base)
        return harness.files.paths.filter { $0.hasPrefix(base.directory + "/") }
    }

    /// Reads from every offset on: right records, or the error that names the damage.
    ///
    /// - Returns: how many reads have failed.
    static func readAround(
        _ harness: Harness,
        _ after: [SeenRecord],
        _ comment: String
    ) throws -> Int {
        var failed = 0
        for offset in 0..<31 as Range<Int64> {
            do {
                let bytes = try harness.readBatches(from: Offset(offset), below: 31, maxBytes: 1)
                let (records, next) = try SeenRecord.read(bytes)
                let expected = after.filter { $0.offset >= Offset(offset) && $0.offset < next ?? 0 }
                #expect(records.filter { $0.offset >= Offset(offset) } == expected, "\(comment)")
            } catch RaftLogError.baseDamaged(let damage) {
                failed += 1
                #expect(damage.nextOffset > Offset(offset), "\(comment): \(damage)")
            }
        }
        return failed
    }

    @Test func `damage of any byte is noticed or made good, and concerns what it has hit`() throws {
        let harness = try Self.fill()
        _ = try harness.clean()
        let after = try harness.readRecords()
        let files = try Self.baseFiles(harness)
        #expect(files.count == 2)
        var failures = 0
        for path in files {
            let size = try #require(harness.files.contents(of: path)).count
            for place in stride(from: 0, to: size, by: TestSize.isAll ? 1 : 13) {
                let copy = harness.files.copy()
                copy.flipBit(of: path, at: place * 8 + place % 8)
                let again = try Harness(copy)
                #expect(again.groups[1001]?.suspicion == nil)
                let failed = try Self.readAround(again, after, "\(path) \(place)")
                failures += failed
                // What is behind the beginning is not concerned.
                #expect(failed < 31)
                if path.hasSuffix("log") { #expect(failed > 0, "byte \(place)") }
            }
        }
        #expect(failures > 0)
    }

    @Test func `a file that is missing or cut off is noticed`() throws {
        let harness = try Self.fill()
        _ = try harness.clean()
        let after = try harness.readRecords()
        for path in try Self.baseFiles(harness) {
            // Rows are made again: see `BaseRowsTests`.
            for isCut in [true, false] where path.hasSuffix("log") {
                let copy = harness.files.copy()
                if isCut {
                    let bytes = try #require(copy.contents(of: path))
                    copy.replaceContents(of: path, with: Array(bytes.dropLast(70)))
                } else {
                    try copy.remove(path)
                }
                let again = try Harness(copy)
                let log = try #require(again.groups[1001])
                #expect(log.suspicion == nil)
                #expect(log.logStartOffset == 0)
                #expect(try Self.readAround(again, after, "\(path) \(isCut)") > 0)
                // It is not made worse.
                try again.fillKeyed(segments: 1, from: 5, log)
                if log.baseDamage != nil {
                    #expect(throws: RaftLogError.self) { try again.clean() }
                }
                #expect(again.failure.value == nil)
                #expect(try again.readRecords(from: 30).count == 7)
            }
        }
    }

    @Test func `in the only copy a damaged batch stays damaged, and the rest is cleaned`() throws {
        let harness = try Self.fill()
        let all = try harness.readRecords()
        let store = try #require(harness.directory.writer.store(of: 1001))
        let path = SegmentPath.of(store.directory, 1, "log")
        #expect(harness.files.flipBit(of: path, at: 800))
        #expect(try harness.clean() != nil)
        // The second batch; of its keys the other records stay or go as if it was not there.
        let after = Self.cleaned(all.filter { $0.offset < 2 || $0.offset >= 4 })
        #expect(try Self.readAround(harness, after, "cleaned") == 2)
        harness.files.restart(after: .everythingUnsynced)
        #expect(try Self.readAround(try Harness(harness.files), after, "started") == 2)
    }

    @Test func `what is left goes when its records are forgotten, though the log begins there`()
        throws
    {
        let harness = try Self.fill()
        let log = try #require(harness.groups[1001])
        _ = try harness.clean()
        try StatePointTests.trim(harness, below: 29)
        log.adoptBeginning()
        #expect(log.logStartOffset == 0)
        try StatePointTests.trim(harness, below: 30)
        log.adoptBeginning()
        #expect(log.logStartOffset == 30)
        #expect(try !Self.names(harness).contains { $0.hasSuffix(".base") })
        harness.files.restart(after: .everythingUnsynced)
        let again = try Harness(harness.files)
        #expect(again.groups[1001]?.suspicion == nil)
        #expect(again.groups[1001]?.logStartOffset == 30)
        #expect(try again.readRecords().count == 1)
    }

    @Test func `a damaged batch that others may have is not cleaned away`() throws {
        let harness = try Self.fill(isAlone: false)
        let store = try #require(harness.directory.writer.store(of: 1001))
        let path = SegmentPath.of(store.directory, 1, "log")
        #expect(harness.files.flipBit(of: path, at: 800))
        do {
            _ = try harness.clean()
            Issue.record("it was cleaned")
        } catch RaftLogError.entryDamaged(let entry) { #expect(entry.index == 2) }
        #expect(harness.groups[1001]?.firstIndex == 1)
        #expect(harness.failure.value == nil)
    }

    @Test func `no two segments that are read share the number by which files are kept`() throws {
        let harness = try Self.fill()
        _ = try harness.clean()
        try harness.close()
        var numbers: [UInt64] = []
        for _ in 0..<2 {
            let inspector = try InspectorTests.open(harness)
            let view = try #require(inspector.group(1001)).reader.view
            numbers += view.spans.map(\.id)
            numbers += try #require(view.base).view.spans.map(\.id)
        }
        #expect(numbers.count >= 4)
        #expect(Set(numbers).count == numbers.count)
    }

    @Test func `verifying sees what is left, and its damage`() throws {
        let harness = try Self.fill()
        _ = try harness.clean()
        let files = try Self.baseFiles(harness)
        try harness.close()
        let inspector = try InspectorTests.open(harness)
        let group = try #require(inspector.group(1001))
        #expect(group.cleanedBatchCount == 15)
        let found = inspector.verify(group)
        #expect(found.problems == [])
        #expect(found.entryCount == 16)
        let rows = try inspector.cleanedRows(of: group, from: 1, count: 99)
        #expect(rows.map(\.baseOffset.rawValue) == Array(stride(from: 0, to: 30, by: 2)))
        #expect(try inspector.cleanedRows(of: group, from: 16, count: 99).isEmpty)
        for path in files {
            let sound = try #require(harness.files.contents(of: path))
            harness.files.flipBit(of: path, at: 1500)
            #expect(!inspector.verify(group).problems.isEmpty, "\(path)")
            harness.files.replaceContents(of: path, with: sound)
        }
    }
}
