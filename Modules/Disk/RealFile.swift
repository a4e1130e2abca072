import Glibc
import Synchronization

/// An open file of the kernel's file system.
final class RealFile: OpenFile {
    let path: String
    private let descriptor: Int32
    private let calls: KernelCalls
    private let direct = DirectWriter()

    init(descriptor: Int32, path: String, calls: KernelCalls) {
        self.descriptor = descriptor
        self.path = path
        self.calls = calls
    }

    deinit { close(descriptor) }

    var isDisplaced: Bool { leadsElsewhere(path, than: descriptor) }

    func size() throws(DiskError) -> UInt64 {
        var status = stat()
        guard fstat(descriptor, &status) == 0 else { throw DiskError(.size, path, errno) }
        return UInt64(status.st_size)
    }

    func read(
        into buffer: UnsafeMutableRawBufferPointer,
        at position: UInt64
    ) throws(DiskError) -> Int {
        guard let base = buffer.baseAddress else { return 0 }
        var done = 0
        while done < buffer.count {
            let count = calls.pread(
                descriptor,
                base + done,
                buffer.count - done,
                off_t(position) + off_t(done)
            )
            if count < 0 {
                if errno == EINTR { continue }
                throw DiskError(.read, path, errno)
            }
            if count == 0 { break }
            done += count
        }
        return done
    }

    /// How much the kernel certainly reads ahead for one call; it may ignore the rest of a longer
    /// one.
    ///
    /// - Source: Linux, mm/readahead.c, force_page_cache_ra; the default of `read_ahead_kb`.
    private static let readAheadStep = 128 << 10

    func readAhead(_ count: Int, at position: UInt64) {
        for start in stride(from: 0, to: count, by: Self.readAheadStep) {
            let step = min(count - start, Self.readAheadStep)
            let place = off_t(position) + off_t(start)
            posix_fadvise(descriptor, place, off_t(step), Int32(POSIX_FADV_WILLNEED))
        }
    }

    func forgetCached(_ count: Int, at position: UInt64) {
        // The kernel drops only whole pages, and large ones have up to 2 MiB.
        let margin: off_t = 2 << 20
        let start = max(0, off_t(clamping: position) - margin)
        posix_fadvise(descriptor, start, off_t(count) + 2 * margin, Int32(POSIX_FADV_DONTNEED))
    }

    func write(_ parts: [UnsafeRawBufferPointer], at position: UInt64) throws(DiskError) {
        var next = 0
        var position = position
        while next < parts.count {
            // One call takes at most IOV_MAX parts.
            let end = min(next + 1024, parts.count)
            position += try write(parts[next..<end], at: position)
            next = end
        }
    }

    private func write(
        _ parts: ArraySlice<UnsafeRawBufferPointer>,
        at position: UInt64
    ) throws(DiskError) -> UInt64 {
        let (descriptor, calls) = (descriptor, calls)
        let result = withUnsafeTemporaryAllocation(of: iovec.self, capacity: parts.count) {
            vectors -> Result<UInt64, DiskError> in
            var total = 0
            for (slot, part) in parts.enumerated() {
                vectors[slot] = iovec(
                    iov_base: UnsafeMutableRawPointer(mutating: part.baseAddress),
                    iov_len: part.count
                )
                total += part.count
            }
            var first = 0
            var done = 0
            while done < total {
                let count = calls.pwritev(
                    descriptor,
                    vectors.baseAddress.map { UnsafePointer($0 + first) },
                    Int32(vectors.count - first),
                    off_t(position) + off_t(done)
                )
                if count < 0 {
                    if errno == EINTR { continue }
                    return .failure(DiskError(.write, path, errno))
                }
                // If a file takes no bytes and reports no error, this loop would never end.
                if count == 0 { return .failure(DiskError(.write, path, EIO)) }
                done += count
                Self.skip(count, vectors, &first)
                ChangeCount.note()
            }
            return .success(UInt64(total))
        }
        return try result.get()
    }

