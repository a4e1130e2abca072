import InterBroker
import InterBrokerProtocol
import LogCapture
import Metadata
import Model
import Telemetry
import Testing

@testable import Controller

/// Plans for an even cluster, and brokers that are decommissioned.
@Suite struct BalanceTests {
    /// A cluster of four brokers; three of them have the copies of a topic with six partitions.
    private func started() async throws -> World {
        let world = await World(brokers: 4)
        _ = try await world.log.propose(.setFeatureLevel(FeatureLevel.newest))
        for id in Int32(1)...3 { try await world.register(id, level: FeatureLevel.newest) }
        #expect(try await world.createTopic("orders", partitions: 6).errorCode == 0)
        try await world.register(4, level: FeatureLevel.newest)
        for id in Int32(1)...4 {
            world.brokers.change(id) { $0.featureLevel = FeatureLevel.newest }
        }
        return world
    }

    private func ask(
        _ world: World,
        _ action: ControllerBalanceClusterRequest.Action,
        _ broker: BrokerID? = nil,
        movesMax: Int = 1_000
    ) async throws -> ControllerBalanceClusterResponse {
        try await world.controller.balanceCluster(
            ControllerBalanceClusterRequest(action, broker: broker, movesMax: movesMax)
        )
    }

    private func holds(_ world: World, _ id: BrokerID) -> Int {
        world.metadata.replicaCount(on: id)
    }

    @Test func `a decommission succeeds if an earlier one ends meanwhile`() async throws {
        let world = try await started()
        let controller = world.controller
        world.log.hold { if case .decommissionBroker = $0 { true } else { false } }
        let order = ControllerBalanceClusterRequest(.decommission, broker: 4, movesMax: 10)
        let second = Task { try await controller.balanceCluster(order) }
        while !world.log.isHolding { await Task.yield() }
        _ = try await world.log.propose(.decommissionBroker(4))
        try await world.settle("it is removed") { world.metadata.broker(4) == nil }
        world.log.release()
        #expect(try await second.value.errorCode == 0)
    }

