import TLS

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

    /// The first line for which the daemons would refuse the whole list; nil if there is none.
    static func wrongLine(in text: String) -> Substring? {
        lines(of: text).first(where: { !SerialNumber.read($0.utf8).isValid })
    }

    /// The serial number that a text begins with, as the daemons spell it; empty if there is none.
    static func serial(_ text: some StringProtocol) -> String {
        SerialNumber.read(text.utf8).serial ?? ""
    }
}
