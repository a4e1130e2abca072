import Disk
import Model
import Raft
import Testing

@testable import RaftLog

/// Disks that lose a write which they said to have kept, or cannot give back what they hold.
@Suite struct LyingDiskTests {
    /// A directory whose write-ahead log has been through all of its files more than once.
    private func harnessWithOldFiles() throws -> (Harness, GroupLog) {
        let harness = try Harness()
        let log = try harness.create(1001)
        // A leader begins so.
        try harness.append(log, term: 1, [nil])
        for number in 0..<60 {
            try harness.append(log, term: 1, [makeBatch(bytes: 5000, seed: UInt64(number))])
        }
        return (harness, log)
    }

    @Test func `frames behind the header of an earlier life are found`() throws {
        let (harness, log) = try harnessWithOldFiles()
        let path = try #require(harness.files.paths.last { $0.contains("/wal/0") })
        var bytes = try #require(harness.files.contents(of: path))
        let old = WALFormat.fileHeader(harness.directory.directoryID, sequence: 1)
        #expect(Array(bytes[..<old.count]) != old)
        bytes.replaceSubrange(..<old.count, with: old)
        harness.files.restart(after: .nothing)
        #expect(harness.files.replaceContents(of: path, with: bytes))
        let again = try Harness(harness.files)
        #expect(again.directory.damage == nil)
        #expect(again.groups[1001]?.lastIndex == log.lastIndex)
    }

    @Test func `a file whose header is gone is its newest frame's, not an earlier life's`() throws {
        let (harness, log) = try harnessWithOldFiles()
        // Until a file is taken again: what it was before stands under the name that is gone.
        var before: [String: [UInt8]] = [:]
        var former: [UInt8]?
        var path = ""
        while former == nil {
            harness.runsReader = true
            harness.run()
            // The checkpoint that a new file brings would let a start pass over its beginning.
            harness.runsReader = false
            try harness.append(log, term: 1, [makeBatch()])
            let paths = harness.files.paths.filter { $0.contains("/wal/0") }
            let gone = before.keys.first { !paths.contains($0) }
            if let gone, let taken = paths.first(where: { before[$0] == nil }) {
                (former, path) = (before[gone], taken)
            }
            before = [:]
            for path in paths { before[path] = harness.files.contents(of: path) }
        }
        for _ in 0..<3 { try harness.append(log, term: 1, [makeBatch()]) }
        var bytes = try #require(harness.files.contents(of: path))
        // The first frame went to where the header stands.
        bytes.replaceSubrange(..<4096, with: bytes[4096..<8192])
        bytes.replaceSubrange(4096..<8192, with: try #require(former)[4096..<8192])
        harness.files.restart(after: .nothing)
        #expect(harness.files.replaceContents(of: path, with: bytes))
        let again = try Harness(harness.files)
        #expect(again.directory.damage != nil)
        let found = try #require(again.groups[1001])
        #expect(found.isSuspect || found.lastIndex == log.lastIndex)
    }

    @Test func `a lost frame with a later one behind it is missed, and what it held is known`()
        throws
    {
        let harness = try Harness()
        let log = try harness.create(1001)
        harness.files.loseWrite(path: "/wal/")
        for _ in 0..<3 { try harness.append(log, term: 1, [makeBatch()]) }
        #expect(harness.files.lostWrites.count == 1)
        harness.files.restart(after: .everythingUnsynced)
        let again = try Harness(harness.files)
        #expect(again.directory.damage != nil)
        let found = try #require(again.groups[1001])
        #expect(!found.isSuspect)
        #expect(found.lastIndex == 3)
        #expect(found.chain(at: 3) == log.chain(at: 3))
        #expect(found.damagedEntries.map(\.index) == [1])
    }

    @Test(arguments: Checkpoint.names)
    func `one checkpoint that cannot be read is harmless`(name: String) throws {
        let (harness, log) = try harnessWithOldFiles()
        try harness.close()
        harness.files.breakSector(of: "\(Harness.root)/\(name)", at: 0)
        let again = try Harness(harness.files)
        #expect(again.groups[1001]?.suspicion == nil)
        #expect(again.groups[1001]?.lastIndex == log.lastIndex)
        // It has been written again, so that the other one may fail next.
        try again.close()
        for other in Checkpoint.names where other != name {
            harness.files.breakSector(of: "\(Harness.root)/\(other)", at: 0)
        }
        #expect(try Harness(harness.files).groups[1001]?.lastIndex == log.lastIndex)
    }

    @Test func `a read of the write-ahead log that fails once is made again`() throws {
        for skip in 0..<40 {
            let (harness, log) = try harnessWithOldFiles()
            harness.files.restart(after: .nothing)
            harness.files.failRead(path: "/wal/", skip: skip)
            let again = try Harness(harness.files)
            #expect(again.directory.damage == nil, "read \(skip)")
            #expect(again.groups[1001]?.lastIndex == log.lastIndex, "read \(skip)")
        }
    }

    @Test(arguments: [false, true])
    func `a start gives up no segments that the disk refuses to read`(isAlone: Bool) throws {
        let harness = try CleaningTests.fill(isAlone: isAlone)
        try harness.close()
        for skip in 0..<8 {
            let copy = harness.files.copy()
            copy.failRead(path: ".entries", skip: skip)
            let again = try Harness(copy)
            #expect(again.groups[1001]?.isSuspect == false, "read \(skip)")
        }
        for path in harness.files.paths where path.contains("/partitions/") {
            harness.files.breakSector(of: path, at: 0)
        }
        let error = #expect(throws: RaftLogError.self) {
            _ = try Harness(harness.files, consents: false)
        }
        #expect(error?.description.contains(RefusedReads.consentName) == true)
        // The remedy that it names must help.
        #expect(try Harness(harness.files).groups[1001] != nil)
    }

