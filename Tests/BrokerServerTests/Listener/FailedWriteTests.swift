import KafkaProtocol
import NIOCore
import NIOEmbedded
import Testing

@testable import BrokerServer

/// Ends the connection within a write, as TLS does when the client has reset it.
private final class FailingWrites: ChannelOutboundHandler {
    typealias OutboundIn = ByteBuffer

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        promise?.fail(ChannelError.ioOnClosedChannel)
        context.close(promise: nil)
    }
}

@Suite struct FailedWriteTests {
    @Test func `a connection that ends within an answer holds no memory`() throws {
        let manual = try ManualBroker()
        defer { manual.close() }
        manual.createTopic("t")
        let batch = testBatch([String(repeating: "x", count: 200_000)])
        let produce = TestClient.frame(.produce, 9, ServingTests.produceRequest("t", 0, batch))
        let client = try manual.connect()
        manual.receive(produce, on: client)
        pass(manual)
        let handlers = client.pipeline.syncOperations
        let connection = try handlers.handler(type: KafkaConnection.self)
        try handlers.addHandler(FailingWrites(), position: .first)
        manual.receive(TestClient.frame(.fetch, 11, ServingTests.fetchRequest("t", 0)), on: client)
        pass(manual)
        #expect(connection.isClosed)
        // As a request does that ends after its connection.
        connection.countMemory()
        #expect(connection.heldBytes == 0)
    }

    private func pass(_ manual: ManualBroker) {
        for _ in 0..<10 {
            manual.loop.advanceTime(by: .milliseconds(10))
            manual.settle()
        }
    }
}
