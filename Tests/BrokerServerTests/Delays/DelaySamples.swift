import Compression
import Model
import NIOCore
import RecordBatch

/// A record as tests of delays write and read it.
struct SampleRecord: Equatable {
    var value: String
    var headers: [String: String]
    /// Only of a record that was read.
    var key: String?
    var offset: Int64 = -1
    var timestamp: Int64 = 1_000

    init(_ value: String, _ headers: [String: String] = [:]) {
        (self.value, self.headers) = (value, headers)
    }

    var recordHeaders: [Record.Header] {
        headers.sorted { $0.key < $1.key }.map { Record.Header(name: $0, text: $1) }
    }

    /// A producer's batch; each record has its value as its key, too.
    static func batch(
        _ records: [SampleRecord],
        producer: (id: Int64, epoch: Int16, baseSequence: Int32)? = nil,
        codec: CompressionCodec = .none,
        attributes: RecordBatchHeader.Attributes = []
    ) throws -> ByteBuffer {
        var builder = RecordBatchBuilder()
        (builder.producer, builder.attributes) = (producer, attributes)
        for one in records {
            builder.append(
                key: Array(one.value.utf8.prefix(20)),
                value: Array(one.value.utf8),
                headers: one.recordHeaders,
                timestamp: one.timestamp
            )
        }
        return ByteBuffer(
            bytes: try builder.build(codec: codec.rawValue) { try codec.compress($0) }
        )
    }

    /// The records of fetched batches, and the offset behind the last batch.
    static func read(_ batches: ByteBuffer?) throws -> (records: [SampleRecord], next: Int64?) {
        var (rest, records, next) = (batches ?? ByteBuffer(), [SampleRecord](), Int64?.none)
        while let length = rest.getInteger(at: rest.readerIndex + 8, as: Int32.self),
            let batch = rest.readBytes(length: Int(length) + 12),
            let header = RecordBatchHeader(batch),
            let codec = CompressionCodec(rawValue: header.attributes.codec)
        {
            let plain = try codec.decompress(
                Array(batch[RecordBatchHeader.size...]),
                limit: 1 << 24
            )
            var iterator = RecordIterator(plain, count: header.recordCount)
            while let record = iterator.next() {
                var one = SampleRecord(String(decoding: record.value ?? [], as: UTF8.self))
                for header in record.headers {
                    let name = String(decoding: header.key, as: UTF8.self)
                    one.headers[name] = String(decoding: header.value ?? [], as: UTF8.self)
                }
                one.key = record.key.map { String(decoding: $0, as: UTF8.self) }
                one.offset = header.baseOffset.rawValue + Int64(record.offsetDelta)
                one.timestamp = header.baseTimestamp + record.timestampDelta
                records.append(one)
            }
            next = header.lastOffset.rawValue + 1
        }
        return (records, next)
    }
}
