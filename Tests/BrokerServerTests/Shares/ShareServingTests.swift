import KafkaProtocol
import LogCapture
import Metadata
import Model
import NIOCore
import RaftHost
import RaftLog
import RecordBatch
import Testing

@testable import BrokerServer

/// Share groups at a whole broker.
@Suite struct ShareServingTests {
    private static let long: Int32 = 60_000

    func start(
        shards: Int = 1,
        partitions: Int32 = 1,
        group: [String: String] = [:],
        topic: [String: String] = [:],
        change: @Sendable (inout BrokerOptions) -> Void = { _ in }
    ) async throws -> (TestBroker, TestClient) {
        let broker = try await TestBroker.start(shards: shards, change: change)
        try await commit(.setFeatureLevel(FeatureLevel.newest), broker)
        let settings = ["share.auto.offset.reset": "earliest"].merging(group) { $1 }
        let delta = ConfigDelta(set: TopicConfigs(settings.map { ConfigEntry($0, $1) }))
        try await commit(.changeGroupConfigs(GroupConfigChange(group: "g", configs: delta)), broker)
        try await broker.createTopic("t", partitions: partitions)
        try await configure(broker, topic)
        let client = try await broker.client()
        return (broker, client)
    }

    func commit(_ command: MetadataCommand, _ broker: TestBroker) async throws {
        try await broker.reference.run { _ = ($0.controllers as? TestController)?.commit(command) }
        let version = try await broker.reference.run { $0.metadata.version }
        try await eventually {
            try await broker.reference.all { $0.metadata.version }.allSatisfy { $0 >= version }
        }
    }

