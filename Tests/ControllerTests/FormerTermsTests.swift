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

    @Test func `the highest term of a name is kept, but not that of a recovery`() throws {
        let orders = try name("orders")
        var terms = FormerTerms()
        terms.note(0, of: orders)
        #expect(terms[orders] == nil)
        for term: Term in [3, 9, 4, 200_000_000] { terms.note(term, of: orders) }
        #expect(terms[orders] == 9)
    }

    @Test func `only the last names are kept`() throws {
        let names = try (0..<2 * FormerTerms.namesMin + 1).map { try name("t\($0)") }
        var terms = FormerTerms()
        for one in names { terms.note(5, of: one) }
        #expect(terms[names[0]] == nil)
        #expect(names.suffix(FormerTerms.namesMin).allSatisfy { terms[$0] == 5 })
    }
}
