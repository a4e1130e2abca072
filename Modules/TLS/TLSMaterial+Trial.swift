import NIOCore
import NIOEmbedded

extension TLSMaterial {
    /// Whether two daemons with these files would refuse each other for lack of an authority.
    ///
    /// They shake hands in memory, so the library judges just as it would between machines. The
    /// list of revoked certificates is left out: a daemon has to take one that names its own.
    func distrustsItself() throws(TLSError) -> Bool {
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
        let anybody = TLSStreamHandler.Server(host: nil, isChecked: false)
        try TLSStreamHandler.addServer(serving, [], nil, to: server.pipeline.syncOperations)
        try TLSStreamHandler.addClient(calling, [], anybody, to: client.pipeline.syncOperations)
        do {
            let address = try SocketAddress(ipAddress: "127.0.0.1", port: 1)
            for side in [server, client] { side.connect(to: address, promise: nil) }
            while try Self.carry(from: client, to: server) || Self.carry(from: server, to: client) {
            }
            return false
        } catch {
            return (error as? TLSHandshakeError)?.reason == .certificateUntrusted
        }
    }

    /// Hands over one piece of what was sent, if there is any; throws what the receiver objects.
    private static func carry(from: EmbeddedChannel, to: EmbeddedChannel) throws -> Bool {
        guard let bytes = try from.readOutbound(as: ByteBuffer.self) else { return false }
        try to.writeInbound(bytes)
        return true
    }
}
