import InterBrokerProtocol
import Metadata
import Model
import Testing

@testable import Controller

/// A partition whose only copy is lost begins again, and never one whose copy may still be used.
@Suite struct LostPartitionTests {
    /// A cluster of three brokers with a partition of one copy, and the broker of that copy.
    private func started(at level: Int = FeatureLevel.newest) async throws -> (World, home: Int32) {
        let world = await World()
        _ = try await world.log.propose(.setFeatureLevel(level))
        for id: Int32 in 1...3 { try await world.register(id, level: FeatureLevel.newest) }
        _ = try await world.createTopic("orders", partitions: 1, replicas: 1)
        try await world.settle { try info(world).replicas[0].isStarted }
        return (world, try info(world).replicas[0].node.owner)
    }

    private func info(_ world: World) throws -> PartitionInfo {
        try #require(world.metadata.partition(1001)?.info)
    }

    /// Why it is refused; empty if it is done.
    private func empty(_ world: World, at offset: Offset = 500) async throws -> String {
        let request = RecoverPartitionRequest(
            topicName: "orders",
            partitionID: 0,
            recovers: false,
            emptyAt: offset
        )
        return try await world.controller.recoverPartition(request).message
    }

    @Test func `a copy that is only stopped is not given up`() async throws {
        let (world, home) = try await started()
        world.brokers.change(home) { $0.kept = [1001] }
        #expect(try await empty(world).contains("only stopped"))
        let request = RecoverPartitionRequest(topicName: "orders", partitionID: 0, recovers: true)
        let answer = try await world.controller.recoverPartition(request)
        #expect(answer.message.contains("only stopped"))
        #expect(try info(world).origin == nil)
    }

    @Test func `a copy that answers, is silent or is away is not given up`() async throws {
        let (world, home) = try await started()
        world.brokers.change(home) { broker in
            broker.held[1001] = RecoverReplicaResponse(
                term: 1,
                lastTerm: 1,
                lastIndex: 9,
                endOffset: 8,
                highWatermark: 8,
                hasLeader: false,
                isVoter: true
            )
        }
        #expect(try await empty(world).contains("has a copy"))
        world.brokers.change(home) { $0.isUp = false }
        #expect(try await empty(world).contains("does not say"))
        try await world.lose(home)
        #expect(try await empty(world).contains("is away"))
        #expect(try info(world).origin == nil)

        _ = try await world.log.propose(.decommissionBroker(BrokerID(home)))
        #expect(try await empty(world, at: Offset(.max)).contains("no partition can begin"))
        #expect(try await empty(world) == "")
        try await world.settle { try info(world).replicas[0].isStarted }
        #expect(try info(world).replicas.count == 1)
        #expect(try info(world).brokers != [BrokerID(home)])
    }

    @Test(arguments: [0, 1])
    func `a partition begins again on a broker that has room`(full: Int) async throws {
        let (world, home) = try await started()
        let others = (Int32(1)...3).filter { $0 != home }.map { BrokerID($0) }
        try await world.lose(home)
        _ = try await world.log.propose(.decommissionBroker(BrokerID(home)))
        await world.controller.noteDisks(of: others[full], in: session(1), areFull: true)
        #expect(try await empty(world) == "")
        #expect(try info(world).brokers == [others[1 - full]])
    }

    @Test func `a broker that is given up does not hold the feature level back`() async throws {
        let (world, home) = try await started(at: FeatureLevel.emptiedPartitions - 1)
        for id: Int32 in 1...3 {
            world.brokers.change(id) { $0.featureLevel = FeatureLevel.newest }
        }
        try await world.lose(home)
        let upgrade = ControllerUpdateFeaturesRequest(
            level: FeatureLevel.newest,
            validateOnly: true
        )
        #expect(try await world.controller.updateFeatures(upgrade).refusal != nil)
        _ = try await world.log.propose(.decommissionBroker(BrokerID(home)))
        #expect(try await world.controller.updateFeatures(upgrade).refusal == nil)
    }

    @Test func `a disk that may come back is waited for, and one that is replaced is not`()
        async throws
    {
        let (world, home) = try await started()
        let old = try info(world).replicas[0]
        func restart(_ session: UInt64, on disk: DirectoryID, missing: [DirectoryID]) async throws {
            try await world.lose(home)
            world.brokers.change(home) { broker in
                (broker.isUp, broker.directory, broker.missing) = (true, disk, missing)
                broker.groups = disk == old.directoryID ? [1001: old.node] : [:]
            }
            try await world.register(home, session: session, level: FeatureLevel.newest)
        }
        try await restart(2, on: directory(77), missing: [old.directoryID])
        #expect(try await empty(world).contains("waits for a data directory"))

        try await restart(3, on: directory(77), missing: [])
        try await world.settle { try info(world).adding.first?.isStarted == true }
        #expect(try await empty(world) == "")
        try await world.settle { try info(world).replicas[0].isStarted }
        let order = try #require(world.brokers[home].started.last)
        #expect(!order.join && order.members?.count == 1 && order.origin?.offset == 500)
        #expect(order.origin?.term ?? 0 > 100_000_000, "whatever terms the lost copy has had")

        try await restart(4, on: old.directoryID, missing: [])
        try await world.settle("the old copy is deleted") {
            world.brokers[home].groups[1001] != old.node
        }
    }
}
