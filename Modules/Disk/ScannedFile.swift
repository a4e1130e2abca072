import Glibc
import Synchronization

/// A file that is read through once: as the disk has it, and without filling the page cache.
///
/// Whole blocks come straight from the device, in pieces that are read ahead: what a reader gets
/// may be as old as the piece. If the file system has no direct reads, pages that were not in
/// memory before are dropped after each piece.
/// - Thread: any; one read at a time.
/// - Source: open(2), NOTES on O_DIRECT; posix_fadvise(2).
final class ScannedFile: OpenFile {
    /// How much is read at once; bytes, a multiple of a block.
    static let pieceBytes = 128 << 10

    /// The piece that was read last.
    private struct Piece: ~Copyable {
        let buffer = AlignedBuffer(bytes: ScannedFile.pieceBytes)
        /// Where it begins in the file, a multiple of a block.
        var start: UInt64 = 0
        var count = 0
        /// The descriptor for direct reads; -1 if there are none.
        var direct: Int32

        deinit { if direct >= 0 { close(direct) } }

        /// How many bytes it holds from a position on.
        func bytes(from position: UInt64) -> Int {
            guard position >= start, position < start + UInt64(count) else { return 0 }
            return count - Int(position - start)
        }
    }

    private let file: RealFile
    /// The file's own descriptor, which it closes.
    private let descriptor: Int32
    private let piece: Mutex<Piece>

    init(_ file: RealFile, descriptor: Int32) {
        self.file = file
        self.descriptor = descriptor
        // Opened through the descriptor, not by name: the name may belong to another file by now.
        let direct = open(
            "/proc/self/fd/\(descriptor)",
            O_RDONLY | DirectWriter.directFlag | O_CLOEXEC
        )
        piece = Mutex(Piece(direct: direct))
        // Without direct reads, the kernel must not read ahead: that would fill the page cache.
        posix_fadvise(descriptor, 0, 0, Int32(POSIX_FADV_RANDOM))
    }

    var path: String { file.path }

    var isDisplaced: Bool { file.isDisplaced }

    func size() throws(DiskError) -> UInt64 { try file.size() }

    func read(
        into buffer: UnsafeMutableRawBufferPointer,
        at position: UInt64
    ) throws(DiskError) -> Int {
        var done = 0
        try piece.withLock { piece throws(DiskError) in
            while done < buffer.count {
                let place = position + UInt64(done)
                if piece.bytes(from: place) == 0 { try fill(&piece, at: place) }
                let count = min(piece.bytes(from: place), buffer.count - done)
                guard count > 0, let target = buffer.baseAddress else { return }
                let source = piece.buffer.base + Int(place - piece.start)
                (target + done).copyMemory(from: source, byteCount: count)
                done += count
            }
        }
        return done
    }

    /// Reads the piece that begins with the block of a position; empty at the end of the file.
    private func fill(_ piece: inout Piece, at position: UInt64) throws(DiskError) {
        let block = UInt64(DirectWriter.blockBytes)
        piece.start = position / block * block
        piece.count = 0
        do throws(DiskError) {
            piece.count = try read(Self.pieceBytes, &piece)
        } catch {
            // The unreadable part may lie behind the first block: so this block is read alone.
            guard error.isUnreadable else { throw error }
            piece.count = try read(DirectWriter.blockBytes, &piece)
        }
    }

    private func read(_ count: Int, _ piece: inout Piece) throws(DiskError) -> Int {
        while piece.direct >= 0 {
            let result = pread(piece.direct, piece.buffer.base, count, off_t(piece.start))
            if result >= 0 { return result }
            switch errno {
            case EINTR: continue
            case EINVAL:
                // Some file systems take the flag at open and refuse the read.
                close(piece.direct)
                piece.direct = -1
            case let code: throw DiskError(.read, path, code)
            }
        }
        let wasInMemory = isInMemory(count, at: piece.start)
        let buffer = UnsafeMutableRawBufferPointer(start: piece.buffer.base, count: count)
        let done = try file.read(into: buffer, at: piece.start)
        if !wasInMemory {
            let start = off_t(piece.start)
            posix_fadvise(descriptor, start, off_t(done), Int32(POSIX_FADV_DONTNEED))
        }
        return done
    }

    /// Whether the page cache holds anything of a stretch: then somebody may need it there.
    private func isInMemory(_ count: Int, at start: UInt64) -> Bool {
        let map = mmap(nil, count, PROT_READ, MAP_SHARED, descriptor, off_t(start))
        guard let map, map != UnsafeMutableRawPointer(bitPattern: -1) else { return true }
        defer { munmap(map, count) }
        var pages = [UInt8](repeating: 0, count: count / DirectWriter.blockBytes)
        guard mincore(map, count, &pages) == 0 else { return true }
        return pages.contains { $0 & 1 == 1 }
    }

    // It was opened for reading: the kernel refuses everything else.

    func write(_ parts: [UnsafeRawBufferPointer], at position: UInt64) throws(DiskError) {
        try file.write(parts, at: position)
    }

    func allocate(from start: UInt64, to end: UInt64) throws(DiskError) {
        try file.allocate(from: start, to: end)
    }

    func sync() throws(DiskError) { try file.sync() }

    func truncate(to size: UInt64) throws(DiskError) { try file.truncate(to: size) }
}
