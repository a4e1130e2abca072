import NIOCore
import NIOEmbedded
import Testing

@testable import Console

@Suite struct ConsoleConnectionsTests {
    /// Holds a close back, as TLS does while the client is silent.
    private final class SlowClose: ChannelOutboundHandler {
        typealias OutboundIn = Never
        var wasAsked = false

        func close(
            context: ChannelHandlerContext,
            mode: CloseMode,
            promise: EventLoopPromise<Void>?
        ) { wasAsked = true }
    }

    @Test func `a connection that loses its place gives its socket back at once`() throws {
        let (loop, tls) = (EmbeddedEventLoop(), SlowClose())
        let (old, new) = (EmbeddedChannel(handler: tls, loop: loop), EmbeddedChannel(loop: loop))
        let connections = ConsoleConnections(countMax: 1)
        for channel in [old, new] {
            try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
            connections.admit(channel)
        }
        loop.run()
        #expect(tls.wasAsked)
        #expect(!old.isActive)
        #expect(new.isActive)
        _ = try new.finish()
    }
}
