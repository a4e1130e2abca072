import Disk
import InterBrokerProtocol
import KafkaProtocol
import LogCapture
import Metadata
import Model
import NIOCore
import Telemetry
import Testing

@testable import BrokerServer

/// What a broker knows of its cluster while no controller answers.
@Suite struct MetadataJournalTests {
    private static let path = "\(TestBroker.path)/\(MetadataJournal.name)"

    /// What the broker says of a topic, and of sending to it.
    private static func errors(
        of topic: String,
        _ broker: TestBroker
    ) async throws -> (metadata: Int16, produce: Int16) {
        let client = try await broker.client()
        var request = MetadataRequest()
        var asked = MetadataRequest.MetadataRequestTopic()
        asked.name = topic
        request.topics = [asked]
        let answer = try await client.call(.metadata, 9, request, MetadataResponse.self)
        let produced = try await ServingTests.produce(client, topic, testBatch(["m"]))
        return (try #require(answer.topics.first).errorCode, produced.errorCode)
    }

    @Test func `a topic is known and served after a restart without controllers`() async throws {
        let first = try await TestBroker.start()
        try await first.createTopic("t")
        try await first.stop()
        let second = try await TestBroker.start(after: first, answers: false)
        await second.waitForLeaders(of: "t")
        let errors = try await Self.errors(of: "t", second)
        #expect(errors == (0, 0))
        let shown = try await second.reference.run { $0.metrics.registry.value(.metadataVersion) }
        #expect((shown ?? 0) > 0)
        try await second.stop()
    }

    @Test func `a restart does not make the settings seem newer`() async throws {
        let first = try await TestBroker.start()
        try await first.createTopic("t")
        try await first.stop()
        let second = try await TestBroker.start(after: first, answers: false)
        let (settings, all) = try await second.reference.run {
            ($0.metadata.settingsVersion, $0.metadata.version)
        }
        #expect(settings < all)
        try await second.stop()
    }

    @Test func `a topic that it lacks is not denied before a controller was heard`() async throws {
        let first = try await TestBroker.start()
        try await first.createTopic("t")
        try await first.stop()
        let second = try await TestBroker.start(after: first, answers: false)
        let leaderNotAvailable = KafkaError.leaderNotAvailable.rawValue
        let notLeader = KafkaError.notLeaderOrFollower.rawValue
        let errors = try await Self.errors(of: "newer", second)
        #expect(errors == (leaderNotAvailable, notLeader))
        try await second.reference.run { $0.metadata.confirm() }
        let unknown = KafkaError.unknownTopicOrPartition.rawValue
        let after = try await Self.errors(of: "newer", second)
        #expect(after == (unknown, unknown))
        try await second.stop()
    }

    @Test func `a request for what is unknown is answered when a controller is heard`()
        async throws
    {
        let broker = try await TestBroker.start(answers: false)
        let client = try await broker.client()
        let answer = Task {
            try await client.call(.metadata, 9, MetadataRequest(), MetadataResponse.self)
        }
        try await broker.reference.run { TestController(nil).begin(with: $0) }
        #expect(try await answer.value.brokers.map(\.nodeId) == [1])
        try await broker.stop()
    }

    @Test func `a broker that knows no cluster sends its clients to another one`() async throws {
        let broker = try await TestBroker.start(answers: false)
        let (newer, older) = (try await broker.client(), try await broker.client())
        let unanswered = Task {
            try await older.call(.metadata, 12, MetadataRequest(), MetadataResponse.self)
        }
        let answer = try await newer.call(.metadata, 13, MetadataRequest(), MetadataResponse.self)
        #expect(answer.errorCode == KafkaError.rebootstrapRequired.rawValue)
        await #expect(throws: (any Error).self) { try await unanswered.value }
        try await broker.stop()
    }

    @Test(arguments: [
        TestClient.frame(.deleteRecords, 1, DeleteRecordsRequest()),
        TestClient.frame(.createAcls, 1, CreateAclsRequest()),
        TestClient.frame(.shareFetch, 1, ShareFetchRequest()),
        TestClient.frame(.listConfigResources, 1, ListConfigResourcesRequest()),
    ])
    func `a broker without metadata does not guess an answer`(request: ByteBuffer) async throws {
        let broker = try await TestBroker.start(answers: false)
        let client = try await broker.client()
        let answer = client.send(request, answers: 1)[0]
        await #expect(throws: (any Error).self) { try await answer.get() }
        #expect(broker.log.texts.contains { $0.contains("has to ask another") })
        try await broker.stop()
    }

    @Test func `no later answer takes the place of a request that closes its connection`()
        async throws
    {
        let broker = try await TestBroker.start(answers: false)
        let client = try await broker.client()
        var both = TestClient.frame(.metadata, 12, MetadataRequest())
        both.writeImmutableBuffer(TestClient.frame(.apiVersions, 0, ApiVersionsRequest()))
        let first = client.send(both, answers: 2)[0]
        await #expect(throws: (any Error).self) { try await first.get() }
        try await broker.stop()
    }

    @Test(arguments: ["", "{", "another cluster"])
    func `a copy that is of no use counts as missing`(content: String) async throws {
        let first = try await TestBroker.start()
        try await first.createTopic("t")
        try await first.stop()
        var bytes = Array(content.utf8)
        if content == "another cluster" {
            var other = ClusterMetadata()
            let id = ClusterID(UniqueID(high: 9, low: 9))
            _ = other.apply(.setClusterID(id), at: 7)
            bytes = MetadataJournalContent.beginning(with: .snapshot(other.json, at: 7))
        }
        try first.files.replace(MetadataJournal.name, in: TestBroker.path, with: bytes)
        let second = try await TestBroker.start(after: first, answers: false)
        #expect(try await second.reference.run { $0.metadata.version } == 0)
        let isNamed = second.log.texts.contains { $0.contains("cannot be read") }
        #expect(isNamed == (content != "another cluster"))
        try await second.stop()
    }

    @Test func `nothing grows old by the settings of a damaged copy`() async throws {
        let first = try await TestBroker.start()
        try await first.createTopic("t")
        try await first.stop()
        let bytes = try #require(first.files.contents(of: Self.path))
        first.files.replaceContents(of: Self.path, with: bytes + [1, 2, 3])
        let second = try await TestBroker.start(after: first, answers: false)
        try await second.stop()
        let third = try await TestBroker.start(after: second, answers: false)
        #expect(try await third.reference.run { $0.shard.retentionTime == nil })
        try await third.reference.run { $0.metadataWasCurrent(at: .now()) }
        #expect(try await third.reference.run { $0.shard.retentionTime != nil })
        try await third.stop()
    }

    @Test func `each shard waits for its own settings`() async throws {
        let broker = try await TestBroker.start(shards: 2, answers: false)
        try await broker.reference.run { $0.shard.shared.limits.mayHaveOldSettings = true }
        _ = try await broker.reference.all { one in
            if one.others.number == 1 { one.metadataWasCurrent(at: .now()) }
        }
        let waits = try await broker.reference.all { $0.shard.retentionTime == nil }
        #expect(waits == [true, false])
        try await broker.stop()
    }

    @Test func `nothing grows old after a start until the settings are current`() async throws {
        let broker = try await TestBroker.start(answers: false)
        try await broker.reference.run { one in
            one.shard.awaitControllers()
            // A heartbeat tells the time before the metadata are pulled.
            one.shard.compareClock(with: one.unixMilliseconds, ofBrokers: nil)
        }
        #expect(try await broker.reference.run { $0.shard.retentionTime == nil })
        try await broker.reference.run { $0.metadataWasCurrent(at: .now()) }
        #expect(try await broker.reference.run { $0.shard.retentionTime != nil })
        try await broker.stop()
    }

    @Test(arguments: ["length", "text", "last length", "last text", "last zero", "torn"])
    func `damage brings no removed right back`(fault: String) async throws {
        let first = try await TestBroker.start()
        try await first.createTopic("t")
        let rules = [AccessRule(.allow, "User:gone", .read, .topic("t"))]
        var place = 0
        for change in [
            AccessRuleChange(added: rules, removed: []),
            AccessRuleChange(added: [], removed: rules),
        ] {
            place = Int(try await Self.stored(by: first).end)
            try await first.reference.run { broker in
                _ = (broker.controllers as? TestController)?.commit(.changeAccessRules(change))
            }
        }
        if !fault.hasPrefix("last") { try await first.createTopic("u") }
        try await first.stop()
        var bytes = try #require(first.files.contents(of: Self.path))
        switch fault {
        case "torn": bytes = Array(bytes[..<(place + 40)])
        case "length", "last length": bytes[place + 7] ^= 1
        case "last zero": bytes[place + 40] = 0
        default: bytes[place + 40] ^= 1
        }
        first.files.replaceContents(of: Self.path, with: bytes)
        let second = try await TestBroker.start(after: first, answers: false)
        let known = try await second.reference.run { $0.metadata.cluster.accessRules }
        #expect(known == (fault == "torn" ? rules : []))
        try await second.stop()
    }

    @Test func `what follows a gap is not written; what fills it is`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let known = try await broker.reference.run { $0.metadata.version }
        let command = String(decoding: MetadataCommand.allocateProducerIDs(5).json, as: UTF8.self)
        let late = try MetadataUpdate(
            MetadataChangedRequest(
                version: known + 2,
                fromVersion: known + 1,
                commands: [VersionedCommand(version: known + 2, command: command)]
            )
        )
        try await broker.reference.run { $0.apply(late) }
        #expect(try await Self.stored(by: broker).metadata.version == known)
        try await broker.createTopic("u")
        #expect(try await Self.stored(by: broker).metadata.topics.map(\.name.text) == ["t", "u"])
        try await broker.stop()
    }

    /// What is on disk once a broker has written all that it knows.
    private static func stored(by broker: TestBroker) async throws -> MetadataJournalContent {
        _ = await broker.reference.wait { (broker, done: @escaping @Sendable (Bool) -> Void) in
            broker.storeMetadata { done(true) }
        }
        return try MetadataJournalContent(of: broker.files.open(path, .read))
    }

    @Test func `every change is on disk once the broker has stopped`() async throws {
        let broker = try await TestBroker.start()
        for number in 0..<5 { try await broker.createTopic("t\(number)") }
        try await broker.stop()
        let file = try broker.files.open(Self.path, .read)
        let stored = try MetadataJournalContent(of: file)
        #expect(stored.damage == nil)
        #expect(stored.metadata.topics.map(\.name.text) == (0..<5).map { "t\($0)" })
        #expect(try broker.files.kind(of: "\(Self.path).new") == nil)
    }
}
