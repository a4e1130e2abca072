/// The three invisible bytes with which some programs on Windows begin a text in UTF-8.
public enum ByteOrderMark {
    private static let mark: [UInt8] = [0xEF, 0xBB, 0xBF]

    /// A text without the marks at the start of its lines.
    ///
    /// Files that were joined, such as several certificates, have a mark where each one began.
    public static func removed(from text: some Collection<UInt8>) -> [UInt8] {
        let end = UInt8(ascii: "\n")
        let lines = text.split(separator: end, omittingEmptySubsequences: false)
        let plain = lines.map { $0.dropFirst($0.starts(with: mark) ? mark.count : 0) }
        return Array(plain.joined(separator: [end]))
    }
}
