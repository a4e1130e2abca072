import InterBroker
import InterBrokerProtocol
import Metadata
import Model
import Testing

@testable import Controller

/// A leader that reaches the other controllers, and that no broker reaches.
@Suite struct CutOffLeaderTests {
    private func pass(_ time: Duration, in world: World, isHeard: Bool) async throws {
        let end = world.clock.now + time
        try await world.settle(step: .seconds(1), isHeard: isHeard) { world.clock.now >= end }
    }

    @Test func `it hands over only if brokers reach another controller instead`() async throws {
        let world = await World()
        world.log.form([1, 2, 3])
        try await world.settle { world.log.store.metadata.controllers.count == 3 }
        try await world.registerAll()
        try await pass(.seconds(30), in: world, isHeard: false)
        #expect(world.log.transfers.isEmpty, "all brokers are down")
        let asked = ControllerCondition(diskState: 0, unixMilliseconds: 0, hearsBrokers: true)
        world.brokers.answer(at: "c3:9190", ControllerDiscoverResponse(condition: asked))
        try await pass(.seconds(30), in: world, isHeard: true)
        #expect(world.log.transfers.isEmpty, "brokers reach the leader, too")
        for _ in 0..<6 {
            world.log.store.lastBrokerSearch = world.clock.now
            try await pass(.seconds(5), in: world, isHeard: false)
        }
        #expect(world.log.transfers.isEmpty, "brokers find the leader, but do not register")
        try await pass(.seconds(25), in: world, isHeard: false)
        #expect(world.log.transfers.first == NodeID(owner: 3, incarnation: 1))
    }

    @Test func `a controller says for a while that a broker has asked it`() async throws {
        let world = await World()
        var handler = ControllerDiscoverHandler(
            id: 1,
            directoryID: directory(1),
            store: world.log.store
        )
        handler.clock = world.clock
        let request = ControllerDiscoverRequest(wantsCertificates: true, wantsCondition: true)
        var context = RequestContext.test
        context.header.clusterID = world.log.store.clusterID
        context.header.senderRole = .broker
        _ = try await handler.handle(request, context)
        context.header.senderRole = .controller
        let soon = try await handler.handle(request, context)
        #expect(soon.condition?.hearsBrokers == true)
        world.clock.advance(MachineWatch.searchTime)
        let later = try await handler.handle(request, context)
        #expect(later.condition?.hearsBrokers == nil)
    }
}
