/// Finds certificates that would keep libcrypto busy for seconds before it looks at a signature.
///
/// Anybody can make and show them. What is not plain DER fails too: libcrypto may read more in it.
enum CertificateScreen {
    /// Whether a certificate in DER form (RFC 5280, 4.1) may be handed to libcrypto.
    static func passes(_ bytes: [UInt8]) -> Bool {
        var outside = DERReader(bytes[...])
        guard let all = parts(parts(outside.next())?.first) else { return false }
        let fields = Array(all.drop { $0.tag == 0xA0 })
        guard fields.count >= 6, fields[0].tag == 0x02,
            let algorithm = parts(parts(fields[5])?.first),
            // Nothing, or the name of a curve. On a home-made one, a point takes long to unpack.
            algorithm.allSatisfy({ $0.tag == DERReader.objectIdentifier || $0.tag == 0x05 })
        else { return false }
        return fields.dropFirst(6).allSatisfy { field in
            field.tag != 0xA3 || parts(parts(field)?.first)?.allSatisfy(isCheap) == true
        }
    }

    /// Each CRL distribution point without a full name gets its own copy of the issuer's name.
    private static func isCheap(extension value: DERReader.Value) -> Bool {
        guard let fields = parts(value), let name = fields.first else { return false }
        guard name.content == [0x55, 0x1D, 0x1F] else { return true }
        guard fields.last?.tag == 0x04, let points = parts(parts(fields.last)?.first) else {
            return false
        }
        return points.count { parts(parts($0)?.first)?.first?.tag != 0xA0 } <= 1
    }

    /// The values inside another; nil unless all are whole and have tags of one byte.
    private static func parts(_ value: DERReader.Value?) -> [DERReader.Value]? {
        guard let value else { return nil }
        var reader = DERReader(value.content)
        var found: [DERReader.Value] = []
        while !reader.isAtEnd {
            guard let next = reader.next(), next.tag & 0x1F != 0x1F else { return nil }
            found.append(next)
        }
        return found
    }
}
