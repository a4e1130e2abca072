import Glibc

/// The terminal at which a password is typed, and how it was set before.
///
/// A signal handler can capture nothing. It is written before the handlers are installed.
nonisolated(unsafe) private var asked = (terminal: Int32(-1), settings: termios())

extension Terminal {
    /// Asks a person for a password, which is not shown; nil if nobody is there.
    ///
    /// What is piped in stays unread. A signal ends the process, and leaves the terminal as it was.
    /// With `getpass`, Ctrl-C would become a part of the password.
    public static func password(_ question: String) -> String? {
        // Without a terminal nobody would see the question, as when a shell completes a word.
        guard isatty(STDERR_FILENO) == 1 else { return nil }
        let terminal = open("/dev/tty", O_RDWR | O_CLOEXEC | O_NOCTTY)
        guard terminal >= 0 else { return nil }
        defer { close(terminal) }
        var settings = termios()
        guard tcgetattr(terminal, &settings) == 0 else { return nil }
        asked = (terminal, settings)

        let numbers = Interruption.signals
        let handlers = numbers.map { number in
            signal(number) { number in
                _ = tcsetattr(asked.terminal, TCSAFLUSH, &asked.settings)
                signal(number, SIG_DFL)
                raise(number)
            }
        }
        defer {
            _ = tcsetattr(terminal, TCSAFLUSH, &asked.settings)
            for (number, handler) in zip(numbers, handlers) { signal(number, handler) }
        }

        settings.c_lflag &= ~tcflag_t(ECHO)
        // After Ctrl-Z and `fg` the rest would be shown, and Ctrl-\ would leave the echo off.
        withUnsafeMutableBytes(of: &settings.c_cc) { keys in
            (keys[Int(VSUSP)], keys[Int(VQUIT)]) = (0, 0)
        }
        guard tcsetattr(terminal, TCSAFLUSH, &settings) == 0 else { return nil }
        write("\(question): ", to: terminal)
        defer { write("\n", to: terminal) }
        return line(from: terminal)
    }

    /// Reads up to the end of a line or of the input; nil if the terminal fails.
    private static func line(from terminal: Int32) -> String? {
        var bytes: [UInt8] = []
        while true {
            var byte: UInt8 = 0
            let count = read(terminal, &byte, 1)
            if count < 0, errno == EINTR { continue }
            guard count >= 0 else { return nil }
            guard count == 1, byte != UInt8(ascii: "\n") else { break }
            bytes.append(byte)
        }
        return String(decoding: bytes, as: UTF8.self)
    }
}
