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
                // In JSON each of these bytes takes six.
                let configs = [("retention.ms", String(repeating: "\u{1}", count: 32_000))]
                let topics = (0..<100).map {
                    NewTopic(name: "t\($0)", partitions: 1, replicationFactor: 1, configs: configs)
                }
                let outcomes = try? await client.create(topics: topics)
                await client.close()
                let error = try #require(outcomes?.first?.error)
                #expect("\(error)".contains("too large"), "\(error)")
            }
        }
    }
}
