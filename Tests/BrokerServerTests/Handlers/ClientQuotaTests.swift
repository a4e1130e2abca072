import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model
import NIOCore
import NIOEmbedded
import Testing

@testable import BrokerServer

/// How much clients may ask for, and what becomes of those who ask for more.
@Suite("Quotas of clients")
struct ClientQuotaTests {
    /// A change for clients that call themselves `test`, as those of the tests do.
    private static func limit(
        _ set: [String: String],
        removed: [String] = []
    ) -> MetadataCommand {
        let entity = QuotaEntity(clientID: QuotaSubject(name: "test"))
        let limits = ConfigDelta(
            set: TopicConfigs(set.map { ConfigEntry($0.key, $0.value) }),
            removed: removed
        )
        return .changeClientQuota(ClientQuotaChange(entity: entity, limits: limits))
    }

    @Test func `a quota is paid evenly, and kept for ten seconds when nobody uses it`() {
        let bucket = QuotaBucket(rate: 100)
        let start = NIODeadline.uptimeNanoseconds(1_000_000_000_000)
        #expect(bucket.isUnused(at: start) && bucket.amountMax == 1_000)
        #expect(bucket.use(1_000, at: start) == .zero)
        #expect(bucket.use(50, at: start) == .milliseconds(500))
        #expect(bucket.use(0, at: start + .milliseconds(400)) == .milliseconds(100))
        #expect(!bucket.isUnused(at: start + .seconds(1)))
        #expect(bucket.use(0, at: start + .seconds(1)) == .zero)
        #expect(bucket.isUnused(at: start + .seconds(11)))
        #expect(bucket.use(1_100, at: start + .hours(1)) == .seconds(1))
        #expect(bucket.use(.max, at: start + .hours(1)) == .hours(24), "there is an end to it")
        #expect(QuotaBucket(rate: 1e-300).use(1, at: start) > .hours(23))
    }

    @Test func `after hours above the quota of request time a client is soon free again`() {
        var buckets = QuotaBuckets()
        var now = NIODeadline.uptimeNanoseconds(1_000_000_000_000)
        let clients = QuotaEntity(clientID: QuotaSubject(name: "test"))
        let key = QuotaBuckets.Key(kind: .request, clients: clients, limit: 1)
        let bucket = buckets.bucket(key, at: now)
        // No wait is longer than a second, so a client can take twice its share for hours.
        for _ in 0..<7_200 {
            now = now + .seconds(1)
            _ = bucket.use(20_000_000, at: now)
        }
        #expect(bucket.use(0, at: now) >= .seconds(1))
        #expect(bucket.use(0, at: now + .seconds(10)) == .zero)
    }

    @Test func `the nearest of the eight levels counts, for all event loops together`() {
        let limits = SharedLimits(TestBroker.brokerOptions { _ in })
        let (here, there) = (ClientQuotas(limits), ClientQuotas(limits))
        var cluster = ClusterMetadata()
        func set(_ entity: QuotaEntity, _ limits: [String: String]) {
            let delta = ConfigDelta(
                set: TopicConfigs(limits.map { ConfigEntry($0.key, $0.value) })
            )
            let change = ClientQuotaChange(entity: entity, limits: delta)
            _ = cluster.apply(.changeClientQuota(change), at: cluster.version + 1)
        }
        set(QuotaEntity(clientID: .others), ["producer_byte_rate": "1"])
        set(QuotaEntity(clientID: QuotaSubject(name: "a")), ["producer_byte_rate": "2"])
        set(QuotaEntity(user: .others), ["consumer_byte_rate": "3"])
        for quotas in [here, there] { quotas.follow(cluster.clientQuotas) }
        #expect(!here.areNone && !here.limitTime)
        #expect(here.share(of: "a").produce?.amountMax == 20)
        #expect(here.share(of: "b").produce?.amountMax == 10)
        #expect(here.share(of: "a").produce === there.share(of: "a").produce)
        #expect(here.share(of: "b").produce !== here.share(of: "c").produce, "each has its own")
        #expect(here.share(of: "b").fetch === here.share(of: "c").fetch, "they are one user")
        #expect(here.share(of: "a").request == nil)
        set(QuotaEntity(user: QuotaSubject(name: "u")), ["consumer_byte_rate": "4"])
        here.follow(cluster.clientQuotas)
        #expect(here.share(of: "b", Principal("u")).fetch?.amountMax == 40, "the user's own")
        #expect(here.share(of: "b", Principal("v")).fetch !== here.share(of: "b").fetch)
    }

