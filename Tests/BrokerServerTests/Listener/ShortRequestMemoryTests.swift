import KafkaProtocol
import Metadata
import Model
import NIOCore
import NIOEmbedded
import Telemetry
import Testing

@testable import BrokerServer

/// Many short requests on one connection, which take far more memory than their bytes.
@Suite(.timeLimit(.minutes(2))) struct ShortRequestMemoryTests {
    private static let count = 1_500
    /// The limit for all clients; it has room for the bytes of all requests, not for their objects.
    private static let memoryMax = 1 << 20

    private static func start() throws -> ManualBroker {
        let manual = try ManualBroker(options: { $0.limits.memoryMax = memoryMax })
        manual.createTopic("t")
        return manual
    }

    private static func produces(acks: Int16) -> ByteBuffer {
        let request = ServingTests.produceRequest("t", 0, testBatch(["a"]), acks: acks)
        var bytes = ByteBuffer()
        for _ in 0..<count { bytes.writeImmutableBuffer(TestClient.frame(.produce, 9, request)) }
        return bytes
    }

    /// Gives connections their turns; the disk does nothing meanwhile.
    private static func passTurns(_ manual: ManualBroker) {
        for _ in 0..<10 { manual.loop.advanceTime(by: .milliseconds(1)) }
    }

    /// Lets turns and the disk go on until all records are in the log; returns how many are.
    private static func finish(_ manual: ManualBroker) throws -> Int {
        let partition = try #require(manual.broker.shard.table.partition("t", 0))
        for _ in 0..<count where partition.highWatermark.rawValue < count {
            passTurns(manual)
            manual.settle()
        }
        passTurns(manual)
        return Int(partition.highWatermark.rawValue)
    }

    @Test(arguments: [0, 1, -1] as [Int16])
    func `produces that are read already wait while the disk is behind`(acks: Int16) throws {
        let manual = try Self.start()
        defer { manual.close() }
        manual.receive(Self.produces(acks: acks), on: try manual.connect())
        Self.passTurns(manual)
        let begun = manual.broker.shard.produces.count
        #expect(begun > 1 && begun * KafkaRequest.objectBytes < Self.memoryMax / 2)
        #expect(manual.broker.memory.held > begun * KafkaRequest.objectBytes)
        #expect(try Self.finish(manual) == Self.count)
        #expect(manual.broker.memory.held == 0)
    }

    @Test func `the metrics show connections and their memory after a second`() throws {
        let manual = try Self.start()
        defer { manual.close() }
        manual.receive(Self.produces(acks: -1), on: try manual.connect())
        Self.passTurns(manual)
        manual.broker.clients.tick(10, at: .now())
        let registry = manual.broker.metrics.registry
        #expect(registry.value(.clientMemory) == Double(manual.broker.memory.held))
        #expect(registry.value(.connections, ["listener": "client"]) == 1)
        #expect(manual.broker.memory.held > 0)
        #expect(try Self.finish(manual) == Self.count)
    }

    @Test func `produces with acks=0 that wait for the disk outlast their connection`() throws {
        let manual = try Self.start()
        defer { manual.close() }
        let client = try manual.connect()
        manual.receive(Self.produces(acks: 0), on: client)
        client.close(promise: nil)
        Self.passTurns(manual)
        let begun = manual.broker.shard.produces.count
        #expect(begun > 1 && begun * KafkaRequest.objectBytes < Self.memoryMax / 2)
        #expect(try Self.finish(manual) == Self.count)
        #expect(!manual.broker.hasClients)
        #expect(manual.broker.memory.held == 0)
    }

    @Test func `a waiting fetch holds back later answers only while there is memory`() throws {
        let manual = try ManualBroker(options: { $0.limits.memoryMax = 64 << 20 })
        defer { manual.close() }
        manual.createTopic("t")
        let (greedy, modest) = (try manual.connect(), try manual.connect())
        var bytes = TestClient.frame(.fetch, 11, ServingTests.fetchRequest("t", 0, wait: .max))
        manual.receive(bytes, on: modest)
        for _ in 0..<20 {
            bytes.writeImmutableBuffer(TestClient.frame(.apiVersions, 0, ApiVersionsRequest()))
        }
        manual.receive(bytes, on: greedy)
        func isAnsweredAfterLook(_ client: EmbeddedChannel) throws -> Bool {
            Self.passTurns(manual)
            manual.broker.clients.tick(10, at: .now())
            Self.passTurns(manual)
            return try manual.answers(on: client).readableBytes > 0
        }
        #expect(try !isAnsweredAfterLook(greedy))
        manual.broker.memory.change(by: 20 << 20)
        #expect(try isAnsweredAfterLook(greedy))
        #expect(try !isAnsweredAfterLook(modest))
    }

    @Test func `a deletion of records counts until it is done, also after its timeout`() throws {
        let manual = try ManualBroker()
        defer { manual.close() }
        manual.controller.commit(.setFeatureLevel(FeatureLevel.newest))
        manual.createTopic("t")
        let client = try manual.connect()
        let produce = ServingTests.produceRequest("t", 0, testBatch(["a"]))
        manual.receive(TestClient.frame(.produce, 9, produce), on: client)
        manual.settle()
        try #require(try manual.produced(on: client).count == 1)

        var partition = DeleteRecordsRequest.DeleteRecordsTopic.DeleteRecordsPartition()
        partition.offset = 1
        var topic = DeleteRecordsRequest.DeleteRecordsTopic()
        (topic.name, topic.partitions) = ("t", Array(repeating: partition, count: 100))
        var request = DeleteRecordsRequest()
        (request.topics, request.timeoutMs) = ([topic], 0)
        manual.receive(TestClient.frame(.deleteRecords, 2, request), on: client)
        Self.passTurns(manual)
        #expect(try manual.answers(on: client).readableBytes > 0)
        #expect(manual.broker.memory.held > 100 * DeleteRecordsHandler.partitionBytes)
        manual.settle()
        #expect(manual.broker.memory.held == 0)
    }

    @Test func `short answers behind a fetch that waits count more than their bytes`() throws {
        let manual = try Self.start()
        defer { manual.close() }
        let client = try manual.connect()
        let connection = try client.pipeline.syncOperations.handler(type: KafkaConnection.self)
        var bytes = TestClient.frame(.fetch, 11, ServingTests.fetchRequest("t", 0, wait: 60_000))
        // These are refused at once.
        let refused = ServingTests.produceRequest("t", 0, nil)
        for _ in 0..<Self.count {
            bytes.writeImmutableBuffer(TestClient.frame(.produce, 9, refused))
        }
        manual.receive(bytes, on: client)
        Self.passTurns(manual)
        let begun = connection.order.count
        #expect(begun > 1 && begun * KafkaRequest.objectBytes < Self.memoryMax / 2)

        manual.broker.clients.endWaits()
        for _ in 0..<10 {
            manual.settle()
            Self.passTurns(manual)
        }
        var splitter = KafkaFrameSplitter()
        splitter.append(try manual.answers(on: client))
        var answers = 0
        while try splitter.next() != nil { answers += 1 }
        #expect(answers == Self.count + 1)
        #expect(manual.broker.memory.held == 0)
    }

    @Test func `half-read fetches follow each other without a tick when memory is full`() throws {
        let manual = try ManualBroker(options: { $0.limits.memoryMax = 4 << 20 })
        defer { manual.close() }
        manual.createTopic("t")
        let memory = manual.broker.memory
        // This is more than the shared memory, and less than the budget.
        memory.change(by: 2 << 20)
        var fetch = ServingTests.fetchRequest("t", 0)
        fetch.topics[0].partitions = Array(repeating: fetch.topics[0].partitions[0], count: 700)
        let frame = TestClient.frame(.fetch, 11, fetch)
        let beginning = ByteBuffer(bytes: frame.readableBytesView.prefix(12_000))
        let rest = ByteBuffer(bytes: frame.readableBytesView.dropFirst(12_000))
        var clients: [(channel: EmbeddedChannel, connection: KafkaConnection)] = []
        for _ in 0..<3 {
            let channel = try manual.connect()
            manual.receive(beginning, on: channel)
            channel.read()
            let connection = try channel.pipeline.syncOperations.handler(type: KafkaConnection.self)
            clients.append((channel, connection))
        }
        try #require(memory.waitingCount == 3)
        manual.broker.clients.tick(1, at: .now())
        for _ in clients {
            let favored = clients.filter { memory.isFavored($0.connection) }
            try #require(favored.count == 1)
            manual.receive(rest, on: favored[0].channel)
            Self.passTurns(manual)
            #expect(try manual.answers(on: favored[0].channel).readableBytes > 0)
        }
    }
}
