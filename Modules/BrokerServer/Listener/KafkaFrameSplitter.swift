import KafkaProtocol
public import NIOCore

/// Why a client's bytes are no Kafka frame; the connection that carried them is closed.
public enum KafkaFrameError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The size is below zero.
    case sizeNegative(Int32)
    /// The size is above the limit.
    case sizeOverLimit(Int, limit: Int)
    /// The size is above what the frame's API may need.
    case requestOverLimit(key: Int16, Int, limit: Int)
    /// The frame is too short to hold a request header.
    case tooShort(Int)

    /// The first two bytes of a TLS handshake, whatever its version.
    private static let tlsHandshakeStart = 0x1603
    /// The first four bytes of the usual HTTP requests, read as sizes.
    private static let httpStarts = ["GET ", "HEAD", "POST", "PUT "].map {
        $0.utf8.reduce(0) { size, byte in size << 8 | Int(byte) }
    }

    /// A sentence for the log.
    public var description: String {
        switch self {
        case .sizeNegative(let size): "negative frame size \(size)"
        // The first four bytes of another protocol are read as a size that is far too large.
        case .sizeOverLimit(let size, _) where size >> 16 == Self.tlsHandshakeStart:
            "a TLS handshake instead of a Kafka request: see the client's security.protocol"
        case .sizeOverLimit(let size, _) where Self.httpStarts.contains(size):
            "an HTTP request instead of a Kafka request: /metrics and /health are at listeners.http"
        case .sizeOverLimit(let size, let limit):
            "frame size \(size) exceeds the limit of \(limit) bytes"
        case .requestOverLimit(let key, let size, let limit):
            """
            request of API \(ApiKey(rawValue: key).map { "\($0)" } ?? "\(key)") with \(size) \
            bytes exceeds its limit of \(limit)
            """
        case .tooShort(let size): "frame of \(size) bytes holds no request header"
        }
    }
}

/// Cuts a client's byte stream into Kafka frames, whatever the pieces in which it arrives.
///
/// - Shape: int32 size, big endian, then `size` bytes.
/// - Invariant: a frame that lies whole in one read is a slice of it, or of a copy if the read is
///   small. One that spans reads is copied into a buffer that grows only as its bytes arrive. So a
///   hostile size costs nothing until its bytes come.
public struct KafkaFrameSplitter: Sendable {
    /// Kafka's own default limit, `socket.request.max.bytes`: 100 MiB.
    public static let frameBytesMax = 100 << 20
    /// The smallest request: API key, version, correlation id; a client id may be missing.
    static let frameBytesMin = 8
    /// Up to this size a request may be of any API; 64 KiB.
    static let smallBytesMax = 64 << 10

    private let limit: Int
    /// What was read and not yet cut: empty, or the rest of the latest read.
    private var rest = ByteBuffer()
    /// The frame that spans reads; its readable bytes are what has arrived of it.
    private var partial = ByteBuffer()
    /// The whole size of `partial`; 0 while no frame spans reads.
    private(set) var partialSize = 0

    /// Makes a splitter that refuses frames above `limit` bytes.
    public init(limit: Int = KafkaFrameSplitter.frameBytesMax) {
        self.limit = limit
    }

    /// Takes bytes as they arrived; nothing is cut before `next()`.
    public mutating func append(_ bytes: ByteBuffer) {
        if rest.readableBytes == 0 {
            rest = bytes
            // What belongs to a frame that spans reads is copied once, from here.
            if partialSize > 0 { growPartial() }
            // A small read would keep the whole receive buffer alive as long as the log's tail.
            if rest.readableBytes < rest.storageCapacity / 4 {
                rest =
                    rest.readableBytes > 0
                    ? ByteBuffer(bytes: rest.readableBytesView) : ByteBuffer()
            }
        } else {
            // The connection is paused or about to close, or a head is split over two reads.
            rest.discardReadBytes()
            rest.writeImmutableBuffer(bytes)
        }
    }

    /// The next whole frame without its size, or nil until more bytes arrive.
    ///
    /// `requestBytesMax` gives the largest request of an API by its key, where that is less than
    /// the limit of all frames; it is asked when the first bytes of a frame above 64 KiB are there.
    /// A frame without a header, such as a bare message of a login, may be empty.
    public mutating func next(
        hasHeader: Bool = true,
        requestBytesMax: ((Int16) -> Int)? = nil
    ) throws(KafkaFrameError) -> ByteBuffer? {
        if partialSize > 0 { return fillPartial() }
        guard let size = rest.getInteger(at: rest.readerIndex, as: Int32.self) else { return nil }
        guard size >= 0 else { throw .sizeNegative(size) }
        guard Int(size) <= limit else { throw .sizeOverLimit(Int(size), limit: limit) }
        guard Int(size) >= Self.frameBytesMin || !hasHeader else { throw .tooShort(Int(size)) }
        if let requestBytesMax, Int(size) > Self.smallBytesMax {
            guard let key = rest.getInteger(at: rest.readerIndex + 4, as: Int16.self) else {
                return nil
            }
            let most = requestBytesMax(key)
            guard Int(size) <= most else {
                throw .requestOverLimit(key: key, Int(size), limit: most)
            }
        }
        rest.moveReaderIndex(forwardBy: 4)
        if let frame = rest.readSlice(length: Int(size)) { return frame }
        partialSize = Int(size)
        partial = ByteBuffer()
        return fillPartial()
    }

    private mutating func fillPartial() -> ByteBuffer? {
        growPartial()
        guard partial.readableBytes == partialSize else { return nil }
        partialSize = 0
        defer { partial = ByteBuffer() }
        return partial
    }

    /// Moves what has arrived of the frame that spans reads to the rest of it.
    private mutating func growPartial() {
        let missing = partialSize - partial.readableBytes
        let count = min(missing, rest.readableBytes)
        if let piece = rest.readSlice(length: count), count > 0 {
            reserve(count)
            partial.writeImmutableBuffer(piece)
        }
    }

    private mutating func reserve(_ count: Int) {
        let needed = partial.readableBytes + count
        guard needed > partial.capacity else { return }
        partial.reserveCapacity(min(partialSize, max(needed, 2 * partial.capacity, 4 << 10)))
    }

    /// Lets go of memory that holds nothing, or little, of what is still to be cut.
    ///
    /// Else the last read's buffer would live as long as the connection is idle.
    mutating func releaseSpareMemory() {
        if rest.readableBytes == 0 {
            rest = ByteBuffer()
        } else if rest.readableBytes < rest.storageCapacity / 4 {
            rest = ByteBuffer(bytes: rest.readableBytesView)
        }
    }

    /// The bytes that arrived and belong to no frame that was handed out.
    public var pendingBytes: Int { rest.readableBytes + partial.readableBytes }

    /// The API key of the frame that spans reads; nil if there is none, or its key has not arrived.
    var partialKey: Int16? { partial.getInteger(at: partial.readerIndex) }

    /// The bytes that the frame that spans reads still lacks; 0 if there is none.
    var missingBytes: Int { partialSize - partial.readableBytes }

    /// The memory that is held for the frame that spans reads.
    var capacity: Int { partial.capacity }

    /// The memory that is held for all that was not handed out.
    var heldBytes: Int { rest.readableBytes + min(partial.capacity, partialSize) }
}
