import Certificates
import TLS
import ToolSupport

/// A certificate authority in a folder: its key, and everything that it has signed.
///
/// - Shape: `ca.crt`, `ca.key`, `revoked` (serial numbers), and `issued` with a file for each
///   certificate, named by its serial number.
struct StoredAuthority {
    private static let days = 3_650

    let folder: String
    let authority: CertificateAuthority

    /// Opens an authority, or makes one where there is none.
    ///
    /// - Parameters:
    ///   - name: what a new one is called; nil if it must exist.
    ///   - now: seconds since 1970.
    init(in folder: String, orMake name: String?, now: Int64) throws {
        self.folder = folder
        let (certificatePath, keyPath) = ("\(folder)/ca.crt", "\(folder)/ca.key")
        let key = try SmallFiles.read(keyPath)
        if let text = try SmallFiles.read(certificatePath) {
            guard let key else { throw Self.missing(keyPath) }
            // The machines would get an empty list, and let everybody in again.
            guard let list = try SmallFiles.read("\(folder)/revoked") else {
                throw Self.missing("\(folder)/revoked")
            }
            try RevokedList.check(list, from: "\(folder)/revoked")
            authority = try certificates(of: folder) {
                try CertificateAuthority(
                    certificate: Certificate(pem: text),
                    key: PrivateKey(pem: key)
                )
            }
            return
        }
        guard let name else { throw Self.missing(certificatePath) }
        try SmallFiles.makeFolder("\(folder)/issued", mode: 0o700)
        authority = try certificates(of: folder) {
            try CertificateAuthority(
                name: name,
                validity: Validity(now: now, days: Self.days),
                key: key.map { try PrivateKey(pem: $0) }
            )
        }
        // The key first: a second try, after a failure here, goes on with it.
        if key == nil { try SmallFiles.write(authority.key.pem, to: keyPath, mode: 0o600) }
        try SmallFiles.write(Self.revokedHead, to: "\(folder)/revoked", mode: 0o644)
        try SmallFiles.write(authority.certificate.pem, to: certificatePath, mode: 0o644)
    }

    private static func missing(_ path: String) -> ToolFailure {
        ToolFailure(
            .refused,
            "\(path) is missing, without which nothing can be signed",
            advice: "If you keep the authorities elsewhere, put their whole folder there for now."
        )
    }

    /// Signs a certificate and notes it, so that it can be revoked.
    ///
    /// It ends with the authority's own at the latest.
    func certify(_ key: PrivateKey, as template: CertificateTemplate) throws -> Certificate {
        let end = authority.certificate.validity.notAfter
        guard end * 1_000 > Terminal.wallClockMilliseconds else {
            throw ToolFailure(
                .refused,
                "the authority in \(folder) has ended on \(Day.text(end))",
                advice:
                    "Make new ones in another folder, and let the daemons trust both for a while."
            )
        }
        var template = template
        template.validity.notAfter = min(template.validity.notAfter, end)
        let made = try certificates(of: template.commonName) {
            try authority.certify(key, as: template)
        }
        try note(made)
        return made
    }

    /// Whether it has signed a certificate of which it has no note.
    func hasForgotten(_ certificate: Certificate) throws -> Bool {
        guard try SmallFiles.read(notePath(of: certificate)) == nil else { return false }
        return (try? certificate.isSigned(by: authority.certificate)) == true
    }

    /// Keeps a copy of a certificate, so that it can be revoked.
    func note(_ certificate: Certificate) throws {
        try SmallFiles.makeFolder("\(folder)/issued", mode: 0o700)
        try SmallFiles.write(certificate.pem, to: notePath(of: certificate), mode: 0o644)
    }

    private func notePath(of certificate: Certificate) -> String {
        "\(folder)/issued/\(certificate.serial).crt"
    }

    /// Everything that was signed and not revoked.
    ///
    /// - Parameter name: a machine's or client's name, or a serial number; nil for all.
    func issued(to name: String? = nil) throws -> [Certificate] {
        let (serial, isSerial) = SerialNumber.read((name ?? "").utf8)
        return try SmallFiles.names(in: "\(folder)/issued").compactMap { file in
            guard file.hasSuffix(".crt"), let text = try SmallFiles.read("\(folder)/issued/\(file)")
            else { return nil }
            let found = try certificates(of: "\(folder)/issued/\(file)") {
                try Certificate(pem: text)
            }
            let hasSerial = isSerial && RevokedList.serial(found.serial) == serial
            let isMeant = name == nil || found.owner == name || hasSerial
            return try isMeant && !hasRevoked(found) ? found : nil
        }
    }

    /// Whether a certificate stands in the list of revoked ones.
    func hasRevoked(_ certificate: Certificate) throws -> Bool {
        try RevokedList.serials(in: revoked).contains(RevokedList.serial(certificate.serial))
    }

    /// Whether any revoked certificate is for a key; renewals give one key several.
    func hasRevoked(key: PrivateKey, of commonName: String) throws -> Bool {
        let serials = try RevokedList.serials(in: revoked)
        return try SmallFiles.names(in: "\(folder)/issued").contains { file in
            let path = "\(folder)/issued/\(file)"
            guard file.hasSuffix(".crt"), serials.contains(RevokedList.serial(file)),
                let text = try SmallFiles.read(path)
            else { return false }
            return try certificates(of: path) {
                let found = try Certificate(pem: text)
                return try found.commonName == commonName && key.fits(found)
            }
        }
    }

    /// The list of revoked serial numbers, as the daemons read it.
    var revoked: String {
        get throws { try SmallFiles.read("\(folder)/revoked") ?? Self.revokedHead }
    }

    /// Adds certificates to the list; the daemons refuse them once they have it.
    func revoke(_ certificates: [Certificate]) throws {
        guard !certificates.isEmpty else { return }
        let lines = certificates.map { "\($0.serial)  # \($0.commonName)\n" }.joined()
        // After a change by hand the last line may lack its end.
        let old = try revoked
        let text = old + (old.isEmpty || old.utf8.last == UInt8(ascii: "\n") ? "" : "\n") + lines
        try SmallFiles.write(text, to: "\(folder)/revoked", mode: 0o644)
    }

    private static let revokedHead = "# Serial numbers of certificates that are refused.\n"
}

extension Certificate {
    /// Its machine or client; a subject has room for only the first 64 letters of a machine's name.
    var owner: String { hosts.first.map(DaemonPlace.canonical) ?? commonName }
}

/// Turns what is wrong with a certificate into the tool's own failure, which names its place.
func certificates<Value>(of place: String, _ body: () throws -> Value) throws -> Value {
    do {
        return try body()
    } catch let error as CertificateError {
        throw ToolFailure(.refused, "\(place): \(error)")
    }
}
