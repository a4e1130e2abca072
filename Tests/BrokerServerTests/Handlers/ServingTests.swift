import KafkaProtocol
import Model
import NIOCore
import NIOEmbedded
import RaftHost
import RecordBatch
import Telemetry
import Testing

@testable import BrokerServer

/// Whole requests over a socket, against a broker over files in memory.
@Suite struct ServingTests {
    static func produceRequest(
        _ topic: String,
        _ partition: Int32,
        _ records: ByteBuffer?,
        acks: Int16 = -1
    ) -> ProduceRequest {
        var data = ProduceRequest.TopicProduceData.PartitionProduceData()
        data.index = partition
        data.records = records
        var topicData = ProduceRequest.TopicProduceData()
        topicData.name = topic
        topicData.partitionData = [data]
        var request = ProduceRequest()
        request.acks = acks
        request.timeoutMs = 10_000
        request.topicData = [topicData]
        return request
    }

    typealias Produced = ProduceResponse.TopicProduceResponse.PartitionProduceResponse
    typealias Fetched = FetchResponse.FetchableTopicResponse.PartitionData

    static func produce(
        _ client: TestClient,
        _ topic: String,
        _ records: ByteBuffer?,
        acks: Int16 = -1,
        version: Int16 = 9
    ) async throws -> Produced {
        let response = try await client.call(
            .produce,
            version,
            produceRequest(topic, 0, records, acks: acks),
            ProduceResponse.self
        )
        return try #require(response.responses.first?.partitionResponses.first)
    }

    static func fetchRequest(
        _ topic: String,
        _ offset: Int64,
        wait: Int32 = 0,
        bytesMin: Int32 = 1,
        bytesMax: Int32 = 1 << 20,
        epoch: Int32 = -1
    ) -> FetchRequest {
        var partition = FetchRequest.FetchTopic.FetchPartition()
        partition.partition = 0
        partition.fetchOffset = offset
        partition.partitionMaxBytes = bytesMax
        partition.currentLeaderEpoch = epoch
        var wanted = FetchRequest.FetchTopic()
        wanted.topic = topic
        wanted.partitions = [partition]
        var request = FetchRequest()
        request.maxWaitMs = wait
        request.minBytes = bytesMin
        request.maxBytes = 1 << 20
        request.topics = [wanted]
        return request
    }

    static func fetch(
        _ client: TestClient,
        _ request: FetchRequest,
        version: Int16 = 12
    ) async throws -> Fetched {
        let response = try await client.call(.fetch, version, request, FetchResponse.self)
        return try #require(response.responses.first?.partitions.first)
    }

