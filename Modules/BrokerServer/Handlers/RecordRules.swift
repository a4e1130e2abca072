import Compression
import KafkaProtocol
import Metadata
import Model
import NIOCore
import RecordBatch

/// Why a batch is refused, in Kafka's terms.
struct ProduceRefusal: Error, Equatable {
    /// The most records that an error names; a short compressed batch may have millions.
    static let recordsMax = 100

    var error: KafkaError
    /// What is wrong with the batch, or with each of `records`.
    var reason: String
    /// The places in their batch of the records that it is refused for, in order.
    private(set) var records: [Int32]

    init(_ error: KafkaError, _ reason: String, record: Int32? = nil) {
        self.error = error
        self.reason = reason
        self.records = record.map { [$0] } ?? []
    }

    /// Names another record if it is refused for the same reason.
    mutating func add(_ other: ProduceRefusal) {
        if other.reason == reason { records += other.records }
    }

    /// A sentence for the client.
    var message: String {
        guard let first = records.first else { return reason }
        guard records.count > 1 else { return "record \(first): \(reason)" }
        return "records \(records.map { "\($0)" }.joined(separator: ", ")): \(reason)"
    }
}

/// What the broker changes in a batch before it enters the log.
struct AdmittedBatch: Sendable {
    /// The batch with another codec, if it gets one.
    var recompressed: ByteBuffer?
    /// The greatest time of its records, if its header tells another one.
    var maxTimestamp: Int64?
    /// The records that were taken out of it, since they are to wait.
    var held: HeldBatch?

    /// The memory of what was made, beside that of the request.
    var bytesMade: Int { (recompressed?.readableBytes ?? 0) + (held?.records.bytes.count ?? 0) }
}

/// The rules that the records of a batch must follow to enter the log, and how they are changed.
///
/// - Thread: any; a value.
/// - Source: Kafka's `LogValidator`.
struct RecordRules: Equatable, Sendable {
    /// Whether each record needs a key, as in a compacted topic.
    var needsKeys = false
    /// How far a record's time may lie before the broker's; milliseconds, by default any.
    var pastMax = Int64.max
    /// How far a record's time may lie after the broker's; milliseconds, by default any.
    var futureMax = Int64.max
    /// The most bytes that the records of a compressed batch may have.
    ///
    /// Every consumer needs that much memory for them, and so does the broker.
    var decompressedBytesMax = Self.decompressedBytesLeast
    /// Whether every record is looked at, also where nothing else needs it.
    var checksRecords = true
    /// Whether records get the time at which they are appended, whatever their own times are.
    var usesAppendTime = false
    /// The codec that batches are stored with; nil for the one that they come with.
    var codec: CompressionCodec?
    /// How hard that codec tries; nil for its default.
    var compressionLevel: Int?
    /// The largest batch that may enter the log; bytes.
    var messageBytesMax = MessageSize.bytesMax
    /// What headers can ask for; nil if the topic is known to lack `martlet.delay.enable`.
    var delays: DelayRules?

    /// 64 MiB; more only where the topic takes uncompressed batches that are larger.
    static let decompressedBytesLeast = 64 << 20

    /// What holds for a topic without settings of its own.
    init() {}

    /// What a topic's settings say; `messageBytesMax` is its limit for a batch.
    init(_ configs: TopicConfigs, messageBytesMax: Int) {
        self.messageBytesMax = messageBytesMax
        decompressedBytesMax = max(messageBytesMax, Self.decompressedBytesLeast)
        // Most topics have no settings, and this runs for all topics whenever one changes.
        guard !configs.entries.isEmpty else { return }
        needsKeys = configs.isCompacted
        if configs.hasDelays {
            let retryMax = configs.retryMax ?? TopicConfigs.usualRetryMax
            delays = DelayRules(backoff: configs.retryBackoff, retryMax: retryMax)
        }
        usesAppendTime = configs.usesAppendTime
        if !usesAppendTime {
            pastMax = configs.messageTimestampBeforeMaxMs
            futureMax = configs.messageTimestampAfterMaxMs
        }
        if let type = configs.compressionType {
            codec = type == "uncompressed" ? CompressionCodec.none : CompressionCodec(name: type)
            compressionLevel = configs.compressionLevel
        }
    }

    /// Whether the broker's time makes a difference.
    var limitsTimes: Bool { pastMax != .max || futureMax != .max }

    /// The codec that a batch has to be given; nil if it stays as it is.
    func newCodec(for header: RecordBatchHeader) -> CompressionCodec? {
        guard let codec, codec.rawValue != header.attributes.codec else { return nil }
        return codec
    }

