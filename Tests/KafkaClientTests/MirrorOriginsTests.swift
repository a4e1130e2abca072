import KafkaClient
import KafkaProtocol
import Model
import NIOCore
import Testing
import ToolSupport

@testable import MirrorVerb

/// What a mirror refuses because of where the records of a topic have come from.
@Suite(.timeLimit(.minutes(1))) struct MirrorOriginsTests {
    private struct Cluster {
        let broker: FakeBroker
        let client: ClusterClient

        init(_ number: UInt64) async throws {
            (broker, client) = try await ClusterClientTests.setUp()
            await broker.with { state in
                state.clusterID = "\(number)"
                state.ordersID = UniqueID(high: number, low: 1)
                state.range = { $0 == .listDelayedMessages ? nil : KafkaVersions.advertised($0) }
                state.clusterSettings = ["cleanup.policy": "delete", "retention.ms": "7"]
            }
        }

        var limit: String? {
            get async { await broker.with { $0.settings.last?["retention.ms"] } }
        }

        func set(limit: String) async {
            await broker.with { $0.settings = [["retention.ms": limit]] }
        }

        func giveTopicAnotherID() async {
            await broker.with { $0.ordersID = UniqueID(high: 9, low: 9) }
        }

        func mirror(to other: Cluster) async throws {
            var loop = try await MirrorLoop.ofAll(from: client, to: other.client)
            try await loop.run()
        }
    }

    /// Runs `body` when one record of a topic with the limit 30 is copied.
    private func afterMirror(
        _ body: (_ there: Cluster, _ here: Cluster) async throws -> Void
    ) async throws {
        let (there, here) = try await (Cluster(1), Cluster(2))
        await there.set(limit: "30")
        await #expect(throws: Never.self) {
            try await ClusterClientTests.send(["a"], over: there.client)
            try await there.mirror(to: here)
            try await body(there, here)
        }
        for cluster in [there, here] {
            await cluster.client.close()
            await cluster.broker.stop()
        }
    }

    @Test(arguments: [false, true], ["1", "built anew"])
    func `a topic that is created anew does not shorten its copy`(
        isHidden: Bool,
        clusterID: String
    ) async throws {
        try await afterMirror { there, here in
            await there.broker.with { $0.clusterID = clusterID }
            await there.giveTopicAnotherID()
            await there.set(limit: "1")
            await here.broker.with { $0.hiddenSettings = isHidden ? ["orders"] : [] }
            for _ in 0..<2 {
                await #expect(throws: ToolFailure.self) { try await there.mirror(to: here) }
                #expect(await here.limit == "30")
            }
            await here.broker.with { $0.hiddenSettings = [] }
            for limit in ["30", "1"] {
                await there.set(limit: limit)
                try await there.mirror(to: here)
                #expect(await here.limit == limit)
            }
        }
    }

    @Test func `a running mirror resets nothing for a topic that is created anew`() async throws {
        try await afterMirror { there, here in
            let (source, all) = (there.client, TopicChoice([]))
            let positions = try await PositionTopic.positions(in: here.client, from: "1")
            var topics = MirroredTopics(from: source, to: here.client, all, replicationFactor: nil)
            _ = try await topics.look(after: positions)
            await there.giveTopicAnotherID()
            await there.broker.with { $0.settings = [[:]] }
            let found = try await topics.look(after: positions)
            #expect(found.partitions.isEmpty)
            #expect(topics.lacking == ["orders"])
            #expect(await here.limit == "30")
        }
    }

    @Test func `two mirrors that began together copy nothing`() async throws {
        let (one, two) = try await (Cluster(1), Cluster(2))
        try await one.mirror(to: two)
        // With another id, the second does not find the notes of the first, as if they came late.
        await one.broker.with { $0.clusterID = "not found" }
        try await two.mirror(to: one)
        await one.broker.with { $0.clusterID = "1" }
        try await ClusterClientTests.send(["a"], over: one.client)
        await #expect(throws: ToolFailure.self) { try await one.mirror(to: two) }
        await #expect(throws: ToolFailure.self) { try await two.mirror(to: one) }
        #expect(await one.broker.values("orders") == ["a"])
        // The advice: the topic is deleted where the copy is wanted.
        await two.giveTopicAnotherID()
        try await one.mirror(to: two)
        #expect(await two.broker.values("orders") == ["a"])
        for cluster in [one, two] {
            await cluster.client.close()
            await cluster.broker.stop()
        }
    }

    @Test func `a topic that may be the original waits until the notes can be read`() async throws {
        try await afterMirror { there, here in
            await there.giveTopicAnotherID()
            await here.broker.with { state in
                state.mischief = { api, _ in api == .listOffsets ? .drop : .none }
            }
            var options = ClientOptions()
            options.deadline = .zero
            let impatient = ClusterClient(bootstrap: [here.broker.address], options: options)
            let (source, all) = (here.client, TopicChoice([], except: [PositionTopic.name]))
            var topics = MirroredTopics(from: source, to: there.client, all, replicationFactor: nil)
            topics.settingsSource = impatient
            let first = try await topics.look()
            await impatient.close()
            #expect(first.partitions.isEmpty)
            #expect(topics.lacking == ["orders"])
            await here.broker.with { $0.mischief = { _, _ in .none } }
            topics.settingsSource = source
            let second = try await topics.look()
            #expect(!second.partitions.isEmpty)
        }
    }

    @Test func `a copy is mirrored back only into a new topic`() async throws {
        try await afterMirror { there, here in
            await #expect(throws: ToolFailure.self) { try await here.mirror(to: there) }
            #expect(await there.broker.values("orders") == ["a"])
            await there.giveTopicAnotherID()
            try await here.mirror(to: there)
        }
    }
}
