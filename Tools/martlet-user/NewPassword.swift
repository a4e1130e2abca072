import Glibc
import ToolSupport

/// The password that a user is to have.
enum NewPassword {
    /// Asks for it twice, or takes the first line of what is piped in.
    ///
    /// - Throws: ``ToolFailure`` if there is none, or none that can be typed again.
    static func read(for user: String) throws -> String {
        guard isatty(STDIN_FILENO) == 1 else {
            guard let line = readLine() else {
                throw ToolFailure(.usage, "standard input holds no password")
            }
            return try checked(String(fileText: line.utf8))
        }
        guard let first = Terminal.password("New password of \(user)"),
            let second = Terminal.password("Once more")
        else {
            throw ToolFailure(.usage, "nobody can be asked for the password: pipe it in")
        }
        guard first == second else { throw ToolFailure(.usage, "the two passwords differ") }
        return try checked(first)
    }

    private static func checked(_ password: String) throws -> String {
        guard !password.isEmpty else { throw ToolFailure(.usage, "the password is empty") }
        guard password.utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7F }) else {
            throw ToolFailure(.usage, "the password holds control characters")
        }
        // Reading has put this character for all that is not UTF-8. Of a password in another
        // encoding only the length might be left.
        guard !password.unicodeScalars.contains("\u{FFFD}") else {
            throw ToolFailure(.usage, "the password is not UTF-8")
        }
        return password
    }
}
