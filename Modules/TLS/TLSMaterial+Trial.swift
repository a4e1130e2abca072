import NIOCore
import NIOEmbedded

extension TLSMaterial {
    /// Why two daemons with these files would refuse each other: untrusted or weak; else nil.
    ///
    /// They shake hands in memory, so the library judges just as it would between machines. The
    /// list of revoked certificates is left out: a daemon has to take one that names its own.
    func selfRefusal() throws(TLSError) -> TLSHandshakeError.Reason? {
        let (client, server) = (EmbeddedChannel(), EmbeddedChannel())
        defer {
            for side in [client, server] {
                side.close(promise: nil)
                // Nobody answers the last word.
                side.embeddedEventLoop.advanceTime(by: .minutes(1))
                _ = try? side.finish(acceptAlreadyClosed: true)
            }
        }
        let serving = try context(for: .server(.required, .tls13))
        let calling = try context(for: .client(checksHost: false, .tls13))
        let rules = TLSStreamHandler.Rules(verifier: verifier)
        let anybody = TLSStreamHandler.Server(host: nil, isChecked: false)
        try TLSStreamHandler.addServer(serving, rules, nil, to: server.pipeline.syncOperations)
        try TLSStreamHandler.addClient(calling, rules, anybody, to: client.pipeline.syncOperations)
        do {
            let address = try SocketAddress(ipAddress: "127.0.0.1", port: 1)
            for side in [server, client] { side.connect(to: address, promise: nil) }
            while try Self.carry(from: client, to: server) || Self.carry(from: server, to: client) {
            }
            return nil
        } catch {
            let reason = (error as? TLSHandshakeError)?.reason
            return reason == .certificateUntrusted || reason == .certificateWeak ? reason : nil
        }
    }

    /// Hands over one piece of what was sent, if there is any; throws what the receiver objects.
    private static func carry(from: EmbeddedChannel, to: EmbeddedChannel) throws -> Bool {
        guard let bytes = try from.readOutbound(as: ByteBuffer.self) else { return false }
        try to.writeInbound(bytes)
        // The library takes a verdict on a chain at the next turn of the loop.
        to.embeddedEventLoop.run()
        try to.throwIfErrorCaught()
        return true
    }
}
