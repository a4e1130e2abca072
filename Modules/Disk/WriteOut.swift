import Glibc

/// Has the kernel begin to write pages to the disk, without waiting for it.
///
/// Nothing is durable by it, and no failure is told: that is left to the next `fdatasync`, which
/// finds less to do.
/// - Thread: any.
/// - Source: sync_file_range(2); of its flags only `SYNC_FILE_RANGE_WRITE` takes no failure away
///   from a later `fdatasync`.
enum WriteOut {
    private typealias Call = @Sendable @convention(c) (Int32, off_t, off_t, UInt32) -> Int32

    /// glibc's headers hide it behind a feature macro.
    private static let call: Call? = dlsym(nil, "sync_file_range").map {
        unsafeBitCast($0, to: Call.self)
    }
    private static let write: UInt32 = 2
    private static let waitBefore: UInt32 = 1

    /// Keeps later syncs from reporting an earlier failed write.
    ///
    /// The kernel reports it to this call instead, wherever in the file it has happened.
    static func dismissFailure(_ file: Int32) { _ = call?(file, 0, 1, waitBefore) }

    /// - Parameter end: nil for the end of the file.
    static func begin(_ file: Int32, from start: UInt64, to end: UInt64?) {
        let count = end.map { $0 - min(start, $0) } ?? 0
        // For the kernel, no bytes are all that follow.
        guard end == nil || count > 0 else { return }
        _ = call?(file, off_t(start), off_t(count), write)
    }
}
