import Synchronization
import Systemd

/// Finds out that a daemon stands still because the system gives it no more threads.
///
/// Swift's runtime ends idle threads and starts new ones. If it gets none, it waits without a word.
/// Then timers, signals and the deadline of a stop may all hang.
/// - Thread: any.
final class ThreadWatch: Sendable {
    /// The time between two beats, and between two looks; the runtime ends a thread after 5 s.
    private static let interval = Duration.seconds(2)
    /// After so many looks in a row without a beat and without a thread, the daemon is given up.
    static let starvedLooksMax = 8

    private let starvedLooks = Atomic(0)
    private let hasBeaten = Atomic(true)

    /// Watches until the process ends, so the task and the thread need no owner.
    ///
    /// - Parameter giveUp: called once, on the thread of the watch.
    func start(giveUp: @escaping @Sendable () -> Void) {
        // The main actor has the same threads as signals. The beats keep one of them alive.
        Task { @MainActor in
            while (try? await Task.sleep(for: Self.interval)) != nil { beat() }
        }
        NamedThread.start(name: "thread watch") { [self] in
            let never = WakeSignal()
            while !isStarved(getsThread: { ProcessLimits.startableThreads(upTo: 1) == 1 }) {
                _ = never.wait(timeout: Self.interval)
            }
            giveUp()
        }
    }

    /// Notes that timers and tasks still run.
    func beat() { hasBeaten.store(true, ordering: .relaxed) }

    /// Looks once; a daemon that gets on with the threads that it has is left alone.
    func isStarved(getsThread: () -> Bool) -> Bool {
        if hasBeaten.exchange(false, ordering: .relaxed) || getsThread() {
            starvedLooks.store(0, ordering: .relaxed)
            return false
        }
        return starvedLooks.add(1, ordering: .relaxed).newValue >= Self.starvedLooksMax
    }
}
