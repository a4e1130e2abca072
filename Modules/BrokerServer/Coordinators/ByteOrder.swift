extension String {
    /// Whether this text comes before another one, byte for byte.
    ///
    /// Sort names that clients choose with this. Beyond ASCII `<` normalizes both texts, which can
    /// take seconds for the members of a group.
    func hasBytes(before other: String) -> Bool {
        if utf8Span.isKnownASCII, other.utf8Span.isKnownASCII { return self < other }
        var (mine, theirs) = (self, other)
        return mine.withUTF8 { one in theirs.withUTF8 { one.lexicographicallyPrecedes($0) } }
    }
}

extension Sequence<String> {
    /// The texts in the order of their bytes.
    func sortedByBytes() -> [String] { sorted { $0.hasBytes(before: $1) } }
}

extension Dictionary where Key == String {
    /// The entries in the order of their keys' bytes.
    func sortedByKeyBytes() -> [(key: String, value: Value)] {
        sorted { $0.key.hasBytes(before: $1.key) }
    }
}
