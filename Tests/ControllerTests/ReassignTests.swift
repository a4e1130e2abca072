import InterBroker
import InterBrokerProtocol
import LogCapture
import Metadata
import Model
import Testing

@testable import Controller

extension World {
    var metadata: ClusterMetadata { log.store.metadata }

    /// The first partition of a topic.
    func partition(_ topic: String) throws -> PartitionInfo {
        try #require(metadata.topic(try name(topic))?.partitions.first)
    }

    func reassign(
        _ topic: String,
        partition: PartitionID = 0,
        to brokers: [BrokerID]?
    ) async throws -> PartitionResult {
        let controller = controller
        let move = PartitionMove(topicName: topic, partitionID: partition, replicas: brokers)
        let response = try await whileTicking {
            try await controller.reassignPartitions(ReassignPartitionsRequest(partitions: [move]))
        }
        return try #require(response.partitions.first)
    }

    /// Lets each group go towards its target as far as its replicas allow, and its leader report.
    ///
    /// A change needs a majority of the voters; a replica that runs has caught up.
    func moveGroups() async {
        for partition in metadata.reassignments {
            let info = partition.info
            guard let reassignment = info.reassignment else { continue }
            let founders = info.replicas.filter { !$0.joins }.map(\.node)
            let voters = brokers.members(of: info.group) ?? founders
            let running = voters.filter { runs($0, info.group) }
            guard running.count > voters.count / 2, let leader = running.first else { continue }
            let next = step(info, reassignment.target, voters)
            brokers.set(next, of: info.group)
            let report = MembersReport(
                group: info.group,
                targetVersion: reassignment.version,
                voters: next,
                learners: []
            )
            guard let broker = metadata.broker(leader.broker) else { continue }
            let known = await controller.reportedLeaders().first { $0.group == info.group }
            // Whoever comes to lead does so in a later term.
            let isNew = known?.node != leader
            let term = Term((known?.term.rawValue ?? 0) + (isNew ? 1 : 0))
            _ = try? await controller.reportLeaders(
                ReportLeadersRequest(
                    session: broker.session,
                    leaders: [LeaderReport(group: info.group, term: term, node: leader)],
                    members: [report]
                ),
                of: broker.id
            )
        }
    }

    private func runs(_ node: NodeID, _ group: RaftGroupID) -> Bool {
        let broker = brokers[node.owner]
        return broker.isUp && broker.groups[group] == node && !broker.suspects.contains(group)
    }

    private func step(
        _ info: PartitionInfo,
        _ target: [NodeID],
        _ voters: [NodeID]
    ) -> [NodeID] {
        if target.allSatisfy({ runs($0, info.group) && info.replica($0)?.isStarted == true }) {
            return target
        }
        let waiting = info.desired.filter { !$0.isStarted }
        return voters.filter { node in
            target.contains(node)
                || !waiting.contains {
                    $0.broker == node.broker
                        && $0.directoryID == info.replica(node)?.directoryID
                }
        }
    }
}

extension ClusterController {
    /// Whether no plan is due, and no order is under way or waits to be sent again.
    var isAtRest: Bool { leaderState?.needsPlan == false && leaderState?.orders.openCount == 0 }
}

@Suite struct ReassignTests {
    @Test func `a topic that is set to automatic copies gets them at once`() async throws {
        let world = await World()
        try await world.registerAll()
        _ = try await world.createTopic("orders", partitions: 1, replicas: 1)
        try await world.settle { await world.controller.isAtRest }
        let change = TopicConfigChange(
            topicID: try #require(world.metadata.topic(try name("orders"))).topicID,
            configs: TopicConfigs([ConfigEntry("martlet.replication.factor", "auto")])
        )
        _ = try await world.log.propose(.setTopicConfigs(change))
        try await world.settle("copies are added") { world.metadata.reassignmentCount == 1 }
    }

