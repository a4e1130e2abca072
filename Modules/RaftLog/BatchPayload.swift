import Model
import NIOCore
import Raft
import RecordBatch

/// What a leader writes into a batch: its place in the log.
public struct BatchStamp: Equatable, Sendable {
    /// The first record's offset.
    public var baseOffset: Offset
    /// The term in which the batch is appended.
    public var epoch: Int32

    /// Describes a place.
    public init(baseOffset: Offset, epoch: Int32) {
        self.baseOffset = baseOffset
        self.epoch = epoch
    }

    /// Bytes 0 to 7 of a batch, as in memory order.
    fileprivate var word0: UInt64 { UInt64(bitPattern: baseOffset.rawValue).bigEndian }

    /// Bytes 8 to 15 of a batch, as in memory order.
    fileprivate func word1(length: Int32) -> UInt64 {
        (UInt64(UInt32(bitPattern: length)) << 32 | UInt64(UInt32(bitPattern: epoch))).bigEndian
    }
}

/// A Kafka record batch as an entry's payload: 16 bytes that the leader stamps, and the rest.
///
/// The batch's own CRC does not cover the first 16 bytes (base offset, length, leader epoch and,
/// at 16, the magic byte follows), so that stamping copies nothing of what the producer sent.
///
/// - Invariant: at least 61 bytes, the length field is that of the bytes, and magic is 2.
public final class BatchPayload: PayloadStorage {
    /// Bytes 0 to 7: base offset, as in memory order.
    private let word0: UInt64
    /// Bytes 8 to 15: length and leader epoch, as in memory order.
    private let word1: UInt64
    /// The rest of the header, bytes 16 to 60, if the leader has changed it.
    private let changed: ByteBuffer?
    /// The bytes that follow `withUnsafeHead`, as they came: from 16 on, or from 61 on.
    public let body: ByteBuffer
    /// All bytes together.
    public let count: Int
    /// Whether an idempotent producer has sent it.
    ///
    /// Stored here too, since it is asked several times: the batch's own bytes have often left the
    /// processor's caches by then.
    public let hasProducer: Bool

    /// The bytes that a leader stamps.
    public static let headBytes = 16
    /// The smallest batch in bytes: a header without records.
    public static let bytesMin = 61

    /// Takes a whole batch, the readable bytes; nil when they are not one batch of magic 2.
    ///
    /// - Parameter stamp: replaces what the batch says of its place in the log.
    public init?(batch: ByteBuffer, stamp: BatchStamp? = nil) {
        let start = batch.readerIndex
        guard batch.readableBytes >= Self.bytesMin,
            let length = batch.getInteger(at: start + 8, as: Int32.self),
            Int(length) == batch.readableBytes - 12,
            batch.getInteger(at: start + 16, as: UInt8.self) == 2,
            let word0 = batch.getInteger(at: start, endianness: .host, as: UInt64.self),
            let word1 = batch.getInteger(at: start + 8, endianness: .host, as: UInt64.self)
        else { return nil }
        self.word0 = stamp?.word0 ?? word0
        self.word1 = stamp?.word1(length: length) ?? word1
        var body = batch
        body.moveReaderIndex(forwardBy: Self.headBytes)
        self.changed = nil
        self.body = body
        self.count = batch.readableBytes
        self.hasProducer = batch.getInteger(at: start + 43, as: Int64.self) ?? -1 >= 0
    }

    /// Takes a whole batch; nil when the bytes are not one batch of magic 2.
    public convenience init?(bytes: [UInt8]) { self.init(batch: ByteBuffer(bytes: bytes)) }

    /// The same batch with another beginning.
    private init(
        of batch: BatchPayload,
        word0: UInt64,
        word1: UInt64,
        changed: ByteBuffer?,
        body: ByteBuffer
    ) {
        self.word0 = word0
        self.word1 = word1
        self.changed = changed
        self.body = body
        self.hasProducer = batch.hasProducer
        self.count = Self.headBytes + (changed?.readableBytes ?? 0) + body.readableBytes
    }

    /// The same for all living batches whose bodies lie in one buffer.
    var bufferID: UInt {
        body.withUnsafeReadableBytesWithStorageManagement { UInt(bitPattern: $1.toOpaque()) }
    }

    /// The same batch in a buffer of its own.
    func copied() -> BatchPayload {
        let own = body.withUnsafeReadableBytes { ByteBuffer(bytes: $0) }
        return BatchPayload(of: self, word0: word0, word1: word1, changed: changed, body: own)
    }

