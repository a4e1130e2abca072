import KafkaClient
import Testing
import ToolSupport

@testable import MirrorVerb

/// How the settings of a copy follow those of its original.
@Suite(.timeLimit(.minutes(1))) struct MirroredSettingsTests {
    /// Each of the two steps may also have a setting that the copy refuses.
    @Test(arguments: [nil, "old"] as [String?], [nil, "new"] as [String?])
    func `a copy never has a mix of old and new settings`(old: String?, new: String?) async throws {
        let (there, source) = try await ClusterClientTests.setUp()
        let (here, target) = try await ClusterClientTests.setUp()
        let all = TopicChoice([])
        var topics = MirroredTopics(from: source, to: target, all, replicationFactor: nil)
        let steps = [
            ["cleanup.policy": "compact", "retention.ms": "1000", "retention.bytes": "1000"],
            ["cleanup.policy": "delete", "retention.bytes": "-1"],
        ]
        for (settings, unknown) in zip(steps, [old, new]) {
            await there.with { state in
                state.settings = [settings]
                state.settings[0]["unknown"] = unknown
            }
            _ = try await topics.look()
            #expect(await here.with { $0.settings.last } == settings)
            #expect(topics.lacking == (unknown == nil ? [] : ["unknown of 'orders'"]))
        }
        #expect(await here.with { Set($0.settings) } == Set(steps))
        for client in [source, target] { await client.close() }
        for broker in [there, here] { await broker.stop() }
    }
}