    /// Looks at every record of a batch whose header is valid, and compresses it anew if the topic
    /// wants another codec.
    ///
    /// - Parameter now: milliseconds since 1970.
    func admit(
        _ batch: ByteBuffer,
        _ header: RecordBatchHeader,
        now: Int64
    ) -> Result<AdmittedBatch, ProduceRefusal> {
        let codec = newCodec(for: header)
        guard checksRecords || codec != nil else { return .success(AdmittedBatch()) }
        return batch.withUnsafeReadableBytes { bytes in
            let packed = UnsafeRawBufferPointer(rebasing: bytes[RecordBatchHeader.size...])
            guard header.attributes.codec != 0 || codec != nil else {
                let walked = walk(packed, header, now: now)
                guard delays != nil, case .success = walked else { return walked }
                return holdBack(packed, header, now: now) ?? walked
            }
            let source = CompressionCodec(rawValue: header.attributes.codec)
            if let flaw = source?.flaw(inFramingOf: packed) {
                return .failure(ProduceRefusal(.invalidRecord, flaw))
            }
            do throws(CompressionError) {
                guard let source else { throw .damaged(.none) }
                let records = try source.decompressStrictly(packed, limit: decompressedBytesMax)
                let walked =
                    checksRecords
                    ? records.withUnsafeBytes { walk($0, header, now: now) }
                    : .success(AdmittedBatch())
                if delays != nil, case .success = walked,
                    let divided = records.withUnsafeBytes({ holdBack($0, header, now: now) })
                {
                    return divided
                }
                guard let codec, case .success(let admitted) = walked else { return walked }
                return try compress(records, codec, behind: bytes).map {
                    AdmittedBatch(recompressed: $0, maxTimestamp: admitted.maxTimestamp)
                }
            } catch {
                return .failure(ProduceRefusal(error))
            }
        }
    }

    /// The same batch with its records in another codec; its header changes no more than it must.
    private func compress(
        _ records: [UInt8],
        _ codec: CompressionCodec,
        behind batch: UnsafeRawBufferPointer
    ) throws(CompressionError) -> Result<ByteBuffer, ProduceRefusal> {
        let packed = try codec.compress(records, preferringLevel: compressionLevel)
        let size = RecordBatchHeader.size + packed.count
        guard size <= messageBytesMax else {
            let form = codec.rawValue == 0 ? "uncompressed" : "compressed by \(codec.name)"
            return .failure(
                ProduceRefusal(
                    .messageTooLarge,
                    "\(size) bytes, \(form), are more than the topic's limit of \(messageBytesMax)"
                )
            )
        }
        var buffer = ByteBufferAllocator().buffer(capacity: size)
        packed.withUnsafeBytes { packed in
            let header = UnsafeRawBufferPointer(rebasing: batch[..<RecordBatchHeader.size])
            buffer.writeBytes(
                RecordBatchHeader.recompressed(header, codec: codec.rawValue, records: packed)
            )
            buffer.writeBytes(packed)
        }
        return .success(buffer)
    }

    private func walk(
        _ records: UnsafeRawBufferPointer,
        _ header: RecordBatchHeader,
        now: Int64
    ) -> Result<AdmittedBatch, ProduceRefusal> {
        var walk = RecordWalk(records, count: header.recordCount)
        var refusal: ProduceRefusal?
        var flaws = 0
        // -1 says that no record has a time.
        var maxTimestamp: Int64 = -1
        do throws(RecordFlaw) {
            while flaws < ProduceRefusal.recordsMax, let record = try walk.next() {
                maxTimestamp = max(maxTimestamp, header.baseTimestamp &+ record.timestampDelta)
                guard let flaw = flaw(of: record, header, now: now) else { continue }
                flaws += 1
                if refusal == nil { refusal = flaw } else { refusal?.add(flaw) }
            }
            if let refusal { return .failure(refusal) }
            // Kafka sets it, too: a search by time uses it to find the batch.
            let isRight = maxTimestamp == header.maxTimestamp
            return .success(AdmittedBatch(maxTimestamp: isRight ? nil : maxTimestamp))
        } catch {
            // Bytes behind the last record belong to no record, so none is named.
            guard walk.place < header.recordCount else {
                return .failure(ProduceRefusal(.invalidRecord, "\(error)"))
            }
            return .failure(ProduceRefusal(.invalidRecord, "\(error)", record: walk.place))
        }
    }

    /// Why the topic's settings refuse a record; nil if they do not.
    @inline(__always)
    private func flaw(
        of record: RecordWalk.Step,
        _ header: RecordBatchHeader,
        now: Int64
    ) -> ProduceRefusal? {
        if needsKeys, !record.hasKey {
            return ProduceRefusal(
                .invalidRecord,
                "a compacted topic takes no record without a key",
                record: record.offsetDelta
            )
        }
        let time = header.baseTimestamp &+ record.timestampDelta
        let (difference, isTooOld) = now.subtractingReportingOverflow(time)
        let age = isTooOld ? Int64.max : difference
        // -1 says that a record has no time.
        guard age <= pastMax && 0 &- age <= futureMax || time == -1 else {
            return ProduceRefusal(
                .invalidTimestamp,
                "its time is further from now than the topic allows",
                record: record.offsetDelta
            )
        }
        return nil
    }
}

extension ProduceRefusal {
    /// Refuses a batch that cannot be decompressed or compressed.
    init(_ error: CompressionError) {
        switch error {
        // After this error, some clients send the records again in smaller batches.
        case .tooLarge: self.init(.messageTooLarge, "the batch has \(error)")
        case .damaged, .bytesLeft: self.init(.invalidRecord, "\(error)")
        // No memory at present: this error is one after which every client tries again.
        case .failed: self.init(.notEnoughReplicas, "\(error)")
        }
    }
}

extension CompressionCodec {
    /// Decompresses what stands behind a batch's header into at most `limit` bytes.
    static func records(
        _ bytes: UnsafeRawBufferPointer,
        of header: RecordBatchHeader,
        limit: Int
    ) throws(CompressionError) -> [UInt8] {
        guard let codec = CompressionCodec(rawValue: header.attributes.codec) else {
            throw .damaged(.none)
        }
        return try codec.decompress(bytes, limit: limit)
    }
}
