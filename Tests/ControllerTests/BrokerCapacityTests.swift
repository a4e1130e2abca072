import InterBrokerProtocol
import LogCapture
import Metadata
import Model
import Testing

@testable import Controller

@Suite struct BrokerCapacityTests {
    @Test func `what a broker has no room for is refused by the setting's name`() async throws {
        let world = await World(partitionsPerBrokerMax: 4)
        try await world.registerAll()
        #expect(try await world.createTopic("orders", partitions: 3).errorCode == 0)
        let refused = try await world.createTopic("more", partitions: 2)
        #expect(refused.errorCode == 44)
        #expect(refused.message.contains("partitions_per_broker_max allows 4"))
        #expect(try await world.createTopic("last", partitions: 1).errorCode == 0)
        let grown = try await world.controller.createPartitions(
            ControllerCreatePartitionsRequest(topics: [PartitionIncrease(name: "orders", count: 4)])
        )
        #expect(grown.topics.map(\.errorCode) == [44])
        // Without this topic no group could commit.
        #expect(try await world.createTopic("__consumer_offsets", partitions: 9).errorCode == 0)
    }

    @Test(arguments: [true, false])
    func `a request can try only so many partitions`(validateOnly: Bool) async throws {
        let world = await World(partitionsPerBrokerMax: validateOnly ? 5_000 : 4)
        try await world.registerAll()
        let topics = (0..<500).map {
            NewTopic(name: "t\($0)", partitions: 5_000, replicationFactor: 1)
        }
        let results = try await world.controller.createTopics(
            ControllerCreateTopicsRequest(topics: topics, validateOnly: validateOnly)
        ).topics
        #expect(results.prefix(2).allSatisfy { $0.errorCode == (validateOnly ? 0 : 44) })
        #expect(results.count { $0.errorCode == 44 && $0.message.contains("another one") } == 498)
    }

    @Test func `new partitions go to the brokers that have room`() async throws {
        let world = await World(brokers: 6, partitionsPerBrokerMax: 4)
        try await world.registerAll(3)
        #expect(try await world.createTopic("orders", partitions: 4).errorCode == 0)
        for id in Int32(4)...6 { try await world.register(id) }
        #expect(try await world.createTopic("more", partitions: 2).errorCode == 0)
        let controller = world.controller
        let increase = PartitionIncrease(name: "orders", count: 6)
        let grown = try await world.whileTicking {
            try await controller.createPartitions(
                ControllerCreatePartitionsRequest(topics: [increase])
            )
        }
        #expect(grown.topics.map(\.errorCode) == [0])
        #expect(world.metadata.loads().allSatisfy { $0.replicas == 4 })
    }

    @Test(arguments: [Int16(1), 3])
    func `topics that grow by one partition at a time are spread`(replicas: Int16) async throws {
        let world = await World()
        try await world.registerAll()
        let (controller, names) = (world.controller, ["a", "b", "c"])
        for name in names {
            _ = try await world.createTopic(name, partitions: 1, replicas: replicas)
        }
        for count in Int32(2)...3 {
            let request = ControllerCreatePartitionsRequest(
                topics: names.map { PartitionIncrease(name: $0, count: count) }
            )
            _ = try await world.whileTicking { try await controller.createPartitions(request) }
        }
        for topic in world.metadata.topics {
            let leaders: [BrokerID] = topic.partitions.map { $0.preferredLeader.broker }
            #expect(leaders.sorted() == [1, 2, 3])
        }
    }

    @Test func `topics that get more copies leave room for new ones`() async throws {
        let world = await World(partitionsPerBrokerMax: 20)
        try await world.registerAll(2)
        let controller = world.controller
        let request = ControllerCreateTopicsRequest(topics: [
            NewTopic(name: "orders", partitions: 30, replicationFactor: 3, isAutomatic: true)
        ])
        _ = try await world.whileTicking(leadersReport: true) {
            try await controller.createTopics(request)
        }
        #expect(world.metadata.loads().map(\.replicas) == [15, 15])
        try await world.register(3)
        try await world.settle("three partitions of each broker have three copies") {
            await world.moveGroups()
            return world.metadata.reassignmentCount == 0
                && world.metadata.loads().map(\.replicas) == [18, 18, 6]
        }
        let lines = world.capture.texts.filter { $0.contains("partitions_per_broker_max") }
        #expect(lines.count == 1)
        #expect(try await world.createTopic("more", partitions: 2).errorCode == 0)
    }

    @Test func `a new partition is not missed on the strength of older lists`() async throws {
        let world = await World()
        try await world.registerAll()
        for _ in 0..<3 {
            for id in Int32(1)...3 { try await world.heartbeat(id, withGroups: true) }
        }
        #expect(try await world.createTopic("orders", partitions: 3).errorCode == 0)
        try await world.settle {
            ids(1...3).allSatisfy {
                world.log.store.metadata.startedReplicas(on: BrokerID($0)).count == 3
            }
        }
        await world.controller.tick()
        #expect(!world.capture.texts.contains { $0.contains("does not run its replica") })
        // A replica that is absent from two later lists is missing.
        world.brokers.change(2) { $0.groups = [:] }
        for _ in 0..<2 { try await world.heartbeat(2, withGroups: true) }
        await world.controller.tick()
        let lines = world.capture.texts.filter { $0.contains("does not run its replica") }
        #expect(lines.count == 3)
    }
}