    @Test func `what comes behind a batch that was turned away is no gap of the producer's`() throws
    {
        // One batch may be uncommitted, and those that come with it are refused.
        var host = RaftHostOptions()
        host.uncommittedBytesMax = 1
        let manual = try ManualBroker(host: host)
        manual.createTopic("t")
        let channel = try manual.connect()
        // The disk does nothing until all of the requests are handled.
        func errorCodes(of sequences: Int32...) throws -> [Int16] {
            for sequence in sequences {
                let batch = testBatch(["\(sequence)"], producer: (7, 0, sequence))
                let request = Self.produceRequest("t", 0, batch)
                manual.receive(TestClient.frame(.produce, 9, request), on: channel)
            }
            manual.settle()
            let topics = try manual.produced(on: channel).flatMap(\.responses)
            return topics.flatMap(\.partitionResponses).map(\.errorCode)
        }
        #expect(try errorCodes(of: 0, 1, 2, 3) == [0, 19, 19, 19])
        for sequence in Int32(1)..<4 { #expect(try errorCodes(of: sequence) == [0]) }
        // A gap of its own is one.
        #expect(try errorCodes(of: 9) == [45])
    }

    @Test func `a partition that commits nothing refuses batches while the memory is full`() throws
    {
        let manual = try ManualBroker(tailCacheBytes: 1 << 10)
        manual.createTopic("t")
        let channel = try manual.connect()
        // Time goes by, and the disk does nothing.
        func produce(bytes: Int, ticks: Int) {
            let batch = testBatch([String(repeating: "x", count: bytes)])
            var request = Self.produceRequest("t", 0, batch, acks: 1)
            request.timeoutMs = 600_000
            manual.receive(TestClient.frame(.produce, 9, request), on: channel)
            for _ in 0..<ticks { manual.loop.advanceTime(by: .milliseconds(100)) }
        }
        func errorCodes() throws -> [Int16] {
            manual.settle()
            let topics = try manual.produced(on: channel).flatMap(\.responses)
            return topics.flatMap(\.partitionResponses).map(\.errorCode)
        }
        // Larger batches would be inspected on a real thread, which this clock does not wait for.
        for _ in 0..<6 { produce(bytes: 200_000, ticks: 1) }
        produce(bytes: 1, ticks: 210)
        produce(bytes: 1, ticks: 1)
        #expect(try errorCodes() == Array(repeating: 0, count: 7) + [19])
        produce(bytes: 1, ticks: 1)
        #expect(try errorCodes() == [0])
    }

    @Test func `records that wait long for their majority are a trouble`() throws {
        let manual = try ManualBroker()
        manual.createTopic("t")
        let channel = try manual.connect()
        var request = Self.produceRequest("t", 0, testBatch(["a"]))
        request.timeoutMs = 600_000
        manual.receive(TestClient.frame(.produce, 9, request), on: channel)
        // Time goes by, and the disk does nothing.
        func isTrouble(afterTicks ticks: Int) -> Bool {
            for _ in 0..<ticks { manual.loop.advanceTime(by: .milliseconds(100)) }
            manual.broker.lookAtPartitions()
            return manual.broker.troubles.contains(.lateWrites(topic: "t", partition: 0))
        }
        #expect(!isTrouble(afterTicks: 190))
        #expect(isTrouble(afterTicks: 20))
        manual.settle()
    }

    @Test(arguments: [1, 3])
    func `what is produced is fetched`(shards: Int) async throws {
        let broker = try await TestBroker.start(shards: shards)
        try await broker.createTopic("t")
        let client = try await broker.client()
        let first = try await Self.produce(client, "t", testBatch(["a", "b"]))
        #expect(first.errorCode == 0)
        #expect(first.baseOffset == 0)
        let second = try await Self.produce(client, "t", testBatch(["c"]), acks: 1, version: 3)
        #expect(second.baseOffset == 2)
        for version in Int16(4)...12 {
            let all = try await Self.fetch(
                client,
                Self.fetchRequest("t", 0, wait: 5_000, bytesMin: 140),
                version: version
            )
            #expect(all.errorCode == 0)
            #expect(testValues(all.records) == ["a", "b", "c"])
            #expect(all.highWatermark == 3)
        }
        let last = try await Self.fetch(client, Self.fetchRequest("t", 2))
        #expect(testValues(last.records) == ["c"])
        try await broker.stop()
    }

    @Test func `produce refuses what must not enter the log`() async throws {
        let broker = try await TestBroker.start { $0.messageBytesMax = 1_000 }
        try await broker.createTopic("t")
        let client = try await broker.client()
        var damaged = testBatch(["a"])
        damaged.setInteger(UInt8(0xff), at: damaged.writerIndex - 1)
        var oldFormat = testBatch(["a"])
        oldFormat.setInteger(Int8(1), at: oldFormat.readerIndex + 16)
        let cases: [(ByteBuffer?, KafkaError)] = [
            (damaged, .corruptMessage), (oldFormat, .unsupportedForMessageFormat),
            (testBatch([String(repeating: "x", count: 1_000)]), .messageTooLarge),
            (nil, .invalidRecord), (ByteBuffer(bytes: [1, 2, 3]), .corruptMessage),
        ]
        for (records, error) in cases {
            let answer = try await Self.produce(client, "t", records)
            #expect(answer.errorCode == error.rawValue)
            #expect(answer.baseOffset == -1)
        }
        let acks = try await Self.produce(client, "t", testBatch(["a"]), acks: 2)
        #expect(acks.errorCode == KafkaError.invalidRequiredAcks.rawValue)
        let unknown = try await Self.produce(client, "unknown", testBatch(["a"]))
        #expect(unknown.errorCode == KafkaError.unknownTopicOrPartition.rawValue)
        let good = try await Self.produce(client, "t", testBatch(["a"]))
        #expect(good.baseOffset == 0)
        try await broker.stop()
    }

    @Test(arguments: [1, 3])
    func `nobody but the broker itself writes to an internal topic`(shards: Int) async throws {
        let broker = try await TestBroker.start(shards: shards)
        try await broker.createTopic("__consumer_offsets")
        let client = try await broker.client()
        let answer = try await Self.produce(client, "__consumer_offsets", testBatch(["a"]))
        #expect(answer.errorCode == KafkaError.invalidTopicException.rawValue)
        try await broker.stop()
    }

    @Test(arguments: [1, 3])
    func `produce with acks 0 is not answered, and an error closes the connection`(shards: Int)
        async throws
    {
        let broker = try await TestBroker.start(shards: shards)
        try await broker.createTopic("t")
        let client = try await broker.client()
        let request = Self.produceRequest("t", 0, testBatch(["a"]), acks: 0)
        try await client.push(TestClient.frame(.produce, 9, request))
        // The next answer belongs to the next request, so none was sent in between.
        let fetched = try await Self.fetch(client, Self.fetchRequest("t", 0, wait: 5_000))
        #expect(testValues(fetched.records) == ["a"])
        let bad = Self.produceRequest("unknown", 0, testBatch(["a"]), acks: 0)
        try await client.push(TestClient.frame(.produce, 9, bad))
        try await client.waitForClose()
        try await broker.stop()
    }

    @Test(.timeLimit(.minutes(2)), arguments: [1, 3])
    func `a repeated batch gets its first offset and a gap is refused`(shards: Int) async throws {
        let broker = try await TestBroker.start(shards: shards)
        try await broker.createTopic("t")
        let client = try await broker.client()
        func send(_ sequence: Int32, _ values: [String]) async throws -> Produced {
            try await Self.produce(client, "t", testBatch(values, producer: (7, 0, sequence)))
        }
        #expect(try await send(0, ["a", "b"]).baseOffset == 0)
        #expect(try await send(2, ["c"]).baseOffset == 2)
        #expect(try await send(0, ["a", "b"]).baseOffset == 0)
        // A leader whose first election has failed asks for retries first (`RecentRejections`).
        var gap = try await send(4, ["e"]).errorCode
        while gap == KafkaError.notEnoughReplicas.rawValue {
            gap = try await send(4, ["e"]).errorCode
        }
        #expect(gap == 45)
        #expect(try await send(3, ["d"]).baseOffset == 3)
        try await broker.stop()
    }

    @Test func `metrics tell what became of requests and of batches`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let client = try await broker.client()
        let batch = testBatch(["a", "b"], producer: (7, 0, 0))
        #expect(try await Self.produce(client, "t", batch).errorCode == 0)
        #expect(try await Self.produce(client, "t", batch, acks: 1).errorCode == 0)
        let gap = testBatch(["x"], producer: (7, 0, 9))
        #expect(try await Self.produce(client, "t", gap).errorCode == 45)
        #expect(try await Self.fetch(client, Self.fetchRequest("t", 9)).errorCode == 1)
        // A list that is longer than its frame.
        var malformed = TestClient.frame(.heartbeat, 0, HeartbeatRequest())
        malformed.moveWriterIndex(to: malformed.writerIndex - 1)
        malformed.setInteger(Int32(malformed.readableBytes - 4), at: malformed.readerIndex)
        try await client.push(malformed)
        try await client.waitForClose()
        let values = try await broker.reference.run { broker in
            let registry = broker.metrics.registry
            func requests(_ api: ApiKey, _ result: String) -> Double? {
                registry.value(.kafkaRequests, ["api": "\(api)", "result": result])
            }
            return [
                registry.value(.producedRecords), registry.value(.producedBytes),
                registry.value(.produceDuplicates), requests(.produce, "ok"),
                requests(.produce, "error"), requests(.fetch, "error"), requests(.fetch, "ok"),
                requests(.heartbeat, "closed"), requests(.heartbeat, "ok"),
            ]
        }
        #expect(values == [2, Double(batch.readableBytes), 1, 2, 1, 1, 0, 1, 0])
        try await broker.stop()
    }

