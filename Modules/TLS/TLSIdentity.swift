import Glibc
public import NIOCore
import Synchronization

/// Whether a server asks its clients for certificates.
public enum ClientCertificates: Hashable, Sendable {
    /// It does not.
    case none
    /// It does; who has none is served, too.
    case optional
    /// It does, and who has none is refused.
    case required
}

/// The oldest version of TLS that is spoken.
public enum TLSMinimum: Hashable, Sendable {
    /// TLS 1.2, with clients of any kind.
    case tls12
    /// TLS 1.3, between parts of Martlet.
    case tls13
}

/// A certificate with its key, and the authorities that are believed, for one purpose.
///
/// A reload replaces all of it at once, for the connections that begin afterwards.
///
/// - Thread: any. What reads files must not run on an event loop that serves others.
public final class TLSIdentity: Sendable {
    private let files: TLSFiles
    private let uri: String?
    private let material: Mutex<TLSMaterial>

    /// Reads the files.
    ///
    /// A certificate that is out of date is no error here: see ``certificate``.
    ///
    /// - Parameter uri: what the own certificate should hold, see ``wrongURI``; nil if it needs
    ///   none.
    public init(_ files: TLSFiles, uri: String? = nil) throws(TLSError) {
        self.files = files
        self.uri = uri
        self.material = Mutex(try TLSMaterial(files))
    }

    /// Why the own certificate is that of somebody else; nil if it holds the right URI.
    public var wrongURI: TLSError? { wrongURI(in: current) }

    private func wrongURI(in material: TLSMaterial) -> TLSError? {
        guard let uri, let own = material.chain.first.map(CertificateSummary.init),
            !own.sanURIs.contains(uri)
        else { return nil }
        return .wrongURI(path: files.certificate, found: own.sanURIs, expected: uri)
    }

    /// Reads the files again; after an error everything stays as it was.
    ///
    /// A certificate of somebody else does not replace the right one. Daemons, which have a URI,
    /// also keep files whose authorities vouch for the own certificate rather than take others.
    ///
    /// - Parameters:
    ///   - now: seconds since 1970. A certificate that is not valid then does not replace one that
    ///     is.
    ///   - warn: gets a sentence for what is taken, but may be a mistake.
    /// - Returns: whether anything has changed.
    public func reload(
        now: Int = time(nil),
        warn: (String) -> Void = { _ in }
    ) throws(TLSError) -> Bool {
        let found = try TLSMaterial(files)
        let held = current
        guard !found.isSame(as: held) else { return false }
        if let error = wrongURI(in: found), wrongURI(in: held) == nil { throw error }
        if let new = found.chain.first, let old = held.chain.first,
            !CertificateSummary(new).isValid(at: now), CertificateSummary(old).isValid(at: now)
        {
            throw .notValidNow(path: files.certificate)
        }
        if uri != nil, let authorities = files.authorities, let reason = try found.selfRefusal(),
            try held.selfRefusal() == nil
        {
            if reason == .certificateWeak { throw .weak(path: files.certificate) }
            throw .notVouchedFor(path: files.certificate, authorities: authorities)
        }
        material.withLock { $0 = found }
        let doubts = uri == nil ? found.doubts(after: held) : []
        if !doubts.isEmpty {
            warn("Clients may refuse \(files.certificate): \(doubts.joined(separator: "; "))")
        }
        for doubt in found.doubts(of: files) { warn(doubt) }
        // A list that is empty or half written is a sound one, too.
        let dropped = held.revoked.subtracting(found.revoked)
        if let path = files.revoked, let first = dropped.min() {
            let more = dropped.count > 1 ? " and \(dropped.count - 1) more" : ""
            warn(
                "\(path) no longer lists \(first)\(more): what it lacks is not refused as revoked "
                    + "any more. If the file was cut short, mend it and reload"
            )
        }
        return true
    }

    /// Reloads if certificate, key or authorities have changed; for clients, which nobody reloads.
    public func refresh() throws(TLSError) {
        if current.fingerprint.hasChanged { _ = try reload() }
    }

    /// Sentences on what may be a mistake in the files that are in use.
    public var doubts: [String] { current.doubts(of: files) }

    private var current: TLSMaterial { material.withLock { $0 } }

    /// The own certificate that new connections show.
    public var certificate: CertificateSummary {
        guard let own = current.chain.first else {
            preconditionFailure("an identity has a certificate")
        }
        return CertificateSummary(own)
    }

    /// The authority above the own certificate that ends before it, and ends it too; else nil.
    ///
    /// Of several with one name, the one that ends last counts. A server does not know whom its
    /// clients believe, so it looks at the authorities that it shows them.
    public var limitingAuthority: CertificateSummary? {
        let chain: [CertificateSummary] = current.chain.map(CertificateSummary.init)
        guard let own = chain.first else { return nil }
        var known = Array(chain.dropFirst())
        if uri != nil { known = known.filter { !$0.isRoot } + authorities }
        var level = [own]
        var first = own
        repeat {
            let issuers = Set(level.map(\.issuer))
            level = known.filter { issuers.contains($0.subject) }
            known.removeAll { issuers.contains($0.subject) }
            guard let last = level.max(by: { $0.notAfter < $1.notAfter }) else { break }
            if last.notAfter < first.notAfter { first = last }
        } while !level.contains(where: \.isRoot)
        return first == own ? nil : first
    }

    /// The authorities whose certificates are accepted; none if they are those of the system.
    public var authorities: [CertificateSummary] {
        (current.authorities ?? []).map(CertificateSummary.init)
    }

    /// Makes the accepting side of a connection speak TLS; before all handlers that take its bytes.
    ///
    /// A handshake that fails is reported to the handlers behind as a ``TLSHandshakeError``, and
    /// the connection is closed. Late ones fail after 10 s. When one is done, they get a
    /// ``TLSEstablished`` as an event.
    /// - Parameter queue: whose turn it is on an event loop with other duties; nil to wait for
    ///   nobody.
    /// - Thread: the connection's event loop.
    public func addServer(
        to pipeline: ChannelPipeline.SynchronousOperations,
        clients: ClientCertificates,
        minimum: TLSMinimum,
        queue: TLSHandshakeQueue? = nil
    ) throws(TLSError) {
        let material = current
        let context = try material.context(for: .server(clients, minimum))
        try TLSStreamHandler.addServer(context, material.rules, queue, to: pipeline)
    }

    /// Makes the calling side of a connection speak TLS; before all handlers that take its bytes.
    ///
    /// Errors are reported as for servers.
    /// - Parameters:
    ///   - host: the server's name; nil if only its IP address is known.
    ///   - checksHost: whether the server's certificate must be for this name, or for the IP
    ///     address that is called if there is no name. If not, the caller has to look at the
    ///     certificate.
    /// - Thread: the connection's event loop.
    public func addClient(
        to pipeline: ChannelPipeline.SynchronousOperations,
        host: String?,
        checksHost: Bool,
        minimum: TLSMinimum = .tls12
    ) throws(TLSError) {
        let material = current
        let context = try material.context(for: .client(checksHost: checksHost, minimum))
        let server = TLSStreamHandler.Server(host: host, isChecked: checksHost)
        try TLSStreamHandler.addClient(context, material.rules, server, to: pipeline)
    }
}
