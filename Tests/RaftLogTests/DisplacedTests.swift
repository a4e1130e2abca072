import Disk
import Model
import Raft
import Testing

@testable import RaftLog

/// Somebody takes files away under a running daemon.
@Suite struct DisplacedTests {
    private func started() throws -> Harness {
        let harness = try Harness()
        let log = try harness.create(1001)
        try harness.append(log, term: 1, [makeBatch(seed: 1), makeBatch(seed: 2)])
        return harness
    }

    private func entriesAfterCrash(_ harness: Harness) throws -> Int {
        harness.files.restart(after: .nothing)
        let again = try Harness(harness.files)
        #expect(again.directory.damage == nil)
        let log = try #require(again.groups[1001])
        return try again.readAll(log).count
    }

    @Test(arguments: ["removed", "replaced", "cut"])
    func `the writer saves what a lost file has held, and ends`(how: String) throws {
        let harness = try started()
        let log = try #require(harness.groups[1001])
        let path = try #require(harness.directory.writer.current?.file.path)
        if how != "cut" { try harness.files.remove(path) }
        if how != "removed" { try harness.files.open(path, .create).truncate(to: 0) }
        try harness.append(log, term: 1, [makeBatch(seed: 3)])
        harness.directory.tryAgain()
        harness.run()
        #expect(harness.failure.value == .displaced(path: path))
        #expect(try entriesAfterCrash(harness) == 3)
    }

    @Test func `an idle writer ends when its file system has failed`() throws {
        let harness = try started()
        harness.files.cut(at: harness.files.changeCount + 1)
        try? harness.files.makeDirectory("/elsewhere")
        harness.directory.tryAgain()
        harness.run()
        #expect(harness.failure.value?.description.contains("open \(Harness.root)/") == true)
    }

    @Test func `the same holds if the next file is missed first`() throws {
        let harness = try started()
        let log = try #require(harness.groups[1001])
        for path in harness.files.paths where path.hasSuffix(".wal") {
            try harness.files.remove(path)
        }
        var acknowledged = 2
        #expect(throws: RaftLogError.self) {
            for _ in 0..<20 {
                try harness.append(log, term: 1, [makeBatch()])
                acknowledged += 1
            }
        }
        #expect(try entriesAfterCrash(harness) == acknowledged)
    }

    @Test func `on a full disk the writer waits until it can save what the file has held`() throws {
        let harness = try started()
        let log = try #require(harness.groups[1001])
        func letSecondsPass() {
            for _ in 0..<5 {
                harness.directory.tryAgain()
                harness.run()
            }
        }
        harness.files.setCapacity(harness.files.usedBytes)
        for _ in 0..<6 { try harness.append(log, term: 1, [makeBatch(bytes: 4_000)]) }
        let path = try #require(harness.directory.writer.current?.file.path)
        try harness.files.remove(path)
        harness.files.setCapacity(harness.files.usedBytes)
        letSecondsPass()
        #expect(harness.failure.value == nil)
        harness.files.setCapacity(nil)
        letSecondsPass()
        #expect(harness.failure.value == .displaced(path: path))
        #expect(try entriesAfterCrash(harness) == 8)
    }

    @Test func `a checkpoint that finds no room after the loss is written later`() throws {
        let harness = try started()
        let writer = harness.directory.writer
        let path = try #require(writer.current?.file.path)
        // New files for the checkpoint need room.
        for name in Checkpoint.names { try harness.files.remove("\(Harness.root)/\(name)") }
        try harness.files.remove(path)
        harness.files.setCapacity(0)
        harness.directory.tryAgain()
        harness.run()
        #expect(harness.failure.value == nil && writer.isOutOfRoom)
        harness.files.setCapacity(nil)
        harness.directory.tryAgain()
        harness.run()
        #expect(try entriesAfterCrash(harness) == 2)
    }

    @Test func `checkpoints that were removed are written again`() throws {
        let harness = try started()
        for name in Checkpoint.names { try harness.files.remove("\(Harness.root)/\(name)") }
        harness.directory.tryAgain()
        harness.run()
        #expect(harness.failure.value == nil)
        #expect(try entriesAfterCrash(harness) == 2)
    }

    @Test(arguments: ["removed", "changed", "emptied", "of another directory"])
    func `a lost identity is written again at the second look`(how: String) throws {
        let harness = try started()
        let path = "\(Harness.root)/\(DataDirectory.name)"
        let before = try DataDirectory.read(Harness.root, harness.files)
        for _ in 0..<2 { #expect(try harness.directory.restoreIdentity() == nil) }
        switch how {
        case "removed": try harness.files.remove(path)
        case "changed": try harness.files.open(path, .create).write([0x21], at: 50)
        case "emptied": try harness.files.open(path, .create).truncate(to: 0)
        default:
            let other = DataDirectory(id: DirectoryID(UniqueID(high: 7, low: 7)), cluster: nil)
            try other.write(Harness.root, harness.files)
        }
        #expect(try harness.directory.restoreIdentity() == nil)
        #expect(try harness.directory.restoreIdentity() == path)
        #expect(try harness.directory.restoreIdentity() == nil)
        #expect(try entriesAfterCrash(harness) == 2)
        #expect(try DataDirectory.read(Harness.root, harness.files) == before)
    }

    @Test func `an identity that finds no room is reported once, and written later`() throws {
        let harness = try started()
        let path = "\(Harness.root)/\(DataDirectory.name)"
        try harness.files.remove(path)
        harness.files.setCapacity(0)
        #expect(try harness.directory.restoreIdentity() == nil)
        #expect(throws: RaftLogError.self) { try harness.directory.restoreIdentity() }
        #expect(try harness.directory.restoreIdentity() == nil)
        harness.files.setCapacity(nil)
        #expect(try harness.directory.restoreIdentity() == path)
    }

    @Test(arguments: ["emptied", "replaced"])
    func `no identity is written to a directory that was given up`(how: String) throws {
        let harness = try started()
        let path = "\(Harness.root)/\(DataDirectory.name)"
        try harness.files.remove(path)
        #expect(try harness.directory.restoreIdentity() == nil)
        if how == "emptied" {
            try harness.files.rename("\(Harness.root)/wal", to: "/moved")
        } else {
            try harness.files.rename(Harness.root, to: "/moved")
            for name in ["", "/wal", "/partitions"] {
                try harness.files.makeDirectory(Harness.root + name)
            }
        }
        for _ in 0..<2 { #expect(try harness.directory.restoreIdentity() == nil) }
        #expect(try harness.files.kind(of: path) == nil)
    }

    @Test func `no identity is written while the folders are still being removed`() throws {
        let harness = try started()
        for name in Checkpoint.names + [DataDirectory.name] {
            try? harness.files.remove("\(Harness.root)/\(name)")
        }
        for _ in 0..<3 { #expect(try harness.directory.restoreIdentity() == nil) }
    }

    @Test func `the writer ends when its directory is moved away`() throws {
        let harness = try started()
        try harness.files.rename(Harness.root, to: "/moved")
        harness.directory.tryAgain()
        harness.run()
        #expect(harness.failure.value == .displaced(path: Harness.root))
    }
}