    /// The same batch at another place in the log; shares the body.
    public func stamped(baseOffset: Offset, epoch: Int32) -> BatchPayload {
        let stamp = BatchStamp(baseOffset: baseOffset, epoch: epoch)
        return BatchPayload(
            of: self,
            word0: stamp.word0,
            word1: stamp.word1(length: Int32(truncatingIfNeeded: count - 12)),
            changed: changed,
            body: body
        )
    }

    /// The same batch with a greatest timestamp that the leader sets.
    ///
    /// Only the header is copied; the records are read once for the checksum.
    ///
    /// - Parameters:
    ///   - maxTimestamp: milliseconds since 1970.
    ///   - isAppendTime: whether it is the time of every record from now on.
    public func dated(_ maxTimestamp: Int64, isAppendTime: Bool) -> BatchPayload {
        var header: [UInt8] = []
        header.reserveCapacity(Self.bytesMin)
        withUnsafeParts { header += $0.prefix(Self.bytesMin - header.count) }
        var records = body
        if changed == nil { records.moveReaderIndex(forwardBy: Self.bytesMin - Self.headBytes) }
        let dated = header.withUnsafeBytes { header in
            records.withUnsafeReadableBytes {
                RecordBatchHeader.dated(
                    header,
                    maxTimestamp,
                    isAppendTime: isAppendTime,
                    records: $0
                )
            }
        }
        return BatchPayload(
            of: self,
            word0: word0,
            word1: word1,
            changed: ByteBuffer(bytes: dated[Self.headBytes...]),
            body: records
        )
    }

    /// Where in the log the batch says it stands.
    public var stamp: BatchStamp { BatchStamp(baseOffset: baseOffset, epoch: leaderEpoch) }
    /// The first record's offset.
    public var baseOffset: Offset { Offset(Int64(bitPattern: UInt64(bigEndian: word0))) }
    /// The term in which the batch was appended.
    public var leaderEpoch: Int32 {
        withUnsafeBytes(of: word1) { bytes in
            Int32(bigEndian: bytes.load(fromByteOffset: 4, as: Int32.self))
        }
    }
    /// The last record's offset less the first one's.
    public var lastOffsetDelta: Int32 { field(at: 23) }
    /// How many offsets the batch takes.
    public var offsetCount: Int32 { lastOffsetDelta &+ 1 }
    /// The largest timestamp in Unix milliseconds.
    public var maxTimestamp: Int64 { field(at: 35) }
    /// The flags and the codec, as in ``RecordBatchHeader/attributes``.
    public var attributes: Int16 { field(at: 21) }
    /// The idempotent producer, or -1.
    public var producerID: Int64 { field(at: 43) }
    /// The producer's epoch, or -1.
    public var producerEpoch: Int16 { field(at: 51) }
    /// The sequence number of the first record, or -1.
    public var baseSequence: Int32 { field(at: 53) }
    /// How many records there are.
    public var recordCount: Int32 { field(at: 57) }

    private func field<Value: FixedWidthInteger>(at place: Int) -> Value {
        // Both in one variable would count the owners of the bytes each time.
        if let changed { return Self.field(at: place, of: changed) }
        return Self.field(at: place, of: body)
    }

    private static func field<Value: FixedWidthInteger>(
        at place: Int,
        of bytes: ByteBuffer
    ) -> Value {
        bytes.getInteger(at: bytes.readerIndex + place - headBytes) ?? 0
    }

    /// The bytes before `body`, in one part or two.
    public func withUnsafeHead(_ head: (UnsafeRawBufferPointer) -> Void) {
        withUnsafeBytes(of: (word0, word1)) { head($0) }
        changed?.withUnsafeReadableBytes { head($0) }
    }

    /// All parts, in order.
    public func withUnsafeParts(_ body: (UnsafeRawBufferPointer) -> Void) {
        withUnsafeHead(body)
        self.body.withUnsafeReadableBytes { body($0) }
    }

    /// The whole batch in one buffer; copies.
    public func buffer(allocator: ByteBufferAllocator = ByteBufferAllocator()) -> ByteBuffer {
        var buffer = allocator.buffer(capacity: count)
        write(to: &buffer)
        return buffer
    }

    /// Appends the whole batch to a buffer.
    public func write(to buffer: inout ByteBuffer) {
        withUnsafeHead { buffer.writeBytes($0) }
        buffer.writeImmutableBuffer(body)
    }
}
