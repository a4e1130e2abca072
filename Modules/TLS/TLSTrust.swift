public import NIOCore
import Synchronization

/// The authorities that a client without a certificate believes.
public final class TLSTrust: Sendable {
    private let path: String?
    private let held: Mutex<TLSMaterial>

    /// Reads certificates in PEM form; nil for the authorities of the system.
    public init(authorities: String?) throws(TLSError) {
        self.path = authorities
        self.held = Mutex(try TLSMaterial(authorities: authorities))
    }

    private var current: TLSMaterial { held.withLock { $0 } }

    /// Takes the file anew if it has changed; after an error everything stays as it was.
    public func refresh() throws(TLSError) {
        guard current.fingerprint.hasChanged else { return }
        let found = try TLSMaterial(authorities: path)
        held.withLock { $0 = found }
    }

    /// Makes the calling side of a connection speak TLS, as ``TLSIdentity`` does.
    ///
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
