import NIOCore
import NIOEmbedded
import TLS
import Testing

@Suite struct AcceptLimitTests {
    private final class Reads: ChannelOutboundHandler {
        typealias OutboundIn = Never
        var count = 0

        func read(context: ChannelHandlerContext) { count += 1 }
    }

    @Test func `a full listener accepts again when a socket has closed`() throws {
        let (loop, reads) = (EmbeddedEventLoop(), Reads())
        let listener = EmbeddedChannel(handlers: [reads, AcceptLimit(socketsMax: 2)], loop: loop)
        let sockets = [EmbeddedChannel(loop: loop), EmbeddedChannel(loop: loop)]
        for socket in sockets {
            listener.pipeline.fireChannelRead(socket)
            listener.read()
        }
        loop.advanceTime(by: .seconds(1))
        #expect(reads.count == 1)
        sockets[0].close(promise: nil)
        loop.advanceTime(by: .seconds(1))
        #expect(reads.count == 2)
        sockets[1].close(promise: nil)
        _ = try listener.finish()
    }
}
