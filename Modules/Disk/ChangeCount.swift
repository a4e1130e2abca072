import Glibc
import Synchronization

/// Counts the changes that a thread has made on the disk, so that a slow job is seen to get on.
///
/// Changes are writes, syncs, and calls that size, make, rename or remove something. Reads and
/// calls that fail do not count: a loop that never ends mostly consists of those.
/// - Thread: any.
final class ChangeCount: Sendable {
    /// Where each thread has its count; nil if the system has no such place left.
    private static let key: pthread_key_t? = {
        var made = pthread_key_t()
        return pthread_key_create(&made, nil) == 0 ? made : nil
    }()

    private let changes = Atomic<UInt64>(0)

    /// The count of the calling thread, if it has one.
    static var current: ChangeCount? {
        guard let key, let address = pthread_getspecific(key) else { return nil }
        return Unmanaged<ChangeCount>.fromOpaque(address).takeUnretainedValue()
    }

    /// Counts one change of the calling thread.
    static func note() {
        guard let count = current else { return }
        count.changes.wrappingAdd(1, ordering: .relaxed)
    }

    /// How many changes were made.
    var value: UInt64 { changes.load(ordering: .relaxed) }

    /// Counts what the calling thread changes in `body`; that thread must have no count yet.
    func counting(_ body: () -> Void) {
        guard let key = Self.key else { return body() }
        let held = Unmanaged.passRetained(self)
        _ = pthread_setspecific(key, held.toOpaque())
        body()
        _ = pthread_setspecific(key, nil)
        held.release()
    }
}
