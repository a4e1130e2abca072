import NIOCore
import NIOEmbedded
import Testing

@testable import BrokerServer

/// Says nothing of the end, like a socket's channel that has never become active.
private final class SilentEnd: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    func channelInactive(context: ChannelHandlerContext) {}
}

@Suite struct UnwatchedSocketTests {
    @Test func `a connection that never becomes active gives its place back`() throws {
        let manual = try ManualBroker()
        defer { manual.close() }
        let client = try manual.connect()
        try client.pipeline.syncOperations.addHandler(SilentEnd(), position: .first)
        client.close(promise: nil)
        manual.loop.run()
        #expect(manual.broker.clients.isEmpty)
    }
}
