/// Serial numbers of certificates, and the file of those that are refused.
public enum SerialNumber {
    /// Lower-case hexadecimal digits without leading zeros.
    static func text(_ bytes: [UInt8]) -> String {
        let digits = HexText.of(bytes).drop { $0 == "0" }
        return digits.isEmpty ? "0" : String(digits)
    }

    /// The number that a line begins with, in the spelling of `text(_:)`; nil if there is none.
    ///
    /// It may look as `openssl x509 -serial` and browsers write it: with or without colons, in
    /// capitals or not. What follows a `#` is left out. `isValid` is false if the line holds
    /// anything else, or too many digits. Blanks may only stand between pairs of digits: else two
    /// numbers, or a number and a date, would be taken for one that no certificate has.
    public static func read(_ line: some Sequence<UInt8>) -> (serial: String?, isValid: Bool) {
        let written = String(decoding: line.prefix { $0 != UInt8(ascii: "#") }, as: UTF8.self)
            .lowercased()
        let labels: [Substring] = ["serial", "=", "serial=", "0x"]
        let words: [Substring] = written.split(whereSeparator: \.isWhitespace)
        let groups = words.filter { !labels.contains($0) }
        // A number has at most 20 bytes and one for its sign: more pairs are two numbers.
        let isPairs = groups.count <= 21 && groups.allSatisfy { $0.count == 2 }
        let isOne = groups.count <= 1 || isPairs
        var text: String = written.filter { !$0.isWhitespace && $0 != ":" }
        for prefix in ["serial=", "0x"] where text.hasPrefix(prefix) {
            text.removeFirst(prefix.count)
        }
        let number = text.prefix { $0.isASCII && $0.isHexDigit }
        guard !number.isEmpty else { return (nil, text.isEmpty) }
        let digits = number.drop { $0 == "0" }
        let isValid = isOne && number == text && number.count <= 64
        return (digits.isEmpty ? "0" : String(digits), isValid)
    }

    /// Reads a list of one number per line; empty lines and comments are left out.
    static func list(_ path: String) throws(TLSError) -> Set<String> {
        var serials: Set<String> = []
        let lines = try SmallFile.read(path).split(
            separator: UInt8(ascii: "\n"),
            omittingEmptySubsequences: false
        )
        for (index, line) in lines.enumerated() {
            // A carriage return alone ends a line, too, and with it a comment.
            for part in line.split(separator: UInt8(ascii: "\r")) {
                let (serial, isValid) = read(part)
                guard isValid else { throw .noSerialNumber(path: path, line: index + 1) }
                if let serial { serials.insert(serial) }
            }
        }
        return serials
    }
}
