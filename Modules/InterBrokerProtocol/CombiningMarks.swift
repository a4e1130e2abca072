/// How many combining marks may follow each other in the JSON of a request.
///
/// A decoder hashes every name and compares some values. Swift sorts the marks of a text for that,
/// which takes seconds for 32,000 of them and hours for a few million.
enum CombiningMarks {
    /// More than a name of 255 bytes has room for, and more than brokers take from their clients.
    static let inRowMax = 128

    /// Whether no row is longer than ``inRowMax``; says nothing about whether the text is JSON.
    static func areFew(in text: UnsafeRawBufferPointer) -> Bool {
        let backslash = UInt8(ascii: "\\")
        guard text.contains(where: { $0 >= 0x80 || $0 == backslash }) else { return true }
        var scalars = String(decoding: text, as: UTF8.self).unicodeScalars.makeIterator()
        var count = 0
        while let scalar = scalars.next() {
            let meant: Unicode.Scalar? = scalar == "\\" ? escaped(&scalars) : scalar
            // Half of a surrogate pair may belong to a mark. Daemons write no such escapes.
            count = (meant.map(isMark) ?? true) ? count + 1 : 0
            if count > inRowMax { return false }
        }
        return true
    }

    /// Reads what follows a backslash; nil if its four digits stand for no scalar.
    private static func escaped(
        _ scalars: inout String.UnicodeScalarView.Iterator
    ) -> Unicode.Scalar? {
        guard let first = scalars.next() else { return nil }
        guard first == "u" else { return first }
        var digits = ""
        for _ in 0..<4 {
            if let digit = scalars.next() { digits.unicodeScalars.append(digit) }
        }
        guard let number = UInt32(digits, radix: 16) else { return nil }
        return Unicode.Scalar(number)
    }

    /// Some marks have no class of their own, and consist of others that have one.
    private static func isMark(_ scalar: Unicode.Scalar) -> Bool {
        guard !scalar.isASCII else { return false }
        return scalar.properties.canonicalCombiningClass != .notReordered
            || scalar.properties.generalCategory == .nonspacingMark
    }
}
