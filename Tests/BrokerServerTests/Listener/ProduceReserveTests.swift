import KafkaProtocol
import LogCapture
import NIOCore
import NIOEmbedded
import Synchronization
import Testing

@testable import BrokerServer

/// Who gets the memory that is kept aside for half-read produces.
@Suite struct ProduceReserveTests {
    /// A reserve of 800 bytes, and the sizes that it has lent, in their order.
    private final class Queue: Sendable {
        let reserve = ProduceReserve(size: 800)
        private let sizes = Mutex<[Int]>([])
        var granted: [Int] { sizes.withLock { $0 } }

        @discardableResult
        func ask(_ bytes: Int) -> ProduceReserve.Ticket {
            reserve.ask(for: bytes) { ticket in self.sizes.withLock { $0.append(ticket.bytes) } }
        }
    }

    @Test func `loans are granted in the order of asking`() {
        let queue = Queue()
        let first = queue.ask(500)
        queue.ask(400)
        queue.ask(10)
        #expect(queue.granted == [500] && queue.reserve.isAwaited)
        queue.reserve.repay(first)
        #expect(queue.granted == [500, 400, 10] && !queue.reserve.isAwaited)
        #expect(queue.reserve.lent == 410)
    }

    @Test func `who leaves the queue holds up nobody`() {
        let queue = Queue()
        let (first, second) = (queue.ask(500), queue.ask(400))
        queue.ask(10)
        queue.reserve.cancel(first)
        #expect(queue.granted == [500] && queue.reserve.lent == 500)
        queue.reserve.cancel(second)
        #expect(queue.granted == [500, 10])
    }

    @Test func `the largest request does not wait for the last few loans`() {
        let queue = Queue()
        queue.ask(100)
        let second = queue.ask(1)
        queue.ask(5_000)
        queue.ask(2)
        #expect(queue.granted == [100, 1])
        queue.reserve.repay(second)
        #expect(queue.granted == [100, 1, 800])
    }
}

/// What connections do with their loans.
@Suite struct ProduceLoanTests {
    /// A producer whose bytes arrive as far as the broker has room for them, as from a socket.
    private final class Producer {
        let channel: EmbeddedChannel
        let connection: KafkaConnection
        private let manual: ManualBroker
        private var unread = ByteBuffer()

        init(_ manual: ManualBroker) throws {
            self.manual = manual
            channel = try manual.connect()
            connection = try channel.pipeline.syncOperations.handler(type: KafkaConnection.self)
        }

        /// Sends a produce, without its last `missing` bytes.
        func send(bytes: Int, missing: Int = 0) {
            var request = ProduceLoanTests.request(bytes: bytes)
            request.moveWriterIndex(to: request.writerIndex - missing)
            unread.writeImmutableBuffer(request)
            deliver()
        }

        func deliver() {
            while true {
                channel.read()
                let count = min(manual.broker.memory.readRoom(of: connection), unread.readableBytes)
                guard count > 0, let piece = unread.readSlice(length: count) else { return }
                manual.receive(piece, on: channel)
            }
        }
    }

    private let manual: ManualBroker
    private var memory: ClientMemory { manual.broker.memory }

    /// The reserve has room for five requests of 200,000 bytes.
    init() throws {
        manual = try ManualBroker(options: { $0.limits.memoryMax = 4 << 20 })
        manual.createTopic("t")
    }

    private static func request(bytes: Int) -> ByteBuffer {
        let batch = testBatch([String(repeating: "x", count: bytes)])
        return TestClient.frame(.produce, 9, ServingTests.produceRequest("t", 0, batch))
    }

    /// Producers that have each sent a request of 200,000 bytes, or most of it.
    private func crowd(_ count: Int, missing: Int = 0) throws -> [Producer] {
        let producers = try (0..<count).map { _ in try Producer(manual) }
        for producer in producers { producer.send(bytes: 200_000, missing: missing) }
        manual.loop.run()
        for producer in producers { producer.deliver() }
        return producers
    }

    @Test func `with no shared memory left, producers are served in turn and without a tick`()
        throws
    {
        memory.change(by: 1 << 30)
        let producers = try crowd(20)
        // The disk has written nothing yet, so the first five keep their loans.
        #expect(producers.map(\.connection.isQuiet) == (0..<20).map { $0 >= 5 })
        for _ in 0..<4 {
            manual.settle()
            for producer in producers { producer.deliver() }
        }
        let answers = try producers.flatMap { try manual.produced(on: $0.channel) }
        let offsets = answers.map { $0.responses.first?.partitionResponses.first?.baseOffset }
        #expect(offsets == (0..<20).map { Int64($0) })
        #expect(memory.reserve.lent == 0 && memory.held == 1 << 30)
    }

    @Test func `closed connections give back their loans and their places`() throws {
        memory.change(by: 1 << 30)
        let producers = try crowd(8, missing: 1)
        #expect(memory.reserve.isAwaited)
        // The first closes grant loans to connections that are closed before they hear of it.
        for producer in producers { producer.channel.pipeline.syncOperations.fireChannelInactive() }
        manual.settle()
        #expect(memory.reserve.lent == 0 && !memory.reserve.isAwaited && memory.held == 1 << 30)
    }

    @Test func `a request keeps its loan until its end, also after its connection is closed`()
        throws
    {
        memory.change(by: 1 << 30)
        let producers = try crowd(1)
        producers[0].channel.pipeline.syncOperations.fireChannelInactive()
        #expect(memory.reserve.lent > 200_000)
        manual.settle()
        #expect(memory.reserve.lent == 0 && memory.held == 1 << 30)
    }

