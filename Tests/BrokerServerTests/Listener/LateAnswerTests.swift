import KafkaProtocol
import NIOCore
import NIOEmbedded
import Testing

@testable import BrokerServer

/// Lets nothing leave, like a socket that is full.
private final class NoFlushes: ChannelOutboundHandler {
    typealias OutboundIn = ByteBuffer

    func flush(context: ChannelHandlerContext) {}
}

@Suite struct LateAnswerTests {
    @Test func `the time to read an answer begins when it is sent`() throws {
        let manual = try ManualBroker()
        defer { manual.close() }
        manual.createTopic("t")
        let client = try manual.connect()
        let handlers = client.pipeline.syncOperations
        let connection = try handlers.handler(type: KafkaConnection.self)
        try handlers.addHandler(NoFlushes(), position: .first)
        client.isWritable = false
        let fetch = ServingTests.fetchRequest("t", 0, wait: 60_000)
        manual.receive(TestClient.frame(.fetch, 11, fetch), on: client)
        manual.settle()
        let beforeAnswer = NIODeadline.now()
        manual.broker.clients.endWaits()
        manual.settle()
        try #require(connection.unsentBytes > 0)
        let time = connection.limits.requestTimeMax
        #expect(connection.isStillWatched(at: beforeAnswer + time))
        #expect(!connection.isStillWatched(at: .now() + time + .seconds(1)))
    }
}
