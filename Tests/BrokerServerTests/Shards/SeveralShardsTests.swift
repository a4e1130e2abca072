import ActivityLog
import Dispatch
import Glibc
import KafkaProtocol
import Metadata
import Model
import NIOCore
import RaftLog
import Synchronization
import Testing

@testable import BrokerServer

/// What clients see of a broker with several event loops: the same as of one with a single one.
@Suite(.timeLimit(.minutes(1))) struct SeveralShardsTests {
    private static let shards = 3

    private func start(
        after other: TestBroker? = nil,
        shards: Int = Self.shards
    ) async throws -> TestBroker {
        try await TestBroker.start(after: other, shards: shards)
    }

    /// Clients whose connections are on all event loops: these take turns.
    private func clients(of broker: TestBroker) async throws -> [TestClient] {
        var clients: [TestClient] = []
        for _ in 0..<Self.shards { clients.append(try await broker.client()) }
        // A connection is there for its client before the broker has it.
        while try await broker.reference.all({ $0.hasClients }).contains(false) {
            await Task.yield()
        }
        return clients
    }

    /// A produce of one value to each partition of "t", which names the partition.
    private func produce(_ partitions: Range<Int32>, _ word: String = "v") -> ProduceRequest {
        var topic = ProduceRequest.TopicProduceData()
        topic.name = "t"
        topic.partitionData = partitions.map { number in
            var partition = ProduceRequest.TopicProduceData.PartitionProduceData()
            partition.index = number
            partition.records = testBatch(["\(word)\(number)"])
            return partition
        }
        var request = ProduceRequest()
        request.acks = -1
        request.timeoutMs = 10_000
        request.topicData = [topic]
        return request
    }

    private func fetch(
        _ partitions: Range<Int32>,
        from offset: Int64 = 0,
        wait: Int32 = 0,
        bytesMin: Int32 = 1
    ) -> FetchRequest {
        var topic = FetchRequest.FetchTopic()
        topic.topic = "t"
        topic.partitions = partitions.map { number in
            var partition = FetchRequest.FetchTopic.FetchPartition()
            partition.partition = number
            partition.fetchOffset = offset
            partition.currentLeaderEpoch = -1
            partition.partitionMaxBytes = 1 << 20
            return partition
        }
        var request = FetchRequest()
        request.maxWaitMs = wait
        request.minBytes = bytesMin
        request.maxBytes = 1 << 20
        request.topics = [topic]
        return request
    }

    private func values(_ response: FetchResponse) -> [String] {
        response.responses.flatMap { $0.partitions.flatMap { testValues($0.records) } }
    }

    @Test func `one request writes and one reads partitions of all shards`() async throws {
        let broker = try await start()
        try await broker.createTopic("t", partitions: 6)
        let hosted = try await broker.reference.all { $0.shard.table.count }
        #expect(hosted == [2, 2, 2])
        for (place, client) in try await clients(of: broker).enumerated() {
            let produced = try await client.call(
                .produce,
                9,
                produce(0..<6, "\(place)-"),
                ProduceResponse.self
            )
            let results = produced.responses.flatMap(\.partitionResponses)
            #expect(results.map(\.index) == Array(0..<6))
            #expect(results.map(\.errorCode) == Array(repeating: 0, count: 6))
            #expect(results.map(\.baseOffset) == Array(repeating: Int64(place), count: 6))
            let fetched = try await client.call(
                .fetch,
                12,
                fetch(0..<6, from: Int64(place)),
                FetchResponse.self
            )
            #expect(values(fetched) == (0..<6).map { "\(place)-\($0)" })
            let watermarks = fetched.responses.flatMap { $0.partitions.map(\.highWatermark) }
            #expect(watermarks == Array(repeating: Int64(place + 1), count: 6))
        }
        try await broker.stop()
    }

    @Test func `what a fetch finds again while it waits for more is counted once`() async throws {
        let broker = try await start()
        try await broker.createTopic("t", partitions: 3)
        let client = try await broker.client()
        _ = try await client.call(.produce, 9, produce(0..<1), ProduceResponse.self)
        let bytes = testBatch(["v0"]).readableBytes
        // The batch is enough for its shard's share, but not for the whole fetch.
        let request = fetch(0..<3, wait: 200, bytesMin: Int32(2 * bytes))
        _ = try await client.call(.fetch, 12, request, FetchResponse.self)
        let all = try await broker.reference.all { $0.shard.takeActivity().topics["t"]?.traffic }
        let counted: Int64 = all.compactMap { $0?.bytesOut }.reduce(0, +)
        #expect(counted == Int64(bytes))
        try await broker.stop()
    }

    @Test func `a deletion whose time ends as the shards answer is answered once`() async throws {
        let broker = try await start()
        try await broker.createTopic("t", partitions: 3)
        var topic = DeleteRecordsRequest.DeleteRecordsTopic()
        topic.name = "t"
        for number in 0..<3 as Range<Int32> {
            var partition = DeleteRecordsRequest.DeleteRecordsTopic.DeleteRecordsPartition()
            partition.partitionIndex = number
            topic.partitions.append(partition)
        }
        var request = DeleteRecordsRequest()
        request.topics = [topic]
        request.timeoutMs = 0
        let client = try await broker.client()
        // Only now and then do both fall into one turn of the loop.
        for _ in 0..<300 {
            let told = try await client.call(.deleteRecords, 2, request, DeleteRecordsResponse.self)
            #expect(told.topics.first?.partitions.count == 3)
        }
        await client.close()
        try await broker.stop()
    }

    @Test func `what no shard hosts is refused, and the rest is served`() async throws {
        let broker = try await start()
        try await broker.createTopic("t", partitions: 2)
        let client = try await broker.client()
        let produced = try await client.call(.produce, 9, produce(0..<3), ProduceResponse.self)
        let errors = produced.responses.flatMap { $0.partitionResponses.map(\.errorCode) }
        #expect(errors == [0, 0, KafkaError.unknownTopicOrPartition.rawValue])
        let fetched = try await client.call(.fetch, 12, fetch(0..<3), FetchResponse.self)
        #expect(values(fetched) == ["v0", "v1"])
        let refusals = fetched.responses.flatMap { $0.partitions.map(\.errorCode) }
        #expect(refusals == errors)
        try await broker.stop()
    }

    @Test func `answers leave in the order of their requests, wherever these go`() async throws {
        let broker = try await start()
        try await broker.createTopic("t", partitions: 3)
        for client in try await clients(of: broker) {
            var bytes = ByteBuffer()
            for number in Int32(0)..<60 {
                let partition = number * 7 % 3
                let request = produce(partition..<partition + 1)
                let frame = TestClient.frame(.produce, 9, request, correlation: number)
                bytes.writeImmutableBuffer(frame)
            }
            for (number, answer) in client.send(bytes, answers: 60).enumerated() {
                let answer = try await answer.get()
                #expect(answer.getInteger(at: answer.readerIndex, as: Int32.self) == Int32(number))
                let response = try TestClient.decode(answer, .produce, 9, ProduceResponse.self)
                let result = response.responses.first?.partitionResponses.first
                #expect(result?.index == Int32(number * 7 % 3))
                #expect(result?.errorCode == 0)
            }
        }
        try await broker.stop()
    }

    @Test func `a produce without acks may take longer than its timeout`() async throws {
        let broker = try await start(shards: 2)
        try await broker.createTopic("t", partitions: 2)
        let (client, own, other) = try await broker.clientOfTwoShards()
        let pause = Pause()
        other.eventLoop.execute { while !pause.isOver.load(ordering: .acquiring) { sched_yield() } }
        var request = produce(0..<2)
        (request.acks, request.timeoutMs) = (0, 0)
        try await client.push(TestClient.frame(.produce, 9, request))
        while try await own.eventLoop.submit({ own.value.shard.produces.count }).get() == 0 {
            await Task.yield()
        }
        try await own.eventLoop.submit {
            own.value.shard.produces.expire(at: .now() + .seconds(1))
        }.get()
        pause.isOver.store(true, ordering: .releasing)
        let bytes = Int32(2 * testBatch(["v0"]).readableBytes)
        let fetched = try await client.call(
            .fetch,
            12,
            fetch(0..<2, wait: 600_000, bytesMin: bytes),
            FetchResponse.self
        )
        #expect(values(fetched) == ["v0", "v1"])
        try await broker.stop()
    }

    @Test(arguments: [Int32(0), 1, 2])
    func `a consumer that waits for three shards is woken by one`(partition: Int32) async throws {
        let broker = try await start()
        try await broker.createTopic("t", partitions: 3)
        let clients = try await clients(of: broker)
        // Far longer than the test may take: only the record can end the wait.
        let request = fetch(0..<3, wait: 600_000)
        let waiting = clients[0].send(TestClient.frame(.fetch, 12, request))
        while try await broker.reference.all({ $0.shard.purgatory.count }) != [1, 1, 1] {
            await Task.yield()
        }
        let produced = try await clients[1].call(
            .produce,
            9,
            produce(partition..<partition + 1),
            ProduceResponse.self
        )
        #expect(produced.responses.first?.partitionResponses.first?.errorCode == 0)
        let bytes = try await waiting.get()
        let fetched = try TestClient.decode(bytes, .fetch, 12, FetchResponse.self)
        #expect(values(fetched) == ["v\(partition)"])
        #expect(try await broker.reference.all { $0.shard.purgatory.count } == [0, 0, 0])
        #expect(try await broker.reference.all { $0.guests.count } == [0, 0, 0])
        try await broker.stop()
    }

    @Test func `a fetch that wants more than one shard has waits for all together`() async throws {
        let broker = try await start()
        try await broker.createTopic("t", partitions: 3)
        let clients = try await clients(of: broker)
        let one = Int32(testBatch(["v0"]).readableBytes)
        let request = fetch(0..<3, wait: 600_000, bytesMin: 3 * one)
        let waiting = clients[0].send(TestClient.frame(.fetch, 12, request))
        for partition in Int32(0)..<3 {
            let request = produce(partition..<partition + 1)
            _ = try await clients[2].call(.produce, 9, request, ProduceResponse.self)
        }
        let bytes = try await waiting.get()
        let fetched = try TestClient.decode(bytes, .fetch, 12, FetchResponse.self)
        #expect(values(fetched) == ["v0", "v1", "v2"])
        try await broker.stop()
    }

    @Test func `a fetch that wants no bytes is answered at once`() async throws {
        let broker = try await start()
        try await broker.createTopic("t", partitions: 3)
        // Nobody writes: it would wait for far longer than the test may take.
        for client in try await clients(of: broker) {
            let request = fetch(0..<3, wait: 600_000, bytesMin: 0)
            let fetched = try await client.call(.fetch, 12, request, FetchResponse.self)
            #expect(fetched.responses.flatMap(\.partitions).map(\.errorCode) == [0, 0, 0])
            #expect(values(fetched).isEmpty)
        }
        try await broker.stop()
    }

    @Test func `what does not fit is not read again and again`() async throws {
        let first = try await start()
        try await first.createTopic("t", partitions: 6)
        let client = try await first.client()
        // After a restart the newest may be in memory, the others are on disk only.
        for _ in 0..<5 {
            _ = try await client.call(.produce, 9, produce(0..<6), ProduceResponse.self)
        }
        try await first.stop()
        let second = try await start(after: first)
        await second.waitForLeaders(of: "t")
        let clients = try await clients(of: second)
        _ = try await clients[0].call(.produce, 9, produce(0..<1, "new"), ProduceResponse.self)
        // Both partitions are on one shard, on which one of the clients is.
        var request = fetch(0..<1, from: 5, wait: 600_000, bytesMin: 100_000)
        var cold = fetch(3..<4).topics[0].partitions[0]
        cold.partitionMaxBytes = 1
        request.topics[0].partitions.append(cold)
        for client in clients {
            let fetched = try await client.call(.fetch, 12, request, FetchResponse.self)
            #expect(values(fetched) == ["new0"])
        }
        try await second.stop()
    }

    @Test func `a client that goes while it waits leaves nothing behind`() async throws {
        let broker = try await start()
        try await broker.createTopic("t", partitions: 3)
        let client = try await broker.client()
        _ = client.send(TestClient.frame(.fetch, 12, fetch(0..<3, wait: 600_000)))
        while try await broker.reference.all({ $0.shard.purgatory.count }) != [1, 1, 1] {
            await Task.yield()
        }
        await client.close()
        while try await broker.reference.all({
            $0.guests.count + $0.shard.purgatory.count + $0.memory.held
        }) != [0, 0, 0] {
            await Task.yield()
        }
        try await broker.stop()
    }

    @Test func `offsets are found on every shard`() async throws {
        let broker = try await start()
        try await broker.createTopic("t", partitions: 3)
        let client = try await broker.client()
        _ = try await client.call(.produce, 9, produce(0..<3), ProduceResponse.self)
        var topic = ListOffsetsRequest.ListOffsetsTopic()
        topic.name = "t"
        topic.partitions = (Int32(0)..<4).map { number in
            var partition = ListOffsetsRequest.ListOffsetsTopic.ListOffsetsPartition()
            partition.partitionIndex = number
            partition.currentLeaderEpoch = -1
            partition.timestamp = number == 1 ? 1_000 : -1
            return partition
        }
        var request = ListOffsetsRequest()
        request.topics = [topic]
        let response = try await client.call(.listOffsets, 5, request, ListOffsetsResponse.self)
        let found = response.topics.flatMap(\.partitions)
        #expect(found.map(\.offset) == [1, 0, 1, -1])
        #expect(found.last?.errorCode == KafkaError.unknownTopicOrPartition.rawValue)
        try await broker.stop()
    }

    @Test func `every consumer group is coordinated, from every connection`() async throws {
        let broker = try await start()
        try await broker.createTopic("t")
        let clients = try await clients(of: broker)
        // Their offsets are in both partitions of the topic, which are on different shards.
        let groups = (0..<6).map { "group-\($0)" }
        for group in groups {
            var search = FindCoordinatorRequest()
            search.key = group
            let found = try await clients[0].call(
                .findCoordinator,
                2,
                search,
                FindCoordinatorResponse.self
            )
            #expect(found.errorCode == 0)
        }
        await broker.waitForLeaders(of: TopicName.consumerOffsets.text)
        for (place, group) in groups.enumerated() {
            var topic = OffsetCommitRequest.OffsetCommitRequestTopic()
            topic.name = "t"
            topic.partitions = [.init()]
            var commit = OffsetCommitRequest()
            commit.groupId = group
            commit.generationIdOrMemberEpoch = -1
            commit.topics = [topic]
            let response = try await clients[place % clients.count].call(
                .offsetCommit,
                7,
                commit,
                OffsetCommitResponse.self
            )
            #expect(response.topics.first?.partitions.first?.errorCode == 0)
        }
        for client in clients {
            let listed = try await client.call(
                .listGroups,
                3,
                ListGroupsRequest(),
                ListGroupsResponse.self
            )
            #expect(listed.errorCode == 0)
            #expect(listed.groups.map(\.groupId).sorted() == groups)
            var question = DescribeGroupsRequest()
            question.groups = groups.reversed()
            let described = try await client.call(
                .describeGroups,
                4,
                question,
                DescribeGroupsResponse.self
            )
            #expect(described.groups.map(\.groupId) == groups.reversed())
            #expect(described.groups.allSatisfy { $0.errorCode == 0 && $0.groupState == "Empty" })
        }
        try await broker.stop()
    }

    @Test func `every event loop names the same leaders, and the state is that of all`()
        async throws
    {
        let broker = try await start()
        try await broker.createTopic("t", partitions: 6)
        for client in try await clients(of: broker) {
            var topic = MetadataRequest.MetadataRequestTopic()
            topic.name = "t"
            var request = MetadataRequest()
            request.topics = [topic]
            let response = try await client.call(.metadata, 9, request, MetadataResponse.self)
            let partitions = response.topics.flatMap(\.partitions)
            #expect(partitions.map(\.leaderId) == Array(repeating: 1, count: 6))
            #expect(partitions.map(\.isrNodes) == Array(repeating: [1], count: 6))
        }
        try await broker.reference.lookAtPartitions()
        let (line, health) = try await broker.reference.run { ($0.statusLine, $0.health) }
        #expect(line == "serving: 6 partitions, leader of 6, 0 under-replicated")
        #expect(health.partitions == 6 && health.isWell)
        #expect(await broker.reference.stopObstacle == nil)
        try await broker.stop()
    }

    @Test func `a produce with acks 0 has no deadline, however late its partition is`()
        async throws
    {
        let broker = try await start()
        try await broker.createTopic("t")
        let clients = try await clients(of: broker)
        let owner = try await broker.reference.all { $0.shard.table.count }.firstIndex(of: 1)
        let mayGoOn = DispatchSemaphore(value: 0)
        _ = await broker.reference.wait(
            on: broker.anyGroup(ofShard: try #require(owner))
        ) { (_, done: @escaping @Sendable (Bool) -> Void) in
            done(true)
            // Nothing else happens on this event loop.
            mayGoOn.wait()
        }
        var request = produce(0..<1)
        (request.acks, request.timeoutMs) = (0, 0)
        for client in clients { try await client.push(TestClient.frame(.produce, 9, request)) }
        for shard in 0..<Self.shards where shard != owner {
            var count = 0
            while count == 0 {
                count = await broker.reference.wait(
                    on: broker.anyGroup(ofShard: shard)
                ) { (broker, done: @escaping @Sendable (Int) -> Void) in
                    broker.shard.produces.expire(at: .now() + .minutes(1))
                    done(broker.shard.produces.count)
                }
            }
        }
        mayGoOn.signal()
        for client in clients {
            let request = fetch(0..<1, wait: 600_000)
            let fetched = try await client.call(.fetch, 12, request, FetchResponse.self)
            #expect(values(fetched).first == "v0")
        }
        try await broker.stop()
    }

    @Test func `a disk that is full for one shard is full for the broker`() async throws {
        let broker = try await start()
        let health = try await broker.reference.run { broker in
            var condition = ShardCondition()
            condition.health.disk = .full
            broker.take(condition, of: 1)
            return broker.health
        }
        #expect(health.disk == .full && !health.isServing)
        try await broker.stop()
    }

    @Test func `a stop ends the connections on all event loops`() async throws {
        let broker = try await start()
        try await broker.createTopic("t", partitions: 3)
        let clients = try await clients(of: broker)
        _ = clients[0].send(TestClient.frame(.fetch, 12, fetch(0..<3, wait: 600_000)))
        await broker.reference.shutdown()
        for client in clients { try await client.waitForClose() }
        #expect(await !broker.reference.hasClients)
        try await broker.stop()
    }

    @Test func `another number of shards finds everything again`() async throws {
        let first = try await start()
        try await first.createTopic("t", partitions: 6)
        let client = try await first.client()
        _ = try await client.call(.produce, 9, produce(0..<6), ProduceResponse.self)
        try await first.stop()
        let second = try await start(after: first, shards: 2)
        await second.waitForLeaders(of: "t")
        let other = try await second.client()
        let fetched = try await other.call(.fetch, 12, fetch(0..<6), FetchResponse.self)
        #expect(values(fetched) == (0..<6).map { "v\($0)" })
        try await second.stop()
    }
}

/// Keeps an event loop busy until it is over.
private final class Pause: Sendable {
    let isOver = Atomic(false)
}
