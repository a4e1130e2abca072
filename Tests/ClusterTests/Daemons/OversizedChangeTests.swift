import ClusterHarness
import KafkaClient
import Model
import Testing

extension ClusterTests {
    @Suite("Changes that a broker cannot pass on")
    struct OversizedChangeTests {
        @Test func `a change that is too long for the controllers is refused as that`() async throws
        {
            try await TestCluster.run("oversized") { cluster in
                let addresses = cluster.bootstrap.split(separator: ",").map { Address(String($0)) }
                let client = ClusterClient(bootstrap: addresses.compactMap(\.self))
                // In JSON each of these bytes takes six, and each partition repeats the name.
                let topic = String(repeating: "\u{1}", count: 32_000)
                var moves: [(partition: PartitionName, brokers: [Int32]?)] = []
                for number in Int32(0)..<100 { moves.append((PartitionName(topic, number), [1])) }
                let outcomes = try? await client.reassign(moves)
                await client.close()
                let error = try #require(outcomes?.first?.error)
                #expect("\(error)".contains("too large"), "\(error)")
            }
        }
    }
}
