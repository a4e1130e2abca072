import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model
import NIOCore
import RaftHost
import RaftLog
import Synchronization
import Testing

@testable import BrokerServer

@Suite(.timeLimit(.minutes(2))) struct DelayFilesTests {
    /// A replica that catches up sees messages come and go as quickly as this.
    @Test func `files go if their messages have come and gone between two looks`() async throws {
        let broker = try await TestBroker.start(shards: 1)
        let configs = ["martlet.delay.enable": "true"]
        try await broker.createTopic("t", configs: configs)
        let client = try await broker.client()
        let batch = try SampleRecord.batch([SampleRecord("a", ["martlet-delay": "1h"])])
        #expect(try await ServingTests.produce(client, "t", batch).errorCode == 0)
        var request = ListDelayedMessagesRequest()
        (request.topicName, request.countMax) = ("t", 10)
        typealias Response = ListDelayedMessagesResponse
        let list = try await client.call(.listDelayedMessages, 0, request, Response.self)
        let id = UInt64(try #require(list.messages.first).messageId)
        try await broker.reference.run { broker in
            (broker.controllers as? TestController)?.commit(.setFeatureLevel(FeatureLevel.newest))
            broker.shard.table.partition("t", 0)?.endSegment(now: broker.unixMilliseconds)
        }
        try await eventually {
            try await broker.reference.run {
                ($0.shard.table.partition("t", 0)?.retention.stateBytes ?? 0) > 0
            }
        }
        try await broker.reference.run { broker in
            guard let leader = broker.shard.table.partition("t", 0)?.delays?.leader else { return }
            leader.cancel([id]) { _, _ in }
        }
        let index = LogIndex(id >> 20)
        try await eventually {
            try await broker.reference.run {
                ($0.shard.table.partition("t", 0)?.replica?.log.firstIndex ?? 0) > index
            }
        }
        try await broker.stop()
    }

    @Test func `a trim frees cancelled messages, also if there is no record to delete`()
        async throws
    {
        let broker = try await TestBroker.start(shards: 1)
        try await broker.createTopic("t", configs: ["martlet.delay.enable": "true"])
        let client = try await broker.client()
        let batch = try SampleRecord.batch([SampleRecord("a", ["martlet-delay": "1h"])])
        #expect(try await ServingTests.produce(client, "t", batch).errorCode == 0)
        let index = try #require(await Self.needed(broker))
        let id: UInt64 = index.rawValue << 20
        try await broker.reference.run { broker in
            (broker.controllers as? TestController)?.commit(.setFeatureLevel(FeatureLevel.newest))
            let partition = broker.shard.table.partition("t", 0)
            partition?.delays?.leader?.cancel([id]) { _, _ in }
            partition?.deleteRecords(before: -1) { _ in }
        }
        try await eventually {
            try await broker.reference.run {
                ($0.shard.table.partition("t", 0)?.replica?.log.firstIndex ?? 0) > index
            }
        }
        #expect(try await Self.needed(broker) == nil)
        try await broker.stop()
    }

    @Test func `a message in a quiet compacted log is moved once, and then for a cleaning`()
        async throws
    {
        let broker = try await TestBroker.start(shards: 1)
        let configs = [
            "martlet.delay.enable": "true", "cleanup.policy": "compact",
            "min.cleanable.dirty.ratio": "1",
        ]
        try await broker.createTopic("t", configs: configs)
        let client = try await broker.client()
        let plain = SampleRecord("b")
        let waiting = SampleRecord(String(repeating: "a", count: 4_000), ["martlet-delay": "1h"])
        let batch = try SampleRecord.batch([waiting, plain])
        #expect(try await ServingTests.produce(client, "t", batch).errorCode == 0)
        let first = try #require(await Self.needed(broker))
        try await broker.reference.run { broker in
            (broker.controllers as? TestController)?.commit(.setFeatureLevel(FeatureLevel.newest))
            broker.shard.table.partition("t", 0)?.endSegment(now: broker.unixMilliseconds)
        }
        try await eventually { try await Self.needed(broker) != first }
        let index = try #require(await Self.needed(broker))
        _ = try await ServingTests.produce(client, "t", SampleRecord.batch([plain]))
        try await broker.reference.run {
            $0.shard.table.partition("t", 0)?.endSegment(now: $0.unixMilliseconds)
        }
        try await eventually {
            try await broker.reference.run {
                let delays = $0.shard.table.partition("t", 0)?.delays
                // As after an hour, or with a new leader.
                delays?.leader?.lastMove = nil
                delays?.leader?.tick(0)
                return delays?.held.segmentEnd(after: index) != nil
            }
        }
        // A move is a read and a write, and these two come after it.
        var request = ListDelayedMessagesRequest()
        (request.topicName, request.countMax) = ("t", 10)
        typealias Response = ListDelayedMessagesResponse
        _ = try await client.call(.listDelayedMessages, 0, request, Response.self)
        _ = try await ServingTests.produce(client, "t", SampleRecord.batch([plain]))
        #expect(try await Self.needed(broker) == index)
        let eager = [
            ConfigEntry("cleanup.policy", "compact"), ConfigEntry("min.cleanable.dirty.ratio", "0"),
        ]
        let rules = CompactionRules(TopicConfigs(eager))
        try await eventually {
            try await broker.reference.run {
                let partition = $0.shard.table.partition("t", 0)
                partition?.compaction = rules
                // A cleaning that comes before the move would be tried again only after a pause.
                partition?.cleaning.notBefore = 0
                return (partition?.replica?.log.firstIndex ?? 0) > index
            }
        }
        #expect(try await Self.needed(broker) != nil)
        try await broker.stop()
    }

    @Test func `messages that have no room to move ask for attention`() async throws {
        let broker = try await TestBroker.start(shards: 1)
        let configs = ["martlet.delay.enable": "true"]
        try await broker.createTopic("t", configs: configs)
        let client = try await broker.client()
        try await Self.holdLargeMessages(3, through: client)
        let first = try #require(await Self.needed(broker))
        try await broker.reference.run { broker in
            let partition = broker.shard.table.partition("t", 0)
            partition?.delays?.leader?.diskBytesFree = { _ in 0 }
            partition?.endSegment(now: broker.unixMilliseconds)
            partition?.deleteRecords(before: -1) { _ in }
        }
        try await eventually {
            try await broker.reference.run { $0.shard.shared.limits.troubles.current() }
                == [.unmovedMessages(topic: "t", partition: 0)]
        }
        #expect(try await Self.needed(broker) == first)
        try await broker.reference.run {
            $0.shard.table.partition("t", 0)?.delays?.leader?.diskBytesFree = { _ in .max }
        }
        try await eventually { try await Self.needed(broker) != first }
        try await broker.stop()
    }

    @Test func `a move for a cleaning leaves room for that cleaning`() async throws {
        let broker = try await TestBroker.start(shards: 1)
        let configs = ["martlet.delay.enable": "true", "cleanup.policy": "compact"]
        try await broker.createTopic("t", configs: configs)
        let client = try await broker.client()
        try await Self.holdLargeMessages(1, through: client)
        let first = try #require(await Self.needed(broker))
        try await broker.reference.run { broker in
            (broker.controllers as? TestController)?.commit(.setFeatureLevel(FeatureLevel.newest))
            let partition = broker.shard.table.partition("t", 0)
            partition?.delays?.leader?.diskBytesFree = { $0.diskBytesKept + 1_000_000 }
            partition?.endSegment(now: broker.unixMilliseconds)
        }
        try await eventually {
            try await broker.reference.run { $0.shard.shared.limits.troubles.current() }
                == [.unmovedMessages(topic: "t", partition: 0)]
        }
        #expect(try await Self.needed(broker) == first)
        try await broker.reference.run {
            let partition = $0.shard.table.partition("t", 0)
            partition?.delays?.leader?.diskBytesFree = { $0.diskBytesKept + 2_000_000 }
            // As after many cleanings that the message has held up.
            partition?.cleaning = CleaningNotes(notBefore: .max, attempts: 6, neededEntry: first)
        }
        try await eventually { try await Self.needed(broker) != first }
        try await eventually {
            try await broker.reference.run {
                $0.shard.table.partition("t", 0)?.replica?.log.hasCleanedRecords == true
            }
        }
        try await broker.stop()
    }

    @Test func `a move leaves little room to a cleaning that needs little`() async throws {
        let broker = try await TestBroker.start(shards: 1)
        let configs = ["martlet.delay.enable": "true", "cleanup.policy": "compact"]
        try await broker.createTopic("t", configs: configs)
        let client = try await broker.client()
        let kept = try SampleRecord.batch([SampleRecord(String(repeating: "k", count: 800_000))])
        #expect(try await ServingTests.produce(client, "t", kept).errorCode == 0)
        try await broker.reference.run { broker in
            (broker.controllers as? TestController)?.commit(.setFeatureLevel(FeatureLevel.newest))
            let partition = broker.shard.table.partition("t", 0)
            partition?.endSegment(now: broker.unixMilliseconds)
        }
        try await eventually {
            try await broker.reference.run {
                let partition = $0.shard.table.partition("t", 0)
                partition?.cleaning.notBefore = 0
                return partition?.replica?.log.hasCleanedRecords == true
            }
        }
        try await Self.holdLargeMessages(3, through: client)
        let first = try #require(await Self.needed(broker))
        try await broker.reference.run { broker in
            let partition = broker.shard.table.partition("t", 0)
            partition?.delays?.leader?.diskBytesFree = { $0.diskBytesKept + 4_500_000 }
            partition?.endSegment(now: broker.unixMilliseconds)
        }
        try await eventually { try await Self.needed(broker) != first }
        try await broker.stop()
    }

    @Test func `with little room a move waits for those of other partitions`() async throws {
        let broker = try await TestBroker.start(shards: 1)
        let configs = ["martlet.delay.enable": "true", "cleanup.policy": "compact"]
        try await broker.createTopic("t", configs: configs)
        try await Self.holdLargeMessages(1, through: broker.client())
        let first = try #require(await Self.needed(broker))
        try await broker.reference.run { broker in
            (broker.controllers as? TestController)?.commit(.setFeatureLevel(FeatureLevel.newest))
            broker.shard.shared.limits.movingBytes.store(1_500_000, ordering: .relaxed)
            let partition = broker.shard.table.partition("t", 0)
            partition?.delays?.leader?.diskBytesFree = { $0.diskBytesKept + 2_000_000 }
            partition?.endSegment(now: broker.unixMilliseconds)
        }
        try await eventually {
            try await broker.reference.run { broker in
                let partition = broker.shard.table.partition("t", 0)
                partition?.delays?.leader?.tick(0)
                return partition?.cleaning.dueSince != nil
            }
        }
        // A move that had begun has had the time for its one step when this write is answered.
        try await Self.holdLargeMessages(1, through: broker.client())
        #expect(try await Self.needed(broker) == first)
        try await broker.reference.run {
            #expect($0.shard.shared.limits.troubles.current().isEmpty)
            $0.shard.shared.limits.movingBytes.subtract(1_500_000, ordering: .relaxed)
        }
        try await eventually { try await Self.needed(broker) != first }
        try await eventually {
            try await broker.reference.run {
                $0.shard.shared.limits.movingBytes.load(ordering: .relaxed) == 0
            }
        }
        try await broker.stop()
    }

    /// Writes delayed messages of 800 kB to the topic "t", each with a plain record.
    private static func holdLargeMessages(_ count: Int, through client: TestClient) async throws {
        let large = SampleRecord(String(repeating: "a", count: 800_000), ["martlet-delay": "1h"])
        for _ in 0..<count {
            let batch = try SampleRecord.batch([large, SampleRecord("b")])
            #expect(try await ServingTests.produce(client, "t", batch).errorCode == 0)
        }
    }

    /// The first entry of the topic "t" that has to stay for its messages.
    private static func needed(_ broker: TestBroker) async throws -> LogIndex? {
        try await broker.reference.run { $0.shard.table.partition("t", 0)?.firstNeededEntry }
    }
}
