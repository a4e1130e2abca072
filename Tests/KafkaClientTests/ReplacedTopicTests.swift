import ArgumentParser
import Backup
import KafkaProtocol
import Model
import RecordBatch
import Synchronization
import Testing
import ToolSupport

@testable import DeadLettersVerb
@testable import KafkaClient
@testable import RestoreVerb

/// A topic that is deleted and created again while it is copied.
@Suite struct ReplacedTopicTests {
    private static let place = PartitionName("orders", 0)
    private static let ids = ["orders": FakeBroker.ShareGroup.topicID]
    private static let newID = UniqueID(high: 3, low: 4)

    @Test(arguments: [Int16(12), 13])
    func `a topic is read with its id, also from an old broker`(newest: Int16) async throws {
        let (broker, client) = try await ClusterClientTests.setUp()
        await broker.with { state in
            state.range = { $0 == .fetch ? 4...newest : KafkaVersions.advertised($0) }
        }
        try await ClusterClientTests.send(["a", "b"], over: client)
        let next = Mutex<Int64>(0)
        try await client.read([Self.place: 0..<2], topicIDs: Self.ids) { batch in
            next.withLock { $0 = batch.next }
        }
        #expect(next.withLock { $0 } == 2)
        await client.close()
        await broker.stop()
    }

    @Test func `nothing is read of a new topic with the old name`() async throws {
        let (broker, client) = try await ClusterClientTests.setUp()
        try await ClusterClientTests.send(["a", "b"], over: client)
        await broker.with { state in
            state.mischief = { [unowned state] api, _ in
                if api == .fetch { state.ordersID = Self.newID }
                return .none
            }
        }
        await #expect(throws: KafkaClientError.replaced("orders")) {
            try await client.read([Self.place: 0..<2], topicIDs: Self.ids) { _ in }
        }
        await client.close()
        await broker.stop()
    }

    @Test func `a restore fails if its topic was replaced`() async throws {
        let (broker, client) = try await ClusterClientTests.setUp()
        await broker.with { state in
            state.topics = [:]
            state.mischief = { [unowned state] api, number in
                // This is the last question before the records.
                if api == .describeConfigs, number == 3 { state.ordersID = Self.newID }
                return .none
            }
        }
        let run = TopicRestore.ofEmptyTopic("orders", to: client)
        let failure = await #expect(throws: ToolFailure.self) {
            try await run.perform(replicationFactor: nil)
        }
        #expect(failure?.message.hasSuffix("deleted and created again") == true)
        await client.close()
        await broker.stop()
    }

    @Test func `a retry of dead letters notes no offset for a new topic`() async throws {
        let (broker, client) = try await ClusterClientTests.setUp()
        await broker.create("work")
        let headers = [
            Record.Header(name: MartletHeader.deadLetterReason, text: "failed"),
            Record.Header(name: MartletHeader.deadLetterTopic, text: "work"),
            Record.Header(name: MartletHeader.deadLetterPartition, text: "0"),
        ]
        let producer = await Producer(client) { _, _ in }
        try await producer.send([
            OutgoingRecord(partition: Self.place, value: [97], headers: headers, timestamp: 1)
        ])
        await producer.flush()
        await producer.close()
        await broker.with { state in
            state.mischief = { [unowned state] api, _ in
                if api == .produce { (state.ordersID, state.groups) = (Self.newID, [:]) }
                return .none
            }
        }
        let retry = try Retry.parse(["orders", "--all", "--bootstrap", "\(broker.address)"])
        await #expect(throws: (any Error).self) { try await retry.perform() }
        #expect(await broker.values("work") == ["a"])
        #expect(await broker.with { $0.groups.isEmpty })
        await client.close()
        await broker.stop()
    }

    @Test func `nothing is written to a new topic with the old name`() async throws {
        let (broker, client) = try await ClusterClientTests.setUp()
        await broker.with { state in
            state.mischief = { [unowned state] api, number in
                guard api == .produce, number == 2 else { return .none }
                state.ordersID = Self.newID
                return .refuse(.unknownTopicOrPartition)
            }
        }
        var options = ProducerOptions()
        options.topicIDs = Self.ids
        let reports = Reports()
        let producer = await Producer(client, options: options) { reports.add($1) }
        for value in ["old", "new"] {
            try await producer.send([
                OutgoingRecord(partition: Self.place, value: Array(value.utf8), timestamp: 1)
            ])
            await producer.flush()
        }
        #expect(await broker.values("orders") == ["old"])
        #expect(reports.failures == [.replaced("orders")])
        await producer.close()
        await client.close()
        await broker.stop()
    }
}

extension TopicRestore {
    /// The restore of a topic that has one partition and no records; it reads no files.
    static func ofEmptyTopic(
        _ name: String,
        settings: [String: String] = [:],
        to client: ClusterClient
    ) -> TopicRestore {
        let topic = BackupManifest.Topic(
            name: name,
            id: "",
            replicationFactor: 1,
            settings: settings,
            partitions: [BackupManifest.Partition(id: 0, first: 0, end: 0)]
        )
        return TopicRestore(topic, commits: [], as: name, from: BackupFolder("unused"), to: client)
    }
}
