import InterBrokerProtocol
import LogCapture
import Metadata
import Model
import Testing

@testable import Controller

/// Broker 2 has two data directories, 2 and 22; the others have one each.
@Suite struct DirectoryTests {
    private let second = directory(22)

    /// Two topics of one partition, of which broker 2 has one in each directory.
    private func started() async throws -> World {
        let world = await World()
        _ = try await world.log.propose(.setFeatureLevel(FeatureLevel.newest))
        world.brokers.change(2) { $0.more = [second] }
        for id: Int32 in 1...3 { try await world.register(id, level: FeatureLevel.newest) }
        for topic in ["a", "b"] { _ = try await world.createTopic(topic, partitions: 1) }
        try await world.settle {
            [1, 2, 3].allSatisfy { world.metadata.startedReplicas(on: $0).count == 2 }
        }
        return world
    }

    /// Broker 2 starts again without its second directory; returns what it had there.
    private func loseDirectory(_ world: World) async throws -> [RaftGroupID: NodeID] {
        let gone = world.brokers[2].groups.filter { world.brokers[2].places[$0.key] == second }
        world.brokers.change(2) { broker in
            broker.more = []
            broker.missing = [second]
            for group in gone.keys { broker.groups[group] = nil }
        }
        try await world.register(2, session: 2, level: FeatureLevel.newest)
        return gone
    }

    /// Broker 2 starts again, with both directories and what lay in the second one.
    private func findDirectory(_ world: World, _ found: [RaftGroupID: NodeID]) async throws {
        world.brokers.change(2) { broker in
            broker.more = [second]
            broker.moreAge = LogAge(found: 6, reached: 7)
            broker.missing = []
            broker.groups.merge(found) { _, old in old }
        }
        try await world.register(2, session: 3, level: FeatureLevel.newest)
    }

    private func replaced(_ world: World) -> [ReplicaReference] {
        world.log.commands.flatMap { command -> [ReplicaReference] in
            if case .replaceReplicas(let lost) = command { lost } else { [] }
        }
    }

    /// Lets much more time pass than a missing directory may stay away.
    private func waitInVain(_ world: World) async throws {
        for _ in 0..<3 {
            world.clock.advance(.seconds(400))
            try await world.settle { true }
        }
    }

    @Test func `a broker holds replicas in each of its directories`() async throws {
        let world = try await started()
        #expect(world.brokers[2].places == [1001: directory(2), 1002: second])
        #expect(world.metadata.broker(2)?.directories == [directory(2), second])
    }

