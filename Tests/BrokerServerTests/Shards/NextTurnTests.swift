import NIOCore
import NIOPosix
import Testing

@testable import BrokerServer

@Suite struct NextTurnTests {
    /// Work in steps, each of which takes longer than a short timer, until a socket is read.
    private final class SlowWork: ChannelInboundHandler {
        typealias InboundIn = AddressedEnvelope<ByteBuffer>

        private let nextTurn: NextTurn
        private let steps: EventLoopPromise<Int>
        private var hasRead = false

        init(_ nextTurn: NextTurn, steps: EventLoopPromise<Int>) {
            (self.nextTurn, self.steps) = (nextTurn, steps)
        }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) { hasRead = true }

        func step(_ count: Int) {
            guard !hasRead, count < NextTurnTests.stepsMax else { return steps.succeed(count) }
            nextTurn.run { self.step(count + 1) }
            let end = NIODeadline.now() + .milliseconds(1)
            while NIODeadline.now() < end {}
        }
    }

    private static let stepsMax = 2_000

    @Test func `the loop reads its sockets between the steps of slow work`() async throws {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let loop = group.next()
        let socket = try await DatagramBootstrap(group: loop).bind(host: "127.0.0.1", port: 0).get()
        let address = try #require(socket.localAddress)
        let steps = loop.makePromise(of: Int.self)
        try await loop.submit {
            let nextTurn = NextTurn(eventLoop: loop)
            nextTurn.open()
            let work = SlowWork(nextTurn, steps: steps)
            try socket.pipeline.syncOperations.addHandler(work)
            let packet = AddressedEnvelope(remoteAddress: address, data: ByteBuffer(string: "x"))
            socket.writeAndFlush(packet, promise: nil)
            work.step(0)
        }.get()
        #expect(try await steps.futureResult.get() < Self.stepsMax)
        try await group.shutdownGracefully()
    }

    @Test func `work is still done when the sockets are closed`() async throws {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let done = loop.makePromise(of: Bool.self)
        let timeout = loop.scheduleTask(in: .minutes(2)) { done.succeed(false) }
        defer { timeout.cancel() }
        loop.execute {
            let nextTurn = NextTurn(eventLoop: loop)
            nextTurn.open()
            nextTurn.run { nextTurn.run { done.succeed(true) } }
            nextTurn.close()
        }
        #expect(try await done.futureResult.get())
    }
}
