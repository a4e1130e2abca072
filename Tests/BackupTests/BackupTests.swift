import Disk
import Model
import RecordBatch
import Testing

@testable import Backup

@Suite struct BackupTests {
    private static let path = "/backup"
    private static let file = "/backup/topics/orders/0/00000000000000000100.log"

    private static func batch(_ values: [String], at offset: Int64) throws -> [UInt8] {
        var builder = RecordBatchBuilder()
        for value in values { builder.append(key: nil, value: Array(value.utf8), timestamp: 1) }
        let bytes = builder.build()
        var header = try #require(RecordBatchHeader(bytes))
        header.baseOffset = Offset(offset)
        return header.batch(of: Array(bytes[RecordBatchHeader.size...]))
    }

    private static func append(
        _ values: [String],
        at offset: Int64,
        to writer: inout BackupWriter
    ) throws {
        let bytes = try batch(values, at: offset)
        _ = try bytes.withUnsafeBytes { buffer throws(DiskError) in
            try writer.append(buffer, next: offset + Int64(values.count))
        }
    }

    /// A backup of one partition with batches of two records from offset 100 on.
    private static func make(
        _ files: MemoryFiles,
        batches: Int,
        fileBytesMax: UInt64 = BackupWriter.fileBytesMax
    ) throws -> (BackupFolder, BackupManifest) {
        let folder = BackupFolder("\(path)/", files: files)
        let end = 100 + Int64(batches) * 2
        var manifest = BackupManifest(cluster: "c1", time: 5)
        var partition = BackupManifest.Partition(id: 0, first: 100, end: end)
        var writer = BackupWriter(folder, topic: "orders", partition, fileBytesMax: fileBytesMax)
        for number in 0..<batches {
            try append(["a\(number)", "b"], at: 100 + Int64(number) * 2, to: &writer)
        }
        try writer.finish()
        partition.files = writer.takeFiles()
        var topic = BackupManifest.Topic(
            name: "orders",
            id: "t1",
            replicationFactor: 3,
            settings: ["retention.ms": "7"],
            partitions: [partition]
        )
        topic.hasCommits = true
        manifest.topics = [topic]
        manifest.commits = [
            .init(group: "billing", topic: "orders", partition: 0, offset: 103, note: "\"}")
        ]
        try folder.save(manifest)
        return (folder, manifest)
    }

