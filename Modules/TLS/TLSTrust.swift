public import NIOCore

/// The authorities that a client without a certificate believes.
public struct TLSTrust: Sendable {
    private let material: TLSMaterial

    /// Reads certificates in PEM form; nil for the authorities of the system.
    public init(authorities: String?) throws(TLSError) {
        material = try TLSMaterial(authorities: authorities)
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
        let context = try material.context(for: .client(checksHost: checksHost, minimum))
        let server = TLSStreamHandler.Server(host: host, isChecked: checksHost)
        try TLSStreamHandler.addClient(context, material.rules, server, to: pipeline)
    }
}
