import Disk
import Model
import Raft
import Testing

@testable import RaftLog

/// Large batches are written once: to their segments, and the write-ahead log refers to them.
@Suite struct ReferenceTests {
    static var options: RaftLogOptions {
        var options = Harness.options
        options.referencedBytesMin = 2000
        return options
    }

    private func segmentFiles(_ files: MemoryFiles, _ ending: String = "log") -> [String] {
        files.paths.filter { $0.contains("/partitions/") && $0.hasSuffix(".\(ending)") }
    }

    @Test func `a large batch stands in its segment alone, a small one in the log as well`() throws
    {
        let harness = try Harness(options: Self.options)
        let log = try harness.create(1001)
        let large = makeBatch(bytes: 5000, seed: 1)
        let small = makeBatch(bytes: 200, seed: 2)
        let before = harness.directory.writer.position
        try harness.append(log, term: 1, [large])
        #expect(harness.directory.writer.position - before == 4096, "the frame only refers to it")
        try harness.append(log, term: 1, [small])
        #expect(try harness.readAll(log).map(\.payload.count) == [5000, 200])
        // Nobody has written the rows yet when the power fails.
        harness.files.restart(after: .everythingUnsynced)
        let again = try Harness(harness.files, options: Self.options)
        let found = try #require(again.groups[1001])
        #expect(!found.isSuspect)
        #expect(try again.readAll(found).map(\.payload.count) == [5000, 200])
    }

    @Test func `a start writes no batch again that the log refers to`() throws {
        let files = Harness.newFiles(isLogging: true)
        let harness = try Harness(files, options: Self.options)
        let log = try harness.create(1001)
        for seed in UInt64(0)..<3 {
            try harness.append(log, term: 1, [makeBatch(bytes: 5000, seed: seed)])
        }
        files.restart(after: .everythingUnsynced)
        let count = files.operations.count
        let again = try Harness(files, options: Self.options)
        let writes = files.operations[count...].filter { $0.hasPrefix("write") }
        #expect(!writes.contains { $0.contains("/partitions/") && $0.contains(".log") })
        #expect(writes.contains { $0.contains(".entries") })
        #expect(try again.readAll(#require(again.groups[1001])).count == 3)
    }

    @Test func `without leave, and in small pieces, nothing is referred to`() throws {
        for (refers, bytes) in [(false, 5000), (true, 500)] {
            let harness = try Harness(options: Self.options, refers: refers)
            let log = try harness.create(1001)
            let before = harness.directory.writer.position
            for _ in 0..<3 { try harness.append(log, term: 1, [makeBatch(bytes: bytes)]) }
            #expect(harness.directory.writer.position - before >= UInt64(3 * bytes))
        }
    }

