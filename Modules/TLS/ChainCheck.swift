import Cryptography
import NIOCore
import NIOSSL

/// Judges the certificates of one handshake in place of the TLS library.
///
/// The library does not tell which chain it has believed. Its former callback does, but ends the
/// process at a chain that fails for its policies, which a stolen authority can sign.
///
/// A client that goes on with an earlier session is not judged again. It need not be: another
/// list comes with other contexts, which know no earlier sessions. So does the end of an authority.
///
/// - Thread: the connection's event loop.
final class ChainCheck {
    private let verifier: ChainVerifier
    private let revoked: Set<String>
    private let isOfServer: Bool
    private let trustedUntil: (Int) -> Void
    /// Why the chain was refused, if there is more to say than that it is not trusted.
    private(set) var objection: TLSHandshakeError?

    init(
        _ verifier: ChainVerifier,
        revoked: Set<String>,
        isOfServer: Bool,
        trustedUntil: @escaping (Int) -> Void
    ) {
        self.verifier = verifier
        self.revoked = revoked
        self.isOfServer = isOfServer
        self.trustedUntil = trustedUntil
    }

    func judge(_ shown: [NIOSSLCertificate], _ result: EventLoopPromise<NIOSSLVerificationResult>) {
        var subject: String { shown.first.map(CertificateSummary.init)?.subject ?? "" }
        // Others may be left out, but none must take the place of the one whose key is proved.
        guard let own = shown.first?.bytes, CertificateScreen.passes(own) else {
            return result.succeed(.failed)
        }
        let others = shown.dropFirst().map(\.bytes).filter(CertificateScreen.passes)
        switch verifier.verify([own] + others, isServer: isOfServer) {
        case .trusted(let serials, let end):
            guard let listed = serials.map(SerialNumber.text).first(where: revoked.contains) else {
                trustedUntil(end)
                return result.succeed(.certificateVerified)
            }
            let detail = "the authority with the number \(listed), above \(subject)"
            objection = TLSHandshakeError(.certificateRevoked, detail: detail)
        case .weak: objection = TLSHandshakeError(.certificateWeak, detail: subject)
        case .authorityExpired:
            let detail = "an authority has expired, above \(subject)"
            objection = TLSHandshakeError(.certificateUntrusted, detail: detail)
        case .untrusted: break
        }
        result.succeed(.failed)
    }
}

extension NIOSSLCertificate {
    /// Its DER form; empty if it has none.
    var bytes: [UInt8] { (try? toDERBytes()) ?? [] }

    /// Whether its key is one of RSA with fewer than 2048 bits, counted in whole bytes.
    ///
    /// Only for keys that the library has worked with: it ends the process at others.
    var hasShortKey: Bool {
        guard let bytes = try? extractPublicKey().toSPKIBytes() else { return true }
        var outside = DERReader(bytes[...])
        var parts = DERReader(outside.next()?.content ?? [])
        var algorithm = DERReader(parts.next()?.content ?? [])
        let rsa: ArraySlice<UInt8> = [0x2A, 0x86, 0x48, 0x86, 0xF7, 0x0D, 1, 1, 1]
        guard algorithm.next()?.content == rsa else { return false }
        var key = DERReader(parts.next()?.content.dropFirst() ?? [])
        var numbers = DERReader(key.next()?.content ?? [])
        return (numbers.next()?.content ?? []).drop { $0 == 0 }.count < 256
    }
}
