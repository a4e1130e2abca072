import Compression
import Disk
import RaftLog
import RecordBatch

/// What stands behind a stored batch's header, decompressed and sound to its end.
struct StoredRecords {
    private let batch: [UInt8]
    /// Nil if the batch itself holds them.
    private let decompressed: [UInt8]?

    /// Reads a batch's records; nil if nobody can.
    init?(_ header: RecordBatchHeader, _ batch: [UInt8]) throws(RaftLogError) {
        self.batch = batch
        guard header.magic == 2, header.batchSize == batch.count,
            let codec = CompressionCodec(rawValue: header.attributes.codec)
        else { return nil }
        decompressed = codec == .none ? nil : try Self.unpack(batch, codec)
        guard codec == .none || decompressed != nil else { return nil }
        let isSound = withUnsafeBytes { bytes in
            var walk = RecordWalk(bytes, of: header)
            do throws(RecordFlaw) {
                while try walk.next() != nil {}
                return true
            } catch {
                return false
            }
        }
        guard isSound else { return nil }
    }

    /// Lends the records' bytes.
    func withUnsafeBytes<Value>(_ body: (UnsafeRawBufferPointer) -> Value) -> Value {
        if let decompressed { return decompressed.withUnsafeBytes(body) }
        return batch.withUnsafeBytes {
            body(UnsafeRawBufferPointer(rebasing: $0[RecordBatchHeader.size...]))
        }
    }

    private static func unpack(
        _ batch: [UInt8],
        _ codec: CompressionCodec
    ) throws(RaftLogError) -> [UInt8]? {
        let unpacked = batch.withUnsafeBytes { bytes in
            Result { () throws(CompressionError) in
                try codec.decompress(
                    UnsafeRawBufferPointer(rebasing: bytes[RecordBatchHeader.size...]),
                    limit: BatchCleaner.recordBytesMax
                )
            }
        }
        switch unpacked {
        case .success(let records): return records
        case .failure(.failed): throw .noMemory
        case .failure(.damaged), .failure(.bytesLeft), .failure(.tooLarge): return nil
        }
    }

    /// Compresses records as those of a batch were.
    static func pack(
        _ records: [UInt8],
        as header: RecordBatchHeader
    ) throws(RaftLogError) -> [UInt8] {
        guard let codec = CompressionCodec(rawValue: header.attributes.codec) else {
            preconditionFailure("a batch of codec \(header.attributes.codec) was read")
        }
        do throws(CompressionError) { return try codec.compress(records) } catch {
            throw .noMemory
        }
    }
}

extension RaftLogError {
    /// Another time there may be enough: a batch that was passed over now would bring deleted keys
    /// back later.
    fileprivate static var noMemory: RaftLogError { .disk(DiskError(.read, "memory", 12)) }
}