    @Test func `a new broker gets its share, a few partitions at a time`() async throws {
        let world = try await started()
        let whole = try await ask(world, .planReplicas)
        #expect(
            whole.moves.count { $0.replicas.count { $0 == 4 } == 0 && $0.target.contains(4) } == 4
        )
        for _ in 0..<10 {
            let plan = try await ask(world, .planReplicas, movesMax: 2)
            guard !plan.moves.isEmpty else { break }
            let moves = plan.moves.map {
                PartitionMove(
                    topicName: $0.topicName,
                    partitionID: $0.partitionID,
                    replicas: $0.target
                )
            }
            let controller = world.controller
            let answer = try await world.whileTicking {
                try await controller.reassignPartitions(
                    ReassignPartitionsRequest(partitions: moves)
                )
            }
            #expect(answer.partitions.allSatisfy { $0.errorCode == 0 })
            #expect(world.metadata.reassignmentCount <= 2)
            try await world.settle("the moves are over") {
                await world.moveGroups()
                return world.metadata.reassignmentCount == 0 && world.metadata.tombstones.isEmpty
            }
        }
        let ids = (1...4).map { BrokerID($0) }
        #expect(ids.allSatisfy { (4...5).contains(holds(world, $0)) })
        #expect(world.metadata.loads().allSatisfy { (1...2).contains($0.leaders) })
    }

    @Test func `a decommissioned broker is emptied, also under the next leader, and removed`()
        async throws
    {
        var world = try await started()
        let answer = try await ask(world, .decommission, 1)
        #expect(answer.errorCode == 0 && answer.isKnown && answer.blockedCount == 0)
        #expect(answer.leavingBrokers == [1] && answer.replicaCount == 6)
        try await world.settle("something moves") { world.metadata.reassignmentCount > 0 }
        world = await world.successor()
        try await world.settle("broker 1 is empty") {
            await world.moveGroups()
            return holds(world, 1) == 0 && world.metadata.reassignmentCount == 0
        }
        #expect((2...4).allSatisfy { holds(world, BrokerID($0)) == 6 })
        try await world.settle("it is removed") { world.metadata.broker(1) == nil }
        let topic = try await world.createTopic("new", partitions: 3)
        #expect(topic.errorCode == 0 && holds(world, 1) == 0)
        #expect(try await world.reassign("new", to: [1, 2, 3]).errorCode == 39)
        await #expect(throws: Refusal.decommissioned(1)) {
            try await world.register(1, level: FeatureLevel.newest)
        }
        let again = try await ask(world, .decommission, 1)
        #expect(again.errorCode == 0 && !again.isKnown && again.leavingBrokers.isEmpty)
        #expect(world.metadata.isLeaving(1), "it gets no replicas if it comes back")
        let cancelled = try await ask(world, .recommission, 1)
        #expect(cancelled.errorCode == 0 && !cancelled.isKnown && !world.metadata.isLeaving(1))
        #expect(try await ask(world, .recommission, 1).errorCode == 102)
        try await world.register(1, level: FeatureLevel.newest)
        #expect(world.metadata.broker(1)?.isOnline == true)
    }

    @Test func `a broker of an older release, and the last one, are removed when they are away`()
        async throws
    {
        let world = await World(brokers: 2)
        _ = try await world.log.propose(.setFeatureLevel(FeatureLevel.decommissions))
        try await world.register(1, level: FeatureLevel.decommissions)
        try await world.register(2, level: FeatureLevel.newest)
        world.brokers.change(2) { $0.featureLevel = FeatureLevel.newest }
        for id in Int32(1)...2 { _ = try await ask(world, .decommission, BrokerID(id)) }
        for _ in 0..<20 { await world.beat() }
        #expect(world.metadata.brokers.map(\.id) == [1, 2])
        for id in Int32(1)...2 {
            world.brokers.change(id) { $0.isUp = false }
            try await world.settle("it is removed") { world.metadata.broker(BrokerID(id)) == nil }
        }
    }

    @Test func `what cannot leave is named, and a cancelled decommissioning moves nothing`()
        async throws
    {
        let world = try await started()
        let plan = try await ask(world, .planDecommission, 1)
        #expect(plan.moveCount == 6 && plan.leavingBrokers.isEmpty, "only a plan")
        try await world.lose(4)
        let answer = try await ask(world, .decommission, 2)
        #expect(answer.blockedCount == 6 && answer.moveCount == 0)
        #expect(answer.blocked.first?.reason.contains("every other broker is offline") == true)
        let other = try await ask(world, .planDecommission, 4)
        #expect(other.blockedCount == 0 && other.blocked.isEmpty, "none of them is on broker 4")
        #expect(try await ask(world, .recommission, 2).leavingBrokers.isEmpty)
        #expect(world.metadata.reassignmentCount == 0 && holds(world, 2) == 6)
        #expect(try await ask(world, .decommission, 9).errorCode == 102)
        #expect(try await ask(world, .decommission).errorCode == 102)
    }

    @Test func `a decommission that cannot go on is a trouble until it is cancelled`() async throws
    {
        let world = try await started()
        let gauge = await world.controller.metrics.stalledDecommission
        try await world.lose(4)
        #expect(try await ask(world, .decommission, 2).blockedCount == 6)
        try await world.settle { gauge.value == 1 }
        _ = try await ask(world, .recommission, 2)
        try await world.settle { gauge.value == 0 }
    }

    @Test func `copies that have left a dead broker are not counted`() async throws {
        let world = try await started()
        try await world.lose(1)
        #expect(try await ask(world, .planDecommission, 1).replicaCount == 6)
        #expect(try await world.reassign("orders", to: [2, 3, 4]).errorCode == 0)
        try await world.settle("the move is over") {
            await world.moveGroups()
            return world.metadata.reassignmentCount == 0
        }
        #expect(try await ask(world, .planDecommission, 1).replicaCount == 5)
    }

    /// Broker 4 has the only copies of as many partitions as may move at the same time.
    private func startedWithOnlyCopies() async throws -> World {
        let world = try await started()
        let creation = TopicCreation(
            name: try name("alone"),
            topicID: TopicID(UniqueID(high: 7, low: 7)),
            assignments: Array(repeating: [4], count: ClusterController.copyMovesMax)
        )
        _ = try await world.log.propose(.createTopic(creation))
        try await world.settle { world.metadata.startedReplicas(on: 4).count == 10 }
        return world
    }

    @Test func `moves that cannot end do not hold up a decommissioning`() async throws {
        let world = try await startedWithOnlyCopies()
        // The only copies are gone with the disk, so that nobody can fill their successors.
        try await world.lose(4)
        world.brokers.change(4) { ($0.isUp, $0.directory, $0.groups) = (true, directory(44), [:]) }
        try await world.register(4, session: 2, level: FeatureLevel.newest)
        try await world.settle { world.metadata.reassignmentCount == 10 }
        _ = try await ask(world, .decommission, 1)
        try await world.settle("broker 1 is empty") {
            await world.moveGroups()
            return holds(world, 1) == 0
        }
    }

    @Test func `moves that wait at lost records do not hold up a decommissioning`() async throws {
        let world = try await startedWithOnlyCopies()
        let groups: [RaftGroupID] = world.metadata.startedReplicas(on: 4).map(\.group)
        for group in groups {
            let move = PartitionReassignment(group: group, brokers: [2])
            _ = try await world.log.propose(.reassignPartition(move))
        }
        _ = try await ask(world, .decommission, 1)
        await world.controller.emptyLeavingBrokers()
        await world.finishTasks()
        #expect(world.metadata.reassignmentCount == 10, "they seem to be copying")
        world.brokers.change(4) { $0.waitingMoves = groups }
        try await world.settle("the others begin") { world.metadata.reassignmentCount == 16 }
    }

    @Test(arguments: [[4, 2, 3], [4]] as [[BrokerID]])
    func `a broker that died while a copy moved there can be decommissioned`(
        target: [BrokerID]
    ) async throws {
        let world = try await started()
        try await world.lose(4)
        #expect(try await world.reassign("orders", to: target).errorCode == 0)
        #expect(try await ask(world, .planDecommission, 4).moveCount == 1)
        _ = try await ask(world, .decommission, 4)
        try await world.settle("it is removed") {
            await world.moveGroups()
            return world.metadata.broker(4) == nil && world.metadata.reassignmentCount == 0
        }
        #expect(try world.partition("orders").replicas.count == target.count)
    }

    @Test func `older daemons prevent it by name`() async throws {
        let world = await World()
        try await world.registerAll()
        let answer = try await ask(world, .decommission, 1)
        #expect(answer.errorCode != 0 && answer.message.contains("feature level"))
    }
}