    private static func read(_ folder: BackupFolder, _ topic: BackupManifest.Topic) throws -> Int {
        var count = 0
        for file in topic.partitions[0].files {
            var reader = try BackupReader(folder, topic: topic.name, partition: 0, file)
            while let bytes = try reader.nextBatch() {
                count += Int(try #require(RecordBatchHeader(bytes)).recordCount)
            }
        }
        return count
    }

    @Test func `a late run may miss the tombstones of a compacted topic`() throws {
        var (_, manifest) = try Self.make(MemoryFiles(), batches: 1)
        func mayMiss(_ topic: String, _ policy: String, after age: Int64) -> Bool {
            let settings = ["cleanup.policy": policy, "delete.retention.ms": "1000"]
            return manifest.mayMissTombstones(
                of: topic,
                settings: settings,
                now: manifest.time + age
            )
        }
        #expect(mayMiss("orders", "compact", after: 1001))
        #expect(!mayMiss("orders", "compact", after: 1000))
        #expect(!mayMiss("orders", "delete", after: 1001))
        #expect(!mayMiss("new", "compact", after: 1001))
        // A run that has left the partition out does not count.
        manifest.topics[0].partitions[0].missedSince = manifest.time
        manifest.time += 1000
        #expect(mayMiss("orders", "compact", after: 1))
        #expect(manifest.lacks == ["orders-0 lacks all from offset 102 on: no leader answered"])
    }

    @Test func `new settings do not hide missed tombstones`() throws {
        var (_, manifest) = try Self.make(MemoryFiles(), batches: 1)
        manifest.topics[0].settings = ["cleanup.policy": "compact", "delete.retention.ms": "1000"]
        let last = manifest.time + 1000
        for (policy, kept) in [("delete", "1000"), ("compact", "9000")] {
            let settings = ["cleanup.policy": policy, "delete.retention.ms": kept]
            #expect(!manifest.mayMissTombstones(of: "orders", settings: settings, now: last))
            #expect(manifest.mayMissTombstones(of: "orders", settings: settings, now: last + 1))
        }
    }

    @Test func `a setting in the place of a default does not hide missed tombstones`() throws {
        var (_, manifest) = try Self.make(MemoryFiles(), batches: 1)
        manifest.topics[0].settings = ["cleanup.policy": "compact"]
        let warns = [1000, 1001].map { (pause: Int64) -> Bool in
            manifest.mayMissTombstones(
                of: "orders",
                settings: ["cleanup.policy": "compact", "delete.retention.ms": "9000"],
                inherited: ["cleanup.policy": "delete", "delete.retention.ms": "1000"],
                now: manifest.time + pause
            )
        }
        #expect(warns == [false, true])
    }

    @Test func `a run that has not copied a topic does not hide missed tombstones`() throws {
        var (_, manifest) = try Self.make(MemoryFiles(), batches: 1)
        let settings = ["cleanup.policy": "compact", "delete.retention.ms": "1000"]
        let late = manifest.time + 1001
        manifest.beginRun(at: late - 1)
        manifest.noteCopied(["other"])
        #expect(manifest.mayMissTombstones(of: "orders", settings: settings, now: late))
        // It has stopped at a damaged record.
        manifest.topics[0].partitions[0].end += 1
        manifest.noteCopied(["orders"])
        #expect(manifest.mayMissTombstones(of: "orders", settings: settings, now: late))
        manifest.topics[0].partitions[0].end -= 1
        manifest.noteCopied(["orders"])
        #expect(!manifest.mayMissTombstones(of: "orders", settings: settings, now: late))
    }

    @Test func `a compacted topic may lose keys if its backup has more than it keeps`() throws {
        let (_, manifest) = try Self.make(MemoryFiles(), batches: 50, fileBytesMax: 500)
        let topic = manifest.topics[0]
        let size = topic.partitions[0].files.reduce(0) { $0 + Int($1.bytes) }
        func mayLose(_ policy: String, keeping bytes: Int) -> Bool {
            topic.mayLoseKeys(settings: ["cleanup.policy": policy, "retention.bytes": "\(bytes)"])
        }
        #expect(mayLose("compact,delete", keeping: size - 1))
        #expect(!mayLose("compact,delete", keeping: size))
        #expect(!mayLose("compact,delete", keeping: -1))
        #expect(!mayLose("compact", keeping: size - 1))
        // The original has deleted the same records.
        #expect(!mayLose("delete", keeping: size - 1))
    }

    @Test func `what was written survives a loss of power, and is read as it was`() throws {
        let files = MemoryFiles()
        let (folder, manifest) = try Self.make(files, batches: 50, fileBytesMax: 500)
        files.restart(after: .everythingUnsynced)
        #expect(try folder.manifest() == manifest)
        #expect(manifest.topics[0].partitions[0].files.count > 5)
        #expect(manifest.lacks == [])
        #expect(folder.verify(manifest.topics[0]) == [])
        #expect(try Self.read(folder, manifest.topics[0]) == 100)
    }

    @Test func `a backup goes on behind its last file, and knows what it lacks until then`() throws
    {
        let files = MemoryFiles()
        var (folder, manifest) = try Self.make(files, batches: 2)
        manifest.topics[0].partitions[0].end = 120
        manifest.topics[0].hasCommits = false
        let lacks = ["orders-0 lacks offsets 104 to 119", "orders lacks the offsets of groups"]
        #expect(manifest.lacks == lacks)
        // A run that was killed leaves a file without its last name.
        let partition = manifest.topics[0].partitions[0]
        let rest = "\(Self.path)/topics/orders/0/00000000000000000104.log.part"
        let file = try files.open(rest, .create)
        try file.write(Array(repeating: 7, count: 5_000), at: 0)
        var writer = BackupWriter(folder, topic: "orders", partition)
        try Self.append(["c"], at: 110, to: &writer)
        // The rest was aborted, or compacted away.
        writer.skip(to: 120)
        try writer.finish()
        manifest.topics[0].partitions[0].files += writer.takeFiles()
        manifest.topics[0].hasCommits = true
        try folder.save(manifest)
        #expect(try folder.manifest().lacks == [])
        #expect(folder.verify(manifest.topics[0]) == [])
        #expect(try Self.read(folder, manifest.topics[0]) == 5)
    }

    @Test func `a partition without records is whole, too`() throws {
        let files = MemoryFiles()
        let folder = BackupFolder(Self.path, files: files)
        let partition = BackupManifest.Partition(id: 0, first: 0, end: 9)
        var writer = BackupWriter(folder, topic: "orders", partition)
        writer.skip(to: 9)
        try writer.finish()
        let written = writer.takeFiles()
        #expect(written == [.init(first: 0, next: 9, bytes: 0, checksum: 0)])
        var reader = try BackupReader(folder, topic: "orders", partition: 0, written[0])
        #expect(try reader.nextBatch() == nil)
    }

    @Test func `every flipped bit of a file is found, and its name is told`() throws {
        let files = MemoryFiles()
        let (folder, manifest) = try Self.make(files, batches: 3)
        let bytes = try #require(files.contents(of: Self.file))
        for bit in 0..<bytes.count * 8 {
            #expect(files.flipBit(of: Self.file, at: bit))
            let problems = folder.verify(manifest.topics[0])
            #expect(problems.count == 1 && "\(problems)".contains(Self.file), "bit \(bit)")
            #expect(files.flipBit(of: Self.file, at: bit))
        }
        #expect(folder.verify(manifest.topics[0]) == [])
        for count in [0, 1, 60, bytes.count - 1] {
            #expect(files.replaceContents(of: Self.file, with: Array(bytes.prefix(count))))
            #expect(folder.verify(manifest.topics[0]).count == 1, "\(count) bytes")
            #expect(folder.lostFiles(of: manifest.topics[0]).count == 1, "\(count) bytes")
        }
        try files.remove(Self.file)
        #expect(folder.verify(manifest.topics[0]).count == 1, "a file that is missing")
    }

    @Test func `a damaged manifest is refused, wherever it is damaged`() throws {
        let files = MemoryFiles()
        let (folder, _) = try Self.make(files, batches: 1)
        let name = "\(Self.path)/manifest.json"
        let bytes = try #require(files.contents(of: name))
        for bit in 0..<bytes.count * 8 {
            #expect(files.flipBit(of: name, at: bit))
            #expect(throws: BackupError.self, "bit \(bit)") { try folder.manifest() }
            #expect(files.flipBit(of: name, at: bit))
        }
        for count in 0..<bytes.count {
            #expect(files.replaceContents(of: name, with: Array(bytes.prefix(count))))
            #expect(throws: BackupError.self, "\(count) bytes") { try folder.manifest() }
        }
        try files.remove(name)
        // No new backup may begin here: it would replace the file with the records.
        #expect(folder.exists)
        #expect(throws: BackupError.damaged(file: name, reason: "it is missing")) {
            try folder.manifest()
        }
        try files.remove(Self.file)
        #expect(throws: BackupError.noBackup(Self.path)) { try folder.manifest() }
    }

