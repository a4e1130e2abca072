import InterBroker
import InterBrokerProtocol
import LogCapture
import Logging
import Metadata
import Model
import Raft
import Testing

@testable import Controller

/// Controllers that were given up in a recovery may come back with their data.
@Suite struct FormerControllersTests {
    private func node(_ id: Int32, _ incarnation: UInt32 = 1) -> NodeID {
        NodeID(owner: id, incarnation: incarnation)
    }

    @Test func `a leader ends when a recovered controller goes on without it`() async throws {
        let world = await World()
        world.log.form([1, 2, 3])
        try await world.settle { world.log.store.metadata.controllers == [1, 2, 3] }
        let store = MetadataStore()
        store.replace(by: world.log.store.metadata)
        store.setClusterID(try #require(world.log.store.clusterID))
        store.setNode(node(3))
        store.setMembers(world.log.members)
        store.setLeadership(ControllerLeadership(leader: 3, epoch: 2, isConfirmed: true))
        func answer(epoch: ControllerEpoch, member: NodeID) {
            let response = ControllerDiscoverResponse(
                controllerID: 2,
                clusterID: store.clusterID,
                epoch: epoch,
                replicas: [ControllerPlace(node: member, address: "c\(member.owner):9190")],
                incarnations: ["2": 2, "3": 1]
            )
            world.brokers.answer(at: "c2:9190", response)
        }
        let watch = RemovalWatch(
            id: 3,
            store: store,
            communicator: world.brokers,
            clock: world.clock,
            logger: world.capture.logger
        )
        answer(epoch: 1, member: node(2, 2))
        #expect(await !watch.wasGivenUp(node(3)), "the other one is the former controller")
        answer(epoch: 3, member: node(3))
        #expect(await !watch.wasGivenUp(node(3)), "an ordinary election")
        answer(epoch: 1_002, member: node(2, 2))
        try #require(await watch.wasGivenUp(node(3)))
        try await watch.run()
        #expect(world.capture.texts.contains { $0.hasPrefix("This controller, 3,") })
    }
}
