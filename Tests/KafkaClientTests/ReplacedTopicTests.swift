import KafkaProtocol
import Model
import Synchronization
import Testing

@testable import KafkaClient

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
