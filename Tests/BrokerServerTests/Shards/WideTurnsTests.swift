import KafkaProtocol
import NIOCore
import NIOEmbedded
import Testing

@testable import BrokerServer

@Suite struct WideTurnsTests {
    /// Does work that takes 50 ms of the test's clock.
    private static func useUp(_ turns: WideTurns, _ loop: EmbeddedEventLoop) {
        let hasRun = turns.runNow { loop.advanceTime(by: .milliseconds(50)) }
        #expect(hasRun)
    }

    private static func fetch(partitions: Int, wait: Int32 = 0) -> ByteBuffer {
        var request = ServingTests.fetchRequest("t", 0, wait: wait)
        let wanted = request.topics[0].partitions[0]
        request.topics[0].partitions = Array(repeating: wanted, count: partitions)
        return TestClient.frame(.fetch, 11, request)
    }

    @Test func `others get a quarter of the time, and then addresses take turns`() {
        let loop = EmbeddedEventLoop()
        let turns = WideTurns(NextTurn(eventLoop: loop))
        Self.useUp(turns, loop)
        var done: [String] = []
        for address in ["a", "a", "a", "b"] {
            turns.runLater(for: address) { done.append(address) }
        }
        loop.advanceTime(by: .milliseconds(16))
        _ = turns.runNow { done.append("out of turn") }
        #expect(done.isEmpty)
        loop.advanceTime(by: .milliseconds(1))
        #expect(done == ["a", "b", "a", "a"])
    }

    @Test func `a wide fetch waits for its turn, and a narrow one does not`() throws {
        let manual = try ManualBroker()
        manual.createTopic("t")
        let (wide, narrow, gone) = (
            try manual.connect(), try manual.connect(), try manual.connect()
        )
        Self.useUp(manual.broker.shard.wideTurns, manual.loop)
        for channel in [gone, wide] { manual.receive(Self.fetch(partitions: 1_000), on: channel) }
        manual.receive(Self.fetch(partitions: 10), on: narrow)
        gone.close(promise: nil)
        manual.settle()
        #expect(try manual.answers(on: narrow).readableBytes > 0)
        #expect(try manual.answers(on: wide).readableBytes == 0)
        manual.loop.advanceTime(by: .milliseconds(50))
        #expect(try manual.answers(on: wide).readableBytes > 0)
        #expect(manual.broker.memory.held == 0)
    }

    @Test func `a short request for all topics waits for its turn, and a fetch does not`() throws {
        let manual = try ManualBroker()
        manual.createTopic("t")
        let (lister, consumer) = (try manual.connect(), try manual.connect())
        Self.useUp(manual.broker.shard.listTurns, manual.loop)
        var request = MetadataRequest()
        request.topics = nil
        manual.receive(TestClient.frame(.metadata, 9, request), on: lister)
        manual.receive(Self.fetch(partitions: 10), on: consumer)
        manual.settle()
        #expect(try manual.answers(on: consumer).readableBytes > 0)
        #expect(try manual.answers(on: lister).readableBytes == 0)
        manual.loop.advanceTime(by: .milliseconds(50))
        #expect(try manual.answers(on: lister).readableBytes > 0)
        #expect(manual.broker.memory.held == 0)
    }

    @Test(arguments: [100, 1_000])
    func `wide fetches that one record wakes wait for their turns, too`(count: Int) throws {
        let manual = try ManualBroker()
        manual.createTopic("t")
        let (wide, gone) = (try manual.connect(), try manual.connect())
        for channel in [gone, wide] {
            manual.receive(Self.fetch(partitions: count, wait: 600_000), on: channel)
        }
        let shard = manual.broker.shard
        Self.useUp(count == 100 ? shard.wakeTurns : shard.wideTurns, manual.loop)
        let produce = ServingTests.produceRequest("t", 0, testBatch(["x"]))
        manual.receive(TestClient.frame(.produce, 9, produce), on: try manual.connect())
        manual.settle()
        #expect(try manual.answers(on: wide).readableBytes == 0)
        gone.close(promise: nil)
        manual.loop.advanceTime(by: .milliseconds(50))
        #expect(try manual.answers(on: wide).readableBytes > 0)
        #expect(manual.broker.memory.held == 0)
    }
}
