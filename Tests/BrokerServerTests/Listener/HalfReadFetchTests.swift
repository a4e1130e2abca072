import KafkaProtocol
import NIOCore
import NIOEmbedded
import Testing

@testable import BrokerServer

/// Wide fetches that are half read when no shared memory is left.
@Suite(.timeLimit(.minutes(2))) struct HalfReadFetchTests {
    private struct Client {
        let channel: EmbeddedChannel
        let connection: KafkaConnection
        /// What it has not sent yet.
        let rest: ByteBuffer
    }

    /// More than the shared memory of the default setting, and less than its budget.
    private static let sharedBytes = 130 << 20

    /// Makes clients that wait for memory with the beginning of a fetch, and favors the first.
    private static func crowd(
        _ count: Int,
        on manual: ManualBroker,
        held: Int,
        wait: Int32 = 0
    ) throws -> [Client] {
        manual.createTopic("t")
        manual.broker.memory.change(by: held)
        var fetch = ServingTests.fetchRequest("t", 0, wait: wait)
        fetch.topics[0].partitions = Array(repeating: fetch.topics[0].partitions[0], count: 700)
        let frame = TestClient.frame(.fetch, 11, fetch)
        let beginning = ByteBuffer(bytes: frame.readableBytesView.prefix(12_000))
        let rest = ByteBuffer(bytes: frame.readableBytesView.dropFirst(12_000))
        var clients: [Client] = []
        for _ in 0..<count {
            let channel = try manual.connect()
            manual.receive(beginning, on: channel)
            channel.read()
            let connection = try channel.pipeline.syncOperations.handler(type: KafkaConnection.self)
            clients.append(Client(channel: channel, connection: connection, rest: rest))
        }
        try #require(manual.broker.memory.waitingCount == count)
        manual.broker.clients.tick(1, at: .now())
        return clients
    }

    private static func passTurns(_ manual: ManualBroker) {
        for _ in 0..<10 { manual.loop.advanceTime(by: .milliseconds(1)) }
    }

    /// Lets the favored client send the rest of its fetch; says whether it gets an answer at once.
    private static func finish(_ client: Client, on manual: ManualBroker) throws -> Bool {
        let isFavored = manual.broker.memory.isFavored(client.connection)
        try #require(isFavored)
        manual.receive(client.rest, on: client.channel)
        passTurns(manual)
        return try manual.answers(on: client.channel).readableBytes > 0
    }

    @Test func `more fetches than one wake looks at are favored in their order`() throws {
        let manual = try ManualBroker()
        defer { manual.close() }
        let clients = try Self.crowd(150, on: manual, held: Self.sharedBytes)
        for client in clients.prefix(5) {
            let isAnswered = try Self.finish(client, on: manual)
            #expect(isAnswered)
        }
    }

    @Test func `above the budget each goes on when the last has given its memory back`() throws {
        let manual = try ManualBroker()
        defer { manual.close() }
        let memory = manual.broker.memory
        let clients = try Self.crowd(2, on: manual, held: 200 << 20)
        try #require(memory.isExhausted)
        clients[0].connection.reserve(100)
        let isFirstAnswered = try Self.finish(clients[0], on: manual)
        #expect(isFirstAnswered)
        manual.broker.clients.tick(2, at: .now())
        let isTooEarly = memory.isFavored(clients[1].connection)
        #expect(!isTooEarly)

        // The beginning of the first one's next request holds nobody up.
        manual.receive(ByteBuffer(repeating: 0, count: 2), on: clients[0].channel)
        clients[0].connection.reserve(-100)
        Self.passTurns(manual)
        let isSecondAnswered = try Self.finish(clients[1], on: manual)
        #expect(isSecondAnswered)
    }

    @Test func `above the budget nobody is favored while the last request still waits`() throws {
        let manual = try ManualBroker()
        defer { manual.close() }
        let memory = manual.broker.memory
        let clients = try Self.crowd(2, on: manual, held: 200 << 20)
        let first = clients[0].connection
        first.reserve(100)
        _ = try Self.finish(clients[0], on: manual)
        // As a quota leaves it: whole, not dispatched, and not favored any more.
        first.next = ByteBuffer(repeating: 0, count: 20_000)
        first.reserve(-100)
        manual.broker.clients.tick(2, at: .now())
        let isTooEarly = memory.isFavored(clients[1].connection)
        #expect(!isTooEarly)
        first.next = nil
        first.countMemory()
        Self.passTurns(manual)
        let isFavored = memory.isFavored(clients[1].connection)
        #expect(isFavored)
    }

    @Test func `a favored fetch waits for records only if nobody waits for memory`() throws {
        let manual = try ManualBroker()
        defer { manual.close() }
        let clients = try Self.crowd(3, on: manual, held: Self.sharedBytes, wait: 60_000)
        let answered = try clients.map { try Self.finish($0, on: manual) }
        #expect(answered == [true, true, false])
    }
}