    @Test func `buckets that nobody needs make room for others`() {
        var buckets = QuotaBuckets()
        let now = NIODeadline.uptimeNanoseconds(1_000_000_000_000)
        func key(_ number: Int) -> QuotaBuckets.Key {
            let clients = QuotaEntity(clientID: QuotaSubject(name: "\(number)"))
            return QuotaBuckets.Key(kind: .produce, clients: clients, limit: 1)
        }
        let held = buckets.bucket(key(0), at: now)
        _ = buckets.bucket(key(1), at: now).use(1_000, at: now)
        for number in 2..<5_000 { _ = buckets.bucket(key(number), at: now) }
        #expect(buckets.count <= 1_000)
        #expect(buckets.bucket(key(0), at: now) === held)
        #expect(buckets.bucket(key(1), at: now).use(0, at: now) > .zero, "a debt is not forgotten")
    }

    @Test func `names that a client has invented do not take the room of others for ever`() {
        var buckets = QuotaBuckets()
        let now = NIODeadline.uptimeNanoseconds(1_000_000_000_000)
        func bucket(_ number: Int, at time: NIODeadline) -> QuotaBucket {
            let clients = QuotaEntity(clientID: QuotaSubject(name: "\(number)"))
            let key = QuotaBuckets.Key(kind: .produce, clients: clients, limit: 1)
            return buckets.bucket(key, at: time)
        }
        for number in 0..<QuotaBuckets.countMax { _ = bucket(number, at: now).use(1, at: now) }
        #expect(bucket(-1, at: now) !== bucket(-1, at: now), "there is no room")
        let later = now + .minutes(1)
        let first = bucket(-1, at: later)
        #expect(bucket(-1, at: later) === first)
        #expect(buckets.count <= 1_000)
    }

    @Test func `who produces too much is told so, and read no further until he may`() throws {
        let manual = try ManualBroker()
        manual.createTopic("t")
        let controller = try #require(manual.broker.controllers as? TestController)
        controller.commit(Self.limit(["producer_byte_rate": "1"]))
        let channel = try manual.connect()
        let text = String(repeating: "x", count: 5_000)
        let produce = ServingTests.produceRequest("t", 0, testBatch([text]))
        manual.receive(TestClient.frame(.produce, 9, produce), on: channel)
        manual.settle()
        let answer = try #require(try manual.produced(on: channel).first)
        #expect(answer.responses.first?.partitionResponses.first?.errorCode == 0)
        #expect(answer.throttleTimeMs > 4_000_000)
        let next = TestClient.frame(.apiVersions, 0, ApiVersionsRequest())
        manual.receive(next, on: channel)
        manual.loop.advanceTime(by: .seconds(5))
        manual.settle()
        #expect(try manual.answers(on: channel).readableBytes == 0)
        controller.commit(Self.limit([:], removed: ["producer_byte_rate"]))
        manual.loop.advanceTime(by: .seconds(1))
        manual.settle()
        #expect(try manual.answers(on: channel).readableBytes > 0)
    }

