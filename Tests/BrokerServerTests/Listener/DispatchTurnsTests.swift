import KafkaProtocol
import Model
import NIOCore
import NIOEmbedded
import Testing

@testable import BrokerServer

@Suite struct DispatchTurnsTests {
    private final class Connection {}

    private var turns = DispatchTurns()
    private let one = Connection()
    private let other = Connection()

    /// How many requests a turn gets if each takes so many microseconds.
    private mutating func count(of api: ApiKey, on connection: Connection, each: Int64) -> Int {
        var now = NIODeadline.uptimeNanoseconds(0)
        var turn = DispatchTurns.begin(of: connection, at: now)
        var count = 0
        repeat {
            count += 1
            now = now + .microseconds(each)
        } while turns.goesOn(&turn, after: api.rawValue, at: now)
        return count
    }

    @Test mutating func `the only busy producer gets longer turns, and only for records`() {
        let counts = [ApiKey.produce, .produce, .metadata].map { count(of: $0, on: one, each: 100) }
        #expect(counts == [10, 30, 10])
    }

    @Test mutating func `several busy producers get the usual turns`() {
        let counts = [one, other, one, other].map { count(of: .produce, on: $0, each: 100) }
        #expect(counts == [10, 10, 10, 10])
    }

    @Test mutating func `many quick requests end a turn that has time left`() {
        let count = count(of: .produce, on: one, each: 0)
        #expect(count == DispatchTurns.requestsMax)
    }

    @Test func `after a full round requests wait, also those that a closed connection has left`()
        throws
    {
        let manual = try ManualBroker()
        defer { manual.close() }
        manual.createTopic("t")
        let partition = try #require(manual.broker.shard.table.partition("t", 0))
        let (open, gone) = (try manual.connect(), try manual.connect())
        var turn = DispatchTurns.begin(of: one, at: manual.loop.now)
        manual.loop.advanceTime(by: DispatchTurns.roundTimeMax)
        _ = manual.broker.watch.goesOn(&turn, after: nil)

        let request = ServingTests.produceRequest("t", 0, testBatch(["a"]), acks: 0)
        for channel in [open, gone] {
            manual.receive(TestClient.frame(.produce, 9, request), on: channel)
        }
        gone.close(promise: nil)
        manual.settle()
        #expect(partition.highWatermark.rawValue == 0)

        manual.loop.advanceTime(by: .milliseconds(1))
        manual.settle()
        #expect(partition.highWatermark.rawValue == 2)
        #expect(manual.broker.memory.held == 0)
    }
}
