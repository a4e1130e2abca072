// For timespec, which the compiler takes from there once a file of this module has.
import CSystemd
import Glibc

/// Wakes one thread from another.
public final class WakeSignal: Sendable {
    // Proof: sem_t is made for use by many threads, and its memory lives as long as this object.
    nonisolated(unsafe) private let semaphore: UnsafeMutablePointer<sem_t>

    private typealias ClockWait =
        @Sendable @convention(c) (UnsafeMutableRawPointer, Int32, UnsafeRawPointer) -> Int32

    /// glibc has it since 2.30; its headers hide it behind a feature macro.
    private static let clockWait: ClockWait? = dlsym(nil, "sem_clockwait").map {
        unsafeBitCast($0, to: ClockWait.self)
    }

    /// The clock of timeouts.
    ///
    /// If the time of day is set back, a wait by it is longer by as much: the watchdog is not fed.
    static var clock: Int32 { clockWait == nil ? CLOCK_REALTIME : CLOCK_MONOTONIC }

    /// Makes a signal that has not been given.
    public init() {
        semaphore = .allocate(capacity: 1)
        let made = sem_init(semaphore, 0, 0)
        precondition(made == 0, "sem_init failed with errno \(errno)")
    }

    deinit {
        sem_destroy(semaphore)
        semaphore.deallocate()
    }

    /// Wakes one waiting thread, or the next one that waits.
    public func signal() { sem_post(semaphore) }

    /// Waits for a signal.
    public func wait() {
        while sem_wait(semaphore) != 0 && errno == EINTR {}
    }

    /// Waits for a signal; false when it does not come in time.
    public func wait(timeout: Duration) -> Bool {
        var until = timespec()
        clock_gettime(Self.clock, &until)
        let (seconds, attoseconds) = timeout.components
        until.tv_sec += Int(seconds)
        until.tv_nsec += Int(attoseconds / 1_000_000_000)
        if until.tv_nsec >= 1_000_000_000 {
            until.tv_nsec -= 1_000_000_000
            until.tv_sec += 1
        }
        while withUnsafePointer(to: until, { waitOnce(until: $0) }) != 0 {
            if errno != EINTR { return false }
        }
        return true
    }

    private func waitOnce(until end: UnsafePointer<timespec>) -> Int32 {
        guard let clockWait = Self.clockWait else { return sem_timedwait(semaphore, end) }
        return clockWait(UnsafeMutableRawPointer(semaphore), Self.clock, UnsafeRawPointer(end))
    }
}