    @Test func `a restart brings back records and sequences`() async throws {
        let first = try await TestBroker.start()
        try await first.createTopic("t")
        let before = try await first.client()
        for sequence in Int32(0)..<5 {
            _ = try await Self.produce(
                before,
                "t",
                testBatch(["v\(sequence)"], producer: (7, 0, sequence))
            )
        }
        try await first.stop()
        let second = try await TestBroker.start(after: first)
        let client = try await second.client()
        let repeated = try await Self.untilLeader {
            try await Self.produce(client, "t", testBatch(["v4"], producer: (7, 0, 4)))
        }
        #expect(repeated.errorCode == 0)
        #expect(repeated.baseOffset == 4)
        let next = try await Self.produce(client, "t", testBatch(["v5"], producer: (7, 0, 5)))
        #expect(next.baseOffset == 5)
        // What is in segments already comes first, and the newest with the next request.
        var values: [String] = []
        while values.count < 6 {
            let request = Self.fetchRequest("t", Int64(values.count))
            values += testValues(try await Self.fetch(client, request).records)
        }
        #expect(values == (0...5).map { "v\($0)" })
        try await second.stop()
    }

    /// Asks again while the partition has no leader yet.
    static func untilLeader(_ body: () async throws -> Produced) async throws -> Produced {
        while true {
            let answer = try await body()
            if answer.errorCode != KafkaError.notLeaderOrFollower.rawValue { return answer }
            await Task.yield()
        }
    }