    /// Takes the written bytes off the vectors, so that the next call goes on behind them.
    private static func skip(
        _ count: Int,
        _ vectors: UnsafeMutableBufferPointer<iovec>,
        _ first: inout Int
    ) {
        var left = count
        while first < vectors.count, left >= vectors[first].iov_len {
            left -= vectors[first].iov_len
            first += 1
        }
        if left > 0 {
            vectors[first].iov_base += left
            vectors[first].iov_len -= left
        }
    }

    func writeBulk(
        _ parts: [UnsafeRawBufferPointer],
        at position: UInt64
    ) throws(DiskError) {
        let total = parts.reduce(0) { $0 + $1.count }
        guard DirectWriter.isBulk(total), calls.isMemoryShort() else {
            return try write(parts, at: position)
        }
        try writeUncached(parts, at: position)
    }

    func writeUncached(
        _ parts: [UnsafeRawBufferPointer],
        at position: UInt64
    ) throws(DiskError) {
        let total = parts.reduce(0) { $0 + $1.count }
        guard DirectWriter.isBulk(total) || DirectWriter.isWholeBlocks(total, at: position),
            let target = direct.descriptor(of: descriptor)
        else {
            return try write(parts, at: position)
        }
        let block = UInt64(DirectWriter.blockBytes)
        let start = (position + block - 1) / block * block
        let end = (position + UInt64(total)) / block * block
        var cursor = PartCursor(parts)
        try write(cursor.take(Int(start - position)), at: position)
        var rest = cursor
        let count = Int(end - start)
        let (done, code) = DirectWriter.write(
            &cursor,
            count: count,
            to: target,
            at: start,
            by: calls.pwrite
        )
        // Some file systems take the flag at open and refuse the write.
        if code == EINVAL {
            direct.giveUp()
        } else if code != 0 {
            throw DiskError(.write, path, code)
        }
        let left = total - Int(start - position) - done
        guard left > 0 else { return }
        rest.skip(done)
        try write(rest.take(left), at: start + UInt64(done))
    }

    func writeOut(from start: UInt64, to end: UInt64?) {
        WriteOut.begin(descriptor, from: start, to: end)
    }

    func allocate(from start: UInt64, to end: UInt64) throws(DiskError) {
        guard start < end else { return }
        var code: Int32
        repeat {
            code = calls.fallocate(descriptor, off_t(start), off_t(end - start))
        } while code == EINTR
        guard code == 0 else { throw DiskError(.allocate, path, code) }
        ChangeCount.note()
    }

    func sync() throws(DiskError) {
        let result = KernelCalls.change { calls.fdatasync(descriptor) }
        guard result == 0 else { throw DiskError(.sync, path, errno) }
    }

    func truncate(to size: UInt64) throws(DiskError) {
        let result = KernelCalls.change { calls.ftruncate(descriptor, off_t(size)) }
        guard result == 0 else { throw DiskError(.truncate, path, errno) }
    }
}

/// Whether a path certainly does not lead to what a descriptor has open.
private func leadsElsewhere(_ path: String, than descriptor: Int32) -> Bool {
    var held = stat()
    var named = stat()
    guard fstat(descriptor, &held) == 0 else { return false }
    guard stat(path, &named) == 0 else { return errno == ENOENT || errno == ENOTDIR }
    return held.st_dev != named.st_dev || held.st_ino != named.st_ino
}

/// A directory's lock; the kernel drops it when the process ends.
final class RealLock: DirectoryLock {
    private let descriptor: Mutex<Int32>
    private let path: String

    init(descriptor: Int32, path: String) {
        self.descriptor = Mutex(descriptor)
        self.path = path
    }

    deinit { release() }

    var isDisplaced: Bool { descriptor.withLock { leadsElsewhere(path, than: $0) } }

    func release() {
        descriptor.withLock { held in
            if held >= 0 { close(held) }
            held = -1
        }
    }
}
