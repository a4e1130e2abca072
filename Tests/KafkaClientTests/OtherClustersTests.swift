import Model
import Testing

@testable import KafkaClient

@Suite(.timeLimit(.minutes(1))) struct OtherClustersTests {
    @Test(arguments: ["fake", "second"])
    func `connections from before the first metadata are checked, too`(id: String) async throws {
        let brokers = try await [FakeBroker.start(), FakeBroker.start(id: 1)]
        await brokers[1].with { $0.clusterID = id }
        var options = ClientOptions()
        options.staysInOneCluster = true
        let addresses = brokers.map(\.address)
        let client = ClusterClient(bootstrap: addresses, options: options)
        // This opens both connections.
        #expect(await client.otherClusters(trying: addresses).isEmpty)
        let own = try #require(try await client.describe(topics: []).clusterID)
        let others = await client.otherClusters(trying: addresses)
        #expect(Set(others.values) == Set(["fake", id]).subtracting([own]))
        await client.close()
        for broker in brokers { await broker.stop() }
    }

    @Test func `a second client stays in the cluster of the first`() async throws {
        let (own, other) = try await (FakeBroker.start(), FakeBroker.start(id: 1))
        await other.with { $0.clusterID = "second" }
        var options = ClientOptions()
        options.staysInOneCluster = true
        let client = ClusterClient(bootstrap: [own.address], options: options)
        _ = try await client.describe(topics: [])
        let second = await client.secondClient(bootstrap: [other.address, own.address])
        let found = try await second.describe(topics: [])
        #expect(found.clusterID == "fake")
        for one in [client, second] { await one.close() }
        for broker in [own, other] { await broker.stop() }
    }

    @Test(arguments: ["fake", "second"])
    func `a change goes only to the cluster that was met first`(id: String) async throws {
        let (named, given) = try await (FakeBroker.start(), FakeBroker.start(id: 1))
        for broker in [named, given] { await broker.create("orders") }
        await named.with { $0.clusterID = id }
        // The lowest number takes the changes.
        await given.with { $0.clusterBrokers[0] = named.address }
        var options = ClientOptions()
        options.staysInOneCluster = true
        let client = ClusterClient(bootstrap: [given.address], options: options)
        _ = try await client.describe(topics: [])
        let others = await client.otherClusters(trying: [named.address, given.address])
        #expect(others == (id == "second" ? [named.address: id] : [:]))
        #expect(try await client.delete(topics: ["orders"]).map(\.error) == [nil])
        let isKept = await named.with { $0.topics["orders"] != nil }
        #expect(isKept == (id == "second"))
        await client.close()
        for broker in [named, given] { await broker.stop() }
    }
}
