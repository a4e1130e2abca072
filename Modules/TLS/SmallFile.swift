import Glibc

/// Reads certificates, keys and lists, which are small.
public enum SmallFile {
    /// The longest file: 200,000 serial numbers have room in it.
    static let bytesMax = 8 << 20

    /// Reads a text file as a whole, without byte order marks; never waits for a pipe.
    public static func read(_ path: String) throws(TLSError) -> [UInt8] {
        func failure(_ code: Int32) -> TLSError {
            .unreadable(path: path, reason: String(cString: strerror(code)))
        }
        // Opening a pipe would otherwise wait for its writer.
        let file = open(path, O_RDONLY | O_CLOEXEC | O_NOCTTY | O_NONBLOCK)
        guard file >= 0 else { throw failure(errno) }
        defer { close(file) }
        var bytes: [UInt8] = []
        var part = [UInt8](repeating: 0, count: 16 << 10)
        while true {
            let count = part.withUnsafeMutableBytes { Glibc.read(file, $0.baseAddress, $0.count) }
            if count < 0 && errno == EINTR { continue }
            guard count >= 0 else { throw failure(errno) }
            if count == 0 { return ByteOrderMark.removed(from: bytes) }
            guard bytes.count + count <= bytesMax else { throw failure(EFBIG) }
            bytes += part[..<count]
        }
    }
}
