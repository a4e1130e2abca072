import Disk
import Model
import Raft
import Testing

@testable import RaftLog

/// The number of open files does not grow with the number of groups.
@Suite struct OpenFilesTests {
    enum Way: CaseIterable { case inFrames, referred, withoutRoom }

    /// Writes a batch to each of 20 groups, while no checkpoint comes to its end.
    private func write(_ way: Way, _ files: MemoryFiles = Harness.newFiles()) throws -> Harness {
        var options = Harness.options
        (options.dirtyFilesMax, options.extraDirtyFilesMax) = (2, 2)
        options.walFileBytes = 1 << 20
        if way == .referred { (options.referencedBytesMin, options.delaysSegments) = (400, true) }
        let harness = try Harness(files, options: options)
        let logs = try (0..<20).map { try harness.create(1001 + UInt64($0)) }
        harness.runsReader = false
        if way == .withoutRoom {
            for _ in 0..<200 {
                files.fail(.write, path: ".log", code: DiskError.outOfRoom("").code)
            }
        }
        harness.directory.writer.step { $0.beginCheckpoint() }
        harness.run()
        try harness.submit(logs.map { try harness.prepare($0, term: 1, [makeBatch(bytes: 500)]) })
        return harness
    }

    private func openSegments(_ harness: Harness) -> Int {
        harness.groups.keys.flatMap { harness.directory.writer.store(of: $0)?.segments ?? [] }
            .count { !$0.openFiles.isEmpty }
    }

    @Test(arguments: Way.allCases)
    func `few segments stay open when all groups write`(way: Way) throws {
        let harness = try write(way)
        #expect(harness.failure.value == nil)
        #expect(openSegments(harness) == 3)
    }

    @Test func `few segments stay open at a start`() throws {
        let harness = try write(.inFrames)
        harness.files.restart(after: .nothing)
        #expect(openSegments(try Harness(harness.files, options: harness.options)) <= 3)
    }

    @Test(arguments: [Way.inFrames, .referred])
    func `a segment that was closed early is durable after the checkpoint`(way: Way) throws {
        let harness = try write(way)
        harness.runsReader = true
        try harness.close()
        harness.files.restart(after: .everythingUnsynced)
        let again = try Harness(harness.files, options: harness.options)
        #expect(try again.groups.values.flatMap { try again.readAll($0) }.count == 20)
    }

    @Test func `a failure of the early sync ends the log`() throws {
        let files = Harness.newFiles()
        files.fail(.sync, path: ".entries")
        #expect(try write(.inFrames, files).failure.value != nil)
    }
}
