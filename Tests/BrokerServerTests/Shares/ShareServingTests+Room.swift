import KafkaProtocol
import LogCapture
import Model
import NIOCore
import Testing

@testable import BrokerServer

// The places for share groups in a partition.
extension ShareServingTests {
    private func beat(_ group: String, epoch: Int32, _ client: TestClient) async throws {
        var beat = ShareGroupHeartbeatRequest()
        (beat.groupId, beat.memberId, beat.memberEpoch) = (group, "a", epoch)
        beat.subscribedTopicNames = ["t"]
        typealias Response = ShareGroupHeartbeatResponse
        #expect(try await client.call(.shareGroupHeartbeat, 1, beat, Response.self).errorCode == 0)
    }

    /// Fetches under the name of a group, and returns the partition's error.
    @discardableResult
    private func fetch(as group: String, _ member: ShareMember) async throws -> Int16 {
        (member.requests.group, member.requests.epoch) = (group, 0)
        return try await member.call(member.requests.fetch()).responses[0].partitions[0].errorCode
    }

    private func places(_ broker: TestBroker) async throws -> Set<String> {
        let all = try await broker.reference.all { broker in
            broker.shard.table.partition("t", 0).map { Array($0.shares.groups.keys) } ?? []
        }
        return Set(all.joined())
    }

    @Test func `a group skips nothing in a partition that is added to its topic`() async throws {
        let (broker, client) = try await startWithCoordinator(shards: 3)
        let member = try await ShareMember("1", broker)
        try await beat("before", epoch: 0, client)
        var topic = CreatePartitionsRequest.CreatePartitionsTopic()
        (topic.name, topic.count, topic.assignments) = ("t", 2, nil)
        var grow = CreatePartitionsRequest()
        (grow.topics, grow.timeoutMs) = ([topic], 60_000)
        _ = try await client.call(.createPartitions, 3, grow, CreatePartitionsResponse.self)
        await broker.waitForLeaders(of: "t")
        try await produce(client, testBatch(["c"]), to: 1)
        for (group, start) in [("before", Int64(0)), ("after", 1)] {
            func partitionCount() async throws -> Int {
                var beat = ShareGroupHeartbeatRequest()
                (beat.groupId, beat.memberId, beat.subscribedTopicNames) = (group, "a", ["t"])
                typealias Response = ShareGroupHeartbeatResponse
                let answer = try await client.call(.shareGroupHeartbeat, 1, beat, Response.self)
                return answer.assignment?.topicPartitions.first?.partitions.count ?? 0
            }
            try await eventually { try await partitionCount() == 2 }
            (member.requests.group, member.requests.epoch) = (group, 0)
            _ = try await member.fetch([1])
            try await eventually {
                try await broker.reference.all {
                    $0.shard.table.partition("t", 1)?.shares.groups[group]?.start
                }.contains(start)
            }
        }
        try await broker.stop()
    }

    @Test func `a group skips nothing that comes while its coordinator is away`() async throws {
        let (broker, client) = try await start(partitions: 2)
        for answer in [Bool?.none, false] {
            try await produce(client, testBatch(["c"]), to: 1)
            let starts = try await broker.reference.all { broker -> Int64? in
                broker.shard.shares.askWhetherAdded = { _, _, done in done(answer) }
                let leader = broker.shard.table.partition("t", 1)?.leadShares()
                leader?.begin("late")
                return leader?.table.groups["late"]?.start
            }
            let expected: Int64? = answer == nil ? nil : 1
            #expect(starts == [expected])
        }
        try await broker.stop()
    }

