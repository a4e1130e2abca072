import Glibc
import Synchronization

@testable import Disk

/// A kernel that interrupts every second call before it has done anything, and reads and writes
/// only about half of what the others ask for.
final class UnwillingKernel: Sendable {
    private let count = Atomic(0)

    /// How many calls there were.
    var callCount: Int { count.load(ordering: .relaxed) }

    private func interrupts() -> Bool {
        guard count.add(1, ordering: .relaxed).newValue % 2 == 1 else { return false }
        errno = EINTR
        return true
    }

    /// Half of some bytes, but whole blocks as long as there are any: direct writes need these.
    private static func half(of count: Int) -> Int {
        let block = DirectWriter.blockBytes
        return count < block ? (count + 1) / 2 : max(block, count / 2 / block * block)
    }

    var calls: KernelCalls {
        KernelCalls(
            open: { self.interrupts() ? -1 : Glibc.open($0, $1, $2) },
            pread: { self.interrupts() ? -1 : Glibc.pread($0, $1, Self.half(of: $2), $3) },
            pwrite: { self.interrupts() ? -1 : Glibc.pwrite($0, $1, Self.half(of: $2), $3) },
            pwritev: { descriptor, parts, count, position in
                if self.interrupts() { return -1 }
                let some = UnsafeBufferPointer(start: parts, count: Int(count))
                guard let part = some.first(where: { $0.iov_len > 0 }) else { return 0 }
                return Glibc.pwrite(
                    descriptor,
                    part.iov_base,
                    Self.half(of: part.iov_len),
                    position
                )
            },
            fallocate: { self.interrupts() ? EINTR : Glibc.posix_fallocate($0, $1, $2) },
            ftruncate: { self.interrupts() ? -1 : Glibc.ftruncate($0, $1) },
            fdatasync: { self.interrupts() ? -1 : Glibc.fdatasync($0) },
            fsync: { self.interrupts() ? -1 : Glibc.fsync($0) },
            isMemoryShort: { self.callCount % 3 > 0 },
            syncfs: { self.interrupts() ? -1 : Glibc.fsync($0) },
            rename: { self.interrupts() ? -1 : Glibc.rename($0, $1) },
            unlink: { self.interrupts() ? -1 : Glibc.unlink($0) }
        )
    }
}