    @Test func `who has produced too much waits on a new connection, too`() throws {
        let manual = try ManualBroker()
        manual.createTopic("t")
        manual.controller.commit(Self.limit(["producer_byte_rate": "1"]))
        let produce = ServingTests.produceRequest("t", 0, testBatch(["x"]))
        let channels = [try manual.connect(), try manual.connect()]
        for channel in channels {
            manual.receive(TestClient.frame(.produce, 9, produce), on: channel)
            manual.settle()
        }
        #expect(manual.broker.shard.table.partition("t", 0)?.highWatermark == 1)
        manual.controller.commit(Self.limit([:], removed: ["producer_byte_rate"]))
        manual.loop.advanceTime(by: .seconds(1))
        manual.settle()
        #expect(try manual.produced(on: channels[1]).count == 1)
    }

    @Test(arguments: [Int16(7), 12])
    func `a produce that is divided tells how long to wait`(version: Int16) async throws {
        let broker = try await TestBroker.start()
        try await broker.reference.run { broker in
            let change = Self.limit(["producer_byte_rate": "1"])
            _ = (broker.controllers as? TestController)?.commit(change)
        }
        var produce = ServingTests.produceRequest("absent", 0, nil)
        produce.topicData[0].partitionData = (0..<Int32(1_500)).map { number in
            var partition = ProduceRequest.TopicProduceData.PartitionProduceData()
            partition.index = number
            return partition
        }
        let client = try await broker.client()
        let answer = try await client.call(.produce, version, produce, ProduceResponse.self)
        #expect(answer.responses.first?.partitionResponses.count == 1_500)
        #expect((8_000_000..<13_000_000).contains(answer.throttleTimeMs))
        try await broker.stop()
    }

    @Test func `a fetch gives no more than the quota allows, and says how long to wait`()
        async throws
    {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let client = try await broker.client()
        let text = String(repeating: "x", count: 4_000)
        for _ in 0..<6 {
            let produce = ServingTests.produceRequest("t", 0, testBatch([text]))
            let response = try await client.call(.produce, 9, produce, ProduceResponse.self)
            #expect(response.throttleTimeMs == 0)
        }
        try await broker.reference.run { broker in
            let change = Self.limit(["consumer_byte_rate": "1000"])
            _ = (broker.controllers as? TestController)?.commit(change)
        }
        var throttleTimes: [Int32] = []
        let start = NIODeadline.now()
        for _ in 0..<2 {
            let fetch = ServingTests.fetchRequest("t", 0)
            let answer = try await client.call(.fetch, 11, fetch, FetchResponse.self)
            let records = answer.responses.first?.partitions.first?.records
            #expect((4_000..<10_000).contains(records?.readableBytes ?? 0))
            throttleTimes.append(answer.throttleTimeMs)
        }
        // The time between the two fetches has paid a part of the debt.
        let paid = Int32((NIODeadline.now() - start).nanoseconds / 1_000_000)
        #expect(throttleTimes[0] == 0)
        #expect(throttleTimes[1] + paid > 6_000)
        try await broker.stop()
    }

    @Test func `a new connection gets records once a short debt is paid`() async throws {
        let scene = ShareServingTests()
        let (broker, client) = try await scene.start()
        try await scene.produce(client, testBatch([String(repeating: "x", count: 12_000)]))
        try await scene.commit(Self.limit(["consumer_byte_rate": "1000"]), broker)
        for _ in 0..<2 {
            let fetch = ServingTests.fetchRequest("t", 0, wait: 60_000)
            let answer = try await broker.client().call(.fetch, 11, fetch, FetchResponse.self)
            #expect(!answer.responses.isEmpty && answer.throttleTimeMs > 0)
        }
        try await broker.stop()
    }

