public import Disk
import RecordBatch

/// Writes the batches of one partition into files.
///
/// - Thread: one at a time; the calls block.
/// - Invariant: after an error the writer is of no use any more; the next run begins anew behind
///   the last whole file.
public struct BackupWriter: Sendable {
    /// The size at which a file is ended, 256 MiB: so much is lost when a run is broken off.
    public static let fileBytesMax: UInt64 = 256 << 20
    /// Bytes that are written at once.
    private static let pieceBytes = 1 << 20

    private let folder: BackupFolder
    private let directory: String
    private let fileBytesMax: UInt64
    /// The file that is being written, under the name that ends in `.part`.
    private var open: (any OpenFile)?
    private var size: UInt64 = 0
    private var checksum: UInt32 = 0
    private var waiting: [UInt8] = []
    /// The first offset of that file, or of the next one.
    private var first: Int64
    /// The offset of which nothing was seen yet.
    private var next: Int64
    private var files: [BackupManifest.File] = []

    /// Goes on behind what there is of a partition.
    public init(
        _ folder: BackupFolder,
        topic: String,
        _ partition: BackupManifest.Partition,
        fileBytesMax: UInt64 = Self.fileBytesMax
    ) {
        self.folder = folder
        self.fileBytesMax = fileBytesMax
        directory = folder.directory(topic, partition.id)
        (first, next) = (partition.next, partition.next)
    }

    /// Adds a whole batch; offsets grow from call to call.
    ///
    /// - Returns: whether a file was ended, which the manifest does not know yet.
    public mutating func append(
        _ batch: UnsafeRawBufferPointer,
        next offset: Int64
    ) throws(DiskError) -> Bool {
        if open == nil { try begin() }
        waiting.append(contentsOf: batch)
        next = max(next, offset)
        if waiting.count >= Self.pieceBytes { try write() }
        guard size + UInt64(waiting.count) >= fileBytesMax else { return false }
        try finish()
        return true
    }

    /// Gives the files that are whole and that the manifest does not know yet.
    public mutating func takeFiles() -> [BackupManifest.File] {
        defer { files = [] }
        return files
    }

    /// Notes that nothing more comes before an offset: those records were deleted or aborted.
    public mutating func skip(to offset: Int64) { next = max(next, offset) }

    /// Ends the file that is open, if any; then it is durable.
    public mutating func finish() throws(DiskError) {
        // Offsets without records need a file as well: it says that they are done with.
        guard next > first else { return }
        if open == nil { try begin() }
        try write()
        try open?.sync()
        open = nil
        let name = "\(directory)/\(BackupFolder.name(first))"
        try folder.files.rename("\(name).part", to: name)
        try folder.files.syncDirectory(directory)
        files.append(
            BackupManifest.File(first: first, next: next, bytes: size, checksum: checksum)
        )
        first = next
    }

    /// Removes the file that is open, after an error: no run goes on in it.
    public func discard() {
        guard let open else { return }
        try? folder.files.remove(open.path)
    }

    private mutating func begin() throws(DiskError) {
        try folder.create(directory)
        let file = try folder.files.open("\(directory)/\(BackupFolder.name(first)).part", .create)
        // An earlier run may have left it.
        try file.truncate(to: 0)
        (open, size, checksum) = (file, 0, 0)
    }

    private mutating func write() throws(DiskError) {
        guard let open, !waiting.isEmpty else { return }
        try open.write(waiting, at: size)
        // Written out along the way, so that the end has little to wait for.
        open.writeOut(from: size, to: nil)
        size += UInt64(waiting.count)
        checksum = waiting.withUnsafeBytes { crc32c($0, continuing: checksum) }
        waiting.removeAll(keepingCapacity: true)
    }
}