    @Test func `a spare file that the disk cannot look up is not made again`() throws {
        let files = MemoryFiles()
        try files.makeDirectories("/data/wal")
        _ = try files.open("/data/wal/spare-1.wal", .create)
        let wal = WALFiles(root: "/data", id: DirectoryID(.zero), files: files, options: .init())
        files.fail(.stat, path: "spare-1")
        #expect(throws: DiskError.self) { _ = try wal.beginSpare(for: 0) }
    }

    @Test(arguments: ["/partitions/", ".log", "checkpoint.", "directory_id"])
    func `a start takes nothing for missing that the disk cannot look up`(path: String) throws {
        let harness = try CleaningTests.fill(isAlone: true)
        let records = try harness.readRecords()
        try harness.close()
        harness.files.fail(.stat, path: path)
        let error = #expect(throws: RaftLogError.self) { _ = try Harness(harness.files) }
        guard case .disk(let failure) = error else {
            Issue.record("the start did not blame the disk")
            return
        }
        #expect(failure.operation == .stat)
        harness.files.restart(after: .nothing)
        let again = try Harness(harness.files)
        #expect(again.groups[1001]?.isSuspect == false)
        #expect(try again.readRecords() == records)
    }

    @Test func `a bad sector where nothing was written hinders nobody`() throws {
        let (harness, log) = try harnessWithOldFiles()
        let seen = try SeenGroup(reading: log, harness)
        harness.files.restart(after: .nothing)
        let sizes = harness.options.walFileBytes
        for path in harness.files.paths where path.contains("/wal/") {
            for place in stride(from: 0, to: sizes, by: 4096) {
                let copy = harness.files.copy()
                copy.breakSector(of: path, at: place)
                let again = try Harness(copy)
                let found = try #require(again.groups[1001])
                #expect(!found.isSuspect, "\(path) at \(place)")
                #expect(try SeenGroup(reading: found, again) == seen, "\(path) at \(place)")
            }
        }
    }

