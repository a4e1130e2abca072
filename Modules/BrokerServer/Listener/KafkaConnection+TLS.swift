import Model
import NIOCore
import TLS

extension KafkaConnection {
    /// With TLS: the handshake is done, and a certificate says who the client is.
    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if let event = event as? TLSEstablished, let certificate = event.certificate {
            guard let principal = listener.principal(of: certificate) else {
                return close(.unknownCertificate(certificate.subject))
            }
            self.principal = principal
            broker.clients.forgetStranger(self)
        }
        context.fireUserInboundEventTriggered(event)
    }

    /// Counts and logs why the connection fails.
    func note(_ error: any Error) {
        if let dropped = error as? TLSRecordsDropped {
            return broker.watch.droppedProduces(peer, dropped.description, broker.logger)
        }
        guard let error = error as? TLSHandshakeError else {
            return BrokerLogLines.connectionFailed(peer, error, broker.logger)
        }
        broker.metrics.handshakeFailed(at: listener.name, error.reason)
        switch error.reason {
        case .certificateMissing, .certificateExpired, .certificateNotYetValid,
            .certificateUntrusted, .certificateRevoked, .certificateWeak:
            broker.audit.certificateRefused(address: peer, reason: "\(error)")
        default: broker.watch.handshakeFailed(peer, listener.name, error, broker.logger)
        }
    }
}
