import Dispatch
import KafkaProtocol
import LogCapture
import Model
import NIOCore
import NIOEmbedded
import NIOPosix
import Synchronization
import Testing

@testable import BrokerServer

/// What clients can make a broker hold, and who gets through meanwhile.
@Suite struct ClientMemoryTests {
    /// A client that sends and never reads.
    private static func deafClient(_ broker: TestBroker) async throws -> any Channel {
        try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .channelOption(.autoRead, value: false)
            .channelOption(.socketOption(.so_rcvbuf), value: 4096)
            .connect(host: "127.0.0.1", port: broker.port).get()
    }

    private static func largeRequest(_ topic: String, bytes: Int) -> ByteBuffer {
        let batch = testBatch([String(repeating: "x", count: bytes)])
        return TestClient.frame(.produce, 9, ServingTests.produceRequest(topic, 0, batch))
    }

    private static func largeFetch(_ topic: String) -> FetchRequest {
        var fetch = ServingTests.fetchRequest(topic, 0, bytesMax: 50 << 20)
        fetch.maxBytes = 50 << 20
        return fetch
    }

    /// Waits until the broker holds what `condition` wants.
    private static func wait(
        _ broker: TestBroker,
        until condition: @escaping @Sendable (Broker) -> Bool
    ) async throws {
        while try await !broker.reference.run(condition) {
            try await Task.sleep(for: .milliseconds(5))
        }
    }

    @Test(arguments: [1, 3])
    func `answers that nobody reads stay within the budget, and others are served`(
        shards: Int
    ) async throws {
        let broker = try await TestBroker.start(shards: shards) {
            $0.limits.memoryMax = 4 << 20
            $0.limits.frameBytesMax = 1 << 20
        }
        try await broker.createTopic("t")
        let client = try await broker.client()
        for _ in 0..<20 { _ = try await client.send(Self.largeRequest("t", bytes: 200_000)).get() }
        var many = ByteBuffer()
        let fetch = Self.largeFetch("t")
        for _ in 0..<40 { many.writeImmutableBuffer(TestClient.frame(.fetch, 11, fetch)) }
        var deaf: [any Channel] = []
        for _ in 0..<60 {
            let channel = try await Self.deafClient(broker)
            try await channel.writeAndFlush(many)
            deaf.append(channel)
        }
        // All of them have been looked at once the last one holds an answer, or waits.
        try await Self.wait(broker) { $0.memory.isShort || $0.memory.waitingCount > 0 }
        for _ in 0..<10 {
            let held = try await broker.reference.run { $0.memory.held }
            #expect(held <= 4 << 20)
            var values: [String] = []
            repeat {
                let answer = try await client.call(.fetch, 11, fetch, FetchResponse.self)
                values = testValues(answer.responses.first?.partitions.first?.records)
                // Clients of other event loops may be quicker: then it asks again.
            } while values.isEmpty && shards > 1
            #expect(!values.isEmpty)
        }
        for channel in deaf { try? await channel.close() }
        await client.close()
        try await Self.wait(broker) { $0.memory.held == 0 }
        try await broker.stop()
    }

    @Test func `a fetch for another event loop has a limit when no memory is left`() async throws {
        let broker = try await TestBroker.start { $0.limits.memoryMax = 4 << 20 }
        let client = try await broker.client()
        try await Self.wait(broker) { !$0.clients.connections.isEmpty }
        let limits = try await broker.reference.run { broker in
            broker.memory.change(by: 3 << 20)
            defer { broker.memory.change(by: -(3 << 20)) }
            return broker.clients.connections.values.map { broker.memory.heldMax(of: $0) }
        }
        #expect(limits == [3 << 20])
        await client.close()
        try await broker.stop()
    }

    @Test func `half requests stay within the budget, and whole ones get through`() async throws {
        let broker = try await TestBroker.start {
            $0.limits.memoryMax = 4 << 20
            $0.limits.frameBytesMax = 1 << 20
            $0.limits.shortTimeMax = .milliseconds(50)
        }
        try await broker.createTopic("t")
        let request = Self.largeRequest("t", bytes: 600_000)
        // Together they would hold twice the budget, and each waits for the others.
        let clients = try await (0..<12).asyncMap { _ in try await broker.client() }
        let answers = clients.map { $0.send(request) }
        let half = request.getSlice(at: 0, length: request.readableBytes - 1) ?? ByteBuffer()
        var deaf: [any Channel] = []
        for _ in 0..<12 {
            let channel = try await Self.deafClient(broker)
            channel.writeAndFlush(half, promise: nil)
            deaf.append(channel)
        }
        var closedCount = 0
        for answer in answers {
            var taken = try? await answer.get()
            if taken == nil { closedCount += 1 }
            // Where a thread stalls, a client seems silent and is closed: then it comes again.
            try await eventually("it gets through") {
                if taken != nil { return true }
                let again = try await broker.client()
                taken = try? await again.send(request).get()
                await again.close()
                return false
            }
            let bytes = try #require(taken)
            let response = try TestClient.decode(bytes, .produce, 9, ProduceResponse.self)
            #expect(response.responses.first?.partitionResponses.first?.errorCode == 0)
            let held = try await broker.reference.run { $0.memory.held }
            #expect(held <= 4 << 20)
        }
        #expect(closedCount < clients.count / 2)
        for channel in deaf { try? await channel.close() }
        for client in clients { await client.close() }
        try await Self.wait(broker) { $0.memory.held == 0 }
        try await broker.stop()
    }

