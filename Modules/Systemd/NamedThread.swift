import CSystemd
import Glibc

/// A thread of its own for work that may block: the logger, the watchdog.
public enum NamedThread {
    /// Carries the body over to the new thread.
    private final class Start: Sendable {
        let name: String
        let body: @Sendable () -> Void

        init(_ name: String, _ body: @escaping @Sendable () -> Void) {
            self.name = name
            self.body = body
        }
    }

    /// Starts a detached thread; the name shows in `top -H` (15 bytes).
    ///
    /// The thread takes no signals, so that they go to those who wait for them.
    public static func start(name: String, _ body: @escaping @Sendable () -> Void) {
        let code = tryToStart(name: name, body)
        // A release build would print no message of a precondition.
        if code != 0 { fatalError("cannot start the thread \(name), error \(code): see TasksMax=") }
    }

    /// The same, for work that a daemon can do without if the system has no thread for it now.
    ///
    /// - Returns: 0, or the `errno` value that says why `body` does not run.
    public static func tryToStart(name: String, _ body: @escaping @Sendable () -> Void) -> Int32 {
        var all = sigset_t()
        var before = sigset_t()
        sigfillset(&all)
        pthread_sigmask(SIG_SETMASK, &all, &before)
        defer { pthread_sigmask(SIG_SETMASK, &before, nil) }
        var thread = pthread_t()
        let start = Unmanaged.passRetained(Start(name, body))
        let failure = pthread_create(
            &thread,
            nil,
            { argument in
                guard let argument else { return nil }
                let start = Unmanaged<Start>.fromOpaque(argument).takeRetainedValue()
                pthread_setname_np(pthread_self(), String(start.name.prefix(15)))
                start.body()
                return nil
            },
            start.toOpaque()
        )
        guard failure == 0 else {
            start.release()
            return failure
        }
        pthread_detach(thread)
        return 0
    }
}
