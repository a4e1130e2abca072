import KafkaProtocol
import Model
import NIOCore
import Synchronization
import Testing

@testable import BrokerServer

/// Fetch sessions (KIP-227): requests that tell only what has changed.
@Suite struct FetchSessionTests {
    typealias Wanted = FetchRequest.FetchTopic

    /// A request of version 12 that names partitions of the topic `t` with their offsets.
    private static func request(
        _ session: Int32,
        _ epoch: Int32,
        _ offsets: [(Int32, Int64)] = [],
        forgets: [Int32] = []
    ) -> FetchRequest {
        var topic = Wanted()
        topic.topic = "t"
        topic.partitions = offsets.map { number, offset in
            var partition = Wanted.FetchPartition()
            partition.partition = number
            partition.fetchOffset = offset
            partition.partitionMaxBytes = 1 << 20
            return partition
        }
        var request = FetchRequest()
        request.maxBytes = 1 << 20
        (request.sessionId, request.sessionEpoch) = (session, epoch)
        if !offsets.isEmpty { request.topics = [topic] }
        if !forgets.isEmpty {
            var forgotten = FetchRequest.ForgottenTopic()
            forgotten.topic = "t"
            forgotten.partitions = forgets
            request.forgottenTopicsData = [forgotten]
        }
        return request
    }

    private static func fetch(
        _ client: TestClient,
        _ request: FetchRequest,
        version: Int16 = 12
    ) async throws -> (error: Int16, session: Int32, values: [Int32: [String]]) {
        let response = try await client.call(.fetch, version, request, FetchResponse.self)
        let partitions = response.responses.flatMap(\.partitions)
        let values = partitions.map { ($0.partitionIndex, testValues($0.records)) }
        return (
            response.errorCode, response.sessionId,
            Dictionary(values) { $0 + $1 }
        )
    }

    private static func produce(
        _ client: TestClient,
        _ partition: Int32,
        _ value: String
    ) async throws {
        let request = ServingTests.produceRequest("t", partition, testBatch([value]))
        let response = try await client.call(.produce, 9, request, ProduceResponse.self)
        try #require(response.responses.first?.partitionResponses.first?.errorCode == 0)
    }

    @Test(arguments: [1, 3])
    func `an answer tells what is new, and a request what has changed`(shards: Int) async throws {
        let broker = try await TestBroker.start(shards: shards)
        try await broker.createTopic("t", partitions: 3)
        let client = try await broker.client()
        let all: [(Int32, Int64)] = [(0, 0), (1, 0), (2, 0)]
        let first = try await Self.fetch(client, Self.request(0, 0, all))
        #expect(first.error == 0 && first.session != 0)
        #expect(first.values == [0: [], 1: [], 2: []])

        let second = try await Self.fetch(client, Self.request(first.session, 1))
        #expect(second.session == first.session && second.values.isEmpty)

        try await Self.produce(client, 1, "a")
        let third = try await Self.fetch(client, Self.request(first.session, 2))
        #expect(third.values == [1: ["a"]])

        // The client goes on in one partition and lets another go.
        try await Self.produce(client, 0, "b")
        try await Self.produce(client, 2, "c")
        let moved = Self.request(first.session, 3, [(1, 1)], forgets: [0])
        #expect(try await Self.fetch(client, moved).values == [2: ["c"]])
        let rest = try await Self.fetch(client, Self.request(first.session, 4, [(2, 1)]))
        #expect(rest.values.isEmpty)
        try await broker.stop()
    }

