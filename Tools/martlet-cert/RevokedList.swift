import TLS

/// A list of revoked certificates: each line begins with a serial number, or is a comment.
enum RevokedList {
    /// The serial numbers in a list, as ``serial(_:)`` spells them.
    static func serials(in text: String) -> Set<String> {
        Set(text.split(whereSeparator: \.isNewline).map { serial($0) }.filter { !$0.isEmpty })
    }

    /// The serial number that a text begins with, as the daemons spell it; empty if there is none.
    static func serial(_ text: some StringProtocol) -> String {
        SerialNumber.read(text.utf8).serial ?? ""
    }
}
