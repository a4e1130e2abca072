import NIOSSL

/// What a certificate says of its owner.
public struct CertificateSummary: Hashable, Sendable {
    /// The owner's whole name as RFC 2253 and Kafka write it: `CN=alice,OU=payments,O=Example`.
    public var subject: String
    /// The common name in it: `alice`; nil if it has none.
    public var commonName: String?
    /// Whether patterns can judge the subject: all its parts that have a short name, such as OU,
    /// are text, and no two common names are joined.
    public var isSubjectReadable: Bool
    /// Who vouches for it, written like the subject.
    public var issuer: String
    /// The host names that it is for.
    public var sanDNS: [String]
    /// The IP addresses that it is for, as text.
    public var sanAddresses: [String]
    /// The URIs that it is for: `martlet://broker/2`.
    public var sanURIs: [String]
    /// The serial number in lower-case hexadecimal digits, without leading zeros.
    public var serial: String
    /// From when on it is valid, in seconds since 1970.
    public var notBefore: Int
    /// Until when it is valid, in seconds since 1970.
    public var notAfter: Int

    /// Whether it is valid at a time in seconds since 1970.
    public func isValid(at now: Int) -> Bool { notBefore <= now && now <= notAfter }

    /// Whether it is for a host with this name; a `*` at the front stands for one part of it.
    public func isFor(host: String) -> Bool {
        // Without any alternative name the common name counts, which the TLS library compares.
        if sanDNS.isEmpty, sanAddresses.isEmpty, sanURIs.isEmpty { return true }
        func plain(_ name: String) -> Substring {
            let name = name.lowercased()
            return name.hasSuffix(".") ? name.dropLast() : name[...]
        }
        let wanted = plain(host)
        return sanDNS.contains { name in
            let name = plain(name)
            if name == wanted { return true }
            guard name.hasPrefix("*."), let dot = wanted.firstIndex(of: "."),
                dot != wanted.startIndex
            else { return false }
            return name.dropFirst() == wanted[dot...]
        }
    }

    /// Reads the first certificate of a file in PEM form.
    static func read(_ path: String) throws(TLSError) -> CertificateSummary {
        guard let first = try TLSMaterial.certificates(path).first else {
            throw .noCertificate(path: path)
        }
        return CertificateSummary(first)
    }

    init(_ certificate: NIOSSLCertificate) {
        let names = (try? certificate.toDERBytes()).flatMap(Self.names)
        subject = names?.subject.text ?? ""
        commonName = names?.subject.commonName
        isSubjectReadable = names?.subject.isReadable ?? false
        issuer = names?.issuer.text ?? ""
        serial = SerialNumber.text(certificate.serialNumber)
        notBefore = certificate.notValidBefore
        notAfter = certificate.notValidAfter
        (sanDNS, sanAddresses, sanURIs) = ([], [], [])
        for name in certificate._subjectAlternativeNames() {
            let text = String(decoding: name.contents, as: UTF8.self)
            switch name.nameType {
            case .dnsName: sanDNS.append(text)
            case .uri: sanURIs.append(text)
            case .ipAddress: sanAddresses.append(Self.address(Array(name.contents)))
            default: break
            }
        }
    }

    /// The names of subject and issuer, which stand at fixed places (RFC 5280, 4.1).
    private static func names(
        _ bytes: [UInt8]
    ) -> (subject: DistinguishedName, issuer: DistinguishedName)? {
        var outside = DERReader(bytes[...])
        guard let certificate = outside.next(DERReader.sequence) else { return nil }
        var parts = DERReader(certificate.content)
        guard let body = parts.next(DERReader.sequence) else { return nil }
        var fields = DERReader(body.content)
        // A version comes first, except in certificates of the first version.
        guard var serial = fields.next() else { return nil }
        if serial.tag == 0xA0 {
            guard let next = fields.next() else { return nil }
            serial = next
        }
        guard serial.tag == 0x02, fields.next(DERReader.sequence) != nil,
            let issuer = fields.next(DERReader.sequence), fields.next(DERReader.sequence) != nil,
            let subject = fields.next(DERReader.sequence),
            let subjectName = DistinguishedName(subject.content),
            let issuerName = DistinguishedName(issuer.content)
        else { return nil }
        return (subjectName, issuerName)
    }

    /// An IP address as text.
    private static func address(_ bytes: [UInt8]) -> String {
        if bytes.count == 4 { return bytes.map(String.init).joined(separator: ".") }
        guard bytes.count == 16 else { return HexText.of(bytes) }
        return stride(from: 0, to: 16, by: 2).map {
            String(UInt16(bytes[$0]) << 8 | UInt16(bytes[$0 + 1]), radix: 16)
        }
        .joined(separator: ":")
    }
}
