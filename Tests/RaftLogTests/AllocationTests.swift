import AllocationCounter
import Disk
import Glibc
import Model
import Raft
import TestBuild
import Testing

@testable import RaftLog

/// What writing asks for of the heap: something for each turn, and nothing for each record.
///
/// An iterator over entries, and `first` and `last`, ask for memory in a build without
/// optimization. So loops over entries count their places.
@Suite struct AllocationTests {
    /// How often memory was asked for: by the group's log, and by the threads that write.
    private struct Count {
        var log = 0
        var writers = 0
    }

    private static let turns = 50

    /// Writes as many turns twice, and counts in the second half, when everything has its size.
    ///
    /// - Parameter refers: whether batches go straight to their segment.
    private func count(recordsPerTurn: Int, refers: Bool) throws -> Count {
        var template = Array("/tmp/martlet-log-XXXXXX".utf8CString)
        try #require(mkdtemp(&template) != nil)
        let path = String(decoding: template.dropLast().map { UInt8($0) }, as: UTF8.self)
        let files = RealFiles()
        defer { try? Recovery.removeTree(path, files) }
        var options = RaftLogOptions()
        (options.walFileBytes, options.walFilesMax) = (8 << 20, 2)
        options.tailCacheBytes = 256 << 10
        // About three times in a run, segments are written.
        options.segmentBacklogBytesMax = 4 << 20
        options.delaysSegments = true
        if refers { options.referencedBytesMin = 1 }
        let (writer, segments, reader) = (ManualExecutor(), ManualExecutor(), ManualExecutor())
        var random = SeededRandom(1)
        let (directory, _) = try LogDirectory.open(
            path: path,
            files: files,
            writer: writer,
            segments: segments,
            reader: reader,
            options: options,
            cluster: nil,
            random: &random
        )
        func run() { while writer.runOne() || segments.runOne() || reader.runOne() {} }
        directory.allowReferences()
        directory.create(Harness.identity(1001)) { _ in }
        run()
        let log = try directory.newGroupLog(1001)
        var count = Count()
        for turn in 0..<2 * Self.turns {
            let entries = EntryList(batches(recordsPerTurn, after: log))
            let hardState = HardState(term: 1, vote: .none, commit: log.lastIndex)
            let start = allocation_count()
            let write = try log.prepare(entries: entries, hardState: hardState, snapshot: nil)
            let prepared = allocation_count()
            directory.submit([write]) { _ in }
            while writer.runOne() || segments.runOne() {}
            let written = allocation_count()
            log.persisted(upTo: log.lastIndex)
            log.releaseTail(upTo: log.lastIndex)
            let end = allocation_count()
            run()
            guard turn >= Self.turns else { continue }
            count.log += Int(prepared - start + end - written)
            count.writers += Int(written - prepared)
        }
        #expect(log.lastIndex.rawValue == UInt64(2 * Self.turns * recordsPerTurn))
        directory.close()
        run()
        return count
    }

    private func batches(_ count: Int, after log: GroupLog) -> [Entry] {
        let batch = makeBatch(bytes: 100)
        return (0..<count).map { number in
            let offset = log.nextOffset + Int64(number)
            let payload = Payload(batch.stamped(baseOffset: offset, epoch: 1))
            return Entry(term: 1, index: log.lastIndex + 1 + UInt64(number), payload: payload)
        }
    }

    @Test(.enabled(if: TestBuild.isOptimised), arguments: [false, true])
    func `a record more in a turn asks for no memory`(refers: Bool) throws {
        let few = try count(recordsPerTurn: 2, refers: refers)
        let many = try count(recordsPerTurn: 202, refers: refers)
        print("allocations of \(Self.turns) turns with 2 and 202 records: \(few), \(many)")
        // Arrays that have grown now and then, and what is written to segments in one piece.
        let records = 200 * Self.turns
        #expect(many.log - few.log < records / 50)
        #expect(many.writers - few.writers < records / 50)
        #expect(few.log > 0, "they are counted")
    }
}
