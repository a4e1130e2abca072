import KafkaProtocol
import Model
import NIOCore
import Testing

@testable import KafkaClient

/// A broker that finds records damaged while a range is read.
@Suite struct DamagedRangeTests {
    @Test func `a partition with damaged records is named, and need not end the reading`()
        async throws
    {
        let place = PartitionName("orders", 0)
        let (broker, client) = try await ClusterClientTests.setUp()
        try await ClusterClientTests.send(["a", "b"], over: client)
        await broker.with { state in
            state.mischief = { api, _ in api == .fetch ? .refuse(.corruptMessage) : .none }
        }
        let damaged = try await client.read([place: 0..<2], stopsAtDamage: false) { _ in }
        #expect(damaged == [place])
        let message = "orders-0 has damaged records"
        await #expect(throws: KafkaClientError.refused(.corruptMessage, message: message)) {
            try await client.read([place: 0..<2]) { _ in }
        }
        await client.close()
        await broker.stop()
    }

    @Test func `a partition whose repair never comes counts as damaged`() async throws {
        let place = PartitionName("orders", 0)
        let (broker, client) = try await ClusterClientTests.setUp(deadline: .seconds(2))
        await broker.with { state in
            state.mischief = { api, _ in api == .fetch ? .refuse(.kafkaStorageError) : .none }
        }
        let damaged = try await client.read([place: 0..<2], stopsAtDamage: false) { _ in }
        #expect(damaged == [place])
        await client.close()
        await broker.stop()
    }
}
