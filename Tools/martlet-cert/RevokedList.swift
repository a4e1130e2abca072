import TLS
import ToolSupport

/// A list of revoked certificates: each line begins with a serial number, or is a comment.
enum RevokedList {
    /// The serial numbers in a list, as ``serial(_:)`` spells them.
    static func serials(in text: String) -> Set<String> {
        Set(lines(of: text).map { serial($0) }.filter { !$0.isEmpty })
    }

    /// The lines as the daemons see them: the other line ends of Unicode end no comment.
    static func lines(of text: String) -> [Substring] {
        let ends: [Character] = ["\n", "\r", "\r\n"]
        return text.split(whereSeparator: { ends.contains($0) })
    }

    /// Refuses a list with which a daemon would keep its former one, and would not start again.
    static func check(_ text: String, from path: String) throws {
        for line in lines(of: text) where !SerialNumber.read(line.utf8).isValid {
            throw ToolFailure(
                .refused,
                "nothing was changed: '\(line)' in \(path) is no serial number",
                advice: "Write one number on each line; a remark after it must begin with #. The "
                    + "machines' lists are copies of the authorities' files 'revoked'."
            )
        }
    }

    /// The serial number that a text begins with, as the daemons spell it; empty if there is none.
    static func serial(_ text: some StringProtocol) -> String {
        SerialNumber.read(text.utf8).serial ?? ""
    }
}
