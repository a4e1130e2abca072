import InterBroker
import InterBrokerProtocol
import Metadata
import Model
import Raft
import Testing

@testable import Controller

@Suite struct FormerAddressTests {
    @Test func `a voter does not call a controller where it has been before`() async throws {
        let world = await World()
        let store = world.log.store
        world.log.form([1, 2, 3])
        try await world.settle { store.metadata.controllers.count == 3 }
        let ids: [Int32] = [2, 4]
        store.setConfigured(
            [InterBrokerTarget(id: 2, address: "listed:1")],
            initial: ids.map { InterBrokerTarget(id: $0, address: "first\($0):1") }
        )
        // A replica that is being filled may have older metadata than what it was told.
        store.setNode(NodeID(owner: 5, incarnation: 1))
        #expect(store.addresses(of: 2) == ["c2:9190", "listed:1", "first2:1"])
        store.setNode(NodeID(owner: 1, incarnation: 1))
        #expect(store.addresses(of: 2) == ["c2:9190", "listed:1"])
        #expect(store.addresses(of: 4) == ["first4:1"])
    }
}
