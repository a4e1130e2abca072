import Glibc
import KafkaClient
import NIOCore
import Testing

/// Time in which the client itself stands still is not held against brokers.
@Suite(.timeLimit(.minutes(1))) struct BlockedLoopTests {
    @Test func `a handler may block for longer than an operation may take`() async throws {
        let (broker, client) = try await ClusterClientTests.setUp(deadline: .seconds(2))
        try await ClusterClientTests.send(["a"], over: client)
        try await client.read([PartitionName("orders", 0): 0..<1]) { _ in _ = usleep(2_500_000) }
        await client.close()
        await broker.stop()
    }
}
