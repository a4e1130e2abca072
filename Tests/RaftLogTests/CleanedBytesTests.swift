import Disk
import Model
import Testing

@testable import RaftLog

/// How many bytes cleaning has left before an offset.
@Suite struct CleanedBytesTests {
    private static var options: RaftLogOptions {
        var options = Harness.options
        options.segmentBytesMax = 300
        return options
    }

    /// A cleaned log whose base has several files.
    private func cleaned() throws -> Harness {
        let harness = try Harness(options: Self.options)
        try harness.fillKeyed(segments: 6, try harness.create(1001, isAlone: true))
        _ = try harness.clean()
        return harness
    }

    private func measure(_ offsets: [Offset], _ harness: Harness) throws -> [UInt64]? {
        let done = Box<Result<[UInt64], RaftLogError>>()
        let log = try #require(harness.groups[1001])
        harness.directory.measureCleaned(log, before: offsets) { done.set($0) }
        harness.run()
        let result = try #require(done.value)
        return try? result.get()
    }

    @Test func `they are those that a reader gets, also after a restart`() throws {
        let harness = try cleaned()
        let end = try #require(harness.groups[1001]).nextOffset
        var (offsets, sums): ([Offset], [UInt64]) = ([0], [0])
        while let offset = offsets.last, offset < end {
            let batch = try harness.readBatches(from: offset, below: end, maxBytes: 1)
            offsets.append(try #require(try SeenRecord.read(batch).next))
            sums.append(sums[sums.count - 1] + UInt64(batch.count))
        }
        #expect(try measure(offsets, harness) == sums)
        harness.files.restart(after: .everythingUnsynced)
        #expect(try measure(offsets, Harness(harness.files, options: Self.options)) == sums)
    }

    @Test func `nothing is told of a log that does not know yet of its latest cleaning`() throws {
        let harness = try cleaned()
        let log = try #require(harness.groups[1001])
        try harness.fillKeyed(segments: 1, from: 6, log)
        harness.directory.clean(1001, upTo: log.lastIndex, by: NewestOfKeys()) { _ in }
        harness.run()
        #expect(try measure([0], harness) == nil)
        log.adoptBeginning()
        #expect(try measure([0, log.nextOffset], harness) == [0, log.cleanedBytes])
    }
}
