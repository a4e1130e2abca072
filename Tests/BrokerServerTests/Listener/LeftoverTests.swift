import KafkaProtocol
import LogCapture
import Model
import NIOCore
import NIOEmbedded
import Testing

@testable import BrokerServer

@Suite struct LeftoverTests {
    /// More requests than a turn takes, so that what follows them is left over.
    private static let count = DispatchTurns.requestsMax + 1

    private static func produce(to topic: String = "t", acks: Int16 = 0) -> ByteBuffer {
        let request = ServingTests.produceRequest(topic, 0, testBatch(["a"]), acks: acks)
        return TestClient.frame(.produce, 9, request)
    }

    /// How many records a topic has after a client has sent `count` of them with `acks=0`, then
    /// some more requests, and has closed its connection at once.
    ///
    /// - Parameters:
    ///   - stops: whether the broker closes the connection first, as it does when it stops.
    ///   - reason: stands in the one line about dropped produces; nil if there is to be none.
    private static func records(
        after more: [ByteBuffer],
        stops: Bool = false,
        reason: String? = nil
    ) throws -> Int {
        let manual = try ManualBroker()
        defer { manual.close() }
        manual.createTopic("t")
        var bytes = ByteBuffer()
        for frame in Array(repeating: produce(), count: count) + more {
            bytes.writeImmutableBuffer(frame)
        }
        let client = try manual.connect()
        manual.receive(bytes, on: client)
        if stops { manual.broker.clients.closeAll() } else { client.close(promise: nil) }
        for _ in 0..<2 * count where manual.broker.hasClients {
            manual.loop.advanceTime(by: .milliseconds(1))
        }
        manual.settle()
        #expect(!manual.broker.hasClients)
        #expect(manual.broker.memory.held == 0)
        let lines = manual.log.texts.filter { $0.hasPrefix("Dropped produces with acks=0") }
        #expect(lines.count == (reason == nil ? 0 : 1))
        if let reason, let line = lines.first { #expect(line.contains(reason)) }
        let partition = try #require(manual.broker.shard.table.partition("t", 0))
        return Int(partition.highWatermark.rawValue)
    }

    @Test func `what was sent with acks=0 is written though its client has gone`() throws {
        let other = TestClient.frame(.apiVersions, 0, ApiVersionsRequest())
        let records = try Self.records(after: [other, Self.produce(acks: -1), Self.produce()])
        #expect(records == Self.count + 1)
    }

    @Test func `nothing is written behind a produce that has failed`() throws {
        let more = [Self.produce(to: "unknown"), Self.produce()]
        #expect(try Self.records(after: more, reason: "acks=0 failed") == Self.count)
    }

    @Test func `the log tells what is dropped when the broker stops`() throws {
        #expect(try Self.records(after: [], stops: true, reason: "(shutdown)") < Self.count)
    }
}
