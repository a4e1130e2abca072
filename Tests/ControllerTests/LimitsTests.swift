import InterBroker
import InterBrokerProtocol
import Metadata
import Model
import Testing

@testable import Controller

/// What operators configure for all brokers and for clients.
@Suite struct LimitsTests {
    private func alter(
        _ world: World,
        _ changes: ConfigChange...,
        validateOnly: Bool = false
    ) async throws -> [NamedResult] {
        let controller = world.controller
        let request = ControllerAlterConfigsRequest(resources: changes, validateOnly: validateOnly)
        return try await world.whileTicking { try await controller.alterConfigs(request) }.resources
    }

    private func alter(
        _ world: World,
        _ quotas: QuotaAlteration...,
        validateOnly: Bool = false
    ) async throws -> [NamedResult] {
        let controller = world.controller
        let request = ControllerAlterClientQuotasRequest(quotas: quotas, validateOnly: validateOnly)
        return try await world.whileTicking {
            try await controller.alterClientQuotas(request)
        }.quotas
    }

    @Test func `all brokers are configured at once, and one alone is not`() async throws {
        let world = await World()
        try await world.registerAll()
        let change = ConfigChange(resourceType: 4, name: "", set: ["log.retention.ms": "60000"])
        let early = try await alter(world, change)
        #expect(early.map(\.errorCode) == [35], "older daemons could not read it")
        #expect(early[0].message.contains("0.7.0"))
        _ = try await world.log.propose(.setFeatureLevel(FeatureLevel.newest))
        #expect(try await alter(world, change, validateOnly: true).map(\.errorCode) == [0])
        #expect(world.log.store.metadata.brokerConfigs == .defaults)
        let zeros = String(repeating: "0", count: 256)
        let long = ConfigChange(resourceType: 4, name: "", set: ["log.retention.ms": zeros])
        #expect(try await alter(world, long).map(\.errorCode) == [40])
        let results = try await alter(
            world,
            change,
            ConfigChange(resourceType: 4, name: "1", set: ["log.retention.ms": "1"]),
            ConfigChange(resourceType: 4, name: "", set: ["listeners": "x"]),
            ConfigChange(resourceType: 4, name: "", removed: ["log.dirs"]),
            ConfigChange(resourceType: 4, name: "", set: ["log.retention.ms": "soon"]),
            ConfigChange(resourceType: 8, name: "", set: ["log.retention.ms": "1"])
        )
        #expect(results.map(\.errorCode) == [0, 42, 42, 42, 40, 42])
        #expect(results[2].message.contains("listeners"))
        #expect(world.log.store.metadata.brokerConfigs["log.retention.ms"] == "60000")
    }

    @Test func `the compaction lags of a topic and of the cluster must fit`() async throws {
        let world = await World()
        try await world.registerAll()
        _ = try await world.createTopic("orders", partitions: 1)
        _ = try await world.log.propose(.setFeatureLevel(FeatureLevel.newest))
        let (least, most) = ("min.compaction.lag.ms", "max.compaction.lag.ms")
        let results = try await alter(
            world,
            ConfigChange(resourceType: 4, name: "", set: ["log.cleaner.\(least)": "100"]),
            ConfigChange(resourceType: 2, name: "orders", set: [most: "99"]),
            ConfigChange(resourceType: 2, name: "orders", set: [most: "100"]),
            ConfigChange(resourceType: 4, name: "", set: ["log.cleaner.\(least)": "101"]),
            ConfigChange(resourceType: 2, name: "orders", set: [least: "0", most: "99"]),
            ConfigChange(resourceType: 2, name: "orders", removed: [least])
        )
        #expect(results.map(\.errorCode) == [0, 40, 0, 40, 0, 40])
        let topic = NewTopic(name: "b", partitions: 1, replicationFactor: 1, configs: [most: "99"])
        let metadata = world.log.store.metadata
        #expect(throws: RequestFailure.self) { try TopicValidation.validate(topic, in: metadata) }
    }

    @Test func `the throttles of a broker can be deleted, but not set`() async throws {
        let world = await World()
        try await world.registerAll()
        let keys = [
            "leader.replication.throttled.rate", "follower.replication.throttled.rate",
            "replica.alter.log.dirs.io.max.bytes.per.second",
        ]
        let results = try await alter(
            world,
            ConfigChange(resourceType: 4, name: "1", removed: keys),
            ConfigChange(resourceType: 4, name: "1", set: [keys[0]: "1"]),
            ConfigChange(resourceType: 4, name: "1", removed: keys + ["log.retention.ms"])
        )
        #expect(results.map(\.errorCode) == [0, 42, 42])
    }

