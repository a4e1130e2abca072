import Glibc
import Synchronization

/// Writes past the page cache, where file system and device allow it.
///
/// A write through the page cache needs memory, which the kernel must find first, and a copy, which
/// is written out later and delays the next sync. So whole blocks go straight to the device; the
/// rest at both ends goes through the page cache as usual. The kernel keeps both consistent: it
/// writes cached pages out before a direct write and drops them after it.
/// - Thread: any.
/// - Source: open(2), NOTES on O_DIRECT.
final class DirectWriter: Sendable {
    /// Positions and lengths are multiples of this, as is the buffer's address.
    static let blockBytes = 4096
    /// Smaller writes go through the page cache: a call to the device for each would cost more.
    static let bulkBytesMin = 128 << 10

    /// `O_DIRECT`, which glibc's headers hide behind a feature macro; it differs by architecture.
    #if arch(arm64)
        static let directFlag: Int32 = 0o200000
    #else
        static let directFlag: Int32 = 0o40000
    #endif

    private enum State {
        case untried
        case open(Int32)
        case unavailable
    }

    /// Aligned memory that no thread uses at the moment; all files share it.
    ///
    /// There are as many as threads have written at the same time, so none waits for another.
    private static let spareBuffers = Mutex<[Buffer]>([])

    /// One huge page, if the kernel has any: then it pins one page for a write and gives the device
    /// one piece of memory, instead of one for each 4 KiB.
    private final class Buffer: Sendable {
        private static let bytes = 2 << 20
        let memory = AlignedBuffer(bytes: bytes, alignment: bytes)

        init() { madvise(memory.base, memory.bytes, MADV_HUGEPAGE) }
    }

    private let state = Mutex(State.untried)

    deinit {
        state.withLock { state in
            if case .open(let descriptor) = state { close(descriptor) }
        }
    }

    /// Whether a write of so many bytes is worth a call to the device.
    static func isBulk(_ bytes: Int) -> Bool { bytes >= bulkBytesMin }

    /// Whether a write leaves nothing for the page cache at its ends.
    static func isWholeBlocks(_ bytes: Int, at position: UInt64) -> Bool {
        bytes > 0 && bytes.isMultiple(of: blockBytes) && position.isMultiple(of: UInt64(blockBytes))
    }

    /// A descriptor of the same file that goes past the page cache; nil if there cannot be one.
    func descriptor(of file: Int32) -> Int32? {
        state.withLock { state in
            switch state {
            case .open(let descriptor): return descriptor
            case .unavailable: return nil
            case .untried:
                // Opened through the descriptor, not by name: the name may belong to another file
                // by now.
                let made = Glibc.open(
                    "/proc/self/fd/\(file)",
                    O_WRONLY | Self.directFlag | O_CLOEXEC
                )
                state = made >= 0 ? .open(made) : .unavailable
                return made >= 0 ? made : nil
            }
        }
    }

    /// Stops trying for good: the file system refuses direct writes.
    func giveUp() {
        state.withLock { state in
            if case .open(let descriptor) = state { close(descriptor) }
            state = .unavailable
        }
    }

    /// Writes whole blocks; returns how many bytes were written before an error, and the error.
    ///
    /// - Parameters:
    ///   - count: a multiple of `blockBytes`, as is `position`.
    ///   - pwrite: the kernel's call.
    static func write(
        _ source: inout PartCursor,
        count: Int,
        to descriptor: Int32,
        at position: UInt64,
        by pwrite: KernelCalls.Write
    ) -> (done: Int, error: Int32) {
        let buffer = spareBuffers.withLock { $0.popLast() } ?? Buffer()
        defer { spareBuffers.withLock { $0.append(buffer) } }
        var done = 0
        while done < count {
            let piece = min(count - done, buffer.memory.bytes)
            source.copy(piece, to: buffer.memory.base)
            var written = 0
            while written < piece {
                let result = pwrite(
                    descriptor,
                    buffer.memory.base + written,
                    piece - written,
                    off_t(position) + off_t(done + written)
                )
                if result < 0, errno == EINTR { continue }
                if result < 0 { return (done, errno) }
                // A short write that ends within a block cannot go on from there.
                if result == 0 || result % blockBytes != 0 { return (done, EINVAL) }
                written += result
                ChangeCount.note()
            }
            done += piece
        }
        return (done, 0)
    }
}

/// Memory whose address is a multiple of a block.
struct AlignedBuffer: ~Copyable, @unchecked Sendable {
    let base: UnsafeMutableRawPointer
    let bytes: Int

    init(bytes: Int, alignment: Int = DirectWriter.blockBytes) {
        self.bytes = bytes
        base = .allocate(byteCount: bytes, alignment: alignment)
    }

    deinit { base.deallocate() }
}

/// A place in a list of parts.
struct PartCursor {
    private let parts: [UnsafeRawBufferPointer]
    private var part = 0
    private var offset = 0

    init(_ parts: [UnsafeRawBufferPointer]) { self.parts = parts }

    /// Copies the next `count` bytes, which must be there, and moves on.
    mutating func copy(_ count: Int, to target: UnsafeMutableRawPointer) {
        var done = 0
        pass(count) { piece in
            guard let base = piece.baseAddress else { return }
            (target + done).copyMemory(from: base, byteCount: piece.count)
            done += piece.count
        }
    }

    /// The next `count` bytes, which must be there, as parts.
    mutating func take(_ count: Int) -> [UnsafeRawBufferPointer] {
        var taken: [UnsafeRawBufferPointer] = []
        pass(count) { taken.append($0) }
        return taken
    }

    /// Moves on by `count` bytes, which must be there.
    mutating func skip(_ count: Int) { pass(count) { _ in } }

    private mutating func pass(_ count: Int, _ body: (UnsafeRawBufferPointer) -> Void) {
        var left = count
        while left > 0 {
            let rest = parts[part].count - offset
            let size = min(rest, left)
            if size > 0 {
                body(UnsafeRawBufferPointer(rebasing: parts[part][offset..<offset + size]))
            }
            left -= size
            offset += size
            if offset == parts[part].count {
                part += 1
                offset = 0
            }
        }
    }
}
