/// A certificate that a daemon uses at present, as it tells of it.
public struct CertificateReport: Codable, Equatable, Sendable {
    /// What it is for: `server` or `peer`, and with `_ca` the authority that ends first.
    public var purpose: String
    /// Whose it is.
    public var name: String
    /// Who has signed it.
    public var issuer: String
    /// Its serial number in hexadecimal digits.
    public var serial: String
    /// Its end; seconds since 1970.
    public var notAfter: Int64

    /// Makes a value from its fields.
    public init(purpose: String, name: String, issuer: String, serial: String, notAfter: Int64) {
        self.purpose = purpose
        self.name = name
        self.issuer = issuer
        self.serial = serial
        self.notAfter = notAfter
    }

    private enum CodingKeys: String, CodingKey {
        case purpose
        case name
        case issuer
        case serial
        case notAfter = "not_after"
    }
}

extension CertificateReport {
    /// What an operator does about a certificate that has expired.
    public static let renewalAdvice =
        "Connections that are open go on, but new ones fail. martlet cert status shows all "
        + "certificates. Make new ones (martlet cert renew), install them (martlet cert install) "
        + "and reload the daemon; see martlet-security(7)."

    /// Whether it is the daemon's own, and has expired at a time in Unix milliseconds.
    ///
    /// Authorities do not count: an old one may stand in a file beside the one that is used.
    public func isOwnAndExpired(at unixMilliseconds: Int64) -> Bool {
        !purpose.hasSuffix("_ca") && notAfter < unixMilliseconds / 1_000
    }
}
