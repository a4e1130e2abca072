import Disk
import Model
import RecordBatch

/// Reads the batches of one file, and verifies everything on the way.
///
/// - Thread: one at a time; the calls block.
public struct BackupReader {
    /// Bytes that are read at once; a larger batch is read alone.
    private static let pieceBytes = 1 << 20

    private let name: String
    private let described: BackupManifest.File
    private let file: any OpenFile
    private var piece: ArraySlice<UInt8> = []
    /// How much of the file was read.
    private var position: UInt64 = 0
    private var checksum: UInt32 = 0
    /// The offset that the next batch must not be before.
    private var next: Int64

    /// Opens a file of a partition.
    public init(
        _ folder: BackupFolder,
        topic: String,
        partition: Int32,
        _ described: BackupManifest.File
    ) throws(BackupError) {
        name = "\(folder.directory(topic, partition))/\(BackupFolder.name(described.first))"
        self.described = described
        next = described.first
        let size: UInt64
        do throws(DiskError) {
            file = try folder.files.open(name, .read)
            size = try file.size()
        } catch {
            throw .disk(error)
        }
        guard size == described.bytes else {
            throw damaged("it has \(size) bytes, and had \(described.bytes)")
        }
    }

    fileprivate func damaged(_ reason: String) -> BackupError {
        .damaged(file: name, reason: reason)
    }

    /// The next batch, whole; nil at the end.
    ///
    /// - Throws: ``BackupError/damaged(file:reason:)`` for the first flaw; the checksum of the
    ///   whole file is compared at its end.
    public mutating func nextBatch() throws(BackupError) -> [UInt8]? {
        guard !piece.isEmpty || position < described.bytes else {
            guard checksum == described.checksum else { throw damaged("its checksum is wrong") }
            return nil
        }
        try fill(RecordBatchHeader.size)
        guard let header = piece.withUnsafeBytes({ RecordBatchHeader($0) }), header.magic == 2,
            header.length >= Int32(RecordBatchHeader.size - RecordBatchHeader.lengthPrefix)
        else { throw damaged("no batch begins where one should") }
        try fill(header.batchSize)
        let batch = Array(piece.prefix(header.batchSize))
        guard batch.count == header.batchSize else { throw damaged("its last batch is cut off") }
        piece = piece.dropFirst(batch.count)
        checksum = batch.withUnsafeBytes { crc32c($0, continuing: checksum) }
        let sum = batch.withUnsafeBytes { crc32c(UnsafeRawBufferPointer(rebasing: $0[21...])) }
        let last = header.lastOffset.rawValue
        guard sum == header.crc else {
            throw damaged("the batch at offset \(header.baseOffset) has a wrong checksum")
        }
        // Only the first batch may begin before what was asked for.
        guard header.lastOffsetDelta >= 0, last >= next, last < described.next,
            header.baseOffset.rawValue >= next || next == described.first
        else { throw damaged("the batch at offset \(header.baseOffset) is in the wrong place") }
        next = last + 1
        return batch
    }

    /// Reads on until there are so many bytes, or the file ends.
    private mutating func fill(_ count: Int) throws(BackupError) {
        guard piece.count < count, position < described.bytes else { return }
        let wanted = min(
            UInt64(max(count - piece.count, Self.pieceBytes)),
            described.bytes - position
        )
        let bytes: [UInt8]
        do throws(DiskError) {
            bytes = try file.read(Int(wanted), at: position)
        } catch {
            throw .disk(error)
        }
        guard bytes.count == Int(wanted) else { throw damaged("it has become shorter") }
        piece = Array(piece)[...] + bytes
        position += wanted
    }
}

extension BackupFolder {
    /// The files of a topic that cannot be opened or have another size; nothing of them is read.
    public func lostFiles(of topic: BackupManifest.Topic) -> [BackupError] {
        var problems: [BackupError] = []
        for partition in topic.partitions {
            for file in partition.files {
                do throws(BackupError) {
                    _ = try BackupReader(self, topic: topic.name, partition: partition.id, file)
                } catch {
                    problems.append(error)
                }
            }
        }
        return problems
    }

    /// Verifies every byte of a topic's files; gives the first flaw of each file.
    ///
    /// - Parameter flaw: looks into the records of a batch, whose checksum is right, and says what
    ///   is wrong with them; nil if nothing is.
    public func verify(
        _ topic: BackupManifest.Topic,
        flaw: ([UInt8]) -> String? = { _ in nil }
    ) -> [BackupError] {
        var problems: [BackupError] = []
        for partition in topic.partitions {
            for file in partition.files {
                do throws(BackupError) {
                    var reader = try BackupReader(
                        self,
                        topic: topic.name,
                        partition: partition.id,
                        file
                    )
                    while let batch = try reader.nextBatch() {
                        guard let flaw = flaw(batch) else { continue }
                        let offset = RecordBatchHeader(batch)?.baseOffset ?? 0
                        throw reader.damaged("the batch at offset \(offset): \(flaw)")
                    }
                } catch {
                    problems.append(error)
                }
            }
        }
        return problems
    }
}