    @Test func `a group without locks costs no regular work until it gets some`() async throws {
        let (broker, client) = try await start()
        try await produce(client, testBatch(["a", "b"]))
        let member = try await ShareMember("1", broker)
        func rest() async throws -> Int64? {
            try await broker.reference.run {
                $0.shard.table.partition("t", 0)?.leadShares()?.allRestUntil
            }
        }
        #expect(try await member.fetch() == ["ax1", "bx1"])
        #expect(try await member.say(.init(0, .release), .init(1, .accept)) == KafkaError.none)
        try await eventually { try await rest() == Int64.max }
        #expect(try await member.fetch() == ["ax2"])
        try await eventually { try await (0..<Int64.max / 2).contains(rest() ?? -1) }
        try await broker.stop()
    }

    @Test func `fetch sessions that fill their room keep no member out`() async throws {
        let memoryMax = 4 << 20
        let (broker, client) = try await start(change: { $0.limits.memoryMax = memoryMax })
        var topic = FetchRequest.FetchTopic()
        topic.topic = "t"
        topic.partitions = (0..<Int32(memoryMax / 8 / 512)).map { number in
            var partition = FetchRequest.FetchTopic.FetchPartition()
            partition.partition = number
            return partition
        }
        var request = FetchRequest()
        (request.sessionEpoch, request.topics) = (0, [topic])
        let answer = try await client.call(.fetch, 12, request, FetchResponse.self)
        #expect(answer.sessionId != 0)
        let member = try await ShareMember("1", broker)
        let response = try await member.call(member.requests.fetch())
        #expect(response.errorCode == 0)
        await client.close()
        try await broker.stop()
    }

    @Test func `the sessions of one user take half of the room that is left`() {
        var room = ShareSessionRoom()
        let wishes: [(String, Int)] = [("a", 50), ("a", 1), ("b", 26), ("b", 25), ("c", 1)]
        let given = wishes.map { room.take($0.1, for: Principal($0.0), totalMax: 100) }
        #expect(given == [true, false, false, true, true])
        room.release(50, of: Principal("a"))
        let isGiven = room.take(24, for: Principal("b"), totalMax: 100)
        #expect(isGiven)
    }

    @Test(arguments: [1, 3])
    func `invented names give up their places when another group needs one`(shards: Int)
        async throws
    {
        let (broker, client) = try await startWithCoordinator(shards: shards)
        let member = try await ShareMember("1", broker)
        for group in ["g", "busy", "left"] { try await beat(group, epoch: 0, client) }
        try await beat("left", epoch: -1, client)
        for group in ["busy", "left"] + (2..<ShareTable.groupsMax).map({ "\($0)" }) {
            #expect(try await fetch(as: group, member) == 0)
        }
        let real = try await ShareMember("2", broker)
        try await eventually { try await real.fetch() == ["ax1", "bx1"] }
        #expect(try await places(broker) == ["g", "busy", "left"])
        #expect(broker.log.texts.count { $0.contains("no coordinator knows of them") } == 1)
        try await broker.stop()
    }

    @Test func `a group that exists loses its place only after a long time without members`()
        async throws
    {
        let (broker, client) = try await startWithCoordinator {
            $0.consumerGroups.offsetsRetention = .zero
        }
        let member = try await ShareMember("1", broker)
        for number in 0..<ShareTable.groupsMax {
            try await beat("\(number)", epoch: 0, client)
            try await eventually {
                try await fetch(as: "\(number)", member)
                return try await places(broker).contains("\(number)")
            }
        }
        let refusal = KafkaError.unknownServerError.rawValue
        try await eventually { try await fetch(as: "g", member) == refusal }
        #expect(try await places(broker).count == ShareTable.groupsMax)
        for group in ["7", "8"] { try await beat(group, epoch: -1, client) }
        try await eventually {
            try await broker.reference.run {
                $0.shard.table.partition("t", 0)?.shareLeader?.search.notBefore = .min
            }
            try await fetch(as: "g", member)
            return try await places(broker).contains("g")
        }
        #expect(try await places(broker).intersection(["7", "8"]) == ["8"])
        try await broker.stop()
    }

