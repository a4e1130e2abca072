import Dispatch
import KafkaProtocol
import Model
import NIOCore
import NIOEmbedded
import Telemetry
import Testing

@testable import BrokerServer

/// What clients can make one shard hold for another one.
@Suite(.timeLimit(.minutes(1))) struct ShardBacklogTests {
    private static let partCount = 990

    /// A produce that names the two partitions of "t" again and again, without records.
    private static func wideProduce() -> ByteBuffer {
        var topic = ProduceRequest.TopicProduceData()
        topic.name = "t"
        topic.partitionData = (0..<partCount).map { number in
            var partition = ProduceRequest.TopicProduceData.PartitionProduceData()
            partition.index = Int32(number % 2)
            partition.records = nil
            return partition
        }
        var request = ProduceRequest()
        request.acks = -1
        request.timeoutMs = 600_000
        request.topicData = [topic]
        return TestClient.frame(.produce, 9, request)
    }

    /// Sends wide produces while the other one of two shards does nothing, until `look` finds a
    /// number on the client's shard; returns it when all of them are answered.
    private func whileOtherShardStands(
        produces count: Int,
        _ look: @escaping @Sendable (Broker) -> Int?
    ) async throws -> Int {
        let broker = try await TestBroker.start(shards: 2) { $0.limits.memoryMax = 1 << 30 }
        try await broker.createTopic("t", partitions: 2)
        let (client, own, other) = try await broker.clientOfTwoShards()
        let frame = Self.wideProduce()
        var bytes = ByteBuffer()
        for _ in 0..<count { bytes.writeImmutableBuffer(frame) }
        let mayGoOn = DispatchSemaphore(value: 0)
        other.eventLoop.execute { mayGoOn.wait() }
        let answers = client.send(bytes, answers: count)
        var found: Int?
        while found == nil {
            found = try await own.eventLoop.submit { look(own.value) }.get()
        }
        mayGoOn.signal()
        for answer in answers { _ = try await answer.get() }
        await client.close()
        while try await broker.reference.all({ $0.memory.held }) != [0, 0] { await Task.yield() }
        try await broker.stop()
        return try #require(found)
    }

    @Test func `requests stop while another shard is far behind, and go on after it`() async throws
    {
        let begun = try await whileOtherShardStands(produces: 200) { broker in
            let count = broker.shard.produces.count
            return broker.shard.shared.limits.backlog.isFull || count == 200 ? count : nil
        }
        let stepsOfOne = Self.partCount / 2 / ShardBacklog.stepCount
        #expect(begun <= ShardBacklog.stepsMax / stepsOfOne + 1)
    }

    @Test func `what a produce takes on another shard counts as its client's`() async throws {
        let held = try await whileOtherShardStands(produces: 1) { broker in
            broker.shard.produces.count == 1 ? broker.memory.held : nil
        }
        let part = MemoryLayout<ProduceTable.Part>.stride
        let elsewhere = part + MemoryLayout<ProduceTable.Request>.stride
        #expect(held > Self.partCount * part + Self.partCount / 2 * elsewhere)
    }

    @Test func `no new round of requests begins while the backlog is full`() throws {
        let full = try FullBacklog()
        defer { full.manual.close() }
        full.receiveThreeProduces()
        #expect(full.writtenAfterPause() == 1)
        full.manual.broker.shard.tick(1, isLed: true)
        #expect(full.manual.broker.metrics.shardBacklog.value == 65_536)

        full.backlog.add(steps: -ShardBacklog.stepsMax)
        #expect(full.writtenAfterPause() == 3)
    }

    @Test func `a shard gets its round although others have used the room before it looks`() throws
    {
        let full = try FullBacklog()
        defer { full.manual.close() }
        for written in [0, 3] {
            full.receiveThreeProduces()
            #expect(full.writtenAfterPause() == written + 1)
            full.backlog.add(steps: -1)
            full.backlog.add(steps: 1)
            #expect(full.writtenAfterPause() == written + 3)
        }
        full.backlog.add(steps: -ShardBacklog.stepsMax)
    }
}

/// A broker with one partition and one client, whose backlog is full at first.
private struct FullBacklog {
    let manual: ManualBroker
    private let partition: Partition
    private let channel: EmbeddedChannel

    init() throws {
        let manual = try ManualBroker()
        manual.createTopic("t")
        self.manual = manual
        partition = try #require(manual.broker.shard.table.partition("t", 0))
        channel = try manual.connect()
        backlog.add(steps: ShardBacklog.stepsMax)
    }

    var backlog: ShardBacklog { manual.broker.shard.shared.limits.backlog }

    /// Three produces of one record each arrive in one read.
    func receiveThreeProduces() {
        let request = ServingTests.produceRequest("t", 0, testBatch(["a"]), acks: 0)
        var bytes = ByteBuffer()
        for _ in 0..<3 { bytes.writeImmutableBuffer(TestClient.frame(.produce, 9, request)) }
        manual.receive(bytes, on: channel)
    }

    /// Lets enough time pass for another round, and counts all records in the partition.
    func writtenAfterPause() -> Int {
        manual.loop.advanceTime(by: .milliseconds(10))
        manual.settle()
        return Int(partition.highWatermark.rawValue)
    }
}
