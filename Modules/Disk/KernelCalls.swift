import Glibc

/// The kernel's calls that a signal may interrupt, or that may do only a part of their work.
///
/// Tests take others, which do so all the time.
/// - Thread: any.
final class KernelCalls: Sendable {
    typealias Open = @Sendable (UnsafePointer<CChar>, Int32, mode_t) -> Int32
    typealias Read = @Sendable (Int32, UnsafeMutableRawPointer, Int, off_t) -> Int
    typealias Write = @Sendable (Int32, UnsafeRawPointer, Int, off_t) -> Int
    typealias WriteParts = @Sendable (Int32, UnsafePointer<iovec>?, Int32, off_t) -> Int
    typealias Allocate = @Sendable (Int32, off_t, off_t) -> Int32
    typealias Truncate = @Sendable (Int32, off_t) -> Int32
    typealias Sync = @Sendable (Int32) -> Int32
    typealias Rename = @Sendable (String, String) -> Int32
    typealias Unlink = @Sendable (String) -> Int32

    /// What the kernel does.
    static let real = KernelCalls()

    let open: Open
    let pread: Read
    let pwrite: Write
    let pwritev: WriteParts
    /// Returns an `errno` value, or 0.
    let fallocate: Allocate
    let ftruncate: Truncate
    let fdatasync: Sync
    let fsync: Sync
    /// Whether processes wait for memory.
    let isMemoryShort: @Sendable () -> Bool
    let syncfs: Sync
    let rename: Rename
    let unlink: Unlink

    init(
        open: @escaping Open = { Glibc.open($0, $1, $2) },
        pread: @escaping Read = { Glibc.pread($0, $1, $2, $3) },
        pwrite: @escaping Write = { Glibc.pwrite($0, $1, $2, $3) },
        pwritev: @escaping WriteParts = { Glibc.pwritev($0, $1, $2, $3) },
        fallocate: @escaping Allocate = { Glibc.posix_fallocate($0, $1, $2) },
        ftruncate: @escaping Truncate = { Glibc.ftruncate($0, $1) },
        fdatasync: @escaping Sync = { Glibc.fdatasync($0) },
        fsync: @escaping Sync = { Glibc.fsync($0) },
        isMemoryShort: @escaping @Sendable () -> Bool = { MemoryPressure.shared.isHigh },
        syncfs: @escaping Sync = { WholeSync.run($0) },
        rename: @escaping Rename = { Glibc.rename($0, $1) },
        unlink: @escaping Unlink = { Glibc.unlink($0) }
    ) {
        self.open = open
        self.pread = pread
        self.pwrite = pwrite
        self.pwritev = pwritev
        self.fallocate = fallocate
        self.ftruncate = ftruncate
        self.fdatasync = fdatasync
        self.fsync = fsync
        self.isMemoryShort = isMemoryShort
        self.syncfs = syncfs
        self.rename = rename
        self.unlink = unlink
    }

    /// Makes a call again for as long as a signal interrupts it.
    ///
    /// Such a call has not failed. That is so for a sync, too: the kernel has reported nothing
    /// about the bytes yet, and the next one waits for all of them.
    ///
    /// - Parameter call: returns a negative number and sets `errno` when it fails.
    static func finish(_ call: () -> Int32) -> Int32 {
        while true {
            let result = call()
            if result >= 0 || errno != EINTR { return result }
        }
    }

    /// Like ``finish(_:)``, for a call that changes the disk: success counts as progress.
    static func change(_ call: () -> Int32) -> Int32 {
        let result = finish(call)
        if result >= 0 { ChangeCount.note() }
        return result
    }
}
