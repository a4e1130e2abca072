/// A codec of Kafka's record batches; the raw value stands in the batch's attributes.
public enum CompressionCodec: Int, CaseIterable, Sendable {
    /// The records as they are.
    case none = 0
    /// RFC 1952, by zlib.
    case gzip = 1
    /// Snappy, bare or in the framing of Java's library.
    case snappy = 2
    /// The LZ4 frame format.
    case lz4 = 3
    /// Zstandard.
    case zstd = 4

    /// Kafka's name of the codec, as in `compression.type`.
    public var name: String { "\(self)" }

    /// Finds a codec by its name; nil for an unknown one.
    public init?(name: some StringProtocol) {
        guard let codec = Self.allCases.first(where: { $0.name == name }) else { return nil }
        self = codec
    }
}

/// Why bytes could not be compressed or decompressed.
public enum CompressionError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The bytes are not a whole, sound stream of the codec.
    case damaged(CompressionCodec)
    /// Something follows the first member of a gzip stream that may have only one.
    case bytesLeft
    /// The stream holds more than the caller takes.
    case tooLarge(limit: Int)
    /// The library failed, mostly for lack of memory.
    case failed(CompressionCodec)

    /// One sentence for a person.
    public var description: String {
        switch self {
        case .damaged(let codec): "damaged \(codec.name) stream"
        case .bytesLeft: "a gzip stream must be exactly one member"
        case .tooLarge(let limit): "more than \(limit) bytes when decompressed"
        case .failed(let codec): "the \(codec.name) library failed"
        }
    }
}

extension CompressionCodec {
    /// Compresses the records of a batch.
    ///
    /// - Parameter level: how hard the codec tries, as Kafka's `compression.*.level` numbers it: -1
    ///   or 1 to 9 for gzip, 1 to 17 for lz4, -131072 to 22 for zstd; nil is the codec's default.
    ///   Levels beyond these count as the nearest one.
    /// - Throws: ``CompressionError/failed(_:)`` when the library has no memory.
    public func compress(
        _ bytes: [UInt8],
        level: Int? = nil
    ) throws(CompressionError) -> [UInt8] {
        switch self {
        case .none: bytes
        case .gzip: try GzipStream.compress(bytes, level: level)
        case .snappy: try SnappyBlocks.compress(bytes)
        case .lz4: try LZ4Frame.compress(bytes, level: level)
        case .zstd: try ZstdFrame.compress(bytes, level: level)
        }
    }

    /// How many bytes are compressed in about half a second, even if they were chosen to be slow.
    ///
    /// Measured with random texts of two letters: the highest levels of gzip and lz4 need 5 and 8
    /// seconds for one MiB of them.
    public func quickBytesMax(level: Int?) -> Int {
        switch (self, level ?? 0) {
        case (.none, _), (.snappy, _), (.lz4, ...2), (.lz4, 9), (.zstd, ...3): 64 << 20
        case (.gzip, ...6), (.zstd, ...9): 4 << 20
        case (.gzip, 7), (.lz4, ...8), (.zstd, ...12): 1 << 20
        case (.zstd, _): 256 << 10
        case (.gzip, _), (.lz4, _): 64 << 10
        }
    }

    /// Compresses at a level, or at the default one if that level may take more than 8 seconds.
    public func compress(
        _ bytes: [UInt8],
        preferringLevel level: Int?
    ) throws(CompressionError) -> [UInt8] {
        let quick = quickBytesMax(level: level)
        return try compress(bytes, level: bytes.count <= 16 * quick ? level : nil)
    }

    /// Decompresses the records of a batch into at most `limit` bytes.
    ///
    /// - Throws: ``CompressionError/tooLarge(limit:)`` as soon as it is known that there are more
    ///   bytes than that, ``CompressionError/damaged(_:)`` for anything but a whole stream.
    public func decompress(
        _ bytes: UnsafeRawBufferPointer,
        limit: Int
    ) throws(CompressionError) -> [UInt8] {
        precondition(limit >= 0, "a limit of \(limit) bytes")
        switch self {
        case .none:
            guard bytes.count <= limit else { throw .tooLarge(limit: limit) }
            return [UInt8](bytes)
        case .gzip: return try GzipStream.decompress(bytes, limit: limit)
        case .snappy: return try SnappyBlocks.decompress(bytes, limit: limit)
        case .lz4: return try LZ4Frame.decompress(bytes, limit: limit)
        case .zstd: return try ZstdFrame.decompress(bytes, limit: limit)
        }
    }

    /// Decompresses an array; see ``decompress(_:limit:)-(UnsafeRawBufferPointer,_)``.
    public func decompress(_ bytes: [UInt8], limit: Int) throws(CompressionError) -> [UInt8] {
        let result = bytes.withUnsafeBytes { input in
            Result { () throws(CompressionError) in try decompress(input, limit: limit) }
        }
        return try result.get()
    }

    /// Why some client cannot read a stream that this module may read; nil if its framing shows no
    /// reason.
    ///
    /// Brokers take no such stream from a producer. Logs and backups of earlier releases may have
    /// some.
    public func flaw(inFramingOf bytes: UnsafeRawBufferPointer) -> String? {
        switch self {
        case .gzip where GzipStream.isZlib(bytes): "a zlib stream is marked as gzip"
        case .lz4 where LZ4Frame.hasLinkedBlocks(bytes): "lz4 blocks must not depend on each other"
        case .lz4 where LZ4Frame.hasOtherFrames(bytes): "an lz4 stream must be exactly one frame"
        case .lz4 where LZ4Frame.namesDictionary(bytes): "an lz4 frame must name no dictionary"
        case .zstd: ZstdFrame.flaw(inFramesOf: bytes)
        case .snappy where SnappyBlocks.hasBadVersion(bytes): "snappy's version must be at least 1"
        case .snappy where SnappyBlocks.hasOverlongLiteral(bytes): "a snappy literal claims 4 GiB"
        default: nil
        }
    }

    /// Decompresses what a producer sends: gzip must be one member, as librdkafka reads no more.
    public func decompressStrictly(
        _ bytes: UnsafeRawBufferPointer,
        limit: Int
    ) throws(CompressionError) -> [UInt8] {
        guard self == .gzip else { return try decompress(bytes, limit: limit) }
        return try GzipStream.decompress(bytes, limit: limit, isOneMember: true)
    }

    /// Whether a stored stream has to be compressed anew before a broker takes it.
    ///
    /// Only gzip in which a second member seems to begin is decompressed for that, up to `limit`.
    public func needsRepacking(_ bytes: UnsafeRawBufferPointer, limit: Int) -> Bool {
        guard flaw(inFramingOf: bytes) == nil else { return true }
        guard self == .gzip, GzipStream.mayHaveSecondMember(bytes) else { return false }
        do { _ = try decompressStrictly(bytes, limit: limit) } catch { return error == .bytesLeft }
        return false
    }
}
