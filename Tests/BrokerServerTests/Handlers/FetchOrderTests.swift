import KafkaProtocol
import NIOCore
import Testing

@testable import BrokerServer

/// Which partitions of a fetch get records when there is no room for all (KIP-74).
@Suite struct FetchOrderTests {
    @Test(arguments: [false, true])
    func `few batches that do not fit are read from disk`(isAnswerFull: Bool) async throws {
        let first = try await TestBroker.start()
        let topics = (0...PendingFetch.wastedReadsMax).map { "t\($0)" }
        let writer = try await first.client()
        let long = String(repeating: "x", count: 1_000)
        for topic in topics {
            try await first.createTopic(topic)
            for value in [long, "a", "a", "a", "a", "a"] {
                _ = try await ServingTests.produce(writer, topic, testBatch([value]))
            }
        }
        try await first.stop()
        let broker = try await TestBroker.start(after: first)
        for topic in topics { await broker.waitForLeaders(of: topic) }
        let client = try await broker.client()
        // This batch fits, so the answer shows whether the fetch has read on.
        var request = ServingTests.fetchRequest("t0", 1, bytesMax: 100)
        let large = topics.flatMap {
            ServingTests.fetchRequest($0, 0, bytesMax: isAnswerFull ? 1_100 : 1).topics
        }
        request.topics = large + request.topics
        if isAnswerFull { request.maxBytes = 1_500 }
        // The second fetch knows which batches are too large, and skips them.
        for expected in [[long], [long, "a"]] {
            let response = try await client.call(.fetch, 12, request, FetchResponse.self)
            let partitions = response.responses.flatMap(\.partitions)
            let values = partitions.flatMap { testValues($0.records) }
            let answered = partitions.count { $0.errorCode == 0 && $0.highWatermark == 6 }
            #expect(values == expected && answered == request.topics.count)
        }
        try await broker.stop()
    }

    @Test func `the first partition gives a batch from disk, whatever others have in memory`()
        async throws
    {
        let first = try await TestBroker.start()
        for topic in ["old", "new"] { try await first.createTopic(topic) }
        let writer = try await first.client()
        // After a restart the newest may be in memory, the others are on disk only.
        for number in 0..<5 {
            _ = try await ServingTests.produce(writer, "old", testBatch(["old\(number)"]))
        }
        try await first.stop()
        let broker = try await TestBroker.start(after: first)
        for topic in ["old", "new"] { await broker.waitForLeaders(of: topic) }
        let client = try await broker.client()
        _ = try await ServingTests.produce(client, "new", testBatch(["new"]))

        func values(_ request: FetchRequest) async throws -> [String] {
            let response = try await client.call(.fetch, 12, request, FetchResponse.self)
            return response.responses.flatMap(\.partitions).flatMap { testValues($0.records) }
        }
        // The batch is larger than its partition's limit.
        var request = ServingTests.fetchRequest("old", 0, bytesMax: 1)
        request.topics += ServingTests.fetchRequest("new", 0).topics
        #expect(try await values(request) == ["old0", "new"])
        // The whole answer has room for one batch.
        request.maxBytes = 1
        #expect(try await values(request) == ["old0"])
        request.topics.reverse()
        #expect(try await values(request) == ["new"])

        // It gives none if others take far too much memory while the disk is read.
        try await broker.reference.run { $0.memory.change(by: 1 << 30) }
        let small = ServingTests.fetchRequest("old", 0, bytesMax: 1)
        let waiting = client.send(TestClient.frame(.fetch, 12, small))
        try await eventually {
            try await broker.reference.run { broker -> Bool in
                let connection = broker.clients.connections.values.first { $0.next != nil }
                guard let connection, let frame = connection.next.take() else { return false }
                broker.memory.change(by: -(1 << 30))
                connection.dispatch(frame)
                broker.memory.change(by: 1 << 30)
                return true
            }
        }
        let late = try TestClient.decode(try await waiting.get(), .fetch, 12, FetchResponse.self)
        let values = testValues(late.responses.first?.partitions.first?.records)
        #expect(values.isEmpty)
        try await broker.stop()
    }

    @Test func `a read from disk counts a whole batch, however little room it has`() async throws {
        let first = try await TestBroker.start()
        try await first.createTopic("old")
        let writer = try await first.client()
        let long = String(repeating: "x", count: 100_000)
        for value in [long, "a", "a", "a", "a", "a"] {
            _ = try await ServingTests.produce(writer, "old", testBatch([value]))
        }
        try await first.stop()
        let broker = try await TestBroker.start(after: first)
        await broker.waitForLeaders(of: "old")
        let client = try await broker.client()
        let request = ServingTests.fetchRequest("old", 0, bytesMax: 1)
        // From this read the partition knows how large its batches are.
        _ = try await client.call(.fetch, 12, request, FetchResponse.self)

        let (reserved, waiting) = try await broker.heldDuringRead(
            of: TestClient.frame(.fetch, 12, request),
            from: client
        )
        #expect(reserved > 100_000)
        let answer = try TestClient.decode(try await waiting.get(), .fetch, 12, FetchResponse.self)
        #expect(testValues(answer.responses.first?.partitions.first?.records) == [long])
        try await eventually("all memory is given back") {
            try await broker.reference.run { $0.memory.held == 0 }
        }
        try await broker.stop()
    }

    @Test func `a partition expects large batches until it has read one, and after several`()
        async throws
    {
        let broker = try await TestBroker.start()
        try await broker.createTopic("old")
        let expected = try await broker.reference.run { broker -> [Int] in
            guard let partition = broker.shard.table.partition("old", 0) else { return [] }
            var sizes = [partition.coldBatchBytes]
            for bytes in [100, 5_000_000, 5_000_000, 5_000_000, 5_000_000, 100] {
                partition.noteColdBatch(bytes: bytes)
                sizes.append(partition.coldBatchBytes)
            }
            return sizes
        }
        #expect(expected == [1_048_576, 100, 1_048_576, 2_097_152, 4_194_304, 5_000_000, 100])
        try await broker.stop()
    }
}
