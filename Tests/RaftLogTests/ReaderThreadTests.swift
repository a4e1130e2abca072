import Disk
import Model
import Raft
import Synchronization
import Testing

@testable import RaftLog

/// Reads on threads of their own, while the writer and the housekeeper go on.
@Suite struct ReaderThreadTests {
    /// Reads an entry of group 1001, while something else happens: the reader has looked at the log
    /// and has not opened a file yet.
    private func read(
        _ index: LogIndex,
        _ harness: Harness,
        while body: @escaping @Sendable () -> Void
    ) throws -> [UInt8] {
        let others = [harness.writer, harness.segments, harness.reader]
        let hasHappened = Box<Bool>()
        let read = { @Sendable (reader: SegmentReader) throws(RaftLogError) -> [UInt8] in
            if hasHappened.value == nil {
                hasHappened.set(true)
                body()
                while others.contains(where: { $0.runOne() }) {}
            }
            let entries = try reader.entries(from: index, to: index + 1, maxBytes: 1)
            return entries[0].payload.copyBytes()
        }
        let done = Box<Result<[UInt8], RaftLogError>>()
        harness.directory.read(1001, until: { _ in true }, read, completion: { done.set($0) })
        harness.run()
        return try #require(done.value).get()
    }

    @Test func `a job of many reads does not look like one that hangs`() throws {
        let harness = try Harness(hasReaders: true)
        try harness.fillKeyed(segments: 2, harness.create(1001))
        let thread = ThreadExecutor(name: "reader")
        let read = { @Sendable (reader: SegmentReader) throws(RaftLogError) -> Bool in
            let before = thread.runningJob
            _ = try reader.row(at: 1)
            return thread.runningJob != before
        }
        let moved = Box<Result<Bool, RaftLogError>>()
        let isEnough = { @Sendable (_: GroupView) in true }
        harness.directory.read(1001, on: thread, until: isEnough, read) { moved.set($0) }
        thread.stop()
        #expect(try moved.value?.get() == true)
    }

    @Test func `files of forgotten records stay until nobody reads them`() throws {
        let harness = try Harness(hasReaders: true)
        let log = try harness.create(1001)
        try harness.fillKeyed(segments: 5, log)
        let first = try #require(log.tailBatches(from: 0, below: 2, maxBytes: 1)?.first)
        let (directory, last) = (harness.directory, log.lastIndex)
        let trimmed = Box<Result<Void, RaftLogError>>()
        let bytes = try read(1, harness) {
            directory.trim(1001, below: 12, upTo: last) { trimmed.set($0) }
        }
        #expect(bytes == Payload(first).copyBytes())
        try #require(trimmed.value).get()
        #expect(harness.failure.value == nil)
        // Now they are gone.
        let left = try StatePointTests.files(harness).segments
        #expect(left.first == 10)
        #expect(throws: RaftLogError.compacted) { try read(1, harness) {} }
    }

    @Test func `a checkpoint clears nothing away that is being read`() throws {
        let harness = try Harness(hasReaders: true)
        let log = try harness.create(1001)
        func cut(from index: LogIndex, _ count: Int, term: Term) throws -> GroupWrite {
            let batches = (0..<count).map { makeBatch(seed: term.rawValue * 10 + UInt64($0)) }
            return try harness.prepare(log, term: term, from: index, batches)
        }
        // Each cut begins a segment.
        for (term, index) in [(1, 1), (2, 3), (3, 5)] as [(Term, LogIndex)] {
            try harness.submit([cut(from: index, 4, term: term)])
        }
        let known = try #require(log.row(at: 6)?.payloadCRC)
        let write = try cut(from: 2, 1, term: 4)
        let directory = harness.directory
        let bytes = try read(6, harness) {
            directory.submit([write]) { _ in }
            directory.close()
        }
        #expect(Checksum.crc(bytes) == known)
        let again = try Harness(harness.files)
        #expect(again.groups[1001]?.lastIndex == 2)
        again.run()
        #expect(try StatePointTests.files(again).segments == [1, 2])
    }

