import Cryptography
import Glibc
import NIOCore
import NIOSSL
import Synchronization

/// What one set of files holds, and the contexts made of it; never changed, only replaced.
final class TLSMaterial: Sendable {
    /// The contexts that are made when they are first needed.
    enum Purpose: Hashable {
        case server(ClientCertificates, TLSMinimum)
        case client(checksHost: Bool, TLSMinimum)
    }

    /// The own certificate first; empty for clients without one.
    let chain: [NIOSSLCertificate]
    let key: NIOSSLPrivateKey?
    /// nil for those of the system.
    let authorities: [NIOSSLCertificate]?
    let revoked: Set<String>
    /// nil where no authority is named.
    let verifier: ChainVerifier?
    /// Taken before the files are read, so that a change meanwhile is not missed.
    let fingerprint: FileFingerprint
    private let contexts = Mutex<[Purpose: NIOSSLContext]>([:])
    /// The earliest end of an authority that has vouched for somebody since the contexts were new.
    private let sessionsEnd = Atomic(Int.max)

    /// Reads the files of somebody with a certificate.
    init(_ files: TLSFiles) throws(TLSError) {
        fingerprint = FileFingerprint([files.certificate, files.key, files.authorities])
        chain = try Self.certificates(files.certificate)
        let bytes = try SmallFile.read(files.key)
        guard let key = try? NIOSSLPrivateKey(bytes: bytes, format: .pem) else {
            throw .noKey(path: files.key)
        }
        self.key = key
        (authorities, verifier) = try Self.trust(files.authorities)
        revoked = if let path = files.revoked { try SerialNumber.list(path) } else { [] }
        do { _ = try context(for: .server(.none, .tls12)) } catch {
            guard case .refused(let reason) = error else { throw error }
            if reason.contains("failedToLoadCertificate") {
                throw .unusableCertificate(path: files.certificate)
            }
            guard reason.contains("failedToLoadPrivateKey") else { throw error }
            throw .wrongKey(path: files.key, certificate: files.certificate)
        }
    }

    /// Reads the authorities of a client without a certificate.
    init(authorities path: String?) throws(TLSError) {
        fingerprint = FileFingerprint([path])
        (chain, key, revoked) = ([], nil, [])
        (authorities, verifier) = try Self.trust(path)
    }

    private static func trust(
        _ path: String?
    ) throws(TLSError) -> (authorities: [NIOSSLCertificate]?, verifier: ChainVerifier?) {
        guard let path else { return (nil, nil) }
        let authorities = try certificates(path)
        return (authorities, ChainVerifier(authorities: authorities.map(\.bytes)))
    }

    /// Every certificate in a file.
    static func certificates(_ path: String) throws(TLSError) -> [NIOSSLCertificate] {
        let bytes = try SmallFile.read(path)
        guard !bytes.isEmpty, let found = try? NIOSSLCertificate.fromPEMBytes(bytes) else {
            throw .noCertificate(path: path)
        }
        return found
    }

    /// What the other side of a connection is held to.
    var rules: TLSStreamHandler.Rules {
        .init(revoked: revoked, verifier: verifier) { [self] end in
            _ = sessionsEnd.min(end, ordering: .sequentiallyConsistent)
        }
    }

    /// Whether the files held the same.
    func isSame(as other: TLSMaterial) -> Bool {
        chain == other.chain && key == other.key && authorities == other.authorities
            && revoked == other.revoked
    }

    /// The context for a purpose; the first call makes it.
    ///
    /// The library resumes a session without a look at its authorities. So after the end of one
    /// all contexts are made anew, and clients have to show their certificates again.
    /// - Parameter now: seconds since 1970.
    func context(for purpose: Purpose, now: Int = time(nil)) throws(TLSError) -> NIOSSLContext {
        // The authorities of the system vouch for servers of the whole world, not for users.
        if case .server(let clients, _) = purpose, clients != .none, authorities == nil {
            throw .noAuthorities
        }
        return try contexts.withLock { (contexts) throws(TLSError) in
            if now >= sessionsEnd.load(ordering: .sequentiallyConsistent) {
                sessionsEnd.store(.max, ordering: .sequentiallyConsistent)
                contexts = [:]
            }
            if let context = contexts[purpose] { return context }
            do {
                let context = try NIOSSLContext(configuration: configuration(for: purpose))
                HandshakeScreen.install(in: context)
                contexts[purpose] = context
                return context
            } catch {
                throw .refused("\(error)")
            }
        }
    }

    private func configuration(for purpose: Purpose) -> TLSConfiguration {
        var configuration = TLSConfiguration.makeClientConfiguration()
        let minimum: TLSMinimum
        switch purpose {
        case .server(let clients, let version):
            minimum = version
            configuration.certificateVerification =
                switch clients {
                case .none: .none
                case .optional: .optionalVerification
                case .required: .noHostnameVerification
                }
        case .client(let checksHost, let version):
            minimum = version
            configuration.certificateVerification =
                checksHost ? .fullVerification : .noHostnameVerification
        }
        configuration.certificateChain = chain.map { .certificate($0) }
        configuration.privateKey = key.map { .privateKey($0) }
        configuration.trustRoots = authorities.map { .certificates($0) } ?? .default
        configuration.minimumTLSVersion = minimum == .tls13 ? .tlsv13 : .tlsv12
        // With TLS 1.2: keys that are forgotten afterwards, and encryption that is authenticated.
        configuration.cipherSuites = "ECDHE+AESGCM:ECDHE+CHACHA20"
        configuration.verifySignatureAlgorithms = TLSSignatures.accepted
        // The other side's last word is waited for no longer than this.
        configuration.shutdownTimeout = .seconds(1)
        return configuration
    }
}
