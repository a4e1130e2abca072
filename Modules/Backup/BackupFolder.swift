public import Disk
import FoundationEssentials
import Model
import RecordBatch

/// A folder with a backup.
///
/// - Thread: any, one at a time for writing; the calls block.
public struct BackupFolder: Sendable {
    static let manifestName = "manifest.json"
    /// A manifest of more is neither written nor read; 1 GiB.
    var manifestBytesMax: UInt64 = 1 << 30

    /// Where it lies.
    public let path: String
    let files: any FileStore

    /// Names a folder; nothing is read or written yet.
    public init(_ path: String, files: any FileStore = RealFiles()) {
        var path = path
        while path.count > 1, path.hasSuffix("/") { path.removeLast() }
        self.path = path
        self.files = files
    }

    /// Whether there is a backup, whole or not.
    ///
    /// Records without a manifest count: a new backup would give its files the same names.
    public var exists: Bool { hasManifest || hasRecords }

    private var hasRecords: Bool {
        func paths(in directory: String) -> [String] {
            ((try? files.list(directory)) ?? []).map { "\(directory)/\($0)" }
        }
        return paths(in: "\(path)/topics").contains { topic in
            paths(in: topic).contains { paths(in: $0).contains { $0.hasSuffix(".log") } }
        }
    }

    private var hasManifest: Bool {
        do { return try files.kind(of: "\(path)/\(Self.manifestName)") == .file } catch {
            // If the disk cannot tell, a new backup must not be begun over the old one.
            return !error.isOutOfReach
        }
    }

    /// Keeps others from writing to the folder, which is created if it is missing.
    ///
    /// - Throws: ``BackupError/disk(_:)`` with `EWOULDBLOCK` while another one writes there.
    public func lock() throws(BackupError) -> any DirectoryLock {
        do throws(DiskError) {
            try create(path)
            return try files.lock(path)
        } catch {
            throw .disk(error)
        }
    }

    /// Creates the folder and those above it; returns the ones that were missing, outermost first.
    public func create() throws(BackupError) -> [String] {
        do throws(DiskError) { return try create(path) } catch { throw .disk(error) }
    }

    /// Takes back what ``create()`` has made, as far as nothing was put there; hold the lock.
    public func removeIfEmpty(_ created: [String]) {
        for directory in created.reversed() { try? files.removeDirectory(directory) }
    }

    /// Creates a directory and those above it as far as they are missing, so that their names last.
    ///
    /// After a failure, those that it has made are removed again.
    @discardableResult
    func create(_ directory: String) throws(DiskError) -> [String] {
        var created: [String] = []
        var made = directory.hasPrefix("/") ? "" : "."
        for part in directory.split(separator: "/") {
            let parent = made.isEmpty ? "/" : made
            made += "/\(part)"
            guard !files.leadsToDirectory(made) else { continue }
            do throws(DiskError) {
                try files.makeDirectory(made)
                created.append(made)
                try files.syncDirectory(parent)
            } catch {
                removeIfEmpty(created)
                throw error
            }
        }
        return created
    }

    func directory(_ topic: String, _ partition: Int32) -> String {
        "\(path)/topics/\(topic)/\(partition)"
    }

    /// The name of a file that begins with an offset: 20 digits, as Kafka's segments have them.
    static func name(_ first: Int64) -> String {
        let digits = String(first)
        return String(repeating: "0", count: max(0, 20 - digits.count)) + digits + ".log"
    }

    // MARK: Manifest

    /// What stands before the manifest itself, with 8 digits in place of the `#`.
    private static let head = ["{\"checksum\":\"", "\",\"manifest\":"]
    private static let headSize = head[0].utf8.count + 8 + head[1].utf8.count

    /// The whole file: the text of a manifest, and its checksum.
    static func frame(_ text: some Collection<UInt8>) -> [UInt8] {
        let digits = String(crc32c(Array(text)), radix: 16)
        let checksum = String(repeating: "0", count: 8 - digits.count) + digits
        return Array("\(head[0])\(checksum)\(head[1])".utf8) + text + Array("}\n".utf8)
    }

    /// Reads what the backup holds.
    public func manifest() throws(BackupError) -> BackupManifest {
        guard exists else { throw .noBackup(path) }
        let name = "\(path)/\(Self.manifestName)"
        guard hasManifest else { throw .damaged(file: name, reason: "it is missing") }
        let bytes = try read(name)
        guard bytes.count > Self.headSize + 2 else {
            throw .damaged(file: name, reason: "it is cut off")
        }
        let text = bytes[Self.headSize..<bytes.count - 2]
        guard Self.frame(text) == bytes else {
            throw .damaged(file: name, reason: "its checksum is wrong")
        }
        let manifest: BackupManifest
        do {
            try text.withUnsafeBytes { try JSONNesting.validate($0) }
            // A later format may have other fields: its number comes first.
            let format = try JSONDecoder().decode(Format.self, from: Data(text)).format
            guard format == BackupManifest.format else {
                throw BackupError.unknownFormat(file: name, format)
            }
            manifest = try JSONDecoder().decode(BackupManifest.self, from: Data(text))
        } catch let error as BackupError {
            throw error
        } catch {
            throw .damaged(file: name, reason: "\(error)")
        }
        if let flaw = manifest.flaw { throw .damaged(file: name, reason: "\(flaw) cannot be") }
        return manifest
    }

    private struct Format: Decodable {
        let format: Int
    }

    private func read(_ name: String) throws(BackupError) -> [UInt8] {
        do throws(DiskError) {
            let file = try files.open(name, .read)
            return try file.read(Int(min(try file.size(), manifestBytesMax)), at: 0)
        } catch {
            throw .disk(error)
        }
    }

    /// Replaces the manifest; after a crash there is the old one or the new one.
    ///
    /// - Throws: ``BackupError/tooLarge(file:)`` or ``BackupError/impossible(_:)`` if it could not
    ///   be read again; the old one stays.
    public func save(_ manifest: BackupManifest) throws(BackupError) {
        // Names and offsets come from brokers, and a topic's name becomes that of a folder.
        if let flaw = manifest.flaw { throw .impossible(flaw) }
        try write(manifest)
    }

    /// Replaces the manifest, whatever it describes.
    func write(_ manifest: BackupManifest) throws(BackupError) {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        let text: Data
        do {
            text = try encoder.encode(manifest)
        } catch {
            throw .damaged(file: Self.manifestName, reason: "\(error)")
        }
        guard Self.headSize + text.count + 2 <= manifestBytesMax else {
            throw .tooLarge(file: "\(path)/\(Self.manifestName)")
        }
        do throws(DiskError) {
            try create(path)
            try files.replace(Self.manifestName, in: path, with: Self.frame(text))
        } catch {
            throw .disk(error)
        }
    }
}