    @Test func `a directory that is missing for long costs its own replicas only`() async throws {
        let world = try await started()
        _ = try await loseDirectory(world)
        world.clock.advance(.seconds(500))
        try await world.settle { true }
        #expect(replaced(world).isEmpty, "it may come back")
        try await waitInVain(world)
        try await world.settle {
            await world.moveGroups()
            return world.metadata.reassignmentCount == 0 && !replaced(world).isEmpty
        }
        let node = NodeID(owner: 2, incarnation: 1)
        #expect(replaced(world) == [ReplicaReference(group: 1002, node: node)])
        #expect(try world.partition("b").replicas(on: 2).map(\.directoryID) == [directory(2)])
        #expect(world.brokers[2].groups[1002] == NodeID(owner: 2, incarnation: 2))
        #expect(
            world.capture.texts.contains { $0.contains("without a data directory that it had") }
        )
    }

    @Test func `a copy of a moving partition is waited for until another one leads`() async throws {
        let world = try await started()
        func report(leader id: Int32, term: Term) async throws {
            let report = LeaderReport(
                group: 1002,
                term: term,
                node: NodeID(owner: id, incarnation: 1)
            )
            let request = ReportLeadersRequest(session: session(1), leaders: [report])
            _ = try await world.controller.reportLeaders(request, of: BrokerID(id))
        }
        let move = PartitionReassignment(group: 1002, brokers: [2])
        _ = try await world.log.propose(.reassignPartition(move))
        try await report(leader: 2, term: 7)
        _ = try await loseDirectory(world)
        try await waitInVain(world)
        #expect(replaced(world).isEmpty, "it may be the only voter by now")
        try await report(leader: 1, term: 8)
        func answer(hasLeader: Bool, term: Term) {
            world.brokers.change(1) { broker in
                broker.held[1002] = RecoverReplicaResponse(
                    term: term,
                    lastTerm: term,
                    lastIndex: 5,
                    endOffset: 1,
                    highWatermark: 1,
                    hasLeader: hasLeader
                )
            }
        }
        for (hasLeader, term) in [(false, 8), (true, 9)] as [(Bool, Term)] {
            answer(hasLeader: hasLeader, term: term)
            try await waitInVain(world)
            #expect(replaced(world).isEmpty, "the report is old")
        }
        answer(hasLeader: true, term: 8)
        try await waitInVain(world)
        try await world.settle { !replaced(world).isEmpty }
        #expect(world.log.store.leaders.leader(of: 1002)?.term == 8)
    }

    @Test func `one that comes back in time costs nothing`() async throws {
        let world = try await started()
        let found = try await loseDirectory(world)
        world.clock.advance(.seconds(500))
        try await world.settle { true }
        try await findDirectory(world, found)
        try await waitInVain(world)
        #expect(replaced(world).isEmpty)
        #expect(world.brokers[2].starts == 2)
    }

    @Test func `a successor that its broker runs stays when the disk comes back`() async throws {
        let world = try await started()
        _ = try await loseDirectory(world)
        try await waitInVain(world)
        try await world.settle {
            !replaced(world).isEmpty && world.metadata.startedReplicas(on: 2).count == 2
        }
        // A leader whose metadata lack the move says nothing of the successor's vote.
        let report = LeaderReport(group: 1002, term: 7, node: NodeID(owner: 1, incarnation: 1))
        let request = ReportLeadersRequest(session: session(1), leaders: [report])
        _ = try await world.controller.reportLeaders(request, of: 1)
        try await findDirectory(world, [:])
        try await waitInVain(world)
        #expect(replaced(world).count == 1)
        #expect(world.brokers[2].groups[1002] == NodeID(owner: 2, incarnation: 2))
    }

    @Test func `the only copy of a partition is waited for, and a deletion too`() async throws {
        let world = try await started()
        _ = try await world.createTopic("alone", partitions: 6, replicas: 1)
        try await world.settle { world.metadata.startedReplicas(on: 2).count == 4 }
        let found = try await loseDirectory(world)
        #expect(found.count == 2)
        try await waitInVain(world)
        try await world.settle { !replaced(world).isEmpty }
        #expect(replaced(world).map(\.group) == [1002])
        // What is deleted while the directory is away is deleted there when it is back.
        let topic = try #require(world.metadata.topic(try name("alone")))
        _ = try await world.log.propose(.deleteTopic(topic.topicID))
        try await world.settle { world.metadata.tombstones.count == 1 }
        let left = try #require(world.metadata.tombstones.first)
        #expect(found[left.group] != nil)
        try await findDirectory(world, found.filter { $0.key == left.group })
        try await world.settle { world.metadata.tombstones.isEmpty }
        #expect(world.brokers[2].groups[left.group] == nil)
        #expect(world.brokers[2].kept.isEmpty)
    }

    @Test(arguments: [true, false])
    func `a replaced copy of a deleted topic is deleted when its disk is back`(
        isStillThere: Bool
    ) async throws {
        let world = try await started()
        let found = try await loseDirectory(world)
        try await waitInVain(world)
        try await world.settle {
            await world.moveGroups()
            return world.metadata.reassignmentCount == 0 && !replaced(world).isEmpty
        }
        let topic = try #require(world.metadata.topic(try name("b")))
        _ = try await world.log.propose(.deleteTopic(topic.topicID))
        try await world.settle { [1, 2, 3].allSatisfy { world.brokers[$0].groups[1002] == nil } }
        try await waitInVain(world)
        let successor = NodeID(owner: 2, incarnation: 2)
        #expect(world.metadata.tombstone(1002)?.unconfirmed == [successor])
        try await findDirectory(world, isStillThere ? found : [:])
        try await world.settle { world.metadata.tombstones.isEmpty }
        #expect(world.brokers[2].groups[1002] == nil)
        #expect(world.brokers[2].kept.isEmpty)
    }

    @Test func `a broker that is decommissioned does not wait for its dead disk`() async throws {
        let world = try await started()
        let found = try await loseDirectory(world)
        world.brokers.change(2) { $0.featureLevel = FeatureLevel.newest }
        for topic in world.metadata.topics {
            _ = try await world.log.propose(.deleteTopic(topic.topicID))
        }
        try await world.settle { world.metadata.tombstones.map(\.group) == Array(found.keys) }
        _ = try await world.log.propose(.decommissionBroker(2))
        try await world.settle("it is removed") { world.metadata.broker(2) == nil }
    }

    @Test func `an older copy of one directory is refused, and once accepted refilled alone`()
        async throws
    {
        let world = try await started()
        world.brokers.change(2) { $0.moreAge = LogAge(found: 4, reached: 5) }
        let refusal = await #expect(throws: Refusal.self) {
            try await world.register(2, session: 2, level: FeatureLevel.newest)
        }
        #expect(refusal?.isOlderCopy == true)
        #expect(refusal?.message.contains("directory_id \(second)") == true)
        world.brokers.change(2) { broker in
            broker.moreAge = LogAge(found: 4, reached: 5, acceptance: 1)
            broker.moreAge.isAccepted = true
        }
        try await world.register(2, session: 2, level: FeatureLevel.newest)
        #expect(replaced(world).map(\.group) == [1002])
    }

    @Test func `the metadata get to know further directories when their feature level is reached`()
        async throws
    {
        let world = await World()
        world.brokers.change(2) { $0.more = [second] }
        try await world.register(2, level: FeatureLevel.newest)
        try await world.heartbeat(2)
        #expect(world.metadata.broker(2)?.moreDirectories == nil)
        #expect(world.log.commands.allSatisfy { $0.level == 1 })
        _ = try await world.log.propose(.setFeatureLevel(FeatureLevel.newest))
        await #expect(throws: ClusterController.notRegistered) { try await world.heartbeat(2) }
        try await world.register(2, level: FeatureLevel.newest)
        #expect(world.metadata.broker(2)?.directories == [directory(2), second])
        try await world.heartbeat(2)
    }

    @Test func `a copy that was to join starts as itself when its directory is back`()
        async throws
    {
        let world = await World()
        try await world.registerAll()
        let creation = TopicCreation(
            name: try name("orders"),
            topicID: TopicID(UniqueID(high: 1, low: 1)),
            assignments: [[1]],
            configs: TopicConfigs([])
        )
        _ = try await world.log.propose(.createTopic(creation))
        try await world.lose(2)
        let move = PartitionReassignment(group: 1001, brokers: [1, 2])
        _ = try await world.log.propose(.reassignPartition(move))
        // The broker starts without its disk, and then with it. The group reports nothing.
        let starts: [(session: UInt64, disk: DirectoryID, node: NodeID)] = [
            (2, directory(77), NodeID(owner: 2, incarnation: 3)),
            (3, directory(2), NodeID(owner: 2, incarnation: 2)),
        ]
        for start in starts {
            world.brokers.change(2) { broker in
                broker.isUp = true
                broker.directory = start.disk
                broker.groups = [:]
            }
            try await world.register(2, session: start.session)
            try await world.settle { world.brokers[2].groups[1001] != nil }
            #expect(world.brokers[2].groups[1001] == start.node)
            try await world.lose(2)
        }
    }
}
