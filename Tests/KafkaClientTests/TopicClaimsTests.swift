import KafkaClient
import Testing
import ToolSupport

@testable import MirrorVerb

/// Mirrors that run on one machine at the same time.
@Suite(.timeLimit(.minutes(1))) struct TopicClaimsTests {
    @Test func `a topic has one mirror at a time between two clusters`() async throws {
        let (there, source) = try await ClusterClientTests.setUp()
        let (here, target) = try await ClusterClientTests.setUp()
        // Claims count for the whole machine, on which other tests may run.
        let id = "\(UInt64.random(in: 0...UInt64.max))"
        await there.with { $0.clusterID = id }
        func claim(_ names: [String], to other: ClusterClient) async throws -> TopicClaims {
            try await TopicClaims(of: TopicChoice(names), from: source, to: other, patience: .zero)
        }
        var first = try await claim([], to: target)
        let failure = await #expect(throws: ToolFailure.self) {
            _ = try await claim(["a", "orders"], to: target)
        }
        #expect(failure?.message == "another mirror on this machine copies 'orders' already")
        // The one that was refused has kept nothing.
        var otherTopic = try await claim(["a"], to: target)
        var otherCluster = try await claim(["orders"], to: source)
        first.release()
        var next = try await claim(["o*"], to: target)
        otherTopic.release()
        otherCluster.release()
        next.release()
        for client in [source, target] { await client.close() }
        for broker in [there, here] { await broker.stop() }
    }
}