    @Test(arguments: [1, 3])
    func `a fetch waits for data and is woken by it`(shards: Int) async throws {
        let broker = try await TestBroker.start(shards: shards)
        try await broker.createTopic("t")
        let consumer = try await broker.client()
        let waiting = consumer.send(
            TestClient.frame(.fetch, 11, Self.fetchRequest("t", 0, wait: 60_000))
        )
        // Answers keep their order: this one waits behind the fetch.
        let behind = consumer.send(TestClient.frame(.metadata, 9, MetadataRequest()))
        let producer = try await broker.client()
        _ = try await Self.produce(producer, "t", testBatch(["late"]))
        let answer = try TestClient.decode(
            try await waiting.get(),
            .fetch,
            11,
            FetchResponse.self
        )
        #expect(testValues(answer.responses[0].partitions[0].records) == ["late"])
        _ = try TestClient.decode(try await behind.get(), .metadata, 9, MetadataResponse.self)
        try await broker.stop()
    }

    @Test(arguments: [1, 3])
    func `a fetch without data answers when its time is over`(shards: Int) async throws {
        let broker = try await TestBroker.start(shards: shards)
        try await broker.createTopic("t")
        let client = try await broker.client()
        let empty = try await Self.fetch(client, Self.fetchRequest("t", 0, wait: 20))
        #expect(empty.errorCode == 0)
        #expect(empty.highWatermark == 0)
        #expect(testValues(empty.records).isEmpty)
        try await broker.stop()
    }

    @Test(arguments: [1, 3])
    func `the first batch comes whole however little is asked for`(shards: Int) async throws {
        let broker = try await TestBroker.start(shards: shards)
        try await broker.createTopic("t")
        let client = try await broker.client()
        _ = try await Self.produce(client, "t", testBatch(["a", "b"]))
        _ = try await Self.produce(client, "t", testBatch(["c"]))
        let one = try await Self.fetch(client, Self.fetchRequest("t", 0, bytesMax: 1))
        #expect(testValues(one.records) == ["a", "b"])
        // From the middle of a batch, the whole batch.
        let middle = try await Self.fetch(client, Self.fetchRequest("t", 1, bytesMax: 1))
        #expect(testValues(middle.records) == ["a", "b"])
        try await broker.stop()
    }