    /// A real group that is abandoned does not pay for that.
    @Test(arguments: [ShareGroupStanding.unknown, .abandoned])
    func `a group that fetches while its coordinator is asked keeps its place`(
        old: ShareGroupStanding
    ) async throws {
        let (broker, _) = try await start()
        let member = try await ShareMember("1", broker)
        for group in ["new", "old"] { try await fetch(as: group, member) }
        try await broker.reference.run { broker in
            guard let leader = broker.shard.table.partition("t", 0)?.shareLeader else { return }
            leader.service.askCoordinators = { groups, answer in
                let wish = ShareWish(
                    group: "new",
                    holder: 1,
                    recordsMax: 1,
                    bytesMax: 1,
                    isExact: true
                )
                leader.acquire(for: wish, isFirst: true, decided: { _ in }, completion: { _ in })
                answer(groups.map { $0 == "old" ? old : .unknown })
            }
            _ = leader.makeRoom()
            leader.service.askCoordinators = nil
            let kept = old == .unknown ? ["new"] : ["new", "old"]
            #expect(leader.table.groups.keys.sorted() == kept)
        }
        try await broker.stop()
    }

    @Test func `a read from disk counts a whole batch while it is under way`() async throws {
        let (first, client) = try await start()
        try await produce(client, testBatch([String(repeating: "x", count: 200_000)]))
        try await produce(client, testBatch(["a"]))
        try await first.stop()
        let broker = try await TestBroker.start(after: first)
        await broker.waitForLeaders(of: "t")
        let member = try await ShareMember("1", broker)
        var fetch = member.requests.fetch([0])
        fetch.maxBytes = 1
        let (held, waiting) = try await broker.heldDuringRead(
            of: TestClient.frame(.shareFetch, 2, fetch),
            from: member.client
        )
        #expect(held >= 200_000)
        #expect(try await got(waiting).count == 1)
        let expected = try await broker.reference.run {
            $0.shard.table.partition("t", 0)?.coldBatchBytes ?? 0
        }
        #expect((200_000..<201_000).contains(expected))
        try await eventually { try await broker.reference.run { $0.memory.held } == 0 }
        try await broker.stop()
    }

    @Test func `a fetch without partitions does not wait until its deadline`() async throws {
        let (broker, _) = try await start()
        let member = try await ShareMember("1", broker)
        #expect(try await member.fetch([], wait: 3_600_000).isEmpty)
        try await broker.stop()
    }

    @Test func `records that are locked count until their answer is made`() async throws {
        let (broker, client) = try await start()
        try await produce(client, testBatch([String(repeating: "x", count: 200_000)]))
        let topic = try await ShareMember("1", broker).requests.topic
        let unanswered = try await broker.reference.run { broker -> NIOLoopBound<ShareExchange>? in
            guard let connection = broker.clients.connections.values.first else { return nil }
            let request = KafkaRequest(
                api: .shareFetch,
                version: 2,
                correlationID: 1,
                clientID: "",
                connection: connection,
                slot: 0,
                memory: 0,
                arrival: .now()
            )
            let session = ShareSession(group: "g", member: "1", user: .anonymous, broker)
            _ = session.change(adding: [SharePlace(topic: topic, partition: 0)], forgetting: [])
            let exchange = ShareExchange(request, session, answer: { _ in })
            let wish = ShareWish(group: "g", holder: 1, recordsMax: 1, bytesMax: 1, isExact: true)
            PendingShareFetch(exchange, wish, wait: .seconds(3_600)).start()
            return NIOLoopBound(exchange, eventLoop: broker.eventLoop)
        }
        let exchange = try #require(unanswered)
        try await eventually { try await broker.reference.run { $0.shard.shares.fetches.isEmpty } }
        let held = try await broker.reference.run { $0.memory.held }
        #expect(held >= 200_000)
        try await broker.reference.run { _ in exchange.value.end() }
        try await eventually { try await broker.reference.run { $0.memory.held } == 0 }
        try await broker.stop()
    }
}