    @Test func `a topic without a number of copies gets three when the third broker joins`()
        async throws
    {
        let world = await World()
        try await world.registerAll(2)
        let controller = world.controller
        let request = ControllerCreateTopicsRequest(topics: [
            NewTopic(name: "orders", partitions: 12, replicationFactor: 3, isAutomatic: true),
            NewTopic(name: "by-hand", partitions: 1, replicationFactor: 1),
        ])
        let response = try await world.whileTicking(leadersReport: true) {
            try await controller.createTopics(request)
        }
        #expect(response.topics.map(\.errorCode) == [0, 0])
        #expect(response.topics[0].replicationFactor == 1)
        try await world.register(3)
        try await world.settle("every partition has three copies") {
            await world.moveGroups()
            let topic = world.metadata.topic(try name("orders"))
            return world.metadata.reassignmentCount == 0
                && topic?.partitions.allSatisfy { $0.replicas.count == 3 } == true
        }
        #expect(try world.partition("by-hand").replicas.count == 1)
        let line = "Topic orders gets 3 copies instead of 1: there are brokers enough now"
        #expect(world.capture.texts.count { $0 == line } == 1)
    }

    @Test func `who chooses fewer copies by hand is not contradicted`() async throws {
        let world = await World()
        try await world.registerAll()
        let controller = world.controller
        let request = ControllerCreateTopicsRequest(topics: [
            NewTopic(name: "orders", partitions: 1, replicationFactor: 3, isAutomatic: true)
        ])
        _ = try await world.whileTicking(leadersReport: true) {
            try await controller.createTopics(request)
        }
        #expect(try await world.reassign("orders", to: [3, 1, 2]).errorCode == 0)
        #expect(world.metadata.topics[0].configs.hasAutomaticReplicas)
        #expect(try await world.reassign("orders", to: [2]).errorCode == 0)
        #expect(!world.metadata.topics[0].configs.hasAutomaticReplicas)
    }

    @Test func `a move of a partition that still lacks copies leaves their number automatic`()
        async throws
    {
        let world = await World()
        try await world.registerAll(2)
        _ = try await world.createTopic("orders", partitions: 2, replicas: 1)
        #expect(try await world.reassign("orders", to: [1, 2]).errorCode == 0)
        let change = TopicConfigChange(
            topicID: world.metadata.topics[0].topicID,
            configs: TopicConfigs([ConfigEntry("martlet.replication.factor", "auto")])
        )
        _ = try await world.log.propose(.setTopicConfigs(change))
        #expect(try await world.reassign("orders", partition: 1, to: [1]).errorCode == 0)
        #expect(world.metadata.topics[0].configs.hasAutomaticReplicas)
    }

    /// A topic of one partition on brokers 1, 2 and 3 of four.
    private func started() async throws -> World {
        let world = await World(brokers: 4)
        try await world.registerAll()
        _ = try await world.createTopic("orders", partitions: 1)
        try await world.settle { ids(1...3).allSatisfy { world.isStarted(on: $0) } }
        try await world.register(4)
        return world
    }

    private func finish(_ world: World) async throws {
        try await world.settle("the move is finished and everything purged") {
            await world.moveGroups()
            // The metadata show no move before the task that commits it has run, either.
            guard await world.controller.isAtRest else { return false }
            return world.metadata.reassignmentCount == 0 && world.metadata.tombstones.isEmpty
        }
    }

    @Test func `a replica is started where it is to be, and purged where it was`() async throws {
        let world = try await started()
        #expect(try await world.reassign("orders", to: [4, 1, 2]).errorCode == 0)
        try await world.settle { world.isStarted(on: 4) }
        let order = try #require(world.brokers[4].started.last)
        #expect(order.join && order.members?.map(\.node.owner) == [1, 2, 3, 4])
        #expect(world.brokers[3].groups[1001] != nil, "it is needed until the group lets it go")
        try await finish(world)
        #expect(world.brokers.hosted(3).isEmpty && world.brokers[3].kept.isEmpty)
        #expect(world.brokers.hosted(4).map(\.node) == [NodeID(owner: 4, incarnation: 2)])
        #expect(try world.partition("orders").desired.map(\.broker) == [4, 1, 2])
        // The metadata are there a moment before the news of them.
        for line in [
            "Moving partition orders-0 to brokers 4,1,2 (adding 4, removing 3)",
            "Moved partition orders-0 to brokers 4,1,2",
        ] {
            try await until("the log has it") { world.capture.texts.contains(line) }
        }
    }

