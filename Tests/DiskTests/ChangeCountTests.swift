import Glibc
import Synchronization
import Testing

@testable import Disk

/// The watchdog must see that a long job gets on; the check for hanging writes must not.
@Suite struct ChangeCountTests {
    /// Runs a job on a new thread, and returns the steps that were counted within it.
    private func steps(of job: @escaping @Sendable () -> Void) -> UInt64 {
        let thread = ThreadExecutor(name: "disk-test")
        let seen = SeenInJob()
        thread.run {
            let number = thread.runningJob
            job()
            seen.steps.store(thread.stepCount, ordering: .relaxed)
            seen.keepsNumber.store(thread.runningJob == number, ordering: .relaxed)
        }
        thread.stop()
        let keepsNumber = seen.keepsNumber.load(ordering: .relaxed)
        #expect(keepsNumber)
        return seen.steps.load(ordering: .relaxed)
    }

    /// A file that takes all writes and reads as zeros.
    private func openFile(syncs: Bool) throws -> any OpenFile {
        let sync: KernelCalls.Sync = { _ in
            errno = EIO
            return syncs ? 0 : -1
        }
        return try RealFiles(calls: KernelCalls(fdatasync: sync)).open("/dev/zero", .write)
    }

    @Test func `each write and sync within a job is a step of its thread`() throws {
        let file = try openFile(syncs: true)
        let count = steps {
            let bytes = UnsafeMutableRawBufferPointer.allocate(byteCount: 8, alignment: 8)
            defer { bytes.deallocate() }
            _ = try? file.read(into: bytes, at: 0)
            for _ in 0..<3 {
                try? file.write([UnsafeRawBufferPointer(bytes)], at: 0)
                try? file.sync()
            }
        }
        #expect(count == 6)
    }

    @Test func `syncs side by side count for the thread that waits for them`() throws {
        let file = try openFile(syncs: true)
        let count = steps {
            try? SideBySide.run(count: 4) { (_: Int) throws(DiskError) in try file.sync() }
        }
        #expect(count == 4)
    }

    @Test func `reads and calls that fail are no steps`() throws {
        let file = try openFile(syncs: false)
        let count = steps {
            _ = try? file.read(8, at: 0)
            try? file.sync()
        }
        #expect(count == 0)
    }
}

private final class SeenInJob: Sendable {
    let steps = Atomic<UInt64>(0)
    let keepsNumber = Atomic(false)
}
