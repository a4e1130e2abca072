/// Bytes that a streaming library writes piece by piece, never more than a limit.
///
/// - Invariant: `count <= limit`. One byte more is room enough to see that a stream is too large,
///   so that it is refused and not cut off.
/// - Invariant: room is made only when all of it is used. The libraries return after each frame,
///   and a short stream may have a hundred thousand empty ones.
struct BoundedOutput {
    /// What was written, and the room behind it.
    private var bytes: [UInt8] = []
    private var count = 0
    private let limit: Int
    private var piece: Int

    /// The first piece has room for `expected` bytes, later ones for twice as much each.
    init(limit: Int, expected: Int) {
        self.limit = limit
        self.piece = min(max(expected, 256), 1 << 20)
    }

    /// Lets `write` fill the room that there is and takes what it says it wrote.
    mutating func grow(
        _ write: (UnsafeMutableRawBufferPointer) -> Int
    ) throws(CompressionError) {
        let old = count
        if old == bytes.count {
            bytes.append(contentsOf: repeatElement(0, count: min(piece, limit - old) + 1))
            piece = min(piece * 2, 4 << 20)
        }
        let room = bytes.count - old
        let written = bytes.withUnsafeMutableBytes {
            write(UnsafeMutableRawBufferPointer(rebasing: $0[old...]))
        }
        precondition(written >= 0 && written <= room, "\(written) bytes in a piece of \(room)")
        count += written
        guard count <= limit else { throw .tooLarge(limit: limit) }
    }

    /// All that was written.
    mutating func finish() -> [UInt8] {
        bytes.removeLast(bytes.count - count)
        return bytes
    }
}
