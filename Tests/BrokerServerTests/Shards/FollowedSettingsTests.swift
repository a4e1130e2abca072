import Metadata
import Model
import Testing

@testable import BrokerServer

/// Which partitions read their settings again when the metadata change.
@Suite struct FollowedSettingsTests {
    private let broker: ManualBroker
    private let orders: Partition
    private let others: Partition

    init() throws {
        let broker = try ManualBroker()
        broker.createTopic("orders")
        broker.createTopic("others")
        self.broker = broker
        orders = try #require(broker.broker.shard.table.partition("orders", 0))
        others = try #require(broker.broker.shard.table.partition("others", 0))
        // No setting gives this value, so it stays until the settings are read again.
        orders.copiesMin = 77
        others.copiesMin = 77
    }

    private var twoCopies: TopicConfigs { TopicConfigs([ConfigEntry("min.insync.replicas", "2")]) }

    @Test func `none does if no setting has changed`() {
        defer { broker.close() }
        broker.controller.commit(.allocateProducerIDs(1_000))
        #expect(orders.copiesMin == 77 && others.copiesMin == 77)
    }

    @Test func `only those of the topic do if it has other settings`() throws {
        defer { broker.close() }
        let id = try #require(broker.broker.metadata.topic(named: "orders")).topicID
        let change = TopicConfigChange(topicID: id, configs: twoCopies)
        broker.controller.commit(.setTopicConfigs(change))
        #expect(orders.copiesMin == 2 && others.copiesMin == 77)
    }

    @Test func `all do if the settings of the brokers have changed`() {
        defer { broker.close() }
        broker.controller.commit(.changeBrokerConfigs(ConfigDelta(set: twoCopies)))
        #expect(orders.copiesMin == 2 && others.copiesMin == 2)
    }
}
