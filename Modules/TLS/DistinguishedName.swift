/// The name of a certificate's subject or issuer, as RFC 2253 and Kafka write it: the most special
/// part first, `CN=alice,OU=payments,O=Example`.
struct DistinguishedName: Equatable {
    /// The whole name; empty if it has no parts.
    let text: String
    /// The most special common name; nil if there is none, if it is no text, or if two are joined.
    let commonName: String?
    /// Whether patterns can judge it: all parts that have a short name are text, and no two common
    /// names are joined.
    let isReadable: Bool

    /// The parts that have a short name; all others are written as their number, as Java does.
    private static let keywords = [
        "2.5.4.3": "CN", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.9": "STREET",
        "2.5.4.10": "O", "2.5.4.11": "OU", "0.9.2342.19200300.100.1.25": "DC",
        "0.9.2342.19200300.100.1.1": "UID",
    ]

    /// Reads the content of an encoded `Name`; nil if it is damaged.
    init?(_ name: ArraySlice<UInt8>) {
        var parts: [String] = []
        var commonName: String?
        var isReadable = true
        var names = DERReader(name)
        while !names.isAtEnd {
            guard let set = names.next(DERReader.set) else { return nil }
            var attributes = DERReader(set.content)
            var joined: [String] = []
            var hasCommonName = false
            while !attributes.isAtEnd {
                guard let attribute = attributes.next(DERReader.sequence) else { return nil }
                var fields = DERReader(attribute.content)
                guard let type = fields.next(DERReader.objectIdentifier), let value = fields.next(),
                    let number = Self.number(type.content)
                else { return nil }
                let text = Self.text(value)
                // If it is no text, a more general common name must not stand in for it.
                if Self.keywords[number] == "CN" {
                    // Of `CN=bob+CN=admin` neither is the more special one.
                    commonName = hasCommonName ? nil : text
                    if hasCommonName { isReadable = false }
                    hasCommonName = true
                }
                if let keyword = Self.keywords[number], let text {
                    joined.append("\(keyword)=\(Self.escaped(text))")
                } else {
                    if Self.keywords[number] != nil { isReadable = false }
                    joined.append("\(number)=#\(HexText.of(value.whole))")
                }
            }
            parts.append(joined.joined(separator: "+"))
        }
        self.text = parts.reversed().joined(separator: ",")
        self.commonName = commonName
        self.isReadable = isReadable
    }

    /// An object identifier with dots.
    private static func number(_ bytes: ArraySlice<UInt8>) -> String? {
        var parts: [UInt64] = []
        var part: UInt64 = 0
        for byte in bytes {
            guard part < 1 << 56 else { return nil }
            part = part << 7 | UInt64(byte & 0x7F)
            guard byte & 0x80 == 0 else { continue }
            if parts.isEmpty {
                let first = min(part / 40, 2)
                parts = [first, part - first * 40]
            } else {
                parts.append(part)
            }
            part = 0
        }
        guard !parts.isEmpty, bytes.last.map({ $0 & 0x80 == 0 }) ?? false else { return nil }
        return parts.map(String.init).joined(separator: ".")
    }

    /// The text of a value; nil if it is of another kind, or its bytes are no text.
    ///
    /// Nothing is repaired: that would make one name of different ones.
    private static func text(_ value: DERReader.Value) -> String? {
        let content = value.content
        switch value.tag {
        case 0x0C, 0x13, 0x16: return String(validating: content, as: UTF8.self)
        // T61String: Java, too, takes it for Latin-1.
        case 0x14: return String(String.UnicodeScalarView(content.map(Unicode.Scalar.init)))
        case 0x1E:
            guard content.count.isMultiple(of: 2) else { return nil }
            let units = stride(from: content.startIndex, to: content.endIndex, by: 2).map {
                UInt16(content[$0]) << 8 | UInt16(content[$0 + 1])
            }
            return String(validating: units, as: UTF16.self)
        default: return nil
        }
    }

    /// A value with a backslash before everything that could be taken for a part of the name.
    private static func escaped(_ text: String) -> String {
        let scalars = Array(text.unicodeScalars)
        let first = scalars.firstIndex { $0 != " " } ?? scalars.count
        let last = scalars.lastIndex { $0 != " " } ?? -1
        var escaped = String.UnicodeScalarView()
        for (index, scalar) in scalars.enumerated() {
            if scalar == "\0" {
                escaped.append(contentsOf: "\\00".unicodeScalars)
                continue
            }
            if ",=+<>#;\"\\".unicodeScalars.contains(scalar) || index < first || index > last {
                escaped.append("\\")
            }
            escaped.append(scalar)
        }
        return String(escaped)
    }
}

/// Bytes as hexadecimal digits.
enum HexText {
    private static let digits = Array("0123456789abcdef")

    static func of(_ bytes: some Sequence<UInt8>) -> String {
        String(bytes.flatMap { [digits[Int($0 >> 4)], digits[Int($0 & 15)]] })
    }
}
