import InterBroker
import InterBrokerProtocol
import Metadata
import Model
import Testing

@testable import Controller

/// Requests that come while an earlier change is being committed.
@Suite struct TurnTests {
    private func started() async throws -> World {
        let world = await World()
        try await world.registerAll()
        #expect(try await world.createTopic("orders", partitions: 1).errorCode == 0)
        return world
    }

    /// Begins two changes of the topic; the command of the first is held back.
    private func overlap(
        _ world: World,
        _ first: [String: String],
        _ second: [String: String]
    ) async throws -> [Task<Int16?, any Error>] {
        let controller = world.controller
        func alter(_ set: [String: String]) -> Task<Int16?, any Error> {
            let change = ConfigChange(resourceType: 2, name: "orders", set: set)
            let request = ControllerAlterConfigsRequest(resources: [change])
            return Task { try await controller.alterConfigs(request).resources.first?.errorCode }
        }
        world.log.hold { if case .setTopicConfigs = $0 { true } else { false } }
        let earlier = alter(first)
        try await until("the first is proposed") { world.log.isHolding }
        let later = alter(second)
        try await until("the second waits") { await controller.isAwaited("orders") }
        return [earlier, later]
    }

    /// Lets the held command go on, and returns the error codes of the requests.
    private func finish(
        _ world: World,
        _ requests: [Task<Int16?, any Error>]
    ) async throws -> [Int16?] {
        world.log.release()
        return try await world.whileTicking {
            var codes: [Int16?] = []
            for request in requests { codes.append(try await request.value) }
            return codes
        }
    }

    @Test func `two changes of a topic's settings are both kept`() async throws {
        let world = try await started()
        let requests = try await overlap(world, ["retention.ms": "5"], ["retention.bytes": "7"])
        #expect(try await finish(world, requests) == [0, 0])
        let configs = try #require(world.metadata.topic(try name("orders"))).configs
        #expect(configs["retention.ms"] == "5" && configs["retention.bytes"] == "7")
        #expect(await world.controller.turns.isEmpty)
    }

    @Test func `a repeated change is no success if the first one fails`() async throws {
        let world = try await started()
        let requests = try await overlap(world, ["retention.ms": "5"], ["retention.ms": "5"])
        world.log.setLeading(false)
        let failure = KafkaError.notController.rawValue
        #expect(try await finish(world, requests) == [failure, failure])
    }

    @Test func `a change must fit the one that was being committed`() async throws {
        let world = try await started()
        let requests = try await overlap(
            world,
            ["min.compaction.lag.ms": "1000"],
            ["max.compaction.lag.ms": "10"]
        )
        #expect(try await finish(world, requests) == [0, KafkaError.invalidConfig.rawValue])
    }

    @Test func `a list is changed as it is committed, not as the broker knew it`() async throws {
        let world = await World()
        _ = try await world.log.propose(.setFeatureLevel(FeatureLevel.newest))
        for id in Int32(1)...3 { try await world.register(id, level: FeatureLevel.newest) }
        #expect(try await world.createTopic("orders", partitions: 1).errorCode == 0)
        let (controller, key) = (world.controller, "cleanup.policy")
        func alter(_ value: String, _ list: ListChange) async throws -> String? {
            let change = ConfigChange(
                resourceType: 2,
                name: "orders",
                set: [key: value],
                lists: [list]
            )
            let request = ControllerAlterConfigsRequest(resources: [change])
            let answer = try await world.whileTicking { try await controller.alterConfigs(request) }
            #expect(answer.resources.map(\.errorCode) == [0])
            return world.metadata.topic(try name("orders"))?.configs[key]
        }
        let compact = ListChange(key: key, texts: "compact", adds: true)
        #expect(try await alter("delete,compact", compact) == "delete,compact")
        let keep = ListChange(key: key, texts: "delete", adds: false)
        #expect(try await alter("compact", keep) == "compact")
        #expect(try await alter("delete,compact", compact) == "compact")
    }

    @Test func `a move that was planned earlier does not undo an operator's`() async throws {
        let world = await World(brokers: 4)
        _ = try await world.log.propose(.setFeatureLevel(FeatureLevel.newest))
        for id in Int32(1)...3 { try await world.register(id, level: FeatureLevel.newest) }
        #expect(try await world.createTopic("orders", partitions: 6).errorCode == 0)
        try await world.register(4, level: FeatureLevel.newest)
        await world.beat()
        let controller = world.controller
        world.log.hold { if case .reassignPartition = $0 { true } else { false } }
        _ = try await world.log.propose(.decommissionBroker(1))
        try await until("the first move away is proposed") { world.log.isHolding }
        let move = PartitionMove(topicName: "orders", partitionID: 5, replicas: [2, 3])
        let request = Task<Int16?, any Error> {
            try await controller.reassignPartitions(ReassignPartitionsRequest(partitions: [move]))
                .partitions.first?.errorCode
        }
        try await until("the operator waits") { await controller.isAwaited("orders") }
        #expect(try await finish(world, [request]) == [0])
        let partitions = try #require(world.metadata.topic(try name("orders"))).partitions
        #expect(partitions[5].desired.map(\.broker) == [2, 3])
        #expect(world.metadata.reassignmentCount == 6)
    }
}

extension ClusterController {
    /// Whether somebody waits for the turn to change a topic.
    fileprivate func isAwaited(_ topic: String) -> Bool {
        turns[.changing(topic)]?.isEmpty == false
    }
}
