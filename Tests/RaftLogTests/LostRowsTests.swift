import Disk
import Model
import Raft
import Testing

@testable import RaftLog

/// Rows that are lost with a batch: only that batch is gone, also where nobody else has it.
@Suite struct LostRowsTests {
    @Test func `the running hash is calculated backwards`() {
        var random = SeededRandom(3)
        for _ in 0..<200 {
            let (chain, term) = (random.next(), Term(random.next()))
            let (index, type) = (LogIndex(random.next()), UInt8(random.below(3)))
            let crc = UInt32(truncatingIfNeeded: random.next())
            let next = Chain.next(
                after: chain,
                term: term,
                index: index,
                type: type,
                payloadCRC: crc
            )
            #expect(
                Chain.previous(before: next, term: term, index: index, type: type, payloadCRC: crc)
                    == chain
            )
            func found(_ next: UInt64) -> UInt32? {
                Chain.payloadCRC(from: chain, to: next, term: term, index: index, type: type)
            }
            #expect(found(next) == crc)
            #expect(found(next ^ 1) == nil)
        }
    }

    /// A batch whose own checksum is right, as a producer sends it.
    private func sealed(_ seed: Int) throws -> BatchPayload {
        let batch = makeBatch(records: 2, bytes: 100, seed: UInt64(seed), time: Int64(seed))
        var bytes = Payload(batch).copyBytes()
        let crc = Checksum.crc(Array(bytes[21...]))
        for place in 0..<4 {
            bytes[17 + place] = UInt8(truncatingIfNeeded: crc >> (24 - 8 * place))
        }
        return try #require(BatchPayload(bytes: bytes))
    }

    /// An only copy with twenty batches of three terms in one segment, which then ends.
    private func closed(endsSegment: Bool) throws -> (MemoryFiles, [Entry], GroupLog) {
        let harness = try Harness()
        let log = try harness.create(1001, isAlone: true)
        for number in 0..<20 {
            let term = Term(UInt64(1 + number / 8))
            let isNew = number % 8 == 0
            let batch = try sealed(number)
            try harness.append(
                log,
                term: term,
                isNew ? [nil, batch] : [batch],
                commit: log.lastIndex
            )
        }
        if endsSegment {
            let payload = LogCommand.endSegment(time: 7).payload
            let entry = Entry(term: 3, index: log.lastIndex + 1, payload: payload)
            let hard = HardState(term: 3, vote: log.hardState.vote, commit: entry.index)
            try harness.submit([
                try log.prepare(entries: EntryList([entry]), hardState: hard, snapshot: nil)
            ])
        }
        let entries = try harness.readAll(log)
        try harness.close()
        return (harness.files, entries, log)
    }

    private func read(_ harness: Harness, _ index: LogIndex) -> Result<[Entry], RaftLogError>? {
        let done = Box<Result<[Entry], RaftLogError>>()
        harness.directory.readEntries(1001, from: index, to: index + 1, maxBytes: 1) {
            done.set($0)
        }
        harness.run()
        return done.value
    }

    private func path(_ files: MemoryFiles, _ ending: String) throws -> String {
        try #require(files.paths.first { $0.hasSuffix(ending) && $0.contains("/partitions/") })
    }

    @Test(arguments: [false, true])
    func `an unreadable block of rows alone costs nothing`(endsSegment: Bool) throws {
        let (files, entries, _) = try closed(endsSegment: endsSegment)
        files.breakSector(of: try path(files, ".entries"), at: 0)
        let again = try Harness(files)
        #expect(again.groups[1001]?.suspicion == nil)
        for entry in entries {
            #expect(try read(again, entry.index)?.get() == [entry], "\(entry.index)")
        }
    }

    /// An only copy whose entries 4 to 9 have damaged rows; their batches have the times 2 to 7.
    private func withDamagedRows() throws -> (Harness, [Entry]) {
        let (files, entries, _) = try closed(endsSegment: true)
        let harness = try Harness(files)
        harness.run()
        let rows = try path(files, ".entries")
        for index in UInt64(4)...9 {
            let position = SegmentPath.rowPosition(LogIndex(index), first: 1)
            #expect(files.flipBit(of: rows, at: 8 * Int(position)))
        }
        return (harness, entries)
    }

    @Test(arguments: [1, 2, 3, 7, Int.max])
    func `an entry may be whole while the batches for its row are refused`(times: Int) throws {
        let (harness, entries) = try withDamagedRows()
        harness.files.failRead(path: ".log", times: times)
        switch try #require(read(harness, 6)) {
        case .success(let found): #expect(found == [entries[5]])
        case .failure(let error): #expect(error.mayBeWhole, "\(error)")
        }
    }

    @Test(arguments: [1, 2, 3, 7, Int.max])
    func `a search by time does not pass over rows whose batches are refused`(times: Int) throws {
        let (harness, _) = try withDamagedRows()
        harness.files.failRead(path: ".log", times: times)
        let done = Box<Result<(offset: Offset, timestamp: Int64)?, RaftLogError>>()
        harness.directory.offset(at: 4, of: 1001) { done.set($0) }
        harness.run()
        switch try #require(done.value) {
        case .success(let found): #expect(found?.offset == Offset(8))
        case .failure(let error): #expect(error.mayBeWhole, "\(error)")
        }
    }

    @Test func `a replay does not read a lost gap anew for each of its rows`() throws {
        let (harness, entries) = try withDamagedRows()
        let batches = try path(harness.files, ".log")
        for place in [5, 7] {
            #expect(harness.files.flipBit(of: batches, at: (place * 100 + 80) * 8))
        }
        func replay(through last: LogIndex) throws -> (passed: [LogIndex], reads: Int) {
            let before = harness.files.readCount
            var passed: [LogIndex] = []
            try harness.directory.scan(
                1001,
                from: entries[3].index,
                to: last,
                headersOnly: true,
                passes: { row, damage in
                    passed.append(row.index)
                    return !damage.mayBeWhole && damage.last == entries[8].index
                },
                body: { _, _ in }
            )
            return (passed, harness.files.readCount - before)
        }
        let one = try replay(through: entries[3].index)
        let all = try replay(through: entries[8].index)
        #expect(all.passed == entries[3...8].map(\.index))
        #expect(all.reads < 2 * one.reads)
    }

    /// An only copy with 600 batches in one segment; the rows of all but the outer ones are zeros.
    private func withLongGap(damaging places: [Int]) throws -> Harness {
        var options = Harness.options
        options.segmentBytesMax = 1 << 20
        let harness = try Harness(options: options)
        let log = try harness.create(1001, isAlone: true)
        try harness.append(log, term: 1, [nil], commit: 1)
        for first in stride(from: 0, to: 600, by: 20) {
            let batches: [BatchPayload?] = try (first..<first + 20).map { try sealed($0) }
            try harness.append(log, term: 1, batches, commit: log.lastIndex)
        }
        try harness.close()
        let again = try Harness(harness.files, options: options)
        again.run()
        let rows = try path(again.files, ".entries")
        var bytes = try #require(again.files.contents(of: rows))
        let start = Int(SegmentPath.rowPosition(3, first: 1))
        for place in start..<start + 598 * EntryRow.diskBytes { bytes[place] = 0 }
        #expect(again.files.replaceContents(of: rows, with: bytes))
        try flip(places, again)
        return again
    }

    private func flip(_ batches: [Int], _ harness: Harness) throws {
        let path = try self.path(harness.files, ".log")
        for place in batches {
            #expect(harness.files.flipBit(of: path, at: (place * 100 + 80) * 8))
        }
    }

    @Test(arguments: [[500], [500, 501]])
    func `a long gap with damaged batches is not searched at each read`(places: [Int]) throws {
        let harness = try withLongGap(damaging: places)
        let isLost = places.count > 1
        #expect(((try? read(harness, 100)?.get()) == nil) == isLost)
        let before = harness.files.readCount
        #expect(((try? read(harness, 100)?.get()) == nil) == isLost)
        #expect(harness.files.readCount - before < 200)
    }

    @Test func `a long gap is not remembered as lost while the disk refuses it`() throws {
        let harness = try withLongGap(damaging: [])
        let batches = try path(harness.files, ".log")
        harness.files.breakSector(of: batches, at: 20_000)
        #expect((try? read(harness, 100)?.get()) == nil)
        // The bad sector moves behind the end of the file.
        harness.files.breakSector(of: batches, at: 1 << 30)
        #expect(try read(harness, 100)?.get().count == 1)
    }

    @Test func `a scrub finds that a remembered gap has become whole`() throws {
        let harness = try withLongGap(damaging: [500, 501])
        #expect((try? read(harness, 100)?.get()) == nil)
        try flip([500, 501], harness)
        harness.directory.scrub(1001, from: ScrubPlace(before: 0), through: 600, bytesMax: 9_000) {
            _ in
        }
        harness.run()
        #expect(try read(harness, 503)?.get().count == 1)
    }

    /// The rows of the offsets 4 to 15 cannot be made; the batch with time n has offset 2n.
    @Test(arguments: [(0, 1), (2, 1), (16, 8), (16, 10)])
    func `refused batches fail no search that cannot end in them`(first: Int, time: Int) throws {
        let (harness, _) = try withDamagedRows()
        harness.files.failRead(path: ".log", times: Int.max)
        let done = Box<Result<(offset: Offset, timestamp: Int64)?, RaftLogError>>()
        harness.directory.offset(at: Int64(time), from: Offset(Int64(first)), of: 1001) {
            done.set($0)
        }
        harness.run()
        let found = try #require(done.value).get()
        #expect(found?.offset == Offset(Int64(2 * time)))
    }

    /// A byte among the records, and those of the header that say where the next batch is.
    @Test(arguments: [80, 0, 7, 9, 11, 14, 16, 24, 26, 40], [false, true])
    func `a damaged batch among lost rows is the only one that cannot be read`(
        byte: Int,
        endsSegment: Bool
    ) throws {
        let (files, entries, log) = try closed(endsSegment: endsSegment)
        let batches = entries.filter { $0.payload.count >= BatchPayload.bytesMin }
        for place in [0, 4, 8, 13, 18] {
            let copy = files.copy()
            copy.breakSector(of: try path(files, ".entries"), at: 0)
            #expect(copy.flipBit(of: try path(files, ".log"), at: (place * 100 + byte) * 8 + 1))
            let again = try Harness(copy)
            let found = try #require(again.groups[1001])
            #expect(found.suspicion == nil)
            let comment = "batch \(place), byte \(byte)"
            for entry in entries {
                switch try #require(read(again, entry.index)) {
                case .success(let read): #expect(read == [entry], "\(comment)")
                case .failure(.entryDamaged(let damage)):
                    #expect(entry.index == batches[place].index, "\(comment): \(damage)")
                    #expect((damage.index, damage.last) == (entry.index, entry.index))
                    let first = Offset(Int64(2 * place))
                    #expect((damage.baseOffset, damage.nextOffset) == (first, first + 2))
                case .failure(let error): Issue.record("\(comment): \(error)")
                }
            }
            #expect(found.chain(at: log.lastIndex) == log.chain(at: log.lastIndex))
            // Whoever has it can give it back, and nothing else is taken for it.
            for (entry, isRight) in [(batches[(place + 1) % 20], false), (batches[place], true)] {
                var entry = entry
                entry.index = batches[place].index
                let rows = Box<[EntryRow]>()
                again.directory.repair(1001, [entry]) { rows.set($0) }
                again.run()
                #expect(rows.value?.count == (isRight ? 1 : 0), "\(comment)")
            }
            #expect(try again.readAll(found) == entries, "\(comment)")
        }
    }

    /// The timestamp, and the producer: the row is made of the damaged header and agrees with it.
    @Test(arguments: [40, 44])
    func `a damaged header is not given to the state if its row is lost, too`(byte: Int) throws {
        let (files, entries, _) = try closed(endsSegment: false)
        let damaged = entries.filter { $0.payload.count >= BatchPayload.bytesMin }[4].index
        files.breakSector(of: try path(files, ".entries"), at: 0)
        #expect(files.flipBit(of: try path(files, ".log"), at: (4 * 100 + byte) * 8 + 1))
        let harness = try Harness(files)
        var (passed, marked, seen): ([LogIndex], [LogIndex], [LogIndex]) = ([], [], [])
        try harness.directory.scan(
            1001,
            from: 1,
            to: LogIndex(UInt64(entries.count)),
            headersOnly: true,
            passes: { _, damage in
                passed.append(damage.index)
                return true
            },
            marked: { marked.append($0.index) },
            body: { row, _ in seen.append(row.index) }
        )
        #expect(passed == [damaged])
        #expect(marked == [])
        #expect(seen == entries.map(\.index).filter { $0 != damaged })
    }

    /// The timestamp of a batch in the middle, and the length of the last one.
    @Test(arguments: [(4, 40), (19, 9), (19, 11)])
    func `what a damaged header says does not outlive the repair`(place: Int, byte: Int) throws {
        let (files, entries, _) = try closed(endsSegment: false)
        let batches = entries.filter { $0.payload.count >= BatchPayload.bytesMin }
        files.breakSector(of: try path(files, ".entries"), at: 0)
        #expect(files.flipBit(of: try path(files, ".log"), at: (place * 100 + byte) * 8 + 1))
        let harness = try Harness(files)
        let log = try #require(harness.groups[1001])
        let damaged = batches[place]
        guard case .failure(.entryDamaged(let damage))? = read(harness, damaged.index) else {
            Issue.record("it can be read")
            return
        }
        harness.directory.mark(damage, of: 1001)
        // The rows around it are written again, and the log goes on behind it.
        var next: ScrubPlace? = ScrubPlace(before: 0)
        while let place = next {
            let slice = Box<Result<ScrubbedSlice, RaftLogError>>()
            harness.directory.scrub(1001, from: place, through: log.lastIndex, bytesMax: 1 << 20) {
                slice.set($0)
            }
            harness.run()
            next = try #require(slice.value).get().next
        }
        try harness.append(log, term: 3, [try sealed(20)])
        let rows = Box<[EntryRow]>()
        harness.directory.repair(1001, [damaged]) { rows.set($0) }
        harness.run()
        #expect(rows.value?.map(\.index) == [damaged.index])
        #expect(try harness.readAll(log).dropLast() == entries[...])
        let store = try #require(harness.directory.writer.store(of: 1001))
        let reader = harness.directory.segments(store)
        for (number, batch) in batches.enumerated() {
            let row = try reader.row(at: batch.index)
            #expect((row.maxTimestamp, row.length) == (Int64(number), 100))
            #expect(row.flags == [])
        }
    }

    /// The first and the last of four terms have two batches, with a note behind each.
    @Test(arguments: [0, 1, 2, 3])
    func `a damaged batch among notes and lost rows costs nothing else`(place: Int) throws {
        let harness = try Harness()
        let log = try harness.create(1001, isAlone: true)
        for number in 1...4 {
            let term = Term(UInt64(number))
            try harness.append(log, term: term, [nil], commit: log.lastIndex + 1)
            guard number == 1 || number == 4 else { continue }
            for seed in [number, number + 1] {
                try harness.append(log, term: term, [try sealed(seed)], commit: log.lastIndex + 1)
                let payload = LogCommand.note([UInt8(seed), 2, 3]).payload
                let entry = Entry(term: term, index: log.lastIndex + 1, payload: payload)
                let hard = HardState(term: term, vote: log.hardState.vote, commit: entry.index)
                try harness.submit([
                    try log.prepare(entries: EntryList([entry]), hardState: hard, snapshot: nil)
                ])
            }
        }
        let entries = try harness.readAll(log)
        try harness.close()
        let files = harness.files
        try files.remove(try path(files, ".entries"))
        #expect(files.flipBit(of: try path(files, ".log"), at: (place * 100 + 80) * 8))
        let again = try Harness(files)
        let damaged = entries.filter { $0.payload.count >= BatchPayload.bytesMin }[place]
        for entry in entries {
            let found = try? read(again, entry.index)?.get()
            let wanted: [Entry]? = entry.index == damaged.index ? nil : [entry]
            #expect(found == wanted, "\(entry.index)")
        }
    }
}
