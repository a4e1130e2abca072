extension String {
    /// Whether two texts are the same byte for byte, which is how Kafka compares them.
    ///
    /// Beyond ASCII `==` brings both into Unicode's normal form, and a client can make that slow.
    func hasBytes(of other: String) -> Bool {
        guard utf8.count == other.utf8.count else { return false }
        if utf8Span.isKnownASCII, other.utf8Span.isKnownASCII { return self == other }
        return compareBytes(with: other) == 0
    }

    /// Whether this text comes before another one, byte for byte.
    ///
    /// Sort names that clients choose with this. Beyond ASCII `<` normalizes both texts, which can
    /// take seconds for the members of a group.
    func hasBytes(before other: String) -> Bool {
        if utf8Span.isKnownASCII, other.utf8Span.isKnownASCII { return self < other }
        return compareBytes(with: other) < 0
    }

    /// Negative if this text comes first, 0 if both are the same.
    private func compareBytes(with other: String) -> Int {
        var (mine, theirs) = (self, other)
        return mine.withUTF8 { one in
            theirs.withUTF8 {
                Self.compare(UnsafeRawBufferPointer(one), UnsafeRawBufferPointer($0))
            }
        }
    }

    private static func compare(_ one: UnsafeRawBufferPointer, _ other: UnsafeRawBufferPointer)
        -> Int
    {
        let end = Swift.min(one.count, other.count)
        var place = 0
        // Eight bytes at a time: names may have 32 KB in common.
        while place + 8 <= end,
            one.loadUnaligned(fromByteOffset: place, as: UInt64.self)
                == other.loadUnaligned(fromByteOffset: place, as: UInt64.self)
        {
            place += 8
        }
        while place < end, one[place] == other[place] { place += 1 }
        return place < end ? Int(one[place]) - Int(other[place]) : one.count - other.count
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