    @Test func `half requests of one address leave room for other addresses`() throws {
        let manual = try ManualBroker(options: {
            $0.limits.memoryMax = 4 << 20
            $0.limits.frameBytesMax = 1 << 20
        })
        manual.createTopic("t")
        func sendHalf(_ bytes: Int, from address: String) throws -> EmbeddedChannel {
            var half = Self.largeRequest("t", bytes: bytes)
            half.moveWriterIndex(to: half.writerIndex - 1)
            let channel = try manual.connect(from: address)
            manual.receive(half, on: channel)
            return channel
        }
        func isServed(_ address: String) throws -> Bool {
            let channel = try manual.connect(from: address)
            manual.receive(TestClient.frame(.metadata, 9, MetadataRequest()), on: channel)
            manual.settle()
            return try manual.answers(on: channel).readableBytes > 0
        }
        let hostile = try (0..<6).map { _ in try sendHalf(600_000, from: "10.0.0.1") }
        try #require(manual.broker.memory.isExhausted)
        manual.broker.clients.tick(1, at: .now())
        #expect(try isServed("10.0.0.2"))
        #expect(try !isServed("10.0.0.1"))

        // What it takes between two ticks is not taken from the others.
        _ = try sendHalf(600_000, from: "10.0.0.1")
        #expect(try isServed("10.0.0.2"))

        // Their room has an end, and what it gives back is not counted twice.
        _ = try sendHalf(400_000, from: "10.0.0.3")
        hostile[0].pipeline.syncOperations.fireChannelInactive()
        #expect(try !isServed("10.0.0.2"))
    }

    @Test func `a lack of memory is a trouble if short requests wait for long`() throws {
        let manual = try ManualBroker()
        func troubles(afterLooks looks: Int) -> [Trouble.Kind] {
            for _ in 0..<looks { manual.broker.clients.tick(10, at: .now()) }
            return manual.broker.shard.shared.limits.troubles.current().map(\.kind)
        }
        manual.broker.memory.change(by: 1 << 30)
        #expect(troubles(afterLooks: ClientMemory.shortageLooksMax).isEmpty)
        let channel = try manual.connect()
        manual.receive(TestClient.frame(.metadata, 9, MetadataRequest()), on: channel)
        #expect(troubles(afterLooks: ClientMemory.shortageLooksMax - 1).isEmpty)
        #expect(troubles(afterLooks: 1) == [.clientMemory])
    }

    @Test func `what a closed connection still holds counts for its address`() throws {
        let manual = try ManualBroker()
        let memory = manual.broker.memory
        let channel = try manual.connect(from: "10.0.0.1")
        let gone = try channel.pipeline.syncOperations.handler(type: KafkaConnection.self)
        let second = try manual.connect(from: "10.0.0.2")
        let other = try second.pipeline.syncOperations.handler(type: KafkaConnection.self)
        gone.reserve(1 << 30)
        channel.pipeline.syncOperations.fireChannelInactive()
        manual.broker.clients.tick(1, at: .now())
        #expect(memory.mayAnswer(other))
        #expect(!memory.refusesLongAnswer(to: other))
        #expect(memory.refusesLongAnswer(to: gone))

        // What it gives back no longer counts for its address.
        gone.reserve(-(1 << 30))
        memory.change(by: 1 << 30)
        manual.broker.clients.tick(2, at: .now())
        #expect(!memory.mayAnswer(other))
    }