    @Test func `what is cut off or deleted while it is read is not damaged`() throws {
        for isDeleted in [false, true] {
            let harness = try Harness(hasReaders: true)
            let log = try harness.create(1001)
            try harness.append(log, term: 1, (1...3).map { makeBatch(seed: $0) })
            // The new segment has the name of the old one, which is emptied at once.
            let write = try harness.prepare(log, term: 2, from: 1, [makeBatch(seed: 4)])
            let directory = harness.directory
            let error: RaftLogError = isDeleted ? .unknownGroup(1001) : .outOfRange
            #expect(throws: error) {
                try read(3, harness) {
                    if isDeleted {
                        directory.delete(1001) { _ in }
                    } else {
                        directory.submit([write]) { _ in }
                    }
                }
            }
            #expect(harness.failure.value == nil)
        }
    }

    @Test func `reads wait for no housekeeping, and each group has its thread`() throws {
        let harness = try Harness(hasReaders: true)
        for group in [1001, 1002] as [UInt64] {
            try harness.append(harness.create(group), term: 1, [makeBatch(), makeBatch()])
        }
        // A checkpoint has begun, and does not get on.
        harness.runsReader = false
        harness.directory.close()
        harness.runWriters()
        #expect(harness.reader.count > 0)
        harness.run()
        let order = Mutex<[LogIndex]>([])
        for index in [2, 1, 2] as [LogIndex] {
            for group in [1001, 1002] as [RaftGroupID] {
                harness.directory.readEntries(group, from: index, to: index + 1, maxBytes: 1) {
                    guard group == 1001, let entry = try? $0.get().first else { return }
                    order.withLock { $0.append(entry.index) }
                }
            }
        }
        #expect(harness.readers.map(\.count) == [3, 3])
        harness.run()
        #expect(order.withLock { $0 } == [2, 1, 2])
        harness.runsReader = true
        harness.run()
    }

    @Test func `the disk reads on for those who read in order, and for nobody else`() throws {
        let harness = try Harness(Harness.newFiles(isLogging: true), hasReaders: true)
        let log = try harness.create(1001)
        try harness.append(log, term: 1, (0..<100).map { makeBatch(bytes: 100, seed: $0) })
        var ahead: [String] = []
        // Ten batches of a record each at once.
        for offset in [0, 10, 50, 20, 60, 5, 80, 90] as [Offset] {
            let count = harness.files.readsAhead.count
            #expect(try harness.readBatches(from: offset, below: 100, maxBytes: 1000).count == 1000)
            ahead += harness.files.readsAhead.dropFirst(count).map {
                "\(offset): \($0.split(separator: " ").last ?? "")"
            }
        }
        // Behind the last batch there is nothing to read yet.
        #expect(ahead == ["10: 2000+1000", "20: 3000+1000", "60: 7000+1000"])
    }
}

/// Times are found without reading all rows.
@Suite struct TimeSearchTests {
    /// A log of several segments with several blocks of rows each, whose times go up and down.
    private func fill() throws -> (Harness, [Int64]) {
        var options = Harness.options
        options.walFileBytes = 1 << 20
        options.frameBytesMax = 256 << 10
        options.segmentBytesMax = 200_000
        let harness = try Harness(options: options, hasReaders: true)
        let log = try harness.create(1001)
        var random = SeededRandom(5)
        var times: [Int64] = []
        for _ in 0..<10 {
            let new = (0..<1000).map { _ in
                Int64(times.count * 10 + random.below(20_000))
            }
            times += new
            let batches = new.map { makeBatch(bytes: 61, time: $0) }
            try harness.append(log, term: 1, batches, commit: log.lastIndex)
        }
        return (harness, times)
    }

    private func find(_ time: Int64, from first: Offset, _ harness: Harness) throws -> Offset? {
        let done = Box<Result<(offset: Offset, timestamp: Int64)?, RaftLogError>>()
        harness.directory.offset(at: time, from: first, of: 1001) { done.set($0) }
        harness.run()
        return try #require(done.value).get()?.offset
    }

    @Test func `the first entry that is not earlier is found, for the price of a block`() throws {
        let (harness, times) = try fill()
        var random = SeededRandom(6)
        for round in 0..<300 {
            let time = Int64(random.below(130_000))
            let first = random.below(3) == 0 ? random.below(times.count) : 0
            let known = times[first...].firstIndex { $0 >= time }
            let before = harness.files.bytesRead
            #expect(
                try find(time, from: Offset(Int64(first)), harness)
                    == known.map { Offset(Int64($0)) },
                "time \(time) from \(first)"
            )
            // Once the times of all blocks are known. All rows have 640 KB.
            if round > 100 { #expect(harness.files.bytesRead - before < 200_000) }
        }
    }

    @Test func `a long search goes on where it has stopped`() throws {
        let (harness, times) = try fill()
        let store = try #require(harness.directory.writer.store(of: 1001))
        for time in [0, 50_000, 90_000, 200_000] as [Int64] {
            var (offset, found, turns): (Offset, Offset?, Int) = (0, nil, 0)
            search: while true {
                turns += 1
                let reader = harness.directory.segments(store)
                switch try reader.search(for: time, from: offset, rowsMax: 1) {
                case .found(let row):
                    found = row.baseOffset
                    break search
                case .unfinished(let next):
                    try #require(next > offset)
                    offset = next
                case .nothing(let end):
                    #expect(end == 10_000)
                    break search
                }
            }
            #expect(found == times.firstIndex { $0 >= time }.map { Offset(Int64($0)) })
            #expect(time == 0 || turns > 1)
        }
    }
}
