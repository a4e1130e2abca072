/// Why certificates and keys cannot be used; each names the file, for the operator.
public enum TLSError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The file cannot be read.
    case unreadable(path: String, reason: String)
    /// The file holds no certificate, or a damaged one.
    case noCertificate(path: String)
    /// The file holds no private key, or one that is damaged, has a password or is of another kind.
    case noKey(path: String)
    /// The certificate is for a key with which TLS cannot sign.
    case unusableCertificate(path: String)
    /// The key is not the certificate's.
    case wrongKey(path: String, certificate: String)
    /// The certificate is out of date, or not valid yet, and the one in use is valid.
    case notValidNow(path: String)
    /// The certificate is another daemon's.
    case wrongURI(path: String, found: [String], expected: String)
    /// Daemons that believe these authorities would refuse the certificate.
    case notVouchedFor(path: String, authorities: String)
    /// Other daemons would refuse the certificate for a key or a signature.
    case weak(path: String)
    /// A line of the list of refused serial numbers is no number.
    case noSerialNumber(path: String, line: Int)
    /// Clients' certificates are asked for, and no authority is named that could vouch for them.
    case noAuthorities
    /// No server can have this name.
    case noHostName(String)
    /// The TLS library refuses the settings.
    case refused(String)

    private static let kinds = "the kinds RSA (not RSA-PSS), P-256, P-384, P-521 and Ed25519"

    /// A sentence for the operator.
    public var description: String {
        switch self {
        case .unreadable(let path, let reason): "cannot read \(path): \(reason)"
        case .noCertificate(let path): "\(path) holds no certificate in PEM form"
        case .noKey(let path):
            "\(path) holds no private key in PEM form without a password, or none of \(Self.kinds)"
        case .unusableCertificate(let path):
            "TLS cannot use the certificate in \(path): it needs a key for signatures, of "
                + Self.kinds
        case .wrongKey(let path, let certificate):
            "the key in \(path) does not belong to the certificate in \(certificate)"
        case .notValidNow(let path): "the certificate in \(path) is not valid today"
        case .wrongURI(let path, let found, let expected):
            "the certificate in \(path) names "
                + (found.isEmpty ? "no URI" : found.joined(separator: ", ")) + ", not \(expected)"
        case .weak(let path):
            "\(path) or its authority has too short a key or too weak a signature"
        case .notVouchedFor(let path, let authorities):
            "no authority in \(authorities) vouches for the certificate in \(path) as that of a "
                + "server and a client, so other daemons would refuse it"
        case .noSerialNumber(let path, let line):
            "\(path):\(line): not a serial number in hexadecimal digits"
        case .noAuthorities: "no authority is named whose client certificates are accepted"
        case .noHostName(let name): "\(name) is no name of a server"
        case .refused(let reason): "TLS refuses its settings: \(reason)"
        }
    }
}