    @Test func `far over the budget a fetch that has waited gets no records`() throws {
        let manual = try ManualBroker()
        manual.createTopic("t")
        let (consumer, producer) = (try manual.connect(), try manual.connect())
        let fetch = ServingTests.fetchRequest("t", 0, wait: 60_000)
        manual.receive(TestClient.frame(.fetch, 11, fetch), on: consumer)
        manual.receive(Self.largeRequest("t", bytes: 5_000), on: producer)
        manual.broker.memory.change(by: 1 << 30)
        manual.settle()
        manual.broker.clients.endWaits()
        manual.settle()
        #expect(manual.broker.shard.table.partition("t", 0)?.highWatermark.rawValue == 1)
        let bytes = try manual.answers(on: consumer).readableBytes
        #expect(bytes > 0 && bytes < 5_000)
    }

    @Test func `a fetch that waits counts what it keeps of each partition`() throws {
        let manual = try ManualBroker()
        manual.createTopic("t")
        var fetch = ServingTests.fetchRequest("t", 0, wait: 60_000)
        fetch.topics[0].partitions = Array(repeating: fetch.topics[0].partitions[0], count: 200)
        let channel = try manual.connect()
        manual.receive(TestClient.frame(.fetch, 11, fetch), on: channel)
        #expect(manual.broker.memory.held >= 200 * MemoryLayout<FetchItem>.stride)
    }

    @Test func `the event loops find the crowding address together, and forget it`() {
        let counts = SharedLimits(TestBroker.brokerOptions { _ in })
        var (first, second) = (CrowdingAddress(counts), CrowdingAddress(counts))
        first.look(at: ["a": 60, "b": 70], bytesMax: 100)
        #expect(first.address == nil)
        second.look(at: ["a": 50], bytesMax: 100)
        first.look(at: ["a": 60, "b": 70], bytesMax: 100)
        #expect(first.address == "a" && second.address == "a")
        #expect(first.held == 110 && second.held == 110)
        first.change(by: 1 << 20)
        #expect(second.held == first.held)
        first.look(at: [:], bytesMax: 100)
        second.look(at: [:], bytesMax: 100)
        #expect(first.address == nil && second.address == nil && first.held == 0)
    }

    @Test func `who has not logged in yet leaves most of the memory to others`() async throws {
        let broker = try await TestBroker.start()
        try await broker.reference.run { broker in
            func share(_ mechanisms: [SaslMechanism]) -> Int {
                let connection = KafkaConnection(
                    broker: broker,
                    peer: "10.0.0.1",
                    at: ClientListener(name: "test", mechanisms: mechanisms),
                    limits: broker.options.limits
                )
                return broker.memory.shareMax(of: connection)
            }
            let (stranger, other) = (share([.plain]), share([]))
            #expect(other == 3 * stranger)
            broker.memory.change(by: stranger)
            #expect(share([.plain]) == ClientMemory.smallMax)
            #expect(share([]) == 2 * stranger)
            broker.memory.change(by: -stranger)
        }
        try await broker.stop()
    }

    @Test func `a request that does not arrive whole ends with its connection`() async throws {
        let broker = try await TestBroker.start { $0.limits.requestTimeMax = .milliseconds(50) }
        let client = try await broker.client()
        try await client.push(ByteBuffer(bytes: [0, 0, 1, 0, 0, 3]))
        try await client.waitForClose()
        let texts = broker.log.texts
        #expect(texts.contains { $0.contains("a request was not complete after") })
        try await broker.stop()
    }

    @Test func `a client that takes no answers is disconnected`() async throws {
        let broker = try await TestBroker.start { $0.limits.requestTimeMax = .milliseconds(50) }
        try await broker.createTopic("t")
        let request = Self.largeRequest("t", bytes: 200_000)
        for _ in 0..<8 {
            // Where a thread stalls, the producer is too slow as well: then it comes again.
            try await eventually("it is written") {
                let client = try await broker.client()
                let answer = try? await client.send(request).get()
                await client.close()
                return answer != nil
            }
        }
        let deaf = try await Self.deafClient(broker)
        let fetch = Self.largeFetch("t")
        try await deaf.writeAndFlush(TestClient.frame(.fetch, 11, fetch))
        while !broker.log.texts.contains(where: { $0.contains("bytes of answers were not read") }) {
            try await Task.sleep(for: .milliseconds(5))
        }
        try await deaf.close()
        try await broker.stop()
    }

    @Test func `a client on a slow link may go on reading while memory is not short`() {
        let bytesPerSecond: Int64 = 64_000 / 8
        for isShort in [false, true] {
            let pace = ListenerLimits().readingPace(holding: 16 << 20, isMemoryShort: isShort)
            let read = bytesPerSecond * pace.time.nanoseconds / 1_000_000_000
            #expect((read >= pace.bytes) == !isShort)
        }
    }

