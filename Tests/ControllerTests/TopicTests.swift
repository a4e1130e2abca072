import InterBroker
import InterBrokerProtocol
import LogCapture
import Metadata
import Model
import Testing

@testable import Controller

@Suite struct TopicTests {
    @Test func `a topic is created on every replica's broker and answered with leaders`()
        async throws
    {
        let world = await World()
        try await world.registerAll()
        let created = try await world.createTopic("orders")
        #expect(created.errorCode == 0 && created.partitions == 3 && created.replicationFactor == 3)
        let topic = try #require(world.log.store.metadata.topic(try name("orders")))
        #expect(topic.topicID == created.topicID && topic.topicID != TopicID(.zero))
        for id in Int32(1)...3 {
            #expect(world.brokers.hosted(id).map(\.group) == [1001, 1002, 1003])
        }
        try await world.settle {
            world.log.store.metadata.startedReplicas(on: 1).count == 3
                && world.log.store.metadata.startedReplicas(on: 3).count == 3
        }
        #expect(
            world.capture.texts.contains(
                "Starting Raft groups for 3 partitions across multiple brokers"
            )
        )
        #expect(ids(1...3).allSatisfy { world.brokers[$0].starts == 3 })
    }

    @Test func `the topics of one request are started together, and stopped together`()
        async throws
    {
        let world = await World()
        try await world.registerAll()
        await world.finishTasks()
        let controller = world.controller
        let topics = (1...20).map { NewTopic(name: "t\($0)", partitions: 1, replicationFactor: 3) }
        _ = try await controller.createTopics(
            ControllerCreateTopicsRequest(topics: topics, timeoutMs: 0)
        )
        await world.finishTasks()
        #expect(world.brokers.hosted(1).count == 20)
        #expect(world.capture.texts.count { $0.hasPrefix("Starting Raft groups for") } == 1)
        let request = ControllerDeleteTopicsRequest(
            topics: topics.map { TopicReference(name: $0.name) }
        )
        _ = try await world.whileTicking { try await controller.deleteTopics(request) }
        #expect(world.brokers.hosted(1).isEmpty)
        #expect(world.capture.texts.count { $0.hasPrefix("Stopping Raft groups for") } == 1)
    }

    @Test func `a topic is answered as soon as leaders are known, without the broker that is down`()
        async throws
    {
        let world = await World()
        try await world.registerAll()
        world.brokers.change(3) { $0.isUp = false }
        let created = try await world.createTopic("orders", partitions: 1)
        // Its preferred leader is broker 1, which with broker 2 is a majority.
        #expect(created.errorCode == 0)
        #expect(world.brokers.hosted(3).isEmpty)
        world.brokers.change(3) { $0.isUp = true }
        try await world.settle("the start is made good") {
            world.brokers.hosted(3).count == 1
                && world.log.store.metadata.startedReplicas(on: 3).count == 1
        }
    }

    @Test func `a topic without leaders is answered as timed out and exists nevertheless`()
        async throws
    {
        let world = await World()
        try await world.registerAll()
        let controller = world.controller
        let request = ControllerCreateTopicsRequest(
            topics: [NewTopic(name: "orders", partitions: 1, replicationFactor: 3)],
            timeoutMs: 500
        )
        let response = try await world.whileTicking {
            try await controller.createTopics(request)
        }
        #expect(response.topics.first?.errorCode == 7)
        #expect(world.log.store.metadata.topics.count == 1)
        #expect(world.clock.now >= .milliseconds(500))
    }

    @Test func `a topic is no failure if the controller hands over before it has leaders`()
        async throws
    {
        let world = await World()
        try await world.registerAll()
        let controller = world.controller
        let topic = NewTopic(name: "orders", partitions: 1, replicationFactor: 3)
        let request = ControllerCreateTopicsRequest(topics: [topic], timeoutMs: 5_000)
        let answer = Task { try await controller.createTopics(request) }
        try await until("the request waits") { await controller.isOnlyWaiting }
        #expect(world.metadata.topics.count == 1)
        await world.depose()
        #expect(try await answer.value.topics.map(\.errorCode) == [0])
    }

    @Test func `too few brokers are refused with Kafka's code and both numbers`() async throws {
        let world = await World()
        try await world.register(1)
        try await world.register(2)
        let response = try await world.controller.createTopics(
            ControllerCreateTopicsRequest(topics: [
                NewTopic(name: "orders", partitions: 1, replicationFactor: 3)
            ])
        )
        #expect(response.topics.first?.errorCode == 38)
        #expect(response.topics.first?.message == "insufficient brokers: need 3, have 2")
        #expect(world.log.store.metadata.topics.isEmpty)
    }

    @Test func `a known broker that is away counts, and its copy starts when it is back`()
        async throws
    {
        let world = await World()
        try await world.registerAll()
        try await world.lose(3)
        let created = try await world.createTopic("orders")
        #expect(created.errorCode == 0 && created.replicationFactor == 3)
        let topic = try #require(world.log.store.metadata.topic(try name("orders")))
        #expect(topic.partitions.allSatisfy { $0.preferredLeader.broker != 3 })
        #expect(world.brokers.hosted(3).isEmpty)
        world.brokers.change(3) { $0.isUp = true }
        try await world.settle("broker 3 has its copies") {
            world.brokers.hosted(3).count == 3
                && world.log.store.metadata.startedReplicas(on: 3).count == 3
        }
    }

    @Test func `without a majority of living copies a topic is refused, and says who is away`()
        async throws
    {
        let world = await World()
        try await world.registerAll()
        try await world.lose(3)
        try await world.lose(2)
        for assignments in [nil, ["0": [BrokerID(1), 2, 3]]] {
            let response = try await world.controller.createTopics(
                ControllerCreateTopicsRequest(topics: [
                    NewTopic(
                        name: "orders",
                        partitions: 1,
                        replicationFactor: 3,
                        assignments: assignments
                    )
                ])
            )
            #expect(response.topics.first?.errorCode == 38)
            #expect(response.topics.first?.message.hasSuffix("broker 2, 3 is away.") == true)
        }
        #expect(world.log.store.metadata.topics.isEmpty)
        #expect(try await world.createTopic("single", replicas: 1).errorCode == 0)
    }

    @Test func `an added partition without a living majority is refused by its number`()
        async throws
    {
        let world = await World()
        try await world.registerAll()
        _ = try await world.createTopic("orders", partitions: 2, replicas: 1)
        try await world.lose(3)
        var increase = PartitionIncrease(name: "orders", count: 3)
        increase.assignments = ["2": [3]]
        let response = try await world.controller.createPartitions(
            ControllerCreatePartitionsRequest(topics: [increase])
        )
        #expect(response.topics.first?.message.contains("of partition 2 must be alive") == true)
    }

    @Test func `a late deletion spares the next topic of that name`() async throws {
        let world = await World()
        try await world.registerAll()
        let controller = world.controller
        let first = try await world.createTopic("orders")
        let request = ControllerDeleteTopicsRequest(
            topics: [TopicReference(name: "orders", topicID: first.topicID)]
        )
        _ = try await world.whileTicking { try await controller.deleteTopics(request) }
        #expect(try await world.createTopic("orders").errorCode == 0)
        let late = try await world.whileTicking { try await controller.deleteTopics(request) }
        #expect(late.topics.map(\.errorCode) == [7])
        #expect(world.log.store.metadata.topics.count == 1)
    }

    @Test func `the cluster's own topics are deleted only by force`() async throws {
        let world = await World()
        try await world.registerAll()
        let name = TopicName.consumerOffsets.text
        let created = try await world.createTopic(name)
        for reference in [TopicReference(name: name), TopicReference(topicID: created.topicID)] {
            let answer = try await world.controller.deleteTopics(
                ControllerDeleteTopicsRequest(topics: [reference])
            )
            #expect(answer.topics.first?.errorCode == 17)
            #expect(answer.topics.first?.message.contains("--force") == true)
        }
        #expect(world.log.store.metadata.topics.count == 1)
        let controller = world.controller
        let forced = try await world.whileTicking {
            try await controller.deleteTopics(
                ControllerDeleteTopicsRequest(topics: [TopicReference(name: name)], force: true)
            )
        }
        #expect(forced.topics.first?.errorCode == 0)
        #expect(world.log.store.metadata.topics.isEmpty)
    }

    struct BadTopic: Sendable {
        var name = "t"
        var partitions: Int32 = 1
        var replicas: Int16 = 1
        var assignments: [String: [BrokerID]]?
        var configs: [String: String] = [:]
        let code: Int16
        var messageEnd = ""
    }

    @Test(arguments: [
        BadTopic(name: "a b", code: 17),
        BadTopic(name: "__cluster_metadata", code: 42),
        BadTopic(assignments: ["0": []], code: 39),
        BadTopic(partitions: 0, code: 37),
        BadTopic(partitions: 20_000, code: 37),
        BadTopic(replicas: 0, code: 38),
        BadTopic(assignments: ["0": [1], "2": [2]], code: 39),
        BadTopic(assignments: ["0": [1, 9]], code: 39),
        BadTopic(assignments: ["0": [1, 1]], code: 39, messageEnd: "each named once."),
        BadTopic(assignments: ["0": [1], "1": [1, 2]], code: 39, messageEnd: "of brokers."),
        BadTopic(configs: ["compression.type": "zstd"], code: 40),
        BadTopic(configs: ["no.such.key": "1"], code: 40),
        // Not before every daemon can clean.
        BadTopic(configs: ["cleanup.policy": "compact"], code: 40),
        BadTopic(configs: ["max.message.bytes": "100000000"], code: 40),
    ])
    func `what Kafka refuses is refused with its code`(bad: BadTopic) async throws {
        let topic = NewTopic(
            name: bad.name,
            partitions: bad.partitions,
            replicationFactor: bad.replicas,
            assignments: bad.assignments,
            configs: bad.configs
        )
        let world = await World()
        try await world.registerAll()
        let response = try await world.controller.createTopics(
            ControllerCreateTopicsRequest(topics: [topic])
        )
        #expect(response.topics.first?.errorCode == bad.code)
        #expect(response.topics.first?.message.hasSuffix(bad.messageEnd) == true)
        #expect(response.topics.first?.message.isEmpty == false)
        #expect(world.log.store.metadata.topics.isEmpty)
    }

    @Test
    func `a topic that exists or is named twice is refused, validation alone creates nothing`()
        async throws
    {
        let world = await World()
        try await world.registerAll()
        _ = try await world.createTopic("orders", partitions: 1)
        let topic = NewTopic(name: "orders", partitions: 1, replicationFactor: 1)
        let other = NewTopic(name: "other", partitions: 2, replicationFactor: 1)
        let again = try await world.controller.createTopics(
            ControllerCreateTopicsRequest(topics: [topic])
        )
        #expect(again.topics.map(\.errorCode) == [36])
        let twice = try await world.controller.createTopics(
            ControllerCreateTopicsRequest(topics: [other, other])
        )
        #expect(twice.topics.map(\.errorCode) == [42, 42])
        let checked = try await world.controller.createTopics(
            ControllerCreateTopicsRequest(topics: [other], validateOnly: true)
        )
        #expect(checked.topics.map(\.errorCode) == [0])
        #expect(checked.topics.first?.partitions == 2)
        #expect(world.log.store.metadata.topics.count == 1)
    }

    @Test func `a deleted topic is purged everywhere, also where a broker was down`() async throws {
        let world = await World()
        try await world.registerAll()
        let created = try await world.createTopic("orders")
        try await world.settle { world.log.store.metadata.startedReplicas(on: 3).count == 3 }
        world.brokers.change(3) { $0.isUp = false }
        let controller = world.controller
        let deleted = try await world.whileTicking {
            try await controller.deleteTopics(
                ControllerDeleteTopicsRequest(topics: [TopicReference(name: "orders")])
            )
        }
        #expect(world.log.store.metadata.topics.isEmpty)
        try await world.settle {
            world.brokers.hosted(1).isEmpty && world.brokers.hosted(2).isEmpty
        }
        #expect(world.brokers.hosted(3).count == 3)
        #expect(world.log.store.metadata.tombstones.count == 3)
        world.brokers.change(3) { $0.isUp = true }
        try await world.settle("the last broker purges too") {
            world.brokers.hosted(3).isEmpty && world.log.store.metadata.tombstones.isEmpty
        }
        #expect(deleted.topics.map(\.errorCode) == [0])
        #expect(deleted.topics.first?.topicID == created.topicID)
        #expect(
            world.capture.texts.contains(
                "Stopping Raft groups for 3 partitions across multiple brokers"
            )
        )
        #expect(world.brokers[3].kept.isEmpty)
    }

    @Test func `an unknown topic is not deleted`() async throws {
        let world = await World()
        try await world.registerAll()
        let id = TopicID(UniqueID(high: 4, low: 4))
        let response = try await world.controller.deleteTopics(
            ControllerDeleteTopicsRequest(topics: [
                TopicReference(name: "nothing"), TopicReference(topicID: id),
            ])
        )
        #expect(response.topics.map(\.errorCode) == [3, 100])
    }

    @Test func `partitions are added and configs changed, and bad ones refused`() async throws {
        let world = await World()
        try await world.registerAll()
        _ = try await world.createTopic("orders", partitions: 1)
        let controller = world.controller
        let more = try await world.whileTicking {
            try await controller.createPartitions(
                ControllerCreatePartitionsRequest(topics: [
                    PartitionIncrease(name: "orders", count: 4),
                    PartitionIncrease(name: "orders", count: 2),
                    PartitionIncrease(name: "nothing", count: 2),
                ])
            )
        }
        #expect(more.topics.map(\.errorCode) == [0, 37, 3])
        try await world.settle { world.brokers.hosted(2).count == 4 }
        let altered = try await world.whileTicking {
            try await controller.alterConfigs(
                ControllerAlterConfigsRequest(resources: [
                    ConfigChange(
                        resourceType: 2,
                        name: "orders",
                        set: ["min.insync.replicas": "2"]
                    ),
                    ConfigChange(
                        resourceType: 2,
                        name: "orders",
                        set: ["unclean.leader.election.enable": "true"]
                    ),
                    ConfigChange(resourceType: 2, name: "orders", set: ["retention.ms": "x"]),
                ])
            )
        }
        #expect(altered.resources.map(\.errorCode) == [0, 40, 40])
        #expect(altered.resources[1].message.contains("unclean.leader.election.enable"))
        let topic = try #require(world.log.store.metadata.topic(try name("orders")))
        #expect(topic.configs.minInsyncReplicas == 2)
    }

    @Test(arguments: [(255, Int16(0)), (256, 40)])
    func `zeros cannot make a setting as long as one likes`(length: Int, code: Int16) async throws {
        let world = await World()
        try await world.registerAll()
        _ = try await world.createTopic("orders")
        let controller = world.controller
        let set = ["retention.ms": String(repeating: "0", count: length)]
        let topic = NewTopic(name: "new", partitions: 1, replicationFactor: 1, configs: set)
        let creation = ControllerCreateTopicsRequest(topics: [topic], timeoutMs: 5_000)
        let created = try await world.whileTicking(leadersReport: true) {
            try await controller.createTopics(creation)
        }
        let change = ConfigChange(resourceType: 2, name: "orders", set: set)
        let altered = try await world.whileTicking {
            try await controller.alterConfigs(ControllerAlterConfigsRequest(resources: [change]))
        }
        #expect(created.topics.map(\.errorCode) == [code])
        #expect(altered.resources.map(\.errorCode) == [code])
    }

    @Test func `new partitions have as many replicas as the old ones`() async throws {
        let world = await World()
        try await world.registerAll()
        _ = try await world.createTopic("orders", partitions: 1)
        let controller = world.controller
        let more = try await world.whileTicking {
            try await controller.createPartitions(
                ControllerCreatePartitionsRequest(topics: [
                    PartitionIncrease(name: "orders", count: 2, assignments: ["1": [3]]),
                    PartitionIncrease(name: "orders", count: 2, assignments: ["1": [3, 1, 2]]),
                ])
            )
        }
        #expect(more.topics.map(\.errorCode) == [39, 0])
    }

    @Test(arguments: [false, true])
    func `an empty assignment of new partitions is none`(validateOnly: Bool) async throws {
        let world = await World()
        try await world.registerAll()
        _ = try await world.createTopic("orders", partitions: 1)
        let controller = world.controller
        let request = ControllerCreatePartitionsRequest(
            topics: [PartitionIncrease(name: "orders", count: 2, assignments: [:])],
            validateOnly: validateOnly
        )
        let more = try await world.whileTicking { try await controller.createPartitions(request) }
        #expect(more.topics.map(\.errorCode) == [0])
    }

    @Test func `a new compaction lag must fit the one that the topic has`() async throws {
        let world = await World()
        try await world.registerAll()
        _ = try await world.createTopic("orders", partitions: 1)
        let controller = world.controller
        let (least, most) = ("min.compaction.lag.ms", "max.compaction.lag.ms")
        let altered = try await world.whileTicking {
            try await controller.alterConfigs(
                ControllerAlterConfigsRequest(resources: [
                    ConfigChange(resourceType: 2, name: "orders", set: [least: "1000"]),
                    ConfigChange(resourceType: 2, name: "orders", set: [most: "10"]),
                    ConfigChange(
                        resourceType: 2,
                        name: "orders",
                        set: [most: "10"],
                        removed: [least]
                    ),
                    ConfigChange(resourceType: 2, name: "orders", set: [least: "11"]),
                ])
            )
        }
        #expect(altered.resources.map(\.errorCode) == [0, 40, 0, 40])
    }

    @Test func `topics that are created at the same time are spread over the brokers`() async throws
    {
        let world = await World()
        try await world.registerAll()
        let controller = world.controller
        await withTaskGroup(of: Void.self) { group in
            for number in 1...9 {
                group.addTask {
                    _ = try? await controller.createTopics(
                        ControllerCreateTopicsRequest(
                            topics: [
                                NewTopic(
                                    name: "t\(number)",
                                    partitions: 1,
                                    replicationFactor: 1
                                )
                            ],
                            timeoutMs: 0
                        )
                    )
                }
            }
        }
        #expect(world.log.store.metadata.loads().map(\.replicas) == [3, 3, 3])
    }
}

func ids(_ range: ClosedRange<Int32>) -> [Int32] { Array(range) }