    @Test func `who is over the quota gets no records on a new connection`() async throws {
        let scene = ShareServingTests()
        let (broker, client) = try await scene.start()
        try await scene.produce(client, testBatch([String(repeating: "x", count: 4_000)]))
        try await scene.commit(Self.limit(["consumer_byte_rate": "1"]), broker)
        for getsRecords in [true, false] {
            let fetch = ServingTests.fetchRequest("t", 0, wait: 60_000)
            let answer = try await broker.client().call(.fetch, 11, fetch, FetchResponse.self)
            let bytes = answer.responses.first?.partitions.first?.records?.readableBytes ?? 0
            #expect((bytes > 0) == getsRecords)
            #expect(answer.responses.isEmpty != getsRecords, "an empty partition looks like a gap")
            #expect(answer.errorCode == 0 && answer.throttleTimeMs > 0)
        }
        let member = try await ShareMember("1", broker)
        let shared = try await member.call(member.requests.fetch(wait: 60_000))
        #expect(ShareMember.got(shared).isEmpty && shared.throttleTimeMs > 0)
        try await broker.stop()
    }

    @Test func `the time that requests take is limited too, for every API`() async throws {
        let broker = try await TestBroker.start()
        try await broker.reference.run { broker in
            let change = Self.limit(["request_percentage": "0.000001"])
            _ = (broker.controllers as? TestController)?.commit(change)
        }
        let client = try await broker.client()
        var answer = DescribeClusterResponse()
        for _ in 0..<100 where answer.throttleTimeMs == 0 {
            answer = try await client.call(
                .describeCluster,
                0,
                DescribeClusterRequest(),
                DescribeClusterResponse.self
            )
        }
        #expect((1...1_000).contains(answer.throttleTimeMs))
        try await broker.stop()
    }

    @Test func `who changes too many partitions is refused until that is paid`() async throws {
        let broker = try await TestBroker.start()
        try await broker.reference.run { broker in
            let change = Self.limit(["controller_mutation_rate": "0.1"])
            _ = (broker.controllers as? TestController)?.commit(change)
        }
        let client = try await broker.client()
        func create(
            _ names: [String],
            _ version: Int16
        ) async throws -> CreateTopicsResponse {
            var request = CreateTopicsRequest()
            request.topics = names.map { name in
                var topic = CreateTopicsRequest.CreatableTopic()
                (topic.name, topic.numPartitions, topic.replicationFactor) = (name, 2, 1)
                return topic
            }
            return try await client.call(
                .createTopics,
                version,
                request,
                CreateTopicsResponse.self
            )
        }
        // What the controllers refuse costs nothing.
        let refusal = KafkaError.invalidConfig.rawValue
        try await broker.reference.run { $0.played.creationError = refusal }
        let refused = try await create(["a"], 6)
        #expect(refused.topics.map(\.errorCode) == [refusal])
        try await broker.reference.run { $0.played.creationError = nil }
        // The first may exceed what is allowed.
        let answer = try await create(["a", "b"], 6)
        #expect(answer.topics.map(\.errorCode) == [0, KafkaError.throttlingQuotaExceeded.rawValue])
        #expect((1...10_000).contains(answer.throttleTimeMs))
        let again = try await create(["a"], 6)
        #expect(again.topics.map(\.errorCode) == [36] && again.throttleTimeMs == 0)
        var grow = CreatePartitionsRequest()
        var topic = CreatePartitionsRequest.CreatePartitionsTopic()
        (topic.name, topic.count) = ("a", 3)
        grow.topics = [topic]
        let grown = try await client.call(
            .createPartitions,
            3,
            grow,
            CreatePartitionsResponse.self
        )
        #expect(grown.results.map(\.errorCode) == [89] && grown.throttleTimeMs > 0)
        var delete = DeleteTopicsRequest()
        delete.topicNames = ["a"]
        let deleted = try await client.call(
            .deleteTopics,
            5,
            delete,
            DeleteTopicsResponse.self
        )
        #expect(deleted.responses.map(\.errorCode) == [89] && deleted.throttleTimeMs > 0)
        // A client that does not know the error gets what it asks for, and is slowed down.
        let older = try await create(["c"], 5)
        #expect(older.topics.map(\.errorCode) == [0] && older.throttleTimeMs > 0)
        try await broker.stop()
    }

