import Compression
import KafkaProtocol
import Model
import NIOCore
import RecordBatch

/// A batch that was read from a partition, in the form in which it can be written to another one.
///
/// Mostly the records are not looked at. They are packed anew where a broker would not take the
/// batch as it is: when records in it are missing, are not wanted or have the broker's time, or
/// are compressed in a way that not all clients read.
public struct BatchCopy: Sendable {
    /// The batch, without offsets and producer.
    let bytes: [UInt8]
    /// How many records it has; at least 1.
    public let recordCount: Int
    /// The offsets of its records where they were read, as stretches without gaps.
    public let offsets: [Range<Int64>]
    /// What is said to the leader with it.
    private(set) var claim: CopyClaim?

    /// Its size in bytes.
    public var size: Int { bytes.count }

    /// The same batch, which fails with `producerFenced` if somebody else was faster in copying.
    ///
    /// Only Martlet's brokers check that, and only for an idempotent producer.
    ///
    /// - Parameters:
    ///   - end: the offset that it gets if nobody else has written since the copy was looked at.
    ///   - clusterID: that of the source; copies from other clusters do not count.
    public func claiming(_ end: Int64, from clusterID: String) -> BatchCopy {
        var copy = self
        let source = Int64(truncatingIfNeeded: xxh64(Array(clusterID.utf8)))
        copy.claim = CopyClaim(source: source, end: end)
        return copy
    }

    /// Copies the records from an offset on; nil if nothing of the batch is to be copied.
    ///
    /// Markers and what was aborted are left out. Keys, values, headers and times stay.
    ///
    /// - Throws: ``KafkaClientError/badRecords(_:)`` when checksum, codec or records are damaged.
    public init?(_ batch: FetchedBatch, from offset: Int64 = 0) throws(KafkaClientError) {
        let header = batch.header
        let start = max(offset, batch.start)
        guard batch.hasRecords, start <= header.lastOffset.rawValue else { return nil }
        // So that no arithmetic with offsets overflows later on.
        guard header.baseOffset >= 0, header.lastOffset.rawValue < .max / 4 else {
            throw .badRecords("\(batch.partition): offset \(header.baseOffset)")
        }
        guard let codec = CompressionCodec(rawValue: header.attributes.codec) else {
            throw .badRecords("\(batch.partition): codec \(header.attributes.codec) is unknown")
        }
        let isWhole = start <= header.baseOffset.rawValue && !header.isCleaned
        let isFlawed = batch.bytes.withUnsafeReadableBytes {
            let packed = UnsafeRawBufferPointer(rebasing: $0[RecordBatchHeader.size...])
            return codec.needsRepacking(packed, limit: FetchedBatch.recordsBytesMax)
        }
        guard isWhole, !isFlawed, !header.attributes.contains(.logAppendTime) else {
            let records = try batch.records().filter { $0.offset >= start }
            guard let packed = try Self.pack(records, codec, batch) else { return nil }
            self = packed
            return
        }
        try batch.verifyChecksum()
        var plain = header
        plain.baseOffset = 0
        plain.leaderEpoch = -1
        // Only the codec stays: the copy is part of no transaction.
        plain.attributes = .init(rawValue: Int16(codec.rawValue))
        (plain.producerID, plain.producerEpoch, plain.baseSequence) = (-1, -1, -1)
        let records = batch.bytes.readableBytesView.dropFirst(RecordBatchHeader.size)
        let first = header.baseOffset.rawValue
        self.init(
            bytes: plain.batch(of: Array(records)),
            recordCount: Int(header.recordCount),
            offsets: [first..<first + Int64(header.offsetCount)]
        )
    }

    /// One of the batches into which a fetched one is copied.
    public struct Part: Sendable {
        /// What is written.
        public let copy: BatchCopy
        /// The offset from which the source goes on behind it.
        public let next: Int64
    }

    /// Copies as ``init(_:from:)`` does, but into several batches if one would be too large.
    ///
    /// Compaction can make a batch larger than its topic takes, and so can packing it anew. If a
    /// single record is too large, nothing is divided: the broker has the last word.
    public static func parts(
        of batch: FetchedBatch,
        from offset: Int64 = 0,
        bytesMax: Int
    ) throws(KafkaClientError) -> [Part] {
        guard let whole = try BatchCopy(batch, from: offset) else { return [] }
        guard whole.size > bytesMax, whole.recordCount > 1,
            let codec = CompressionCodec(rawValue: batch.header.attributes.codec)
        else { return [Part(copy: whole, next: batch.next)] }
        let records = try batch.records().filter { $0.offset >= offset }
        var parts: [Part] = []
        // The next one is the last.
        var waiting = [records[...]]
        while let some = waiting.popLast(), let part = try pack(Array(some), codec, batch) {
            if part.size <= bytesMax {
                parts.append(Part(copy: part, next: waiting.last?.first?.offset ?? batch.next))
                continue
            }
            guard some.count > 1 else { return [Part(copy: whole, next: batch.next)] }
            waiting += [some.dropFirst(some.count / 2), some.prefix(some.count / 2)]
        }
        return parts
    }

    private init(bytes: [UInt8], recordCount: Int, offsets: [Range<Int64>]) {
        self.bytes = bytes
        self.recordCount = recordCount
        self.offsets = offsets
    }

    /// Makes a batch of records that come from another one.
    private static func pack(
        _ records: [FetchedRecord],
        _ codec: CompressionCodec,
        _ batch: FetchedBatch
    ) throws(KafkaClientError) -> BatchCopy? {
        guard !records.isEmpty else { return nil }
        var builder = RecordBatchBuilder(capacity: batch.bytes.readableBytes)
        var offsets: [Range<Int64>] = []
        for record in records {
            guard record.offset >= offsets.last?.upperBound ?? 0, record.offset < .max / 4 else {
                throw .badRecords("\(batch.partition): its offsets do not grow")
            }
            builder.append(
                key: record.key,
                value: record.value,
                packedHeaders: record.packedHeaders,
                timestamp: record.timestamp
            )
            let next = record.offset + 1
            if let last = offsets.last, last.upperBound == record.offset {
                offsets[offsets.count - 1] = last.lowerBound..<next
            } else {
                offsets.append(record.offset..<next)
            }
        }
        do {
            let bytes = try builder.build(codec: codec.rawValue) {
                records throws(CompressionError) in
                try codec.compress(records)
            }
            return BatchCopy(bytes: bytes, recordCount: records.count, offsets: offsets)
        } catch {
            throw .badRecords("\(batch.partition): \(error)")
        }
    }
}
