import Glibc
import Synchronization

/// Makes several blocking calls at the same time, on threads that end with them.
///
/// Syncs that wait together share the file system's commits and the flushes of the disk's cache.
public enum SideBySide {
    /// Calls `body` once for each number below `count`, and returns when all calls have ended.
    ///
    /// The caller makes the first call itself, and those for which the system gives no thread.
    /// - Throws: the failure of the first call that has failed.
    public static func run(
        count: Int,
        _ body: @escaping @Sendable (Int) throws(DiskError) -> Void
    ) throws(DiskError) {
        let calls = (0..<count).map { SideCall(number: $0, body: body) }
        var own = Array(calls.prefix(1))
        var threads: [pthread_t] = []
        for call in calls.dropFirst() {
            var thread = pthread_t()
            let held = Unmanaged.passRetained(call)
            if pthread_create(&thread, nil, sideCallMain, held.toOpaque()) == 0 {
                threads.append(thread)
            } else {
                held.release()
                own.append(call)
            }
        }
        for call in own { call.run() }
        for thread in threads { pthread_join(thread, nil) }
        for call in calls {
            if let failure = call.failure { throw failure }
        }
    }
}

/// One of the calls, and what has come of it.
private final class SideCall: Sendable {
    private let number: Int
    private let body: @Sendable (Int) throws(DiskError) -> Void
    /// That of the caller, whose job gets on with each of the calls.
    private let changes: ChangeCount? = ChangeCount.current
    private let failed = Mutex<DiskError?>(nil)

    init(number: Int, body: @escaping @Sendable (Int) throws(DiskError) -> Void) {
        self.number = number
        self.body = body
    }

    var failure: DiskError? { failed.withLock { $0 } }

    func run() {
        do throws(DiskError) { try body(number) } catch { failed.withLock { $0 = error } }
    }

    func runOnNewThread() {
        guard let changes else { return run() }
        changes.counting { self.run() }
    }
}

private func sideCallMain(_ argument: UnsafeMutableRawPointer?) -> UnsafeMutableRawPointer? {
    guard let argument else { return nil }
    Unmanaged<SideCall>.fromOpaque(argument).takeRetainedValue().runOnNewThread()
    return nil
}
