import KafkaClient
import KafkaProtocol
import Testing
import ToolSupport

@testable import MirrorVerb

/// What a mirror sets for a copy whose cluster keeps less than that of the original.
@Suite(.timeLimit(.minutes(1))) struct MirrorOverridesTests {
    private struct Clusters {
        let there: FakeBroker
        let here: FakeBroker
        /// Runs a new mirror until everything is copied.
        let mirror: () async throws -> Void

        /// The limit that is set for the copy itself.
        var limit: String? {
            get async { await here.with { $0.settings.last?["retention.ms"] } }
        }
    }

    /// The original has a new policy; its cluster keeps records for 30, the other for 7.
    private func afterNewPolicy(
        copy: [String: String] = ["cleanup.policy": "compact"],
        _ body: (Clusters) async throws -> Void
    ) async throws {
        let (there, source) = try await ClusterClientTests.setUp()
        let (here, target) = try await ClusterClientTests.setUp()
        await there.with { state in
            state.clusterID = "other"
            state.range = { $0 == .listDelayedMessages ? nil : KafkaVersions.advertised($0) }
            state.clusterSettings = ["retention.ms": "30"]
            state.settings = [["cleanup.policy": "compact,delete"]]
        }
        await here.with { ($0.clusterSettings, $0.settings) = (["retention.ms": "7"], [copy]) }
        let clusters = Clusters(there: there, here: here) {
            var loop = try await MirrorLoop.ofAll(from: source, to: target)
            try await loop.run()
        }
        await #expect(throws: Never.self) {
            try await clusters.mirror()
            try await body(clusters)
        }
        for client in [source, target] { await client.close() }
        for broker in [there, here] { await broker.stop() }
    }

    @Test func `the next mirror follows the longer limit of both clusters`() async throws {
        try await afterNewPolicy { clusters in
            #expect(await clusters.limit == "30")
            await clusters.there.with { $0.clusterSettings["retention.ms"] = "90" }
            try await clusters.mirror()
            #expect(await clusters.limit == "90")
            await clusters.here.with { $0.clusterSettings["retention.ms"] = "365" }
            try await clusters.mirror()
            #expect(await clusters.limit == "365")
            await clusters.here.with { $0.clusterSettings["retention.ms"] = "7" }
            try await clusters.mirror()
            #expect(await clusters.limit == "90")
        }
    }

    @Test(arguments: ["-1", "1", nil])
    func `a limit that a person has changed is followed no more`(value: String?) async throws {
        try await afterNewPolicy { clusters in
            await clusters.here.with { $0.settings[$0.settings.count - 1]["retention.ms"] = value }
            await clusters.there.with { $0.clusterSettings["retention.ms"] = "90" }
            try await clusters.mirror()
            #expect(await clusters.limit == value)
        }
    }

    @Test(arguments: ["delete", "compact"])
    func `a limit that the original may have lost is replaced`(policy: String) async throws {
        try await afterNewPolicy(copy: ["cleanup.policy": policy, "retention.ms": "1"]) {
            let found = await $0.limit
            #expect(found == "30")
        }
    }

    @Test func `the first settings are copied even if the copy's cannot be read`() async throws {
        try await afterNewPolicy { clusters in
            await clusters.here.with { $0.hiddenSettings = ["orders"] }
            try await clusters.mirror()
            #expect(await clusters.limit == "30")
            await clusters.there.with { $0.settings[0]["retention.ms"] = "-1" }
            try await clusters.mirror()
            #expect(await clusters.limit == "-1")
        }
    }

    @Test func `a change that has timed out is made by the next mirror`() async throws {
        try await afterNewPolicy { clusters in
            await clusters.there.with { $0.clusterSettings["retention.ms"] = "90" }
            await clusters.here.with { $0.settingsTimeouts = 100 }
            await #expect(throws: ToolFailure.self) { try await clusters.mirror() }
            await clusters.here.with { $0.settingsTimeouts = 0 }
            try await clusters.mirror()
            #expect(await clusters.limit == "90")
        }
    }
}