    @Test func `after a quiet second no bad sector at the end leaves anything in doubt`() throws {
        let (harness, log) = try harnessWithOldFiles()
        let seen = try SeenGroup(reading: log, harness)
        for _ in 0..<2 {
            harness.directory.tryAgain()
            harness.run()
        }
        let end = Int(harness.directory.writer.position)
        let path = try #require(harness.directory.writer.current?.file.path)
        harness.files.restart(after: .everythingUnsynced)
        for place in stride(from: 4096, to: harness.options.walFileBytes, by: 4096) {
            let copy = harness.files.copy()
            copy.breakSector(of: path, at: place)
            let again = try Harness(copy)
            let found = try #require(again.groups[1001])
            #expect(!found.isSuspect, "byte \(place), the log ends at \(end)")
            guard place >= end else { continue }
            #expect(try SeenGroup(reading: found, again) == seen, "byte \(place)")
        }
    }

    @Test func `after an orderly stop no bad sector leaves anything in doubt`() throws {
        let (harness, log) = try harnessWithOldFiles()
        try harness.close()
        for path in harness.files.paths where path.contains("/wal/") {
            for place in stride(from: 0, to: harness.options.walFileBytes, by: 4096) {
                let copy = harness.files.copy()
                copy.breakSector(of: path, at: place)
                let again = try Harness(copy)
                #expect(again.directory.damage == nil, "\(path) at \(place)")
                #expect(again.groups[1001]?.isSuspect == false, "\(path) at \(place)")
                #expect(again.groups[1001]?.lastIndex == log.lastIndex)
            }
        }
    }

    @Test func `a frame that cannot be read is not taken for the seal that stood there`() throws {
        let harness = try Harness()
        let log = try harness.create(1001)
        try harness.append(log, term: 1, [makeBatch()])
        let place = Int(harness.directory.writer.position)
        let done = Box<Result<Void, RaftLogError>>()
        let write = try harness.prepare(log, term: 1, [makeBatch()])
        harness.directory.submit([write]) { done.set($0) }
        // The frame is written and acknowledged, and the process ends before the next seal.
        harness.writer.runOne()
        try #require(done.value).get()
        harness.files.restart(after: .everythingUnsynced)
        let path = try #require(harness.files.paths.last { $0.contains("/wal/0") })
        harness.files.breakSector(of: path, at: place)
        let again = try Harness(harness.files)
        #expect(again.directory.damage != nil)
        #expect(again.groups[1001]?.isSuspect == true)
    }

    @Test func `a bad sector among a segment's rows costs nothing`() throws {
        let (harness, log) = try harnessWithOldFiles()
        try harness.append(harness.create(1002), term: 1, [makeBatch()])
        try harness.close()
        let directory = "\(Harness.root)/partitions/\(log.identity.directoryName)"
        let last = try #require(
            harness.files.paths.last {
                $0.hasPrefix(directory) && $0.hasSuffix(".entries")
            }
        )
        harness.files.breakSector(of: last, at: 600)
        let again = try Harness(harness.files)
        #expect(again.groups[1001]?.isSuspect == false)
        #expect(
            try again.readAll(#require(again.groups[1001])).count == Int(log.lastIndex.rawValue)
        )
        #expect(again.groups[1002]?.isSuspect == false)
        // Nor does it hinder what comes after them.
        let found = try #require(again.groups[1001])
        try again.append(found, term: 1, [makeBatch()])
        #expect(again.failure.value == nil)
        #expect(try again.readAll(found).count == Int(found.lastIndex.rawValue))
    }

    @Test func `a hole where a batch should begin is damage, payloads read or not`() throws {
        let harness = try Harness()
        let log = try harness.create(1001)
        for _ in 0..<3 { try harness.append(log, term: 1, [makeBatch(bytes: 600)]) }
        try harness.close()
        let path = try #require(harness.files.paths.first { $0.hasSuffix(".log") })
        var bytes = try #require(harness.files.contents(of: path))
        bytes.replaceSubrange(600..<1200, with: [UInt8](repeating: 0, count: 600))
        #expect(harness.files.replaceContents(of: path, with: bytes))
        for headersOnly in [true, false] {
            let again = try Harness(harness.files)
            var seen: [LogIndex] = []
            #expect(throws: RaftLogError.self) {
                try again.directory.scan(1001, from: 1, to: 3, headersOnly: headersOnly) {
                    seen.append($0.index)
                    _ = $1
                }
            }
            #expect(seen == [1])
            try again.close()
        }
    }
}
