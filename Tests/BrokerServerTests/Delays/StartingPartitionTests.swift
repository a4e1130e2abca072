import Disk
import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model
import NIOCore
import NIOEmbedded
import Testing

@testable import BrokerServer

@Suite(.timeLimit(.minutes(2))) struct StartingPartitionTests {
    /// Starts the partition of a topic that the metadata do not have yet.
    private static func startEarly(
        _ name: TopicName,
        _ setting: ConfigEntry,
        _ controller: TestController
    ) -> TopicCreation {
        let creation = TopicCreation(
            name: name,
            topicID: TopicID(UniqueID(high: 7, low: 7)),
            assignments: [[1]],
            configs: TopicConfigs([setting])
        )
        var later = controller.cluster
        _ = later.apply(.createTopic(creation), at: controller.cluster.version + 1)
        if let topic = later.topic(name) { controller.start(topic) }
        return creation
    }

    @Test func `a partition follows the settings that came while it started`() async throws {
        let broker = try await TestBroker.start()
        let name = try #require(TopicName("t"))
        try await broker.reference.run { broker in
            guard let controller = broker.controllers as? TestController else { return }
            let setting = ConfigEntry("martlet.delay.enable", "true")
            let creation = Self.startEarly(name, setting, controller)
            controller.commit(.createTopic(creation))
        }
        await broker.waitForLeaders(of: "t")
        let knows = try await broker.reference.run {
            $0.shard.table.partition("t", 0)?.recordRules.delays?.knowsSettings
        }
        #expect(knows == true)
        try await broker.stop()
    }

    @Test func `producers wait for the settings, unless the controllers stay away`() throws {
        let manual = try ManualBroker()
        defer { manual.close() }
        let controller = try #require(manual.broker.controllers as? TestController)
        let name = try #require(TopicName("t"))
        let creation = Self.startEarly(name, ConfigEntry("cleanup.policy", "compact"), controller)
        let shard = manual.broker.shard
        for _ in 0..<90 where shard.table.partition("t", 0)?.isConfirmedLeader != true {
            manual.settle()
            manual.loop.advanceTime(by: .milliseconds(100))
        }
        func writeWithoutKey() throws -> KafkaError? {
            let client = try manual.connect()
            let request = ServingTests.produceRequest("t", 0, testBatch(["x"]))
            manual.receive(TestClient.frame(.produce, 9, request), on: client)
            manual.settle()
            let topic = try manual.produced(on: client).first?.responses.first
            return topic?.partitionResponses.first.flatMap { KafkaError(rawValue: $0.errorCode) }
        }
        controller.standing = .leaderless
        #expect(try writeWithoutKey() == .notLeaderOrFollower)
        for _ in 0..<100 {
            manual.loop.advanceTime(by: .milliseconds(100))
            manual.settle()
        }
        #expect(try writeWithoutKey() == KafkaError.none)
        controller.standing = .led
        #expect(try writeWithoutKey() == .notLeaderOrFollower)
        controller.commit(.createTopic(creation))
        #expect(try writeWithoutKey() == .invalidRecord)
    }

    @Test func `no message is too large before the settings are known`() async throws {
        let first = try await TestBroker.start()
        let configs = ["max.message.bytes": "5000"]
        try await first.reference.run {
            $0.topicCreator.create(
                NewTopic(name: "t", partitions: 1, replicationFactor: 1, configs: configs)
            )
        }
        await first.waitForLeaders(of: "t")
        let cluster = try await first.reference.run { $0.metadata.cluster }
        try await first.stop()
        try first.files.replace(MetadataJournal.name, in: TestBroker.path, with: [])
        let broker = try await TestBroker.start(
            after: first,
            answers: false,
            change: { $0.messageBytesMax = 1_000 }
        )
        let client = try await broker.client()
        func write(bytes: Int) async throws -> Int16 {
            let batch = testBatch([String(repeating: "x", count: bytes)])
            return try await ServingTests.produce(client, "t", batch).errorCode
        }
        let notLeader = KafkaError.notLeaderOrFollower.rawValue
        while try await write(bytes: 1) == notLeader {}
        #expect(try await write(bytes: 2_000) == notLeader)
        try await broker.reference.run { TestController(cluster).begin(with: $0) }
        #expect(try await write(bytes: 2_000) == 0)
        #expect(try await write(bytes: 6_000) == KafkaError.messageTooLarge.rawValue)
        try await broker.stop()
    }
}