    @Test func `partitions take turns where an answer has no room for all`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t", partitions: 3)
        let client = try await broker.client()
        for partition in Int32(0)..<3 { try await Self.produce(client, partition, "x") }
        var request = Self.request(0, 0, [(0, 0), (1, 0), (2, 0)])
        request.maxBytes = 1
        var (session, turns) = (Int32(0), [Int32]())
        for epoch in Int32(0)..<3 {
            (request.sessionId, request.sessionEpoch) = (session, epoch)
            let answer = try await Self.fetch(client, request)
            session = answer.session
            turns += answer.values.filter { !$0.value.isEmpty }.keys
            request.topics = []
        }
        #expect(turns.sorted() == [0, 1, 2])
        try await broker.stop()
    }

    @Test func `a session that is not known, or not so far, is refused as in Kafka`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let client = try await broker.client()
        let session = try await Self.fetch(client, Self.request(0, 0, [(0, 0)])).session
        #expect(try await Self.fetch(client, Self.request(session, 2)).error == 71)
        #expect(try await Self.fetch(client, Self.request(session ^ 1, 1)).error == 70)
        #expect(try await Self.fetch(client, Self.request(session, 1), version: 13).error == 106)
        #expect(try await Self.fetch(client, Self.request(session, 1)).error == 0)
        // It belongs to its connection.
        let other = try await broker.client()
        #expect(try await Self.fetch(other, Self.request(session, 2)).error == 70)
        // -1 ends it.
        let end = try await Self.fetch(client, Self.request(session, -1))
        #expect(end.error == 0 && end.session == 0)
        #expect(try await Self.fetch(client, Self.request(session, 2)).error == 70)
        try await broker.stop()
    }

    @Test func `the memory of forgotten partitions is given back`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let client = try await broker.client()
        let many = (Int32(0)..<500).map { ($0, Int64(0)) }
        let session = try await Self.fetch(client, Self.request(0, 0, many)).session
        let fewer = Self.request(session, 1, forgets: Array(Int32(1)..<500))
        #expect(try await Self.fetch(client, fewer).session == session)
        let capacities = try await broker.reference.run { broker -> [Int] in
            broker.clients.connections.values.compactMap { $0.fetchSession?.capacity }
        }
        #expect(capacities.count == 1 && capacities[0] <= 16)
        try await broker.stop()
    }

    @Test func `names that no topic can have are not kept`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let client = try await broker.client()
        var request = Self.request(0, 0, [(0, 0)])
        request.topics[0].topic = String(repeating: "x", count: 30_000)
        let refused = try await Self.fetch(client, request)
        #expect(refused.error == 0 && refused.session == 0 && refused.values.count == 1)
        let session = try await Self.fetch(client, Self.request(0, 0, [(0, 0)])).session
        (request.sessionId, request.sessionEpoch) = (session, 1)
        #expect(try await Self.fetch(client, request).error == 70)
        try await broker.stop()
    }

    @Test func `a topic that was made anew is another one`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let client = try await broker.client()
        var request = Self.request(0, 0, [(0, 0)])
        request.topics[0].topicId = try await FetchVersionTests.topicID(broker, "t")
        let first = try await Self.fetch(client, request, version: 17)
        #expect(first.values == [0: []])
        var deletion = DeleteTopicsRequest()
        deletion.topicNames = ["t"]
        deletion.timeoutMs = 10_000
        _ = try await client.call(.deleteTopics, 5, deletion, DeleteTopicsResponse.self)
        try await broker.createTopic("t")
        let next = Self.request(first.session, 1)
        let answer = try await client.call(.fetch, 17, next, FetchResponse.self)
        #expect(answer.errorCode == 0 && answer.responses.count == 1)
        let refused = try #require(answer.responses.first?.partitions.first)
        #expect(refused.errorCode == KafkaError.unknownTopicID.rawValue)
        try await broker.stop()
    }

    @Test func `who finds no room for a session is answered without one`() async throws {
        let memoryMax = 4 << 20
        let broker = try await TestBroker.start { $0.limits.memoryMax = memoryMax }
        try await broker.createTopic("t")
        let client = try await broker.client()
        let room = Int32(memoryMax / 8 / 512)
        let most = (0..<room).map { ($0, Int64(0)) }
        let tooMany = try await Self.fetch(client, Self.request(0, 0, most + [(room, 0)]))
        #expect(tooMany.error == 0 && tooMany.session == 0)
        #expect(tooMany.values.count == Int(room) + 1)

        let full = try await Self.fetch(client, Self.request(0, 0, most))
        #expect(full.session != 0)
        let other = try await broker.client()
        #expect(try await Self.fetch(other, Self.request(0, 0, [(0, 0)])).session == 0)
        // One more than there is room for ends the session.
        let more = Self.request(full.session, 1, [(room, 0)])
        #expect(try await Self.fetch(client, more).error == 70)
        #expect(try await Self.fetch(other, Self.request(0, 0, [(0, 0)])).session != 0)
        await other.close()
        await client.close()
        while try await broker.reference.run({
            $0.shard.shared.limits.sessionPartitions.load(ordering: .relaxed) > 0
        }) {
            try await Task.sleep(for: .milliseconds(5))
        }
        try await broker.stop()
    }
}