    @Test func `a short burst does not wait until much is written to its segment`() throws {
        var options = RaftLogOptions()
        (options.walFileBytes, options.walFilesMax) = (4 << 20, 2)
        (options.referencedBytesMin, options.delaysSegments) = (100_000, true)
        let harness = try Harness(options: options)
        let log = try harness.create(1001)
        func isReferred(bytes: Int) throws -> Bool {
            let before = harness.directory.writer.position
            try harness.append(log, term: 1, [makeBatch(bytes: bytes)])
            return harness.directory.writer.position - before < UInt64(bytes)
        }
        for _ in 0..<15 { #expect(try !isReferred(bytes: 90_000)) }
        for _ in 0..<3 { #expect(try !isReferred(bytes: 100_000)) }
        #expect(try !isReferred(bytes: 1000), "it ends the burst")
        for _ in 0..<3 { #expect(try !isReferred(bytes: 100_000)) }
        for _ in 0..<2 { #expect(try isReferred(bytes: 100_000)) }
        harness.files.restart(after: .everythingUnsynced)
        let again = try Harness(harness.files, options: options)
        #expect(try again.readAll(#require(again.groups[1001])).count == 24)
    }

    /// The second size is also more than a file of the write-ahead log has.
    @Test(arguments: [40_000, 100_000])
    func `a note that is longer than a frame is written, and so is all behind it`(bytes: Int) throws
    {
        let harness = try Harness(options: Self.options)
        let log = try harness.create(1001)
        let note = LogCommand.note([UInt8](repeating: 2, count: bytes)).payload
        let entries = EntryList([Entry(term: 1, index: 2, payload: note)])
        let writes = [
            try harness.prepare(log, term: 1, [makeBatch(bytes: 3000)]),
            try log.prepare(entries: entries, hardState: nil, snapshot: nil),
            try harness.prepare(log, term: 1, [makeBatch(bytes: 5000, seed: 1)]),
        ]
        let done = Box<Result<Void, RaftLogError>>()
        harness.directory.submit(writes) { done.set($0) }
        // A writer that gets no further would take one file after the other for ever.
        for _ in 0..<1000 {
            for thread in [harness.writer, harness.segments, harness.reader] { thread.runOne() }
        }
        try #require(done.value).get()
        harness.files.restart(after: .everythingUnsynced)
        let again = try Harness(harness.files, options: Self.options)
        let found = try again.readAll(#require(again.groups[1001]))
        #expect(found.map(\.payload.count) == [3000, note.count, 5000])
        #expect(found.dropFirst().first?.payload.copyBytes() == note.copyBytes())
    }

    @Test func `what is cut off and replaced is not found again`() throws {
        let harness = try Harness(options: Self.options)
        let log = try harness.create(1001)
        let batches = (0..<6).map { makeBatch(bytes: 3000 + $0, seed: UInt64($0)) }
        try harness.append(log, term: 1, Array(batches[..<4]))
        try harness.append(log, term: 2, from: 2, [batches[4], batches[5]])
        let seen = try harness.readAll(log).map(\.payload.count)
        #expect(seen == [3000, 3004, 3005])
        harness.files.restart(after: .everythingUnsynced)
        let again = try Harness(harness.files, options: Self.options)
        #expect(try again.readAll(#require(again.groups[1001])).map(\.payload.count) == seen)
    }

    @Test func `a frame that is lost between references costs no batch behind it`() throws {
        let harness = try Harness(options: Self.options)
        let log = try harness.create(1001, isAlone: true)
        for seed in UInt64(0)..<2 {
            try harness.append(log, term: 1, [makeBatch(bytes: 3000, seed: seed)])
        }
        harness.files.loseWrite(path: "/wal/")
        for seed in UInt64(2)..<5 {
            try harness.append(log, term: 1, [makeBatch(bytes: 3000, seed: seed)])
        }
        #expect(harness.files.lostWrites.count == 1)
        let seen = try harness.readAll(log).map { $0.payload.copyBytes() }
        harness.files.restart(after: .everythingUnsynced)
        let again = try Harness(harness.files, options: Self.options)
        let found = try #require(again.groups[1001])
        #expect(!found.isSuspect)
        #expect(found.lastIndex == 5)
        for index in [1, 2, 4, 5] as [LogIndex] {
            var payload: [UInt8] = []
            try again.directory.scan(1001, from: index, to: index, headersOnly: false) {
                payload = $1
            }
            #expect(payload == seen[Int(index.rawValue) - 1], "entry \(index)")
        }
    }

    @Test func `a segment's file that is short or gone costs only its own batches`() throws {
        for count in [0, 4000] {
            let harness = try Harness(options: Self.options)
            let log = try harness.create(1001)
            let other = try harness.create(1002)
            for log in [log, other] {
                for seed in UInt64(0)..<2 {
                    try harness.append(log, term: 1, [makeBatch(bytes: 3000, seed: seed)])
                }
            }
            harness.files.restart(after: .everythingUnsynced)
            let path = try #require(
                segmentFiles(harness.files).first { $0.contains(log.identity.directoryName) }
            )
            let bytes = try #require(harness.files.contents(of: path))
            #expect(harness.files.replaceContents(of: path, with: Array(bytes[..<count])))
            let again = try Harness(harness.files, options: Self.options)
            let found = try #require(again.groups[1001])
            #expect(found.damagedEntries.map(\.index) == (count == 0 ? [1, 2] : [2]))
            #expect(found.lastIndex == 2)
            #expect(try again.readAll(#require(again.groups[1002])).count == 2)
            // More can be written behind them.
            try again.append(found, term: 1, [makeBatch(bytes: 3000, seed: 9)])
            #expect(again.failure.value == nil)
        }
    }

    @Test func `without room in segments, the log takes large batches itself`() throws {
        let harness = try Harness(options: Self.options)
        let log = try harness.create(1001)
        try harness.append(log, term: 1, [makeBatch(bytes: 3000)])
        harness.files.setCapacity(harness.files.usedBytes)
        try harness.append(log, term: 1, [makeBatch(bytes: 12_000, seed: 1)])
        #expect(harness.failure.value == nil)
        harness.files.setCapacity(nil)
        harness.directory.tryAgain()
        harness.run()
        #expect(try harness.readAll(log).map(\.payload.count) == [3000, 12_000])
    }

    @Test func `a start without room for rows gives whole batches to whoever asks`() throws {
        let harness = try Harness(options: Self.options)
        let log = try harness.create(1001)
        for seed in UInt64(0)..<3 {
            try harness.append(log, term: 1, [makeBatch(bytes: 3000, seed: seed)])
        }
        harness.files.restart(after: .everythingUnsynced)
        harness.files.setCapacity(harness.files.usedBytes)
        let again = try Harness(harness.files, options: Self.options)
        let found = try #require(again.groups[1001])
        #expect(again.directory.room()?.isShort == true)
        let entries = try found.entries(from: 1, to: 4, maxBytes: .max)
        #expect(entries.map(\.payload.count) == [3000, 3000, 3000])
        harness.files.setCapacity(nil)
        again.run()
        #expect(try again.readAll(found).count == 3)
    }

    @Test func `a batch that moves to a new segment survives one failed read`() throws {
        let harness = try Harness(options: Self.options)
        let log = try harness.create(1001, isAlone: true)
        try harness.append(log, term: 1, [makeBatch(bytes: 3000)])
        #expect(try harness.readAll(log).count == 1)
        let rows = try #require(segmentFiles(harness.files, "entries").first)
        let batches = try #require(segmentFiles(harness.files).first)
        // The next batch is written ahead, and then its row finds no place in that segment.
        harness.files.breakSector(of: rows, at: 0)
        harness.files.failRead(path: batches)
        for seed in UInt64(1)..<3 {
            try harness.append(log, term: 1, [makeBatch(bytes: 3000, seed: seed)])
        }
        let next = try #require(segmentFiles(harness.files).first { $0 != batches })
        let moved = try #require(harness.files.contents(of: next)).prefix(3000)
        let hasContent = moved.contains { $0 != 0 }
        #expect(hasContent)
        #expect(harness.failure.value == nil)
    }

    /// Writes two batches, of which the second one has to move, since its row finds a bad sector.
    ///
    /// - Parameter spoil: gets the file of batches before the move.
    private func moveBatch(
        isAlone: Bool,
        _ spoil: (MemoryFiles, String) -> Void
    ) throws -> Harness {
        var options = Self.options
        options.delaysSegments = true
        let harness = try Harness(options: options)
        let log = try harness.create(1001, isAlone: isAlone)
        try harness.append(log, term: 1, [makeBatch(bytes: 3000)])
        #expect(try harness.readAll(log).count == 1)
        try harness.append(log, term: 1, [makeBatch(bytes: 3000, seed: 1)])
        let rows = try #require(segmentFiles(harness.files, "entries").first)
        harness.files.breakSector(of: rows, at: 0)
        spoil(harness.files, try #require(segmentFiles(harness.files).first))
        harness.directory.tryAgain()
        harness.run()
        return harness
    }

    @Test func `an only copy gives up no batch that the disk refuses while it moves`() throws {
        let harness = try moveBatch(isAlone: true) { $0.failRead(path: $1, times: 2) }
        #expect(harness.failure.value != nil)
        harness.files.restart(after: .everythingUnsynced)
        let again = try Harness(harness.files, options: Self.options)
        var payload: [UInt8] = []
        try again.directory.scan(1001, from: 2, to: 2, headersOnly: false) { payload = $1 }
        #expect(payload.count == 3000 && payload.suffix(100).contains { $0 != 0 })
    }

    @Test func `an only copy starts with consent if a batch that moves stays unreadable`() throws {
        let harness = try moveBatch(isAlone: true) { $0.breakSector(of: $1, at: 5000) }
        #expect(harness.failure.value != nil)
        harness.files.restart(after: .everythingUnsynced)
        let again = try Harness(harness.files, options: Self.options)
        again.run()
        #expect(again.groups[1001]?.lastIndex == 2)
        #expect(again.failure.value == nil)
    }

    @Test func `a copy with other voters goes on without a batch that cannot move`() throws {
        let harness = try moveBatch(isAlone: false) { $0.failRead(path: $1, times: 2) }
        #expect(harness.failure.value == nil)
        #expect(harness.directory.writer.segments.givenUp.take { _ in true } == [1001: [2]])
    }

    @Test func `a bad sector at the end of a segment's rows costs no batch in any start`() throws {
        let harness = try Harness(options: Self.options)
        let log = try harness.create(1001, isAlone: true)
        try harness.append(log, term: 1, [makeBatch(bytes: 300)])
        harness.directory.tryAgain()
        harness.run()
        try harness.close()
        let path = try #require(segmentFiles(harness.files, "entries").first)
        var last = try Harness(harness.files, options: Self.options)
        harness.files.breakSector(of: path, at: 0)
        for seed in UInt64(1)..<5 {
            let log = try #require(last.groups[1001])
            try last.append(log, term: 1, [makeBatch(bytes: 3000, seed: seed)])
        }
        for _ in 0..<3 {
            #expect(last.failure.value == nil)
            harness.files.restart(after: .everythingUnsynced)
            last = try Harness(harness.files, options: Self.options)
            // Nothing that comes after the start is needed for that.
            let found = try #require(last.groups[1001])
            #expect(found.lastIndex == 5)
            for index in [2, 3, 4, 5] as [LogIndex] {
                var payload: [UInt8] = []
                try last.directory.scan(1001, from: index, to: index, headersOnly: false) {
                    payload = $1
                }
                #expect(payload.count == 3000 && payload.suffix(100).contains { $0 != 0 })
            }
        }
    }
}

/// Where recovery puts entries between batches that stay where they are.
@Suite struct RecoveredLayoutTests {
    private func entry(
        _ index: LogIndex,
        bytes: Int,
        at place: (segment: LogIndex, position: UInt64)? = nil,
        isLost: Bool = false
    ) -> WALEntry {
        let row = EntryRow(
            index: index,
            term: 1,
            type: .normal,
            flags: isLost ? .lost : [],
            baseOffset: 0,
            offsetCount: isLost ? 0 : 1,
            maxTimestamp: 0,
            length: isLost ? 0 : bytes,
            payloadCRC: 0,
            chain: 0
        )
        var entry = WALEntry(row: row, file: 0, position: place?.position ?? 0)
        entry.segment = place?.segment
        return entry
    }

    private func places(_ layout: RecoveredLayout) -> [String] {
        layout.places.map { place in
            place.map { "\($0.first)\($0.isWritten ? "!" : "")" } ?? "-"
        }
    }

    @Test func `everything between references keeps its place`() {
        let entries = [
            entry(5, bytes: 10), entry(6, bytes: 100, at: (3, 60)), entry(7, bytes: 5),
            entry(8, bytes: 100, at: (3, 165)), entry(9, bytes: 7),
            entry(10, bytes: 100, at: (9, 7)), entry(11, bytes: 1),
        ]
        let layout = RecoveredLayout(of: entries, after: (3, 50))
        #expect(places(layout) == ["3", "3!", "3", "3!", "9", "9!", "-"])
    }

    @Test func `behind lost entries a segment begins, and is gone on with`() {
        let entries = [
            entry(5, bytes: 100, at: (5, 0)), entry(6, bytes: 0, isLost: true),
            entry(7, bytes: 100, at: (5, 150)), entry(8, bytes: 100, at: (5, 250)),
            entry(9, bytes: 3), entry(10, bytes: 100, at: (7, 203)),
        ]
        let layout = RecoveredLayout(of: entries, after: nil)
        #expect(places(layout) == ["5!", "-", "7", "7", "7", "7!"])
    }

    @Test func `nothing is written over a batch that is still needed`() {
        let entries = [
            entry(5, bytes: 10), entry(6, bytes: 80), entry(7, bytes: 100, at: (5, 60)),
            entry(8, bytes: 100, at: (5, 160)),
        ]
        let layout = RecoveredLayout(of: entries, after: nil)
        #expect(places(layout) == ["5", "6", "6", "6"])
    }
}
