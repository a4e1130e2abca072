import Daemon
public import InterBroker
import Settings
import Synchronization
public import TLS

extension CommonParts {
    /// The certificate for clients and for HTTP; nil without TLS, and before the daemon has
    /// started.
    public var serverTLS: TLSIdentity? { server.withLock { $0 } }

    /// How other daemons are spoken to; nil without TLS, and before the daemon has started.
    public var peerTLS: PeerTLS? { peer.withLock { $0 } }

    /// Reads the certificates for clients, for HTTP and for other daemons, and watches them.
    var certificateService: DaemonService {
        DaemonService(
            "certificates",
            start: { [self] in
                if let identity = try settings.readServerCertificate() {
                    server.withLock { $0 = identity }
                    certificates.add("server", identity)
                }
                if let identity = try settings.readPeerCertificate() {
                    let tls = settings.peers.tls
                    let isOptional = tls.mode == .optional
                    peer.withLock {
                        $0 = PeerTLS(identity, names: tls.identity, isOptional: isOptional)
                    }
                    certificates.add("peer", identity)
                    if let error = identity.wrongURI { LogLines.wrongPeerName(error, logger) }
                }
                let watch = Task { [certificates] in
                    while !Task.isCancelled {
                        certificates.look()
                        try? await Task.sleep(for: .seconds(60))
                    }
                }
                certificateTask.withLock { $0 = watch }
            },
            stop: { [self] in certificateTask.withLock { $0?.cancel() } }
        )
    }
}