    func configure(_ broker: TestBroker, _ settings: [String: String]) async throws {
        let id = try #require(
            try await broker.reference.run { $0.metadata.topic(named: "t")?.topicID }
        )
        let configs = TopicConfigs(settings.map { ConfigEntry($0, $1) })
        try await commit(.setTopicConfigs(TopicConfigChange(topicID: id, configs: configs)), broker)
    }

    func produce(
        _ client: TestClient,
        _ batch: ByteBuffer,
        to partition: Int32 = 0,
        id: String? = nil
    ) async throws {
        var request = ServingTests.produceRequest("t", partition, batch)
        request.transactionalId = id
        let answer = try await client.call(.produce, 9, request, ProduceResponse.self)
        #expect(answer.responses.first?.partitionResponses.first?.errorCode == 0)
    }

    /// Sends a fetch, and returns when it waits.
    func park(_ member: ShareMember, _ partitions: [Int32], _ broker: TestBroker)
        async throws
        -> EventLoopFuture<ByteBuffer>
    {
        let count = {
            try await broker.reference.all { $0.shard.shares.fetches.count }.reduce(0, +)
        }
        let before = try await count()
        let request = member.requests.fetch(partitions, records: 1, wait: Self.long, isExact: true)
        let answer = member.client.send(TestClient.frame(.shareFetch, 2, request))
        try await eventually { try await count() > before }
        return answer
    }

    func got(_ answer: EventLoopFuture<ByteBuffer>) async throws -> [String] {
        ShareMember.got(
            try TestClient.decode(try await answer.get(), .shareFetch, 2, ShareFetchResponse.self)
        )
    }

    @Test func `locks and counts outlive a connection and a restart, and end with the session`()
        async throws
    {
        let (broker, client) = try await start()
        try await produce(client, testBatch(["a", "b", "c", "d"]))
        let one = try await ShareMember("1", broker)
        let other = try await ShareMember("2", broker)
        #expect(try await one.fetch(records: 3) == ["ax1", "bx1", "cx1"])
        #expect(try await other.fetch() == ["dx1"])
        #expect(try await other.say(.init(0, .accept)) == .invalidRecordState)
        #expect(try await one.say(.init(0, .accept), .init(1, .release)) == KafkaError.none)
        try await broker.stop()
        let again = try await TestBroker.start(after: broker)
        await again.waitForLeaders(of: "t")
        let back = try await ShareMember("1", again)
        let third = try await ShareMember("3", again)
        #expect(try await third.fetch() == ["bx2"])
        back.requests.epoch = 1
        #expect(try await back.say(.init(2, .renew)) == .shareSessionNotFound)
        back.requests.epoch = 0
        #expect(try await back.fetch().isEmpty)
        #expect(try await back.say(.init(2, .renew)) == KafkaError.none)
        back.requests.epoch = 7
        #expect(try await back.say(.init(2, .renew)) == .invalidShareSessionEpoch)
        back.requests.epoch = -1
        #expect(try await back.say() == KafkaError.none)
        #expect(try await third.fetch() == ["cx2"])
        try await again.stop()
    }

    @Test(arguments: [1, 3])
    func `acknowledgements may come over another connection`(shards: Int) async throws {
        let (broker, client) = try await start(shards: shards)
        try await produce(client, testBatch(["a", "b"]))
        let fetcher = try await ShareMember("1", broker)
        let teller = try await ShareMember("1", broker)
        #expect(try await fetcher.fetch() == ["ax1", "bx1"])
        teller.requests.epoch = 1
        #expect(try await teller.say(.init(0, .accept)) == KafkaError.none)
        #expect(try await fetcher.say() == .invalidShareSessionEpoch)
        teller.requests.epoch = -1
        #expect(try await teller.say() == KafkaError.none)
        #expect(try await ShareMember("2", broker).fetch() == ["bx2"])
        try await broker.stop()
    }

    @Test func `a saved state has what share groups have done, and older ones are still written`()
        async throws
    {
        let (broker, client) = try await start()
        try await produce(client, testBatch(["a", "b"]))
        let saved = {
            try await broker.reference.run {
                $0.shard.table.partition("t", 0)?.captureState()() ?? []
            }
        }
        #expect(try await saved().prefix(4) == [0, 0, 0, 1])
        #expect(try await ShareMember("1", broker).fetch(records: 1) == ["ax1"])
        let bytes = try await saved()
        let isSame = try await broker.reference.run { broker in
            guard let partition = broker.shard.table.partition("t", 0) else { return false }
            let copy = Partition(
                identity: partition.identity,
                observer: nil,
                produces: partition.produces
            )
            return copy.restore(bytes, index: 0) && copy.shares == partition.shares
                && copy.shares.groups["g"]?.runs.count == 1
        }
        #expect(isSame)
        try await broker.stop()
    }

    @Test func `a lock that ends wakes a waiting member, and renewals write nothing`() async throws
    {
        let (broker, client) = try await start()
        try await produce(client, testBatch(["a"]))
        let one = try await ShareMember("1", broker)
        let other = try await ShareMember("2", broker)
        #expect(try await one.fetch() == ["ax1"])
        let last = {
            try await broker.reference.run {
                $0.shard.table.partition("t", 0)?.replica?.log.lastIndex
            }
        }
        let before = try await last()
        for _ in 0..<5 {
            #expect(try await one.say(.init(0, .renew)) == KafkaError.none)
            #expect(try await other.fetch().isEmpty)
        }
        #expect(try await last() == before)
        let waiting = try await park(other, [0], broker)
        try await broker.reference.run { broker in
            var later = broker.shard.shares.now
            later.uptime += 30_000
            for leader in broker.shard.shares.leaders.values { leader.tick(later) }
        }
        #expect(try await got(waiting) == ["ax2"])
        #expect(try await one.say(.init(0, .accept)) == .invalidRecordState)
        // An acknowledgement does not wait behind a fetch.
        let idle = try await park(other, [0], broker)
        #expect(try await other.say(.init(0, .accept)) == KafkaError.none)
        #expect(try await got(idle).isEmpty)
        try await broker.stop()
    }

    @Test(arguments: [1, 3])
    func `each waiting member gets one record, and all partitions have their turn`(shards: Int)
        async throws
    {
        let (broker, client) = try await start(shards: shards, partitions: 4)
        let all: [Int32] = [0, 1, 2, 3]
        var waiting: [EventLoopFuture<ByteBuffer>] = []
        for name in 0..<4 {
            waiting.append(try await park(try await ShareMember("\(name)", broker), all, broker))
        }
        try await produce(client, testBatch(["a", "b", "c"]), to: 2)
        try await produce(client, testBatch(["d"]), to: 3)
        var values: [String] = []
        for answer in waiting { values += try await got(answer) }
        #expect(values.sorted() == ["ax1", "bx1", "cx1", "dx1"])
        for number in all {
            try await produce(
                client,
                testBatch(Array(repeating: "\(number)", count: 20)),
                to: number
            )
        }
        let member = try await ShareMember("m", broker)
        values = []
        for round in 0..<6 { values += try await member.fetch(round == 0 ? all : [], records: 2) }
        #expect(values.count == 12 && Set(values).count == 4)
        let gone = try await ShareMember("gone", broker)
        gone.requests.group = "late"
        _ = try await park(gone, all, broker)
        await gone.client.close()
        try await eventually {
            try await broker.reference.all { $0.shard.shares.fetches.isEmpty }.allSatisfy(\.self)
        }
        try await broker.stop()
    }

    @Test func `a partition whose batch did not fit comes first in the next fetch`() async throws {
        let (broker, client) = try await start(partitions: 3)
        let large = String(repeating: "l", count: 2_000)
        try await produce(client, testBatch([large]), to: 1)
        let member = try await ShareMember("m", broker)
        for round in 0..<2 {
            try await produce(client, testBatch(["a"]), to: 0)
            try await produce(client, testBatch(["c"]), to: 2)
            var request = member.requests.fetch([0, 1, 2])
            request.maxBytes = 1_000
            let values = ShareMember.got(try await member.call(request))
            #expect(values.contains(large + "x1") == (round == 1))
        }
        try await broker.stop()
    }

    @Test func `a group that begins at a time waits for its turn to search`() async throws {
        let (broker, client) = try await start(group: [
            "share.auto.offset.reset": "by_duration:PT1H"
        ])
        let gate = try await broker.reference.run { broker in
            let gate = broker.eventLoop.makePromise(of: Void.self)
            for _ in 0..<4 {
                broker.shard.searches.run(for: "other") { done in
                    gate.futureResult.assumeIsolated().whenComplete { _ in done() }
                } refused: {
                }
            }
            return gate
        }
        let answer = try await park(try await ShareMember("1", broker), [0], broker)
        let now = try await broker.reference.run { $0.unixMilliseconds }
        try await produce(client, testBatch(["a"], timestamp: now))
        let groups = try await broker.reference.run {
            $0.shard.table.partition("t", 0)?.shares.groups.count
        }
        #expect(groups == 0)
        gate.succeed(())
        #expect(try await got(answer) == ["ax1"])
        try await broker.stop()
    }

    @Test(arguments: [("latest", ["cx1"]), ("by_duration:PT1H", ["bx1", "cx1"])])
    func `a group begins where its settings say`(reset: String, expected: [String]) async throws {
        let (broker, client) = try await start(group: ["share.auto.offset.reset": reset])
        let now = try await broker.reference.run { $0.unixMilliseconds }
        try await produce(client, testBatch(["a"], timestamp: now - 7_200_000))
        try await produce(client, testBatch(["b"], timestamp: now))
        let member = try await ShareMember("1", broker)
        let first = try await member.fetch()
        try await produce(client, testBatch(["c"], timestamp: now))
        #expect(first + (try await member.fetch()) == expected)
        try await broker.stop()
    }

    @Test(arguments: [
        ("read_committed", ["keptx1"]), ("read_uncommitted", ["abortedx1", "keptx1", "openx1"]),
    ])
    func `markers are never delivered, and other records as the isolation level says`(
        level: String,
        expected: [String]
    ) async throws {
        let (broker, client) = try await start(group: ["share.isolation.level": level])
        try await broker.reference.run { $0.shard.transactionVerifier = TrustingVerifier() }
        for (sequence, value) in ["aborted", "kept", "open"].enumerated() {
            try await produce(client, transactionalBatch(value, Int32(sequence)), id: "x")
            guard value != "open" else { break }
            let error: KafkaError = await broker.reference.wait { broker, done in
                let marker = DrawnLog.marker(commits: value == "kept")
                broker.shard.table.partition("t", 0)?.endTransaction(marker) { done($0) }
            }
            #expect(error == .none)
        }
        #expect(try await ShareMember("1", broker).fetch() == expected)
        let open = try await broker.reference.run {
            $0.shard.table.partition("t", 0)?.shares.groups["g"]?.runs.count
        }
        #expect(open == expected.count)
        try await broker.stop()
    }

    @Test func `deleted records are forgotten, also those that are locked`() async throws {
        let (broker, client) = try await start()
        try await produce(client, testBatch(["a", "b", "c", "d"]))
        let member = try await ShareMember("1", broker)
        #expect(try await member.fetch(records: 1) == ["ax1"])
        let error: KafkaError = await broker.reference.wait { broker, done in
            broker.shard.table.partition("t", 0)?.deleteRecords(before: 3) { done($0) }
        }
        #expect(error == .none)
        #expect(try await member.say(.init(0, .release)) == KafkaError.none)
        #expect(try await member.fetch() == ["dx1"])
        try await broker.stop()
    }

    @Test func `a compacted log is read from its files, over its gaps`() async throws {
        let (broker, client) = try await start { $0.compactionMemoryBytes = 40 * 32 }
        for number in 0..<100 {
            let key = Array("\(number % 40 == 7 ? number : -1)".utf8)
            let batch = RecordBatchBuilder.single(
                key: key,
                value: Array("\(number)".utf8),
                timestamp: 1_000
            )
            try await produce(client, ByteBuffer(bytes: batch))
            // Its note is cleaned away with the records around it.
            if number == 7 { #expect(try await ShareMember("0", broker).fetch().count == 8) }
        }
        try await configure(broker, ["cleanup.policy": "compact"])
        try await eventually {
            broker.log.texts.contains { $0.hasPrefix("Compacted partition t-0: ") }
        }
        try await broker.stop()
        let again = try await TestBroker.start(after: broker)
        await again.waitForLeaders(of: "t")
        let member = try await ShareMember("1", again)
        var values: [String] = []
        while values.last != "99x1" {
            values += try await member.fetch(records: 2, wait: Self.long)
        }
        #expect(values == ["47x1", "87x1", "99x1"])
        member.requests = ShareRequests(member: "0", topic: member.requests.topic)
        #expect(try await member.fetch().isEmpty)
        #expect(try await member.say(.init(0...7, .release)) == KafkaError.none)
        #expect(try await member.fetch(wait: Self.long) == ["7x2"])
        try await again.stop()
    }

    @Test func `a record is done only when its dead letter is written`() async throws {
        let settings = ["martlet.dead.letter.topic": "dead", "martlet.retry.max": "1"]
        let (broker, client) = try await start(topic: settings)
        try await produce(client, testBatch(["a", "b", "c"]))
        let member = try await ShareMember("1", broker)
        _ = try await member.fetch()
        #expect(
            try await member.say(.init(0, .release), .init(1, .accept), .init(2, .reject))
                == KafkaError.none
        )
        #expect(try await member.fetch() == ["ax2"])
        #expect(try await member.say(.init(0, .release)) == KafkaError.none)
        try await eventually { broker.log.texts.contains { $0.contains("are not written yet") } }
        let start = {
            try await broker.reference.run {
                $0.shard.table.partition("t", 0)?.shares.groups["g"]?.start
            }
        }
        #expect(try await start() == 0)
        try await broker.createTopic("dead")
        try await eventually { try await start() == 3 }
        let letters = ShareMember.records(
            try await ServingTests.fetch(client, ServingTests.fetchRequest("dead", 0)).records
        )
        let texts = letters.map { _, record in
            let letter = DeadLetter(record.headers)
            #expect(letter?.topic == "t" && letter?.group == "g")
            #expect(letter?.timestamp == 1_000 + (letter?.offset ?? -1))
            let value = String(decoding: record.value ?? [], as: UTF8.self)
            return "\(value) \(letter?.deliveries ?? 0) \(letter?.reason ?? "")"
        }
        #expect(texts.sorted() == ["a 2 out of tries: released", "c 1 rejected"])
        try await broker.stop()
    }

    @Test func `who may not read a topic gets nothing of it, and acknowledges nothing`()
        async throws
    {
        let (broker, client) = try await start { $0.superUsers = [] }
        let allow = { AccessRule(.allow, "User:ANONYMOUS", $0, $1) }
        let reading = allow(.read, .topic("t"))
        let rules = [allow(.read, .group("g")), allow(.write, .topic("t")), reading]
        try await commit(.changeAccessRules(AccessRuleChange(added: rules, removed: [])), broker)
        try await produce(client, testBatch(["a"]))
        let member = try await ShareMember("1", broker)
        #expect(try await member.fetch() == ["ax1"])
        let waiting = try await park(member, [], broker)
        try await commit(
            .changeAccessRules(AccessRuleChange(added: [], removed: [reading])),
            broker
        )
        try await produce(client, testBatch(["b"]))
        #expect(try await got(waiting).isEmpty)
        let denied = try await member.call(member.requests.fetch([])).responses.first?.partitions
            .first
        #expect(denied?.errorCode == KafkaError.topicAuthorizationFailed.rawValue)
        #expect(denied?.acquiredRecords.isEmpty == true)
        #expect(try await member.say(.init(0, .accept)) == .topicAuthorizationFailed)
        try await commit(.changeAccessRules(.init(added: [], removed: [rules[1]])), broker)
        #expect(try await member.say(.init(0, .accept)) == .unknownTopicID)
        try await broker.stop()
    }

    @Test func `nothing is served below the feature level`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let member = try await ShareMember("1", broker)
        #expect(
            try await member.call(member.requests.fetch()).errorCode
                == KafkaError.unsupportedVersion.rawValue
        )
        try await broker.stop()
    }

    @Test(arguments: [1, 3])
    func `offsets are described, altered and deleted`(shards: Int) async throws {
        let (broker, client) = try await start(shards: shards, partitions: 2)
        var find = FindCoordinatorRequest()
        find.key = "g"
        _ = try await client.call(.findCoordinator, 1, find, FindCoordinatorResponse.self)
        await broker.waitForLeaders(of: TopicName.consumerOffsets.text)
        try await produce(client, testBatch(["a", "b", "c"]))
        func described(_ topic: String?) async throws -> [[Int64]] {
            let request = ShareRequests.describe("g", topic, [0, 1])
            let answer = try await client.call(
                .describeShareGroupOffsets,
                1,
                request,
                DescribeShareGroupOffsetsResponse.self
            )
            return answer.groups.flatMap(\.topics).flatMap(\.partitions).map {
                [$0.startOffset, $0.lag]
            }
        }
        func alter() async throws -> [Int16] {
            let request = ShareRequests.alter("g", "t", [(0, 1), (1, 1), (2, 0)])
            let answer = try await client.call(
                .alterShareGroupOffsets,
                0,
                request,
                AlterShareGroupOffsetsResponse.self
            )
            return answer.responses.flatMap(\.partitions).map(\.errorCode)
        }
        #expect(
            try await alter() == [
                0, KafkaError.offsetOutOfRange.rawValue,
                KafkaError.unknownTopicOrPartition.rawValue,
            ]
        )
        #expect(try await described(nil) == [[1, 2], [0, 0]])
        let member = try await ShareMember("1", broker)
        #expect(try await member.fetch() == ["bx1", "cx1"])
        #expect(try await member.say(.init(2, .accept)) == KafkaError.none)
        #expect(try await described("t") == [[1, 1], [0, 0]])
        let deleted = try await client.call(
            .deleteShareGroupOffsets,
            0,
            ShareRequests.delete("g", "t"),
            DeleteShareGroupOffsetsResponse.self
        )
        #expect(deleted.errorCode == 0 && deleted.responses.map(\.errorCode) == [0])
        #expect(try await described(nil).isEmpty)
        #expect(try await described("t") == [[-1, -1], [-1, -1]])
        _ = try await alter()
        var request = DeleteGroupsRequest()
        request.groupsNames = ["g"]
        let gone = try await client.call(.deleteGroups, 2, request, DeleteGroupsResponse.self)
        #expect(gone.results.map(\.errorCode) == [0])
        #expect(try await described("t") == [[-1, -1], [-1, -1]])
        try await broker.stop()
    }
}

/// Confirms every transaction.
private final class TrustingVerifier: TransactionVerifier {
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
