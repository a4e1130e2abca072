import Disk
import FoundationEssentials
import KafkaClient
import Model
import RecordBatch

@testable import Backup

/// What mirrors and backups have noted, and read again at their next start.
extension FuzzTarget {
    /// How far a mirror has come, and how it goes on from there.
    static let mirrorPositions = FuzzTarget("mirror-positions") {
        try positionSeeds()
    } _: { bytes in
        resumeMirror(bytes)
    }

    private static func positionSeeds() throws -> [[UInt8]] {
        var map = OffsetMap()
        map.add(3..<6, at: 0)
        map.add(8..<10, at: 3)
        var progress = CopyProgress(source: 10, target: 5, map: map)
        progress.epoch = 2
        progress.time = 1_700_000_000_000
        return [try sortedJSON(CopyPosition(progress, topics: ["a", "b"]))]
    }

    private static func sortedJSON(_ value: some Encodable) throws -> [UInt8] {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys]
        let text: Data = try encoder.encode(value)
        return Array(text)
    }

    private static func resumeMirror(_ bytes: [UInt8]) -> Int {
        let saved: CopyPosition
        do {
            try bytes.withUnsafeBytes { try JSONNesting.validate($0) }
            saved = try JSONDecoder().decode(CopyPosition.self, from: Data(bytes))
        } catch { return 0 }
        let start = CopyStart(after: saved, topics: ["a", "b"], source: 2..<20, target: 0..<9)
        _ = CopyStart(after: saved, topics: ["a", "b"], source: 2..<20, target: 0..<9, reused: 4)
        var progress = CopyProgress(source: start.source, target: 9, map: start.map)
        progress.found(start.source, at: 9)
        let place: Int64 = progress.translate(9)
        return 1 + Int(place % 1_000) + 1_000 * Int(start.source)
    }

    /// The manifest of a backup, without the checksum around it, or a file with one batch.
    static let backups = FuzzTarget("backups") {
        try backupSeeds()
    } _: { bytes in
        bytes.first == UInt8(ascii: "{") ? readManifest(bytes) : readBackupFile(bytes)
    }

    private static func backupSeeds() throws -> [[UInt8]] {
        var partition = BackupManifest.Partition(id: 0, first: 0, end: 9)
        partition.files = [BackupManifest.File(first: 0, next: 5, bytes: 70, checksum: 1)]
        partition.copiedAt = 3
        let topic = BackupManifest.Topic(
            name: "t",
            id: "i",
            replicationFactor: 3,
            settings: ["cleanup.policy": "compact,delete", "delete.retention.ms": "1"],
            partitions: [partition]
        )
        var manifest = BackupManifest(cluster: "c", time: 5)
        manifest.topics = [topic]
        manifest.commits = [
            BackupManifest.Commit(group: "g", topic: "t", partition: 0, offset: 4, note: "")
        ]
        let text: [UInt8] = try sortedJSON(manifest)
        return [text, RecordBatchBuilder.single(key: [1], value: [2], timestamp: 1)]
    }

    private static func readManifest(_ text: [UInt8]) -> Int {
        let files = MemoryFiles()
        let folder = BackupFolder("/b", files: files)
        do {
            try files.makeDirectory("/b")
            try files.open("/b/manifest.json", .create).write(BackupFolder.frame(text), at: 0)
            let manifest: BackupManifest = try folder.manifest()
            _ = manifest.mayMissTombstones(of: "t", settings: [:], now: 9)
            for topic in manifest.topics { _ = folder.verify(topic) }
            return 1 + manifest.lacks.count + 100 * text.count
        } catch { return 0 }
    }

    /// The file has the bytes twice: as a batch whose size and checksum are right, and as they are.
    private static func readBackupFile(_ bytes: [UInt8]) -> Int {
        let content: [UInt8] = sealed(bytes) + bytes
        let checksum: UInt32 = crc32c(content)
        let size = UInt64(content.count)
        let described = BackupManifest.File(first: 0, next: 1_000, bytes: size, checksum: checksum)
        let files = MemoryFiles()
        let folder = BackupFolder("/b", files: files)
        let directory: String = folder.directory("t", 0)
        var understood = 0
        do {
            try files.makeDirectories(directory)
            try files.open("\(directory)/\(BackupFolder.name(0))", .create).write(content, at: 0)
            var reader = try BackupReader(folder, topic: "t", partition: 0, described)
            while let batch = try reader.nextBatch() { understood += batch.count }
        } catch { return understood }
        return understood
    }
}