    @Test func `a group is configured before it exists, and what is wrong is refused`() async throws
    {
        let world = await World()
        try await world.registerAll()
        let limit = "share.delivery.count.limit"
        let change = ConfigChange(resourceType: 32, name: "g", set: [limit: "2"])
        #expect(try await alter(world, change).map(\.errorCode) == [35])
        _ = try await world.log.propose(.setFeatureLevel(FeatureLevel.newest))
        #expect(try await alter(world, change, validateOnly: true).map(\.errorCode) == [0])
        #expect(world.log.store.metadata.groupConfigs.isEmpty)
        let results = try await alter(
            world,
            change,
            ConfigChange(resourceType: 32, name: "", set: [limit: "2"]),
            ConfigChange(resourceType: 32, name: String(repeating: "g", count: 256)),
            ConfigChange(resourceType: 32, name: "g", set: [limit: "0"]),
            ConfigChange(resourceType: 32, name: "g", removed: ["retention.ms"])
        )
        #expect(results.map(\.errorCode) == [0, 42, 42, 40, 40])
        #expect(world.log.store.metadata.groupSettings(of: "g").shareDeliveryCountLimit == 2)
    }

    @Test func `quotas are set and taken away, and what is not limited is refused`() async throws {
        let world = await World()
        try await world.registerAll()
        let client = QuotaName(name: "a")
        let quota = QuotaAlteration(clientID: client, set: ["producer_byte_rate": 1_000])
        #expect(try await alter(world, quota).map(\.errorCode) == [35])
        _ = try await world.log.propose(.setFeatureLevel(FeatureLevel.newest))
        #expect(try await alter(world, quota, validateOnly: true).map(\.errorCode) == [0])
        #expect(world.log.store.metadata.clientQuotas.isEmpty)
        let results = try await alter(
            world,
            quota,
            QuotaAlteration(set: ["producer_byte_rate": 1]),
            QuotaAlteration(user: QuotaName(name: ""), set: ["producer_byte_rate": 1]),
            QuotaAlteration(clientID: client, set: ["leader_rate": 1]),
            QuotaAlteration(clientID: client, set: ["producer_byte_rate": 0]),
            QuotaAlteration(clientID: client, removed: ["connection_creation_rate"])
        )
        #expect(results.map(\.errorCode) == [0, 42, 42, 42, 42, 42])
        #expect(results[3].message.contains("leader_rate"))
        let address = QuotaName(name: "10.0.0.1")
        let byAddress = try await alter(
            world,
            QuotaAlteration(address: address, set: ["connection_creation_rate": 5]),
            QuotaAlteration(address: address, set: ["producer_byte_rate": 5]),
            QuotaAlteration(clientID: client, address: address, set: ["producer_byte_rate": 5])
        )
        #expect(byAddress.map(\.errorCode) == [0, 42, 42])
        let removed = QuotaAlteration(address: address, removed: ["connection_creation_rate"])
        #expect(try await alter(world, removed).map(\.errorCode) == [0])
        let entity = QuotaEntity(clientID: QuotaSubject(name: "a"))
        #expect(world.log.store.metadata.clientQuota(of: entity)?.limit(.produce) == 1_000)
        let removal = QuotaAlteration(clientID: client, removed: ["producer_byte_rate"])
        #expect(try await alter(world, removal).map(\.errorCode) == [0])
        #expect(world.log.store.metadata.clientQuotas.isEmpty)
    }

    @Test func `partitions are not added while replicas move, nor to the cluster's own topics`()
        async throws
    {
        let world = await World()
        try await world.registerAll()
        _ = try await world.createTopic("orders", partitions: 1, replicas: 1)
        _ = try await world.createTopic(TopicName.consumerOffsets.text, partitions: 1)
        let info = try #require(world.log.store.metadata.topic(try name("orders"))?.partitions[0])
        let other = try #require([BrokerID(1), 2, 3].first { !info.brokers.contains($0) })
        _ = try await world.log.propose(
            .reassignPartition(PartitionReassignment(group: info.group, brokers: [other]))
        )
        let controller = world.controller
        let answer = try await world.whileTicking {
            try await controller.createPartitions(
                ControllerCreatePartitionsRequest(topics: [
                    PartitionIncrease(name: "orders", count: 2),
                    PartitionIncrease(name: TopicName.consumerOffsets.text, count: 2),
                ])
            )
        }
        #expect(answer.topics.map(\.errorCode) == [60, 17])
    }
}
