import InterBrokerProtocol
import Metadata
import Model
import Testing

@testable import Controller

/// The rules that say who may do what, as clients have the leader change them.
@Suite struct AccessRulesTests {
    private func alter(
        _ world: World,
        added: [AccessRule] = [],
        removed: [AccessRuleFilter] = []
    ) async throws -> AlterAccessRulesResponse {
        let controller = world.controller
        let request = AlterAccessRulesRequest(added: added, removed: removed)
        return try await world.whileTicking { try await controller.alterAccessRules(request) }
    }

    @Test func `rules are added, and deleted by what a filter finds`() async throws {
        let world = await World()
        try await world.registerAll()
        let read = AccessRule(.allow, "User:a", .read, .topic("t"))
        let write = AccessRule(.allow, "User:a", .write, .topic("t"))
        let early = try await alter(world, added: [read])
        #expect(early.added.map(\.errorCode) == [35], "older daemons could not read it")
        _ = try await world.log.propose(.setFeatureLevel(FeatureLevel.newest))
        let senseless = AccessRule(.allow, "a", .read, .topic("t"))
        let results = try await alter(world, added: [read, senseless, write, read]).added
        #expect(results.map(\.errorCode) == [0, 42, 0, 0])
        #expect(results[1].message.contains("User:NAME"))
        #expect(world.log.store.metadata.accessRules == [read, write])
        let filters = [
            AccessRuleFilter(principal: "User:b"), AccessRuleFilter(operation: .read),
            AccessRuleFilter(principal: "User:a"),
        ]
        let removed = try await alter(world, removed: filters).removed
        #expect(removed.map(\.rules) == [[], [read], [write]], "each once")
        #expect(world.log.store.metadata.accessRules.isEmpty)
    }

    @Test func `a rule that would be taken for another user's is refused`() async throws {
        let world = await World()
        try await world.registerAll()
        _ = try await world.log.propose(.setFeatureLevel(FeatureLevel.newest))
        let one = AccessRule(.deny, "User:Jos\u{e9}", .read, .topic("t"))
        let other = AccessRule(.deny, "User:Jose\u{301}", .read, .topic("t"))
        let together = try await alter(world, added: [one, other]).added
        #expect(together.map(\.errorCode) == [0, 42])
        let later = try await alter(world, added: [other, one]).added
        #expect(later.map(\.errorCode) == [42, 0])
    }

    @Test func `thousands of rules need several commands, and too many are refused`() async throws {
        let world = await World()
        try await world.registerAll()
        _ = try await world.log.propose(.setFeatureLevel(FeatureLevel.newest))
        let rules = (0...ClusterMetadata.accessRulesMax).map {
            AccessRule(.allow, "User:\($0)", .read, .topic("t"))
        }
        let results = try await alter(world, added: rules).added
        #expect(results.first?.errorCode == 0 && results.last?.errorCode == 44)
        #expect(results.last?.message.contains("10000") == true)
        let removed = try await alter(world, removed: [AccessRuleFilter()]).removed
        #expect(removed.first?.rules.count == results.count { $0.errorCode == 0 })
        #expect(world.log.store.metadata.accessRules.isEmpty)
    }
}