    @Test func `what leaves the queue of a socket counts as read while memory is not short`() {
        let before = ReadingMark(time: .now(), taken: 600_000, queued: 500_000)
        let later = ReadingMark(time: .now(), taken: 600_000, queued: 260_000)
        #expect(later.bytes(since: before, isMemoryShort: false) == 240_000)
        #expect(later.bytes(since: before, isMemoryShort: true) == 0)
        #expect(later.bytes(since: later, isMemoryShort: false) == 0)
    }

    @Test func `a short answer that a socket holds does not take the room of a long one`() {
        let loop = EmbeddedEventLoop()
        let memory = ClientMemory(
            ListenerLimits(),
            SharedLimits(TestBroker.brokerOptions { _ in }),
            nextTurn: NextTurn(eventLoop: loop)
        )
        var long = memory.takeAnswerBuffer()
        long.writeRepeatingByte(0, count: 3_000)
        memory.giveBack(answerBuffer: long)
        let short = memory.takeAnswerBuffer()
        #expect(short.readableBytes == 0)
        #expect(short.capacity < 1024)
        #expect(long.readableBytes == 3_000)
    }

    @Test func `a request is not forgotten while another event loop gives memory back`() throws {
        let manual = try ManualBroker()
        let channel = try manual.connect()
        let connection = try channel.pipeline.syncOperations.handler(type: KafkaConnection.self)
        let limits = manual.broker.shard.shared.limits
        let all = manual.broker.options.limits.memoryMax
        limits.clientBytes.store(all, ordering: .relaxed)
        manual.receive(TestClient.frame(.fetch, 11, Self.largeFetch("t")), on: channel)
        #expect(connection.waitsForMemory)
        let changes = DispatchGroup()
        DispatchQueue.global().async(group: changes) {
            for _ in 0..<50_000 {
                limits.clientBytes.store(Bool.random() ? all : 0, ordering: .relaxed)
            }
        }
        var forgotten = 0
        while changes.wait(timeout: .now()) == .timedOut {
            (connection.waitsForMemory, connection.advancesLater) = (false, false)
            connection.advance(dispatches: false)
            if !connection.waitsForMemory, !connection.advancesLater { forgotten += 1 }
        }
        #expect(forgotten == 0)
    }

    @Test func `a connection keeps no long texts of its client`() throws {
        let manual = try ManualBroker()
        let channel = try manual.connect()
        let connection = try channel.pipeline.syncOperations.handler(type: KafkaConnection.self)
        for (length, kept) in [(30_000, 0), (20, 20)] {
            var hello = ApiVersionsRequest()
            hello.clientSoftwareName = String(repeating: "a", count: length)
            hello.clientSoftwareVersion = "1"
            manual.receive(TestClient.frame(.apiVersions, 3, hello), on: channel)
            #expect(connection.softwareName.count == kept)
        }
    }

    @Test func `requests above the size of their API are refused by name`() async throws {
        let broker = try await TestBroker.start()
        let client = try await broker.client()
        var head = ByteBuffer(integer: Int32(50 << 20))
        head.writeInteger(ApiKey.metadata.rawValue)
        try await client.push(head)
        try await client.waitForClose()
        #expect(broker.log.texts.contains { $0.contains("request of API metadata with 52428800") })
        try await broker.stop()
    }

    @Test func `lines about closed connections are counted after the fifth`() async throws {
        let broker = try await TestBroker.start()
        for _ in 0..<12 {
            let client = try await broker.client()
            try await client.push(ByteBuffer(integer: Int32(-1)))
            try await client.waitForClose()
        }
        let closed = broker.log.texts.count { $0.contains("Closed the connection of client") }
        #expect(closed == 5)
        try await broker.stop()
    }

    @Test func `lines about closed connections count those that have none`() {
        let (watch, log) = (
            ConnectionWatch(NextTurn(eventLoop: MultiThreadedEventLoopGroup.singleton.next())),
            LogCapture()
        )
        let start = NIODeadline.now()
        for _ in 0..<8 { watch.closed("10.0.0.1", .unknownAPI(999), at: start, log.logger) }
        watch.closed("10.0.0.1", .unknownAPI(999), at: start + .seconds(11), log.logger)
        let closed = log.texts.filter { $0.hasPrefix("Closed the connection of client 10.0.0.1") }
        #expect(closed.count == 6)
        #expect(log.texts.contains("Closed 3 more connections of client 10.0.0.1"))
    }
}

extension Sequence {
    /// One after the other.
    fileprivate func asyncMap<Result>(
        _ change: (Element) async throws -> Result
    ) async rethrows -> [Result] {
        var results: [Result] = []
        for element in self { results.append(try await change(element)) }
        return results
    }
}
