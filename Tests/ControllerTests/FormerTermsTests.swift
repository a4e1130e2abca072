import InterBrokerProtocol
import Metadata
import Model
import Testing

@testable import Controller

@Suite struct FormerTermsTests {
    @Test func `a topic that is created again begins after the terms of the former one`()
        async throws
    {
        // The brokers of a world report its epoch as the term of their leaders.
        let world = await World(epoch: 7)
        try await world.registerAll()
        _ = try await world.createTopic("orders", partitions: 1)
        let controller = world.controller
        _ = try await world.whileTicking {
            try await controller.deleteTopics(
                ControllerDeleteTopicsRequest(topics: [TopicReference(name: "orders")])
            )
        }
        _ = try await world.createTopic("orders", partitions: 2)
        _ = try await world.createTopic("others", partitions: 1)
        let wanted: [Term?] = [nil, 7, 7, nil]
        for id in Int32(1)...3 {
            try await world.settle { world.brokers[id].started.count >= wanted.count }
            let orders = world.brokers[id].started.sorted { $0.raftGroupID < $1.raftGroupID }
            #expect(orders.map(\.formerTerm) == wanted)
        }
    }
}