    @Test func `what cannot be is refused in Kafka's terms`() async throws {
        let world = try await started()
        #expect(try await world.reassign("unknown", to: [1]).errorCode == 3)
        #expect(try await world.reassign("orders", to: [1, 9]).errorCode == 39)
        #expect(try await world.reassign("orders", to: [1, 1]).errorCode == 39)
        #expect(try await world.reassign("orders", to: []).errorCode == 39)
        #expect(try await world.reassign("orders", to: nil).errorCode == 85)
        #expect(world.metadata.reassignmentCount == 0)
        let next = await world.successor()
        await #expect(throws: Refusal.self) {
            try await world.controller.reassignPartitions(ReassignPartitionsRequest(partitions: []))
        }
        #expect(next.metadata.reassignmentCount == 0)
    }

    @Test func `a cancelled move purges what it added`() async throws {
        let world = try await started()
        _ = try await world.reassign("orders", to: [4, 1, 2])
        try await world.settle { world.isStarted(on: 4) }
        #expect(try await world.reassign("orders", to: nil).errorCode == 0)
        try await finish(world)
        #expect(world.brokers.hosted(4).isEmpty)
        #expect(try world.partition("orders").replicas.map(\.broker) == [1, 2, 3])
    }

    @Test func `a broker that was away is purged once it is back`() async throws {
        let world = try await started()
        _ = try await world.reassign("orders", to: [1, 2, 4])
        world.brokers.change(3) { $0.isUp = false }
        try await world.settle {
            await world.moveGroups()
            return world.metadata.reassignmentCount == 0
        }
        #expect(world.metadata.tombstone(1001)?.unconfirmed == [NodeID(owner: 3, incarnation: 1)])
        try await world.settle { world.metadata.broker(3)?.isOnline == false }
        world.brokers.change(3) { $0.isUp = true }
        try await finish(world)
        #expect(world.brokers.hosted(3).isEmpty)
    }

    @Test func `a broker with an empty directory is filled again without a person`() async throws {
        let world = try await started()
        world.clock.advance(.seconds(4))
        world.brokers.change(2) { broker in
            broker.directory = directory(99)
            broker.groups = [:]
        }
        try await world.register(2, session: 2)
        try await world.settle { world.isStarted(on: 2) }
        let order = try #require(world.brokers[2].started.last)
        #expect(order.join && order.directoryID == directory(99))
        try await finish(world)
        #expect(world.brokers.hosted(2).map(\.node) == [NodeID(owner: 2, incarnation: 2)])
        #expect(try world.partition("orders").replicas.map(\.broker) == [1, 2, 3])
        #expect(world.capture.texts.contains { $0.contains("on broker 2 is lost or damaged") })
    }

    @Test func `a disk that was away comes back too late and is purged before it is filled`()
        async throws
    {
        let world = try await started()
        let old = world.brokers[2]
        world.clock.advance(.seconds(4))
        world.brokers.change(2) { broker in
            broker.directory = directory(99)
            broker.groups = [:]
        }
        try await world.register(2, session: 2)
        try await finish(world)
        world.clock.advance(.seconds(4))
        world.brokers.change(2) { broker in
            broker.directory = old.directory
            broker.groups = old.groups
        }
        try await world.register(2, session: 3)
        try await finish(world)
        #expect(world.brokers.hosted(2).map(\.node) == [NodeID(owner: 2, incarnation: 3)])
        #expect(world.brokers[2].kept.isEmpty)
    }

    @Test func `a damaged replica is purged before its successor is started, never earlier`()
        async throws
    {
        let world = try await started()
        world.brokers.change(2) { $0.suspects = [1001] }
        try await world.settle { world.metadata.reassignmentCount == 1 }
        for _ in 0..<20 {
            world.clock.advance(.milliseconds(100))
            await world.beat()
            await world.controller.tick()
        }
        #expect(world.brokers.hosted(2).map(\.node.incarnation) == [1], "the group needs it yet")
        try await finish(world)
        #expect(world.brokers.hosted(2).map(\.node.incarnation) == [2])
        #expect(world.brokers[2].started.last?.join == true)
        #expect(world.brokers[2].suspects.isEmpty)
    }

    @Test func `a founder that never ran is told the founders while the group stands still`()
        async throws
    {
        let world = await World(brokers: 4)
        try await world.registerAll(4)
        world.brokers.change(2) { $0.isUp = false }
        let controller = world.controller
        let topic = NewTopic(
            name: "orders",
            partitions: 1,
            replicationFactor: 3,
            assignments: ["0": [1, 2, 3]]
        )
        _ = try await world.whileTicking(leadersReport: true) {
            try await controller.createTopics(ControllerCreateTopicsRequest(topics: [topic]))
        }
        _ = try await world.reassign("orders", to: [1, 2, 4])
        world.brokers.change(2) { $0.isUp = true }
        try await world.settle { world.isStarted(on: 2) }
        let order = try #require(world.brokers[2].started.last)
        #expect(!order.join && order.members?.map(\.node.owner) == [1, 2, 3])
    }

    @Test func `a founder that first runs after a move learns of the members from the log`()
        async throws
    {
        let world = await World(brokers: 4)
        try await world.registerAll(4)
        world.brokers.change(2) { $0.isUp = false }
        let controller = world.controller
        let topic = NewTopic(
            name: "orders",
            partitions: 1,
            replicationFactor: 3,
            assignments: ["0": [1, 2, 3]]
        )
        _ = try await world.whileTicking(leadersReport: true) {
            try await controller.createTopics(ControllerCreateTopicsRequest(topics: [topic]))
        }
        try await world.settle { world.isStarted(on: 1) && world.isStarted(on: 3) }
        let founder = NodeID(owner: 2, incarnation: 1)
        _ = try await world.reassign("orders", to: [1, 2, 4])
        try await world.settle { world.isStarted(on: 4) }
        let version = try #require(try world.partition("orders").reassignment?.version)
        let target = try world.partition("orders").desired.map(\.node)
        // Brokers 1 and 4 are a majority of the target.
        let report = MembersReport(
            group: 1001,
            targetVersion: version,
            voters: target,
            learners: []
        )
        _ = try await controller.reportLeaders(
            ReportLeadersRequest(session: session(1), leaders: [], members: [report]),
            of: 1
        )
        try await world.settle { world.metadata.reassignmentCount == 0 }
        world.brokers.change(2) { $0.isUp = true }
        try await world.settle { world.isStarted(on: 2) }
        #expect(world.brokers[2].groups[1001] == founder)
        #expect(world.brokers[2].started.last?.join == true)
    }

    @Test func `members that are no news are not written`() async throws {
        let world = try await started()
        _ = try await world.reassign("orders", to: [1, 2, 4])
        try await world.settle { world.isStarted(on: 4) }
        let info = try world.partition("orders")
        let version = try #require(info.reassignment?.version)
        func report(_ voters: [NodeID], _ version: MetadataVersion) async throws {
            let report = MembersReport(
                group: 1001,
                targetVersion: version,
                voters: voters,
                learners: []
            )
            _ = try await world.controller.reportLeaders(
                ReportLeadersRequest(session: session(1), leaders: [], members: [report]),
                of: 1
            )
            await world.finishTasks()
        }
        let count = world.log.commands.count
        try await report(info.replicas.prefix(3).map(\.node), version)
        try await report(info.desired.map(\.node), version - 1)
        #expect(world.log.commands.count == count)
        try await report(info.desired.map(\.node), version)
        try await world.settle { world.metadata.reassignmentCount == 0 }
    }
}

extension World {
    fileprivate func isStarted(on broker: Int32) -> Bool {
        metadata.startedReplicas(on: BrokerID(broker)).count == 1
    }
}
