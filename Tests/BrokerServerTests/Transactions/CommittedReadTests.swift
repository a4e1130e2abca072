import KafkaProtocol
import Metadata
import Model
import NIOCore
import Testing

@testable import BrokerServer

/// What readers see of transactions.
@Suite struct CommittedReadTests {
    /// Confirms everything.
    private final class Yes: TransactionVerifier {
        func verify(
            _ transactionalID: String,
            producerID: Int64,
            epoch: Int16,
            topic: String,
            partition: Int32,
            addsPartition: Bool,
            completion: @escaping (KafkaError) -> Void
        ) { completion(.none) }
    }

    private func start(
        after other: TestBroker? = nil,
        shards: Int = 1
    ) async throws -> (TestBroker, TestClient) {
        let broker = try await TestBroker.start(after: other, shards: shards)
        try await broker.reference.run { broker in
            let controller = broker.controllers as? TestController
            controller?.commit(.setFeatureLevel(FeatureLevel.transactions))
        }
        try await broker.reference.all { $0.shard.transactionVerifier = Yes() }
        if other == nil { try await broker.createTopic("t") }
        let client = try await broker.client()
        return (broker, client)
    }

    private func produce(
        _ client: TestClient,
        _ batch: ByteBuffer,
        id: String? = "payments"
    ) async throws -> Int16 {
        var request = ServingTests.produceRequest("t", 0, batch)
        request.transactionalId = id
        let answer = try await client.call(.produce, 9, request, ProduceResponse.self)
        return try #require(answer.responses.first?.partitionResponses.first).errorCode
    }

    private func fetchRequest(_ offset: Int64, wait: Int32 = 0) -> FetchRequest {
        var request = ServingTests.fetchRequest("t", offset, wait: wait)
        request.isolationLevel = 1
        return request
    }

    private func fetch(
        _ client: TestClient,
        from offset: Int64 = 0
    ) async throws -> ServingTests.Fetched {
        try await ServingTests.fetch(client, fetchRequest(offset))
    }

    private func end(_ broker: TestBroker, _ marker: TransactionMarker) async -> KafkaError {
        await broker.reference.wait { broker, done in
            guard let partition = broker.shard.table.partition("t", 0) else {
                return done(.unknownTopicOrPartition)
            }
            partition.endTransaction(marker) { done($0) }
        }
    }

    private func latest(_ client: TestClient, isolation: Int8) async throws -> (
        offset: Int64, epoch: Int32
    ) {
        var partition = ListOffsetsRequest.ListOffsetsTopic.ListOffsetsPartition()
        partition.timestamp = -1
        var topic = ListOffsetsRequest.ListOffsetsTopic()
        (topic.name, topic.partitions) = ("t", [partition])
        var request = ListOffsetsRequest()
        (request.topics, request.isolationLevel) = ([topic], isolation)
        let answer = try await client.call(.listOffsets, 5, request, ListOffsetsResponse.self)
        let found = try #require(answer.topics.first?.partitions.first)
        return (found.offset, found.leaderEpoch)
    }

    @Test func `who reads what is committed waits for the end of a transaction`() async throws {
        let (broker, client) = try await start()
        #expect(try await produce(client, testBatch(["before"]), id: nil) == 0)
        #expect(try await produce(client, transactionalBatch("open", 0)) == 0)
        #expect(try await produce(client, testBatch(["behind"]), id: nil) == 0)
        let committed = try await fetch(client)
        #expect(testValues(committed.records) == ["before"])
        #expect(committed.highWatermark == 3 && committed.lastStableOffset == 1)
        let all = try await ServingTests.fetch(client, ServingTests.fetchRequest("t", 0))
        #expect(testValues(all.records) == ["before", "open", "behind"])
        #expect(try await latest(client, isolation: 0).offset == 3)
        #expect(try await latest(client, isolation: 1).offset == 1)
        let other = try await broker.client()
        let waiting = other.send(TestClient.frame(.fetch, 12, fetchRequest(1, wait: 60_000)))
        while try await broker.reference.run({ $0.shard.purgatory.count }) == 0 {
            await Task.yield()
        }
        #expect(await end(broker, DrawnLog.marker()) == .none)
        let answer = try TestClient.decode(try await waiting.get(), .fetch, 12, FetchResponse.self)
        let woken = answer.responses[0].partitions[0]
        #expect(testValues(woken.records).prefix(2) == ["open", "behind"])
        #expect(woken.lastStableOffset == 4 && woken.abortedTransactions?.isEmpty == true)
        #expect(try await latest(client, isolation: 1).offset == 4)
        await other.close()
        await client.close()
        try await broker.stop()
    }

