import InterBroker
import InterBrokerProtocol
import Metadata
import Model
import NIOCore
import Testing

@testable import BrokerServer

/// How a broker without controllers learns that its settings are old.
@Suite struct SettingsPollTests {
    /// Brokers that answer at once; those without a version never answer.
    private final class Brokers: BrokerAccess {
        var versions: [Int32: MetadataVersion] = [:]
        var asked: [Int32] = []

        func ask<Request: InterBrokerRequest>(
            _ request: Request,
            of broker: InterBrokerTarget,
            completion: @escaping (Request.Response?) -> Void
        ) {
            asked.append(broker.id)
            guard let version = versions[broker.id] else { return }
            completion(GetSettingsVersionResponse(version: version) as? Request.Response)
        }
    }

    @Test func `settings are in doubt from a newer broker's answer to the controllers'`() throws {
        let others = Brokers()
        let manual = try ManualBroker(brokers: others)
        defer { manual.close() }
        let broker = manual.broker
        for id: Int32 in [2, 3, 4] { broker.played.register(id) }
        broker.shard.shared.limits.mayHaveOldSettings = true
        broker.metadataWasCurrent(at: .now())
        others.versions = [3: broker.metadata.version, 4: 0]
        broker.pollSettings()
        #expect(others.asked.isEmpty, "the controllers tell of changes")

        broker.played.standing = .unreachable
        for _ in 0..<5 { broker.pollSettings() }
        #expect(others.asked == [2, 3, 4, 3, 4], "a silent broker has one question")
        #expect(!broker.shard.doubtsSettings)

        others.versions[4] = broker.metadata.version + 1
        for _ in 0..<2 { broker.pollSettings() }
        #expect(broker.shard.doubtsSettings && broker.shard.retentionTime == nil)
        broker.metadataWasCurrent(at: .now())
        #expect(!broker.shard.doubtsSettings)
    }

    @Test func `only a change of settings raises their version`() throws {
        let manual = try ManualBroker()
        defer { manual.close() }
        let (broker, metadata) = (manual.broker, manual.broker.metadata)
        let before = metadata.settingsVersion
        broker.played.register(2)
        broker.played.place("t", on: [2])
        #expect(metadata.settingsVersion == before)
        let topic = try #require(metadata.topic(named: "t"))
        var change = TopicConfigChange(topicID: topic.topicID, configs: topic.configs)
        change.configs["retention.ms"] = "1000"
        broker.played.commit(.setTopicConfigs(change))
        #expect(metadata.settingsVersion == metadata.version && metadata.version > before)
    }
}
