import Compression
import KafkaProtocol
import Model
public import NIOCore
public import RecordBatch

/// A record as it was read from a partition.
public struct FetchedRecord: Equatable, Sendable {
    /// Its offset.
    public let offset: Int64
    /// Milliseconds since 1970, by the producer's clock or the broker's.
    public let timestamp: Int64
    /// Its key, or nil.
    public let key: [UInt8]?
    /// Its value; nil is a tombstone.
    public let value: [UInt8]?
    /// Its headers.
    public let packedHeaders: PackedHeaders

    /// Its headers, unpacked anew by each call: that takes about 100 bytes for each of them.
    public var headers: [Record.Header] { Array(packedHeaders) }
}

/// A batch as it was fetched: nothing behind the header is looked at until asked for.
public struct FetchedBatch: Sendable {
    /// Where it comes from.
    public let partition: PartitionName
    /// Its header.
    public let header: RecordBatchHeader
    /// The whole batch.
    public let bytes: ByteBuffer
    /// Records before this offset were not asked for.
    public let start: Int64
    /// Where the partition ended for consumers when this was fetched.
    public let highWatermark: Int64
    /// Whether it belongs to a transaction that was aborted; only known where a consumer leaves out
    /// what is not committed.
    public let isAborted: Bool
    /// How its transaction stands; only ``ClusterClient/peek(_:bytesMax:)`` finds that out.
    public internal(set) var transaction: TransactionOutcome?

    /// The offset behind its last record.
    public var next: Int64 { header.lastOffset.rawValue &+ 1 }
    /// The leader epoch in which it was written.
    public var epoch: Int32 { header.leaderEpoch }
    /// Whether it holds records for consumers: no marker, and nothing that was aborted.
    public var hasRecords: Bool {
        !isAborted && !header.attributes.contains(.control) && header.recordCount > 0
    }

    /// Records of a batch take at most this much memory when decompressed; 256 MiB.
    public static let recordsBytesMax = 256 << 20

    /// Takes a whole batch from elsewhere than a broker, such as a file.
    ///
    /// - Throws: ``KafkaClientError/badRecords(_:)`` unless it is one batch of format 2.
    public init(
        _ bytes: [UInt8],
        of partition: PartitionName,
        from start: Int64
    ) throws(KafkaClientError) {
        let bytes = ByteBuffer(bytes: bytes)
        let batches = try Self.split(
            bytes,
            partition: partition,
            start: .min,
            highWatermark: .max
        )
        guard batches.count == 1, let batch = batches.first,
            batch.bytes.readableBytes == bytes.readableBytes
        else { throw .badRecords("\(partition): not one batch") }
        self.init(
            partition: partition,
            header: batch.header,
            bytes: batch.bytes,
            start: start,
            highWatermark: batch.highWatermark,
            isAborted: false
        )
    }

    private init(
        partition: PartitionName,
        header: RecordBatchHeader,
        bytes: ByteBuffer,
        start: Int64,
        highWatermark: Int64,
        isAborted: Bool
    ) {
        self.partition = partition
        self.header = header
        self.bytes = bytes
        self.start = start
        self.highWatermark = highWatermark
        self.isAborted = isAborted
    }

    /// The records that were asked for; none for a batch that holds a marker, or was aborted.
    ///
    /// - Throws: ``KafkaClientError/badRecords(_:)`` when checksum, codec or records are damaged.
    public func records() throws(KafkaClientError) -> [FetchedRecord] {
        var records: [FetchedRecord] = []
        let fits = try forEachRecord(bytesMax: Self.recordsBytesMax) { records.append($0) }
        guard fits else { throw bad("\(CompressionError.tooLarge(limit: Self.recordsBytesMax))") }
        return records
    }

    /// Gives the records that were asked for to `body`, one at a time.
    ///
    /// - Parameters:
    ///   - bytesMax: the most that they may take when decompressed.
    ///   - headersMax: further headers of a record are left out.
    /// - Returns: false if they take more; `body` has then got none.
    /// - Throws: as ``records()`` does.
    public func forEachRecord(
        bytesMax: Int,
        headersMax: Int = .max,
        _ body: (FetchedRecord) -> Void
    ) throws(KafkaClientError) -> Bool {
        guard hasRecords else { return true }
        guard let plain = try decompressed(bytesMax: bytesMax) else { return false }
        var iterator = RecordIterator(plain, count: header.recordCount, headersMax: headersMax)
        while let (record, headers) = iterator.nextPacked() {
            let found = fetched(record, headers)
            if found.offset >= start { body(found) }
        }
        guard !iterator.isDamaged else { throw bad("its records end early") }
        return true
    }