    @Test func `aborted transactions are named, and after a restart, too`() async throws {
        let (broker, client) = try await start()
        for (number, commits) in [false, true, false].enumerated() {
            let sequence = Int32(number)
            #expect(try await produce(client, transactionalBatch("\(number)", sequence)) == 0)
            #expect(await end(broker, DrawnLog.marker(commits: commits)) == .none)
        }
        #expect(try await produce(client, transactionalBatch("open", 0, producer: 8)) == 0)
        func look(_ client: TestClient) async throws {
            var found: [Int64: Set<Int64>] = [:]
            // What is in segments and what is newer may come by different requests.
            for offset in 0..<6 as Range<Int64> {
                let fetched = try await fetch(client, from: offset)
                #expect(fetched.lastStableOffset == 6 && fetched.highWatermark == 7)
                for transaction in fetched.abortedTransactions ?? [] {
                    found[transaction.firstOffset, default: []].insert(offset)
                    #expect(transaction.producerId == 7)
                }
            }
            #expect(found[0] == [0, 1] && found[4]?.isSuperset(of: [4, 5]) == true)
            #expect(found.count == 2)
        }
        try await look(client)
        await client.close()
        try await broker.stop()
        // The headers of batches would not say which transactions were aborted.
        let (again, other) = try await start(after: broker)
        while try await fetch(other).errorCode != 0 { await Task.yield() }
        try await look(other)
        let present = try await latest(other, isolation: 0).epoch
        #expect(try await latest(other, isolation: 1).epoch < present)
        #expect(await end(again, DrawnLog.marker(producer: 8)) == .none)
        #expect(try await fetch(other).lastStableOffset == 8)
        await other.close()
        try await again.stop()
    }

    @Test func `the end of the older of two transactions wakes readers after a restart`()
        async throws
    {
        let (broker, client) = try await start()
        #expect(try await produce(client, transactionalBatch("older", 0)) == 0)
        #expect(try await produce(client, transactionalBatch("newer", 0, producer: 8)) == 0)
        // With this one it is on disk that the two are committed.
        #expect(try await produce(client, testBatch(["behind"]), id: nil) == 0)
        await client.close()
        try await broker.stop()
        let (again, other) = try await start(after: broker)
        while try await fetch(other).errorCode != 0 { await Task.yield() }
        let waiting = other.send(TestClient.frame(.fetch, 12, fetchRequest(0, wait: 60_000)))
        while try await again.reference.run({ $0.shard.purgatory.count }) == 0 {
            await Task.yield()
        }
        #expect(await end(again, DrawnLog.marker()) == .none)
        // Fetches are woken at the end of the turn.
        try await again.reference.run { _ in }
        #expect(try await again.reference.run { $0.shard.purgatory.count } == 0)
        let answer = try TestClient.decode(try await waiting.get(), .fetch, 12, FetchResponse.self)
        #expect(testValues(answer.responses[0].partitions[0].records) == ["older"])
        await other.close()
        try await again.stop()
    }

    @Test func `records of an open transaction can be deleted on demand`() async throws {
        let (broker, client) = try await start()
        #expect(try await produce(client, transactionalBatch("a", 0)) == 0)
        #expect(try await RetentionTests.delete(client, "t", before: -1) == (1, 0))
        #expect(try await fetch(client, from: 1).lastStableOffset == 1)
        // It goes on, and what comes now is not stable either.
        #expect(try await produce(client, transactionalBatch("b", 1)) == 0)
        #expect(try await fetch(client, from: 1).lastStableOffset == 1)
        #expect(await end(broker, DrawnLog.marker(commits: false)) == .none)
        let fetched = try await fetch(client, from: 1)
        #expect(fetched.lastStableOffset == 3)
        #expect(fetched.abortedTransactions?.map(\.firstOffset) == [0])
        await client.close()
        try await broker.stop()
    }

