import Glibc
import Synchronization
import Testing

@testable import Disk

/// Which bytes go past the page cache.
@Suite struct UncachedWriteTests {
    /// Counts what is written past the page cache: only that is written by `pwrite`.
    private final class Kernel: Sendable {
        let directBytes = Atomic(0)

        func calls(refusing: Bool) -> KernelCalls {
            KernelCalls(
                pwrite: { descriptor, bytes, count, position in
                    self.directBytes.add(count, ordering: .relaxed)
                    guard refusing else { return Glibc.pwrite(descriptor, bytes, count, position) }
                    errno = EINVAL
                    return -1
                },
                isMemoryShort: { false }
            )
        }
    }

    /// Writes twice, checks what the file holds, and says how many bytes were tried directly.
    private func directBytes(
        of count: Int,
        at position: UInt64,
        refusing: Bool = false
    ) throws -> Int {
        // Not under /tmp, which is often in memory and then may have no direct writes.
        var template = Array("/var/tmp/martlet-disk-XXXXXX".utf8CString)
        let descriptor = mkstemp(&template)
        try #require(descriptor >= 0)
        unlink(template)
        let kernel = Kernel()
        let calls = kernel.calls(refusing: refusing)
        let file = RealFile(descriptor: descriptor, path: "test", calls: calls)
        for round in 1...2 {
            let bytes = (0..<count).map { UInt8(truncatingIfNeeded: $0 / 7 + round) }
            try bytes.withUnsafeBytes { try file.writeUncached([$0], at: position) }
            #expect(try file.read(count + 1, at: position) == bytes)
        }
        return kernel.directBytes.load(ordering: .relaxed)
    }

    @Test func `whole blocks go past it, however few they are`() throws {
        #expect(try directBytes(of: 4096, at: 8192) == 2 * 4096)
    }

    @Test func `a small write that ends within a block goes through it`() throws {
        #expect(try directBytes(of: 20_000, at: 8192) == 0)
        #expect(try directBytes(of: 4096, at: 100) == 0)
    }

    @Test func `bulk goes past it, but for its ends`() throws {
        #expect(try directBytes(of: 64 * 4096, at: 100) == 2 * 63 * 4096)
    }

    @Test func `a file system that refuses is asked once, and nothing is lost`() throws {
        #expect(try directBytes(of: 4096, at: 0, refusing: true) == 4096)
    }
}