    /// The bytes of its records; nil if they are more than `bytesMax`.
    func decompressed(bytesMax: Int) throws(KafkaClientError) -> [UInt8]? {
        guard let codec = CompressionCodec(rawValue: header.attributes.codec) else {
            throw bad("codec \(header.attributes.codec) is unknown")
        }
        try verifyChecksum()
        let packed = bytes.withUnsafeReadableBytes { Array($0[RecordBatchHeader.size...]) }
        do {
            return try codec.decompress(packed, limit: bytesMax)
        } catch {
            if case .tooLarge = error { return nil }
            throw bad("\(error)")
        }
    }

    /// Gives one of its records its offset and its time.
    func fetched(_ record: Record, _ headers: PackedHeaders) -> FetchedRecord {
        FetchedRecord(
            offset: header.baseOffset.rawValue &+ Int64(record.offsetDelta),
            timestamp: header.attributes.contains(.logAppendTime)
                ? header.maxTimestamp : header.baseTimestamp &+ record.timestampDelta,
            key: record.key,
            value: record.value,
            packedHeaders: headers
        )
    }

    /// What is wrong with the records of a whole batch, whose checksum is known to be right; nil if
    /// they can be read, and are those that its header names.
    ///
    /// A broker would refuse the batch.
    public static func flaw(inRecordsOf batch: [UInt8]) -> String? {
        guard let header = RecordBatchHeader(batch) else { return "it has no header" }
        guard let codec = CompressionCodec(rawValue: header.attributes.codec) else {
            return "codec \(header.attributes.codec) is unknown"
        }
        var plain = Array(batch.dropFirst(RecordBatchHeader.size))
        if !plain.isEmpty {
            do { plain = try codec.decompress(plain, limit: recordsBytesMax) } catch {
                return "\(error)"
            }
        }
        var iterator = RecordIterator(plain, count: header.recordCount, headersMax: 0)
        var last: Int32 = -1
        while let record = iterator.next() {
            guard record.offsetDelta > last, record.offsetDelta <= header.lastOffsetDelta else {
                return "its records have wrong offsets"
            }
            last = record.offsetDelta
        }
        guard header.recordCount >= 0, !iterator.isDamaged, !iterator.hasRest else {
            return "it does not hold the \(header.recordCount) records that its header names"
        }
        return nil
    }

    /// Throws ``KafkaClientError/badRecords(_:)`` unless the bytes are those of the checksum.
    func verifyChecksum() throws(KafkaClientError) {
        let checksum = bytes.withUnsafeReadableBytes {
            crc32c(UnsafeRawBufferPointer(rebasing: $0[RecordBatchHeader.size - 40..<$0.count]))
        }
        guard checksum == header.crc else { throw bad("its checksum is wrong") }
    }

    /// The error for a flaw of this batch.
    func bad(_ reason: String) -> KafkaClientError {
        .badRecords("\(partition) at offset \(header.baseOffset): \(reason)")
    }

    /// Cuts a fetch answer's records into batches; a batch that is cut off at the end is left out.
    static func split(
        _ records: ByteBuffer,
        partition: PartitionName,
        start: Int64,
        highWatermark: Int64,
        aborted: [AbortedTransactions.Listed] = []
    ) throws(KafkaClientError) -> [FetchedBatch] {
        var batches: [FetchedBatch] = []
        var transactions = AbortedTransactions(aborted)
        var rest = records
        // An older format has its number in the same place, and may be shorter than a header.
        if let magic = rest.getInteger(at: rest.readerIndex + 16, as: UInt8.self), magic < 2 {
            let message = "\(partition) has records in a format from before Kafka 0.11"
            throw .refused(.unsupportedForMessageFormat, message: message)
        }
        while rest.readableBytes >= RecordBatchHeader.size {
            guard let header = rest.withUnsafeReadableBytes({ RecordBatchHeader($0) }),
                header.length >= Int32(RecordBatchHeader.size - RecordBatchHeader.lengthPrefix),
                header.magic == 2, header.lastOffsetDelta >= 0, header.recordCount >= 0
            else { throw .badRecords("\(partition): no batch of format 2") }
            guard let bytes = rest.readSlice(length: header.batchSize) else { break }
            let isAborted = transactions.take(header, bytes)
            guard header.lastOffset.rawValue >= start else { continue }
            batches.append(
                FetchedBatch(
                    partition: partition,
                    header: header,
                    bytes: bytes,
                    start: start,
                    highWatermark: highWatermark,
                    isAborted: isAborted
                )
            )
        }
        return batches
    }
}
