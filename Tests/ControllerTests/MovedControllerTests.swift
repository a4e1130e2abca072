import InterBroker
import InterBrokerProtocol
import Metadata
import Model
import Testing

@testable import Controller

/// Controller 1 leads and advertises c1:9190; its list names each controller at cN:9190.
@Suite struct MovedControllerTests {
    private let old = "old:9190"

    /// A leader whose metadata have one controller at the old address.
    private func founded(moving id: Int32) async throws -> World {
        let world = await World()
        let store = world.log.store
        let listed = store.controllers
        store.setConfigured(
            listed.map { $0.id == id ? InterBrokerTarget(id: id, address: old) : $0 }
        )
        world.log.form([1, 2, 3])
        try await world.settle { store.metadata.controllers.count == 3 }
        store.setConfigured(listed)
        return world
    }

    private func answer(as id: Int32, incarnation: UInt32 = 1, at address: String, _ world: World) {
        world.brokers.answer(
            at: address,
            ControllerDiscoverResponse(
                controllerID: ControllerID(id),
                clusterID: world.log.store.clusterID,
                directoryID: directory(id),
                nodeID: NodeID(owner: id, incarnation: incarnation)
            )
        )
    }

    private func troubles(after looks: Int, _ world: World) async throws -> [TroubleReport] {
        for _ in 0..<looks { try await world.settle(step: .seconds(5)) { true } }
        return try await world.controller.describeControllers().troubles ?? []
    }

    @Test(arguments: [Int32(1), 2])
    func `a controller that has moved is named until its address is added`(id: Int32) async throws {
        let world = try await founded(moving: id)
        let new = "c\(id):9190"
        answer(as: id, at: new, world)
        #expect(try await troubles(after: 1, world).isEmpty, "it may just have started")
        let found = try await troubles(after: 1, world)
        let what = "controller \(id) answers at \(new), but not at \(old)"
        #expect(found.map(\.what) == ["\(what), where the metadata have it"])
        let advice = try #require(found.first).advice
        #expect(advice.contains("martlet cluster add-controller \(id)@\(new) "))
        let request = AddControllerRequest(id: ControllerID(id), address: new)
        let added = try await world.controller.addController(request)
        #expect(added.errorCode == 0)
        #expect(try await troubles(after: 0, world).isEmpty)
    }

    @Test(arguments: [Int32(1), 2])
    func `one that is down, is another, or has two names has not moved`(id: Int32) async throws {
        let world = try await founded(moving: id)
        #expect(try await troubles(after: 3, world).isEmpty, "it is down")
        answer(as: id, incarnation: 2, at: "c\(id):9190", world)
        #expect(try await troubles(after: 3, world).isEmpty, "another replica answers")
        for address in [old, "c\(id):9190"] { answer(as: id, at: address, world) }
        #expect(try await troubles(after: 3, world).isEmpty, "it has two names")
    }

    @Test func `a leader behind NAT need not reach itself where its list has it`() async throws {
        let world = try await founded(moving: 1)
        world.log.store.setConfigured([InterBrokerTarget(id: 1, address: old)])
        answer(as: 1, at: "c1:9190", world)
        #expect(try await troubles(after: 3, world).isEmpty)
    }
}
