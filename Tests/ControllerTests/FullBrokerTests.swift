import InterBrokerProtocol
import Metadata
import Model
import Testing

@testable import Controller

/// Where replicas go while the disks of a broker are full.
@Suite struct FullBrokerTests {
    private func reportFull(_ id: Int32, to world: World) async throws {
        let beat = BrokerHeartbeatRequest(
            session: session(1),
            metadataVersion: world.brokers[id].version,
            digest: world.brokers.digest(id),
            featureLevel: world.brokers[id].featureLevel,
            hasFullDisks: true
        )
        _ = try await world.controller.heartbeat(beat, of: BrokerID(id))
    }

    @Test func `a new topic goes to a full broker only if it needs all brokers`() async throws {
        let world = await World()
        try await world.registerAll()
        try await reportFull(2, to: world)
        var placing = await world.controller.makePlacing()
        let (topic, metadata) = (try name("orders"), world.metadata)
        let two = try await placing.place(6, of: topic, replicas: 2, in: metadata)
        #expect(Set(two.joined()) == [1, 3])
        let three = try await placing.place(6, of: topic, replicas: 3, in: metadata)
        #expect(Set(three.map { $0[0] }) == [1, 2, 3], "it leads its share when it has room again")
    }

    @Test func `a decommission waits for room, also under a new leader`() async throws {
        let world = await World()
        try await world.registerAll(2)
        _ = try await world.createTopic("orders", partitions: 2, replicas: 1)
        for id in Int32(1)...2 {
            world.brokers.change(id) { $0.featureLevel = FeatureLevel.newest }
        }
        _ = try await world.log.propose(.setFeatureLevel(FeatureLevel.newest))
        try await reportFull(2, to: world)
        let order = ControllerBalanceClusterRequest(.decommission, broker: 1, movesMax: 10)
        let plan = try await world.controller.balanceCluster(order)
        #expect(plan.moveCount == 0 && plan.blocked.first?.reason.contains("full disk") == true)
        let next = await world.successor()
        for hasReported in [false, true] {
            if hasReported { try await reportFull(2, to: next) }
            await next.controller.emptyLeavingBrokers()
            await next.finishTasks()
            #expect(next.metadata.reassignmentCount == 0)
        }
        try await next.settle { next.metadata.replicaCount(on: 2) == 2 }
    }

    @Test(arguments: [false, true])
    func `a decommission waits for the first heartbeat of a broker`(isNewLeader: Bool) async throws
    {
        var world = await World()
        try await world.registerAll(2)
        _ = try await world.createTopic("orders", partitions: 2, replicas: 1)
        for id in Int32(1)...2 {
            world.brokers.change(id) { $0.featureLevel = FeatureLevel.newest }
        }
        _ = try await world.log.propose(.setFeatureLevel(FeatureLevel.newest))
        await world.beat()
        try await world.lose(2)
        _ = try await world.log.propose(.decommissionBroker(1))
        if isNewLeader { world = await world.successor() }
        world.brokers.change(2) { $0.isUp = true }
        try await world.register(2, session: 2, level: FeatureLevel.newest)
        await world.controller.emptyLeavingBrokers()
        await world.finishTasks()
        #expect(world.metadata.reassignmentCount == 0)
        try await world.settle { world.metadata.replicaCount(on: 2) == 2 }
    }

    @Test func `automatic copies wait until the third broker says that it has room`() async throws {
        let world = await World()
        try await world.registerAll(2)
        _ = try await world.createTopic("orders", partitions: 1, replicas: 1)
        let change = TopicConfigChange(
            topicID: world.metadata.topics[0].topicID,
            configs: TopicConfigs([ConfigEntry("martlet.replication.factor", "auto")])
        )
        _ = try await world.log.propose(.setTopicConfigs(change))
        await world.beat()
        try await world.register(3)
        await world.controller.addCopies()
        try await reportFull(3, to: world)
        await world.controller.addCopies()
        await world.finishTasks()
        #expect(world.metadata.reassignmentCount == 0)
        try await world.settle { world.metadata.reassignmentCount == 1 }
    }
}
