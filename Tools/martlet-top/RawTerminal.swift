import Dispatch
import Glibc
import Synchronization
import ToolSupport

/// The pipe through which a signal's handler tells the number of the signal.
private let signalPipe = Atomic<Int32>(-1)

/// A terminal that shows whole pictures and gives keys at once, until it is restored.
final class RawTerminal {
    enum Input: Sendable {
        case key(TopKey)
        case signal(Int32)
    }

    private static let signals = [SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGWINCH, SIGTSTP, SIGCONT]

    /// How the terminal was found; nil while it is not taken over.
    private var usual: termios?

    /// Whether another job has the terminal, as after `bg`.
    ///
    /// The kernel does not stop this one then, since threads of the runtime block signals.
    private static var isInBackground: Bool {
        let owner = tcgetpgrp(STDIN_FILENO)
        return owner > 0 && owner != getpgrp()
    }

    /// Whether a person sits at a terminal that can show pictures.
    static var isThere: Bool {
        isatty(STDIN_FILENO) == 1 && isatty(STDOUT_FILENO) == 1
            && Terminal.environment("TERM") != "dumb"
    }

    static var size: (columns: Int, rows: Int?) {
        var size = winsize()
        guard ioctl(STDOUT_FILENO, UInt(TIOCGWINSZ), &size) == 0, size.ws_col > 0, size.ws_row > 0
        else { return isatty(STDOUT_FILENO) == 1 ? (80, 24) : (120, 24) }
        return (Int(size.ws_col), Int(size.ws_row))
    }

    /// Takes the terminal over; `take` is called on another thread.
    init(_ take: @escaping @Sendable (Input) -> Void) {
        var ends: [Int32] = [-1, -1]
        if pipe(&ends) == 0 {
            _ = fcntl(ends[1], F_SETFL, O_NONBLOCK)
            signalPipe.store(ends[1], ordering: .releasing)
            for number in Self.signals {
                signal(number) { number in
                    var (byte, saved) = (UInt8(truncatingIfNeeded: number), errno)
                    _ = write(signalPipe.load(ordering: .acquiring), &byte, 1)
                    swap(&errno, &saved)
                }
            }
        }
        enter()
        DispatchQueue(label: "keys").async { [signals = ends[0]] in Self.listen(signals, take) }
    }

    private static func listen(_ signals: Int32, _ take: (Input) -> Void) {
        var bytes = [UInt8](repeating: 0, count: 256)
        var wasInBackground = false
        while true {
            // A shell need not send a signal when it gives the terminal to a running job.
            let isInBackground = Self.isInBackground
            if wasInBackground, !isInBackground { take(.signal(SIGCONT)) }
            wasInBackground = isInBackground
            var waits = [signals, isInBackground ? -1 : STDIN_FILENO].map {
                pollfd(fd: $0, events: Int16(POLLIN), revents: 0)
            }
            guard poll(&waits, 2, isInBackground ? 200 : -1) > 0 else { continue }
            if waits[0].revents != 0, read(signals, &bytes, 1) == 1 {
                take(.signal(Int32(bytes[0])))
            }
            guard waits[1].revents != 0 else { continue }
            let count = read(STDIN_FILENO, &bytes, bytes.count)
            if count < 0, errno == EINTR || errno == EAGAIN || Self.isInBackground { continue }
            // The terminal is gone.
            guard count > 0 else { return take(.key(.quit)) }
            for key in TopKey.keys(in: Array(bytes[..<count])) {
                take(.key(key))
                // What is typed after it belongs to the shell.
                if key == .quit { return }
            }
        }
    }

    /// The second screen, no cursor, and no wrapping of a line that is wider than it was thought.
    private func enter() {
        guard !Self.isInBackground else { return }
        var raw = termios()
        tcgetattr(STDIN_FILENO, &raw)
        usual = usual ?? raw
        raw.c_lflag &= ~tcflag_t(ICANON | ECHO)
        tcsetattr(STDIN_FILENO, TCSANOW, &raw)
        Terminal.put("\u{1b}[?1049h\u{1b}[?25l\u{1b}[?7l")
    }

    /// Leaves the terminal as it was found.
    func restore() {
        guard var found = usual.take() else { return }
        Terminal.put("\u{1b}[0m\u{1b}[?7h\u{1b}[?25h\u{1b}[?1049l")
        tcsetattr(STDIN_FILENO, TCSANOW, &found)
    }

    /// Does what a signal usually does, with the terminal restored meanwhile.
    func handle(signal number: Int32) {
        guard number != SIGWINCH else { return }
        guard number != SIGCONT else { return enter() }
        restore()
        let handler = signal(number, SIG_DFL)
        // Threads of the runtime block signals; this one must not, or it would go on drawing.
        var (only, before) = (sigset_t(), sigset_t())
        sigemptyset(&only)
        sigaddset(&only, number)
        pthread_sigmask(SIG_UNBLOCK, &only, &before)
        raise(number)
        pthread_sigmask(SIG_SETMASK, &before, nil)
        signal(number, handler)
        enter()
    }

    /// Replaces the picture, line by line so that it does not flicker.
    func draw(_ lines: [String]) {
        guard usual != nil, !Self.isInBackground else { return }
        let text = lines.enumerated().map { "\u{1b}[\($0 + 1);1H\u{1b}[2K\($1)" }
        Terminal.put(text.joined())
    }
}