    @Test func `topics that are created at their first use count as changes`() async throws {
        let broker = try await TestBroker.start()
        try await broker.reference.run { broker in
            let change = Self.limit(["controller_mutation_rate": "0.001"])
            _ = (broker.controllers as? TestController)?.commit(change)
        }
        let client = try await broker.client()
        var request = MetadataRequest()
        request.allowAutoTopicCreation = true
        request.topics = ["a", "b"].map { name in
            var topic = MetadataRequest.MetadataRequestTopic()
            topic.name = name
            return topic
        }
        // Those that are refused cost nothing.
        let refusal = KafkaError.policyViolation.rawValue
        try await broker.reference.run { $0.played.creationError = refusal }
        let refused = try await client.call(.metadata, 9, request, MetadataResponse.self)
        #expect(refused.topics.map(\.errorCode) == [refusal, refusal])
        try await broker.reference.run { $0.played.creationError = nil }
        let answer = try await client.call(.metadata, 9, request, MetadataResponse.self)
        #expect(answer.topics.map(\.errorCode) == [0, KafkaError.leaderNotAvailable.rawValue])
        try await broker.stop()
    }

    @Test func `an address that connects too often is not let in, and others are`() {
        let quotas = ClientQuotas(SharedLimits(TestBroker.brokerOptions { _ in }))
        let now = NIODeadline.uptimeNanoseconds(1_000_000_000_000)
        #expect(quotas.refusal(ofConnectionFrom: "10.0.0.1", at: now) == nil)
        var cluster = ClusterMetadata()
        for (name, limit) in [(nil, "1"), ("10.0.0.2", "100"), ("::ffff:10.0.0.4", "100")] {
            let change = ClientQuotaChange(
                entity: QuotaEntity(address: QuotaSubject(name: name)),
                limits: ConfigDelta(
                    set: TopicConfigs([ConfigEntry("connection_creation_rate", limit)])
                )
            )
            _ = cluster.apply(.changeClientQuota(change), at: cluster.version + 1)
        }
        quotas.follow(cluster.clientQuotas)
        func admitted(_ address: String, at time: NIODeadline) -> Int {
            (0..<100).count { _ in quotas.refusal(ofConnectionFrom: address, at: time) == nil }
        }
        #expect(admitted("10.0.0.1", at: now) == 11)
        #expect(admitted("10.0.0.2", at: now) == 100)
        #expect(admitted("10.0.0.4", at: now) == 100, "named as a socket at [::] sees it")
        #expect(admitted("10.0.0.3", at: now) == 11, "each has its own")
        #expect(admitted("10.0.0.1", at: now + .seconds(3)) == 3)
    }

    // MARK: The requests

    private static func entry(
        _ entity: [(String, String?)],
        _ key: String,
        _ value: Double
    ) -> AlterClientQuotasRequest.EntryData {
        typealias Entry = AlterClientQuotasRequest.EntryData
        var entry = Entry()
        entry.entity = entity.map { type, name in
            var part = Entry.EntityData()
            part.entityType = type
            part.entityName = name
            return part
        }
        var step = Entry.OpData()
        step.key = key
        step.value = value
        entry.ops = [step]
        return entry
    }

    /// Changes quotas as the controller leader does, without its checks.
    private static func play(_ broker: TestBroker) async throws {
        try await broker.reference.run { broker in
            let controller = broker.controllers as? TestController
            controller?.commit(.setFeatureLevel(FeatureLevel.newest))
            controller?.quorum = { [weak controller] request in
                guard let request = request as? ControllerAlterClientQuotasRequest else {
                    return nil
                }
                for quota in request.quotas {
                    let entity = QuotaEntity(
                        user: quota.user.map { QuotaSubject(name: $0.name) },
                        clientID: quota.clientID.map { QuotaSubject(name: $0.name) },
                        address: quota.address.map { QuotaSubject(name: $0.name) }
                    )
                    let set = quota.set.map { ConfigEntry($0.key, "\($0.value)") }
                    let limits = ConfigDelta(set: TopicConfigs(set), removed: quota.removed)
                    controller?.commit(
                        .changeClientQuota(ClientQuotaChange(entity: entity, limits: limits))
                    )
                }
                return ControllerAlterClientQuotasResponse(
                    quotas: request.quotas.map { _ in NamedResult(name: "", errorCode: 0) }
                )
            }
        }
    }

