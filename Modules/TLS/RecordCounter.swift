import NIOCore

/// Counts the TLS records in a stream of bytes, without decrypting them.
///
/// - Source: RFC 8446, 5.1: a record begins with five bytes, of which the last two are its length.
struct RecordCounter {
    private static let headerBytes = 5

    private var headerBytesSeen = 0
    /// The last two bytes of the header so far.
    private var length: UInt16 = 0
    private var bodyBytesLeft = 0

    /// How many headers end in the next bytes of the stream.
    mutating func count(in buffer: ByteBuffer) -> Int {
        buffer.withUnsafeReadableBytes { bytes in
            var records = 0
            var place = bodyBytesLeft
            while place < bytes.count {
                length = length << 8 | UInt16(bytes[place])
                place += 1
                headerBytesSeen += 1
                guard headerBytesSeen == Self.headerBytes else { continue }
                headerBytesSeen = 0
                place += Int(length)
                records += 1
            }
            bodyBytesLeft = place - bytes.count
            return records
        }
    }
}