    @Test func `a manifest that leads out of its folder, or of a later format, is refused`() throws
    {
        let files = MemoryFiles()
        let (folder, manifest) = try Self.make(files, batches: 1)
        var hostile = manifest
        for name in ["../orders", "..", "", "a/b", "../\u{301}a", "..\0a"] {
            hostile.topics[0].name = name
            try folder.write(hostile)
            #expect(throws: BackupError.self, "\(name)") { try folder.manifest() }
        }
        hostile = manifest
        hostile.topics[0].partitions[0].files[0].next = 3
        try folder.write(hostile)
        #expect(throws: BackupError.self) { try folder.manifest() }
        var later = manifest
        later.format = 2
        try folder.save(later)
        #expect(throws: BackupError.unknownFormat(file: "\(Self.path)/manifest.json", 2)) {
            try folder.manifest()
        }
    }

    @Test func `a manifest that could not be read again does not replace the old one`() throws {
        let files = MemoryFiles()
        var (folder, manifest) = try Self.make(files, batches: 1)
        let name = "\(Self.path)/manifest.json"
        let bytes = try #require(files.contents(of: name))
        folder.manifestBytesMax = UInt64(bytes.count)
        try folder.save(manifest)
        let old = manifest
        manifest.commits[0].group += "s"
        #expect(throws: BackupError.tooLarge(file: name)) { try folder.save(manifest) }
        #expect(try folder.manifest() == old)
    }

    @Test func `what no cluster can have does not replace a manifest`() throws {
        let (folder, manifest) = try Self.make(MemoryFiles(), batches: 1)
        var hostile = manifest
        hostile.topics[0].name = "../../orders"
        #expect(throws: BackupError.impossible("topic '../../orders'")) { try folder.save(hostile) }
        hostile = manifest
        hostile.topics[0].partitions[0].end = .max
        #expect(throws: BackupError.impossible("partition orders-0")) { try folder.save(hostile) }
        #expect(try folder.manifest() == manifest)
    }

    @Test func `only folders that are new and empty are taken back`() throws {
        let files = MemoryFiles()
        try files.makeDirectory("/old")
        let folder = BackupFolder("/old/year/day", files: files)
        let created = try folder.create()
        #expect(created == ["/old/year", "/old/year/day"])
        folder.removeIfEmpty(created)
        #expect(try files.list("/old").isEmpty)
        #expect(try folder.create() == created)
        try folder.save(BackupManifest(cluster: "c1", time: 5))
        folder.removeIfEmpty(created)
        #expect(folder.exists)
        #expect(try folder.create().isEmpty)
    }

    @Test(arguments: [DiskError.Operation.makeDirectory, .syncDirectory])
    func `a folder that cannot be made leaves no new one`(failing: DiskError.Operation) throws {
        let files = MemoryFiles()
        try files.makeDirectory("/old")
        files.fail(failing, skip: 1)
        #expect(throws: BackupError.self) {
            try BackupFolder("/old/year/day", files: files).create()
        }
        #expect(try files.list("/old").isEmpty)
    }

    @Test func `a full disk ends the run, and what was whole stays`() throws {
        let files = MemoryFiles()
        let (folder, manifest) = try Self.make(files, batches: 2)
        files.setCapacity(0)
        var writer = BackupWriter(folder, topic: "orders", manifest.topics[0].partitions[0])
        #expect(throws: DiskError.self) {
            try Self.append(["c"], at: 104, to: &writer)
            try writer.finish()
        }
        #expect(try folder.manifest() == manifest)
        writer.discard()
        #expect(try files.list(folder.directory("orders", 0)) == [BackupFolder.name(100)])
        #expect(folder.verify(manifest.topics[0]) == [])
    }
}
