/// A list of revoked certificates: each line begins with a serial number, or is a comment.
enum RevokedList {
    /// The serial numbers in a list, as ``serial(_:)`` spells them.
    static func serials(in text: String) -> Set<String> {
        Set(text.split(whereSeparator: \.isNewline).map { serial($0) }.filter { !$0.isEmpty })
    }

    /// The serial number that a text begins with, in one spelling.
    ///
    /// It takes every spelling that the daemons take: see `SerialNumber.list`.
    static func serial(_ text: some StringProtocol) -> String {
        var plain = text.prefix { $0 != "#" }.lowercased().filter { !$0.isWhitespace && $0 != ":" }
        for prefix in ["serial=", "0x"] where plain.hasPrefix(prefix) {
            plain.removeFirst(prefix.count)
        }
        return String(plain.prefix(while: \.isHexDigit).drop { $0 == "0" })
    }
}
