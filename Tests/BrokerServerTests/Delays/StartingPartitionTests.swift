import Metadata
import Model
import Testing

@testable import BrokerServer

@Suite(.timeLimit(.minutes(2))) struct StartingPartitionTests {
    @Test func `a partition follows the settings that came while it started`() async throws {
        let broker = try await TestBroker.start()
        let name = try #require(TopicName("t"))
        try await broker.reference.run { broker in
            guard let controller = broker.controllers as? TestController else { return }
            let creation = TopicCreation(
                name: name,
                topicID: TopicID(UniqueID(high: 7, low: 7)),
                assignments: [[1]],
                configs: TopicConfigs([ConfigEntry("martlet.delay.enable", "true")])
            )
            // The order overtakes the metadata.
            var later = controller.cluster
            _ = later.apply(.createTopic(creation), at: controller.cluster.version + 1)
            if let topic = later.topic(name) { controller.start(topic) }
            controller.commit(.createTopic(creation))
        }
        await broker.waitForLeaders(of: "t")
        let knows = try await broker.reference.run {
            $0.shard.table.partition("t", 0)?.recordRules.delays?.knowsSettings
        }
        #expect(knows == true)
        try await broker.stop()
    }
}