    @Test func `quotas are changed and found again, also during a handover`() async throws {
        let broker = try await TestBroker.start()
        try await broker.reference.run { $0.played.handsOver = true }
        let client = try await broker.client()
        var request = AlterClientQuotasRequest()
        request.entries = [
            Self.entry([("user", "u"), ("client-id", nil)], "producer_byte_rate", 5),
            Self.entry([("client-id", "c")], "request_percentage", 12.5),
            Self.entry([("ip", "0:0::1")], "connection_creation_rate", 1),
            Self.entry([("ip", "somewhere")], "connection_creation_rate", 1),
            Self.entry([("user", "u"), ("user", "v")], "producer_byte_rate", 1),
            Self.entry([("user", "u")], "producer_byte_rate", .nan),
        ]
        func alter() async throws -> [Int16] {
            try await client.call(
                .alterClientQuotas,
                1,
                request,
                AlterClientQuotasResponse.self
            ).entries.map(\.errorCode)
        }
        #expect(try await alter()[0] == 35, "older daemons know no quotas")
        try await Self.play(broker)
        #expect(try await alter() == [0, 0, 0, 42, 42, 42])
        func describe(
            _ wanted: [(String, Int8, String?)],
            strict: Bool = false
        ) async throws -> DescribeClientQuotasResponse {
            var request = DescribeClientQuotasRequest()
            request.strict = strict
            request.components = wanted.map { type, match, name in
                var component = DescribeClientQuotasRequest.ComponentData()
                (component.entityType, component.matchType, component.match) = (type, match, name)
                return component
            }
            return try await client.call(
                .describeClientQuotas,
                1,
                request,
                DescribeClientQuotasResponse.self
            )
        }
        let all = try #require(try await describe([]).entries)
        #expect(all.count == 3)
        let values = all.flatMap(\.values).map(\.value)
        #expect(values.sorted() == [1, 5, 12.5])
        let ofUser = try #require(try await describe([("user", 0, "u")]).entries?.first)
        #expect(ofUser.entity.map(\.entityName) == ["u", nil])
        #expect(try await describe([("user", 0, "u")], strict: true).entries?.isEmpty == true)
        #expect(try await describe([("client-id", 1, nil)]).entries?.count == 1)
        #expect(try await describe([("client-id", 2, nil)]).entries?.count == 2)
        #expect(try await describe([("client-id", 0, nil)]).errorCode == 42)
        #expect(try await describe([("ip", 0, "::1")], strict: true).entries?.count == 1)
        #expect(try await describe([("host", 2, nil)]).errorCode == 42)
        try await broker.stop()
    }

    @Test func `a user's quota counts for who has logged in with that name`() async throws {
        let scene = try await LoginScene.start()
        try await scene.broker.createTopic("t")
        let limits = ConfigDelta(set: TopicConfigs([ConfigEntry("producer_byte_rate", "1")]))
        let entity = QuotaEntity(user: QuotaSubject(name: "alice"))
        try await scene.commit(
            .changeClientQuota(ClientQuotaChange(entity: entity, limits: limits))
        )
        for (user, isLimited) in [("alice", true), ("bob", false)] {
            let client = try await scene.client()
            #expect(try await client.logIn(user).errorCode == 0)
            let produce = ServingTests.produceRequest("t", 0, testBatch(["more than ten bytes"]))
            let answer = try await client.call(.produce, 9, produce, ProduceResponse.self)
            #expect((answer.throttleTimeMs > 0) == isLimited, "\(user)")
        }
        try await scene.stop()
    }
}
