import Compression
import KafkaProtocol
import Metadata
import Model
import NIOCore
import RecordBatch
import Testing

@testable import BrokerServer

/// What topics' settings make of records, over a socket: their time and their codec.
@Suite struct RecordSettingsTests {
    /// Sets keys of a topic, or takes them away.
    private func configure(
        _ broker: TestBroker,
        _ topic: String,
        _ settings: [String: String?]
    ) async throws {
        try await broker.reference.run { broker in
            guard let controller = broker.controllers as? TestController,
                let info = broker.metadata.topic(named: topic)
            else { return }
            var configs = info.configs
            for (key, value) in settings { configs[key] = value }
            let change = TopicConfigChange(topicID: info.topicID, configs: configs)
            controller.commit(.setTopicConfigs(change))
        }
    }

    private func headers(_ records: ByteBuffer?) -> [RecordBatchHeader] {
        var rest = records ?? ByteBuffer()
        var headers: [RecordBatchHeader] = []
        while let length = rest.getInteger(at: rest.readerIndex + 8, as: Int32.self),
            let batch = rest.readBytes(length: Int(length) + 12),
            let header = RecordBatchHeader(batch), crc32c(Array(batch[21...])) == header.crc
        {
            headers.append(header)
        }
        #expect(rest.readableBytes == 0, "a batch whose checksum is wrong")
        return headers
    }

    private func offset(at time: Int64, _ client: TestClient) async throws -> (Int64, Int64) {
        var partition = ListOffsetsRequest.ListOffsetsTopic.ListOffsetsPartition()
        partition.timestamp = time
        var topic = ListOffsetsRequest.ListOffsetsTopic()
        topic.name = "t"
        topic.partitions = [partition]
        var request = ListOffsetsRequest()
        request.topics = [topic]
        let answer = try await client.call(.listOffsets, 6, request, ListOffsetsResponse.self)
        let found = try #require(answer.topics.first?.partitions.first)
        return (found.offset, found.timestamp)
    }

    @Test func `with LogAppendTime records carry the broker's time, from the change on`()
        async throws
    {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let client = try await broker.client()
        let first = try await ServingTests.produce(client, "t", testBatch(["a"]))
        #expect(first.logAppendTimeMs == -1)
        // The limits are for producers' times, which do not count here.
        try await configure(
            broker,
            "t",
            ["message.timestamp.type": "LogAppendTime", "message.timestamp.before.max.ms": "5"]
        )
        let before = try await broker.reference.run { $0.unixMilliseconds }
        let batch = try testBatch(["b", "c"], codec: .gzip, producer: (7, 0, 0))
        let second = try await ServingTests.produce(client, "t", batch)
        let time = second.logAppendTimeMs
        #expect(second.errorCode == 0 && time >= before)
        #expect(try await broker.reference.run { $0.unixMilliseconds } >= time)
        let all = try await ServingTests.fetch(client, ServingTests.fetchRequest("t", 0))
        #expect(headers(all.records).map(\.appendTime) == [nil, time])
        for wanted in [2_000, time] {
            #expect(try await offset(at: wanted, client) == (1, time))
        }
        #expect(try await offset(at: time + 1, client) == (-1, -1))
        // The batch once more: it has the time of its first arrival.
        let again = try await ServingTests.produce(client, "t", batch)
        #expect(again.baseOffset == 1 && again.logAppendTimeMs == time)
        try await configure(broker, "t", ["message.timestamp.type": nil])
        let late = try await ServingTests.produce(client, "t", testBatch(["d"]))
        #expect(late.errorCode == KafkaError.invalidTimestamp.rawValue)
        #expect(late.recordErrors.map(\.batchIndex) == [0])
        try await broker.stop()
    }

    @Test func `a repetition gets no append time while its address has too many searches`()
        async throws
    {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        try await configure(broker, "t", ["message.timestamp.type": "LogAppendTime"])
        let client = try await broker.client()
        let batch = try testBatch(["a"], codec: .gzip, producer: (7, 0, 0))
        #expect(try await ServingTests.produce(client, "t", batch).logAppendTimeMs > 0)
        try await broker.reference.run { broker in
            var isFull = false
            while !isFull {
                broker.shard.searches.run(for: "127.0.0.1", { _ in }, refused: { isFull = true })
            }
        }
        let again = try await ServingTests.produce(client, "t", batch)
        #expect(again.errorCode == 0 && again.baseOffset == 0 && again.logAppendTimeMs == -1)
        try await broker.stop()
    }

