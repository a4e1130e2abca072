import Certificates
import Foundation
import InterBroker
import TLS

/// An authority that makes certificates for daemons; its files go when it does.
final class PeerAuthority: Sendable {
    private static let now = Int64(Date().timeIntervalSince1970)
    private static let week = Validity(now: now, days: 7)
    /// It has ended yesterday.
    static let over = Validity(notBefore: now - 900_000, notAfter: now - 86_400)
    /// It begins tomorrow.
    static let early = Validity(notBefore: now + 86_400, notAfter: now + 172_800)

    private let authority: CertificateAuthority
    private let folder = FileManager.default.temporaryDirectory
        .appendingPathComponent("martlet-peers-\(UUID().uuidString)")

    init() throws {
        authority = try CertificateAuthority(name: "Peers", validity: Self.week)
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
    }

    deinit { try? FileManager.default.removeItem(at: folder) }

    private func write(_ text: String) throws -> String {
        let file = folder.appendingPathComponent(UUID().uuidString)
        try Data(text.utf8).write(to: file)
        return file.path
    }

    /// How a daemon speaks TLS whose certificate holds these URIs.
    ///
    /// - Parameter revoked: certificates that it refuses.
    func tls(
        _ uris: String...,
        isOptional: Bool = false,
        validity: Validity = week,
        revoked: [PeerTLS] = []
    ) throws -> PeerTLS {
        let made = try authority.issue(
            CertificateTemplate(commonName: "daemon", hosts: [], uris: uris, validity: validity)
        )
        let serials = revoked.map(\.identity.certificate.serial).joined(separator: "\n")
        let identity = try TLSIdentity(
            TLSFiles(
                certificate: write(made.certificate.pem),
                key: write(made.key.pem),
                authorities: write(authority.certificate.pem),
                revoked: revoked.isEmpty ? nil : write(serials)
            )
        )
        return PeerTLS(identity, isOptional: isOptional)
    }
}
