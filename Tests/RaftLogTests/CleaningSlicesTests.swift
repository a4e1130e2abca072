import Disk
import Model
import Raft
import Synchronization
import Testing

@testable import RaftLog

/// How long a cleaning keeps the housekeeper from other work.
@Suite struct CleaningSlicesTests {
    /// A cleaner for which every batch holds 64 MiB.
    private final class Dense: LogCleaner {
        static let batchBytes = 64 << 20
        private let keys = NewestOfKeys()
        private let bytes = Atomic(0)
        var bytesUnpacked: Int { bytes.load(ordering: .relaxed) }

        func scan(_ row: EntryRow, _ batch: [UInt8]) throws(RaftLogError) -> Bool {
            bytes.add(Self.batchBytes, ordering: .relaxed)
            return try keys.scan(row, batch)
        }

        func clean(_ row: EntryRow, _ batch: [UInt8]) throws(RaftLogError) -> CleanedBatch {
            bytes.add(Self.batchBytes, ordering: .relaxed)
            return try keys.clean(row, batch)
        }
    }

    @Test func `short batches that hold much get a slice each, and none is left out`() throws {
        let harness = try Harness()
        let log = try harness.create(1001, isAlone: true)
        // The second round also cleans what the first has left.
        for first in [0, 3] {
            try harness.fillKeyed(segments: 3, from: first, log)
            let all = try harness.readRecords()
            let cleaner = Dense()
            harness.directory.clean(1001, upTo: log.lastIndex, by: cleaner) { _ in }
            var before = 0
            while harness.writer.runOne() || harness.reader.runOne() {
                #expect(cleaner.bytesUnpacked - before <= Dense.batchBytes)
                before = cleaner.bytesUnpacked
            }
            #expect(before > Dense.batchBytes)
            harness.run()
            log.adoptBeginning()
            #expect(try harness.readRecords() == CleaningTests.cleaned(all))
        }
    }

    @Test(arguments: [0, 2, 5, 20])
    func `a disk of which nobody is warned has room for a cleaning`(lowPercent: Int) throws {
        var options = Harness.options
        options.follow(diskLowPercent: lowPercent)
        let harness = try Harness(options: options)
        let log = try harness.create(1001, isAlone: true)
        try harness.fillKeyed(segments: 3, log)
        try harness.files.open("\(Harness.root)/other", .create).writeZeros(from: 0, to: 8 << 20)
        harness.files.setCapacity(harness.files.usedBytes * 100 / 96)
        let done = Box<Result<CleaningReport?, RaftLogError>>()
        harness.directory.clean(1001, upTo: log.lastIndex, by: Dense()) { done.set($0) }
        harness.run()
        let result = try #require(done.value)
        let isCleaned = (try? result.get()) != nil
        #expect(isCleaned == (lowPercent < 4))
    }

    @Test func `no slice reserves the room that is kept for others`() throws {
        let harness = try CleaningTests.fill()
        let log = try #require(harness.groups[1001])
        // Enough for what is left of the records, but not for a whole step of both files.
        harness.files.setCapacity((harness.files.usedBytes + 6_000) * 100 / 95)
        let done = Box<Result<CleaningReport?, RaftLogError>>()
        harness.directory.clean(1001, upTo: log.lastIndex, by: Dense()) { done.set($0) }
        while harness.writer.runOne() || harness.reader.runOne() {
            let room = try harness.files.room(of: Harness.root)
            #expect(room.percentFree >= harness.options.cleanedPercentFreeMin)
        }
        harness.run()
        #expect(try done.value?.get() != nil)
    }
}