    @Test(arguments: [1, 3])
    func `a producer writes nothing beside its transaction`(shards: Int) async throws {
        let (broker, client) = try await start(shards: shards)
        #expect(try await produce(client, transactionalBatch("a", 0)) == 0)
        let plain = testBatch(["b"], producer: (7, 0, 1))
        #expect(try await produce(client, plain, id: nil) == 48)
        // A transaction's batch in a request that names none.
        #expect(try await produce(client, transactionalBatch("b", 1), id: nil) == 53)
        #expect(try await produce(client, transactionalBatch("b", 1)) == 0)
        await client.close()
        try await broker.stop()
    }

    @Test func `a fetch reads on behind a batch that cleaning has emptied`() async throws {
        let (broker, client) = try await start()
        try await broker.reference.run { broker in
            _ = broker.played.commit(.setFeatureLevel(FeatureLevel.newest))
        }
        let keyless = testBatch(["goes"], timestamp: 1 << 50)
        #expect(try await produce(client, keyless, id: nil) == 0)
        try await broker.reference.run { broker in
            let partition = broker.shard.table.partition("t", 0)
            partition?.endSegment(now: 1_000)
        }
        #expect(try await produce(client, transactionalBatch("stays", 0, timestamp: 1 << 50)) == 0)
        #expect(await end(broker, DrawnLog.marker()) == .none)
        try await CompactionTests.configure(broker, [ConfigEntry("cleanup.policy", "compact")])
        try await eventually { try await testValues(fetch(client).records).first == "stays" }
        await client.close()
        try await broker.stop()
    }

    @Test func `aborted transactions are forgotten only where their records are gone`() async throws
    {
        let (broker, client) = try await start()
        try await broker.reference.run { broker in
            let controller = broker.controllers as? TestController
            controller?.commit(.setFeatureLevel(FeatureLevel.newest))
        }
        for sequence in 0..<3 as Range<Int32> {
            // An old time stamp would end the last segment, too.
            let batch = transactionalBatch("\(sequence)", sequence, timestamp: 1 << 50)
            #expect(try await produce(client, batch) == 0)
            #expect(await end(broker, DrawnLog.marker(commits: sequence == 1)) == .none)
            guard sequence == 1 else { continue }
            try await broker.reference.run { broker in
                let partition = broker.shard.table.partition("t", 0)
                partition?.endSegment(now: 1_000)
            }
        }
        func remembered() async throws -> [Offset]? {
            try await broker.reference.run { broker in
                let partition = broker.shard.table.partition("t", 0)
                partition?.forgetCleanedTransactions(keeping: 0)
                return partition?.abortedTransactions(from: 0, to: 6).map(\.firstOffset)
            }
        }
        #expect(try await remembered() == [0, 4])
        try await CompactionTests.configure(broker, [ConfigEntry("cleanup.policy", "compact")])
        // While it is still remembered, readers are not told of one whose records are gone.
        try await eventually { try await !testValues(fetch(client).records).contains("0") }
        #expect(try await fetch(client).abortedTransactions?.isEmpty == true)
        try await eventually { try await remembered() == [4] }
        let fetched = try await fetch(client)
        #expect(testValues(fetched.records).contains("1"))
        #expect(!testValues(fetched.records).contains("0"))
        // A read that began before that may have found the aborted record.
        try await broker.reference.run { broker in
            let partition = broker.shard.table.partition("t", 0)
            partition?.abortedGone.since = .now() + .hours(1)
        }
        let early = try await client.call(.fetch, 12, fetchRequest(0), FetchResponse.self)
        #expect(early.errorCode == 0 && early.responses.isEmpty)
        await client.close()
        try await broker.stop()
    }
}