    @Test func `a producer that gets shared memory sooner leaves the queue`() throws {
        memory.change(by: 1 << 30)
        _ = try crowd(5, missing: 1)
        let late = try crowd(1)[0]
        #expect(memory.reserve.isAwaited)
        memory.change(by: -(1 << 30))
        late.deliver()
        manual.settle()
        #expect(try manual.produced(on: late.channel).count == 1)
        #expect(!memory.reserve.isAwaited)
    }

    @Test func `a silent client loses its loan only when others wait for one`() throws {
        memory.change(by: 1 << 30)
        let silent = try crowd(5, missing: 1)
        let later = NIODeadline.now() + .seconds(4)
        manual.broker.clients.tick(1, at: later)
        #expect(silent.allSatisfy { !$0.connection.isClosed })
        let waiting = try crowd(1)[0]
        manual.broker.clients.tick(2, at: later)
        #expect(silent.allSatisfy { $0.connection.isClosed })
        #expect(!waiting.connection.isClosed)
    }

    @Test func `a whole request that is held back moves to the shared memory if there is room`()
        throws
    {
        memory.change(by: 1 << 30)
        let heldBack = try crowd(5, missing: 1)
        for producer in heldBack {
            // A quota or unread answers hold a connection back in the same way.
            producer.connection.wideTurn = .awaited
            manual.receive(ByteBuffer(repeating: 0, count: 1), on: producer.channel)
        }
        _ = try crowd(1)
        let later = NIODeadline.now() + .seconds(4)
        manual.broker.clients.tick(1, at: later)
        #expect(heldBack.allSatisfy { $0.connection.borrowedBytes > 0 })

        memory.change(by: -(1 << 30))
        manual.broker.clients.tick(2, at: later)
        #expect(heldBack.allSatisfy { $0.connection.borrowedBytes == 0 })
        #expect(!memory.reserve.isAwaited && memory.held > 5 * 200_000)
        for producer in heldBack {
            producer.connection.wideTurn = nil
            producer.connection.advance()
            manual.settle()
            #expect(try manual.produced(on: producer.channel).count == 1)
        }
    }

    @Test func `a request with a loan has to arrive in time, also if its connection is held back`()
        throws
    {
        memory.change(by: 1 << 30)
        let connection = try crowd(1, missing: 1)[0].connection
        connection.wideTurn = .awaited
        #expect(!connection.isStillWatched(at: .now() + .seconds(31)))
        #expect(connection.closeReason == .unfinished(after: .seconds(30)))
    }

    @Test func `a request that has waited too long for memory is not blamed on its client`() throws
    {
        memory.change(by: 1 << 30)
        let connection = try crowd(6)[5].connection
        #expect(!connection.isStillWatched(at: .now() + .seconds(31)))
        #expect(manual.log.texts.contains { $0.contains("no room to read a request within 30 s") })
    }

    @Test func `producers leave room for the answers of consumers`() throws {
        let consumer = try Producer(manual)
        let producers = try (0..<66).map { _ in try Producer(manual) }
        // Clients that have taken an answer may use all of the shared memory.
        for client in producers + [consumer] { client.send(bytes: 10) }
        manual.settle()
        for producer in producers { producer.send(bytes: 30_000, missing: 1) }
        #expect(memory.mayAnswer(consumer.connection))
        #expect(memory.readRoom(of: consumer.connection) == ClientMemory.smallMax)
    }

    @Test func `producers that wait for a loan are a trouble only after a while`() throws {
        memory.change(by: 1 << 30)
        _ = try crowd(6)
        func troubles(at time: NIODeadline) -> [Trouble.Kind] {
            for _ in 0..<ClientMemory.shortageLooksMax { memory.lookForShortage(at: time) }
            return manual.broker.shard.shared.limits.troubles.current().map(\.kind)
        }
        #expect(troubles(at: .distantPast).isEmpty)
        #expect(troubles(at: .now() + .seconds(4)) == [.clientMemory])
    }

    @Test func `a produce that waits for long is a trouble, however much of it is read`() throws {
        let waiting = try crowd(1, missing: 50_000)[0]
        memory.change(by: 1 << 30)
        _ = try crowd(5, missing: 1)
        waiting.deliver()
        try #require(waiting.connection.waitsForMemory && waiting.connection.heldBytes > 64 << 10)
        let later = NIODeadline.now() + .seconds(4)
        for _ in 0..<ClientMemory.shortageLooksMax { memory.lookForShortage(at: later) }
        let troubles = manual.broker.shard.shared.limits.troubles.current()
        #expect(troubles.map(\.kind) == [.clientMemory])
    }

    @Test(arguments: [1, 3])
    func `producers that send ten times the memory at once are all served`(shards: Int) async throws
    {
        let broker = try await TestBroker.start(shards: shards) {
            $0.limits.memoryMax = 4 << 20
            // Nobody is closed to make room.
            $0.limits.shortTimeMax = .hours(1)
            $0.limits.requestTimeMax = .hours(1)
        }
        try await broker.createTopic("t")
        let request = Self.request(bytes: 200_000)
        var clients: [TestClient] = []
        for _ in 0..<100 { clients.append(try await broker.client()) }
        for answer in (clients + clients).map({ $0.send(request) }) {
            let bytes = try await answer.get()
            let response = try TestClient.decode(bytes, .produce, 9, ProduceResponse.self)
            #expect(response.responses.first?.partitionResponses.first?.errorCode == 0)
        }
        for client in clients { await client.close() }
        try await eventually("all memory is given back") {
            try await broker.reference.run { $0.memory.held == 0 && $0.memory.reserve.lent == 0 }
        }
        try await broker.stop()
    }
}