    @Test(arguments: [1, 3])
    func `a fetch outside the log or in another epoch is refused`(shards: Int) async throws {
        let broker = try await TestBroker.start(shards: shards)
        try await broker.createTopic("t")
        let client = try await broker.client()
        _ = try await Self.produce(client, "t", testBatch(["a"]))
        let cases: [(FetchRequest, KafkaError)] = [
            (Self.fetchRequest("t", 2), .offsetOutOfRange),
            (Self.fetchRequest("t", -1), .offsetOutOfRange),
            (Self.fetchRequest("t", 0, epoch: 0), KafkaError.none),
            (Self.fetchRequest("t", 0, epoch: 99), .unknownLeaderEpoch),
            (Self.fetchRequest("unknown", 0), .unknownTopicOrPartition),
        ]
        for (request, error) in cases {
            #expect(try await Self.fetch(client, request).errorCode == error.rawValue)
        }
        try await broker.stop()
    }

    @Test(arguments: [1, 3])
    func `large batches come back as they were sent`(shards: Int) async throws {
        let broker = try await TestBroker.start(shards: shards)
        try await broker.createTopic("t")
        let client = try await broker.client()
        let values = (0..<4).map { String(repeating: "\($0)", count: 100_000) }
        for value in values { _ = try await Self.produce(client, "t", testBatch([value])) }
        let all = try await Self.fetch(client, Self.fetchRequest("t", 0))
        #expect(testValues(all.records) == values)
        try await broker.stop()
    }

    @Test(arguments: [1, 3])
    func `offsets are found by name and by time`(shards: Int) async throws {
        let broker = try await TestBroker.start(shards: shards)
        try await broker.createTopic("t")
        let client = try await broker.client()
        _ = try await Self.produce(client, "t", testBatch(["a", "b"], timestamp: 1_000))
        _ = try await Self.produce(client, "t", testBatch(["c", "d"], timestamp: 2_000))
        let cases: [(Int64, Int64, Int64)] = [
            (-1, 4, -1), (-2, 0, -1), (0, 0, 1_000), (1_001, 1, 1_001), (1_500, 2, 2_000),
            (2_001, 3, 2_001), (9_999, -1, -1),
        ]
        for (time, offset, timestamp) in cases {
            var partition = ListOffsetsRequest.ListOffsetsTopic.ListOffsetsPartition()
            partition.timestamp = time
            var topic = ListOffsetsRequest.ListOffsetsTopic()
            topic.name = "t"
            topic.partitions = [partition]
            var request = ListOffsetsRequest()
            request.topics = [topic]
            let answer = try await client.call(.listOffsets, 6, request, ListOffsetsResponse.self)
            let found = try #require(answer.topics.first?.partitions.first)
            #expect(found.errorCode == 0)
            #expect(found.offset == offset)
            #expect(found.timestamp == timestamp)
        }
        try await broker.stop()
    }

    @Test(.timeLimit(.minutes(2)), arguments: [1, 3], [false, true])
    func `no fetch holds up a consumer that asks where to begin`(shards: Int, asksEpoch: Bool)
        async throws
    {
        let broker = try await TestBroker.start(shards: shards)
        try await broker.createTopic("t", partitions: 3)
        let client = try await broker.client()
        var request = Self.fetchRequest("t", 0, wait: 600_000)
        request.topics[0].partitions += [Int32(1), 2].map { number in
            var partition = request.topics[0].partitions[0]
            partition.partition = number
            return partition
        }
        let fetch = TestClient.frame(.fetch, 11, request)
        let parked = client.send(fetch)
        while try await broker.reference.all({ $0.metrics.registry.value(.fetchesWaiting) ?? 0 })
            .allSatisfy({ $0 == 0 })
        {
            try await Task.sleep(for: .milliseconds(1))
        }
        let question =
            asksEpoch
            ? TestClient.frame(.offsetForLeaderEpoch, 4, OffsetForLeaderEpochRequest())
            : TestClient.frame(.listOffsets, 7, ListOffsetsRequest())
        // The next fetch is sent before the answer is read, and does not wait either.
        for answer in [parked, client.send(question), client.send(fetch)] {
            _ = try await answer.get()
        }
        try await broker.stop()
    }
}
