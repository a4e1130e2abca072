import Glibc
import Synchronization

/// What is said if a signal ends the tool.
///
/// A signal handler can capture nothing. The text is never freed, since one may be reading it.
nonisolated(unsafe) private var lastWords: UnsafeMutablePointer<CChar>?

/// Runs `body`; if SIGINT or SIGTERM ends the process meanwhile, a line is written to stderr first.
public func saying(
    whenInterrupted line: String,
    _ body: () async throws -> Void
) async rethrows {
    lastWords = strdup("\(line)\n")
    let numbers = [SIGINT, SIGTERM].filter { !isIgnored($0) }
    for number in numbers {
        signal(number) { number in
            if let text = lastWords { _ = write(STDERR_FILENO, text, strlen(text)) }
            signal(number, SIG_DFL)
            raise(number)
        }
    }
    defer { for number in numbers { signal(number, SIG_DFL) } }
    try await body()
}

/// The folders for ``removeIfEmpty(whenInterrupted:)``, innermost first; set before any handler.
nonisolated(unsafe) private var newFolders: [UnsafeMutablePointer<CChar>] = []

/// If a signal ends the process from now on, these folders are removed as far as they are empty.
///
/// - Parameter folders: the outermost first.
public func removeIfEmpty(whenInterrupted folders: [String]) {
    for folder in folders.reversed() {
        if let path = strdup(folder) { newFolders.append(path) }
    }
    for number in Interruption.signals {
        signal(number) { number in
            for path in newFolders { _ = rmdir(path) }
            signal(number, SIG_DFL)
            raise(number)
        }
    }
}

/// A SIGINT, SIGTERM or SIGHUP that was put off, so that a tool can stop in order.
public struct Interruption: Error {
    /// The signal that was put off; 0 if none has come.
    private static let pending = Atomic<Int32>(0)
    private let number: Int32

    /// The signals that ask a tool to end, without those that it was started to ignore.
    public static var signals: [Int32] { [SIGINT, SIGTERM, SIGHUP].filter { !isIgnored($0) } }

    /// Runs `body`, which should call ``check()`` wherever it can stop.
    ///
    /// The first signal only writes a line to stderr. A second one ends the process at once,
    /// unless it is SIGHUP: when a terminal is closed, both the shell and the kernel send that.
    public static func putOff<Value>(
        saying line: String,
        during body: () async throws -> Value
    ) async rethrows -> Value {
        lastWords = strdup("\(line)\n")
        pending.store(0, ordering: .relaxed)
        let numbers = signals
        for number in numbers {
            signal(number) { number in
                let former = Interruption.pending.exchange(number, ordering: .relaxed)
                if former != 0, number != SIGHUP {
                    signal(number, SIG_DFL)
                    raise(number)
                } else if let text = lastWords {
                    _ = write(STDERR_FILENO, text, strlen(text))
                }
            }
        }
        defer { for number in numbers { signal(number, SIG_DFL) } }
        return try await body()
    }

    /// Runs quick steps that belong together; a signal ends the process only after the last one.
    ///
    /// From now on, a reader of the output that goes away, as `| head` does, ends nothing.
    public static func finishFirst(_ steps: () throws -> Void) async throws {
        signal(SIGPIPE, SIG_IGN)
        try await putOff(saying: "martlet: interrupted: finishing what has begun") { try steps() }
        do throws(Interruption) { try check() } catch { error.endProcess() }
    }

    /// Throws if a signal was put off.
    public static func check() throws(Interruption) {
        let number = pending.load(ordering: .relaxed)
        if number != 0 { throw Interruption(number: number) }
    }

    /// Ends the process by the signal: only then does a shell stop its script, too.
    public func endProcess() -> Never {
        // Not `raise`: the threads of tasks block signals.
        kill(getpid(), number)
        exit(128 + number)
    }
}

/// A script's jobs in the background ignore SIGINT, and must go on doing so.
private func isIgnored(_ number: Int32) -> Bool {
    var action = sigaction()
    sigaction(number, nil, &action)
    let handler = unsafeBitCast(action.__sigaction_handler.sa_handler, to: Int.self)
    return handler == unsafeBitCast(SIG_IGN, to: Int.self)
}