    @Test func `a time that only the header tells misleads nobody`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let client = try await broker.client()
        var batch = testBatch(["a", "b"])
        batch.setInteger(Int64.max, at: 35)
        let checksum = crc32c(Array(batch.readableBytesView.dropFirst(21)))
        batch.setInteger(checksum, at: 17)
        #expect(try await ServingTests.produce(client, "t", batch).baseOffset == 0)
        #expect(try await ServingTests.produce(client, "t", testBatch(["c"])).baseOffset == 2)
        let all = try await ServingTests.fetch(client, ServingTests.fetchRequest("t", 0))
        #expect(headers(all.records).map(\.maxTimestamp).allSatisfy { $0 < 2_000 })
        #expect(try await offset(at: 5_000, client) == (-1, -1))
        try await broker.stop()
    }

    @Test(arguments: [0, 1, -1] as [Int16])
    func `memory of recompressed batches is given back, whatever the acks`(acks: Int16) async throws
    {
        // Room for one batch at a time.
        let broker = try await TestBroker.start { $0.limits.memoryMax = 4 << 20 }
        try await broker.createTopic("t")
        try await configure(broker, "t", ["compression.type": "uncompressed"])
        let client = try await broker.client()
        let zeros = try testBatch([String(repeating: "0", count: 900_000)], codec: .zstd)
        let request = ServingTests.produceRequest("t", 0, zeros, acks: acks)
        for _ in 0..<5 {
            if acks == 0 {
                _ = client.send(TestClient.frame(.produce, 9, request), answers: 0)
            } else {
                let answer = try await ServingTests.produce(client, "t", zeros, acks: acks)
                #expect(answer.errorCode == 0)
            }
        }
        // Comes behind them all.
        #expect(try await ServingTests.produce(client, "t", zeros).baseOffset == 5)
        while try await broker.reference.run({ $0.memory.held }) > 100_000 { await Task.yield() }
        try await broker.stop()
    }

    @Test func `batches are stored with the topic's codec, in the order of their producer`()
        async throws
    {
        let broker = try await TestBroker.start { $0.checksRecords = false }
        try await broker.createTopic("t")
        try await configure(broker, "t", ["compression.type": "lz4"])
        let client = try await broker.client()
        var frames = ByteBuffer()
        let count: Int32 = 40
        for sequence in 0..<count {
            // Some have the codec already, and would overtake those that get it.
            let codec: CompressionCodec = sequence % 2 == 0 ? .gzip : .lz4
            let batch = try testBatch(["\(sequence)"], codec: codec, producer: (7, 0, sequence))
            let request = ServingTests.produceRequest("t", 0, batch)
            frames.writeImmutableBuffer(TestClient.frame(.produce, 9, request))
        }
        var offsets: [Int64] = []
        for future in client.send(frames, answers: Int(count)) {
            let response = try TestClient.decode(
                try await future.get(),
                .produce,
                9,
                ProduceResponse.self
            )
            offsets += response.responses.flatMap(\.partitionResponses).map(\.baseOffset)
        }
        #expect(offsets == Array(0..<Int64(count)))
        let all = try await ServingTests.fetch(client, ServingTests.fetchRequest("t", 0))
        let stored = headers(all.records)
        #expect(stored.map(\.baseSequence) == Array(0..<count))
        #expect(stored.allSatisfy { $0.attributes.codec == CompressionCodec.lz4.rawValue })
        try await broker.stop()
    }

    @Test
    func
        `another codec acts at once, within the limit, and old clients are told of it`()
        async throws
    {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let client = try await broker.client()
        let zeros = try testBatch([String(repeating: "0", count: 10_000)], codec: .gzip)
        try await configure(
            broker,
            "t",
            ["compression.type": "uncompressed", "max.message.bytes": "5000"]
        )
        let refused = try await ServingTests.produce(client, "t", zeros)
        #expect(refused.errorCode == KafkaError.messageTooLarge.rawValue)
        try await configure(broker, "t", ["compression.type": "zstd"])
        #expect(try await ServingTests.produce(client, "t", zeros).baseOffset == 0)
        let request = ServingTests.fetchRequest("t", 0)
        let all = try await ServingTests.fetch(client, request)
        #expect(headers(all.records).map(\.attributes.codec) == [CompressionCodec.zstd.rawValue])
        let old = try await ServingTests.fetch(client, request, version: 9)
        #expect(old.errorCode == KafkaError.unsupportedCompressionType.rawValue)
        // What requests have held is given back.
        #expect(try await broker.reference.run { $0.memory.held } < 100_000)
        try await broker.stop()
    }
}
