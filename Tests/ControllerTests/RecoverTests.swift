import Disk
import InterBroker
import InterBrokerProtocol
import LogCapture
import Metadata
import Model
import Raft
import RaftLog
import Testing

@testable import Controller

/// What a person decides when machines are lost for ever.
@Suite struct RecoverTests {
    private func state(
        term: Term = 3,
        index: LogIndex,
        hasLeader: Bool = false,
        isVoter: Bool? = nil
    ) -> RecoverReplicaResponse {
        RecoverReplicaResponse(
            term: 5,
            lastTerm: term,
            lastIndex: index,
            endOffset: Offset(Int64(index.rawValue)),
            highWatermark: 1,
            hasLeader: hasLeader,
            isVoter: isVoter
        )
    }

    private func copy(_ broker: Int32, _ state: RecoverReplicaResponse?) -> PartitionCopy {
        PartitionCopy(node: NodeID(owner: broker, incarnation: 1), state: state)
    }

    // MARK: Partitions

    @Test func `the copy is taken that Raft would have elected, and none without need`() throws {
        let lost = [copy(3, nil), copy(4, nil), copy(5, nil)]
        let longer = copy(1, state(term: 3, index: 90))
        let newer = copy(2, state(term: 4, index: 80))
        #expect(try PartitionRecovery.best(of: [longer, newer] + lost) == newer)
        #expect(throws: RequestFailure.self) { try PartitionRecovery.best(of: lost) }
        let refusal = #expect(throws: RequestFailure.self, "two of three are a majority") {
            try PartitionRecovery.best(of: [longer, newer, lost[0]])
        }
        #expect(refusal?.message.contains("same records") == true, "they may all be damaged")
        let led = copy(1, state(index: 90, hasLeader: true))
        #expect(throws: RequestFailure.self) { try PartitionRecovery.best(of: [led] + lost) }
        // Two that were being filled make no majority of one voter of three.
        let coming = [
            copy(6, state(index: 5, isVoter: false)), copy(7, state(index: 6, isVoter: false)),
        ]
        #expect(try PartitionRecovery.best(of: [longer, lost[0], lost[1]] + coming) == longer)
    }

    @Test func `an only copy out of a backup has no vote, and is the last choice`() throws {
        let nodes = [1, 2, 3].map { NodeID(owner: $0, incarnation: 1) }
        var held = state(term: 9, index: 10, isVoter: false)
        held.voterLists = [[nodes[0]]]
        let old = copy(1, held)
        var newer = state(term: 3, index: 90, isVoter: true)
        newer.voterLists = [Array(nodes[..<2])]
        #expect(try PartitionRecovery.best(of: [old, copy(2, newer)]).node == nodes[1])
        #expect(try PartitionRecovery.best(of: [old, copy(2, nil)]) == old)
        let learner = copy(2, state(term: 3, index: 5, isVoter: false))
        #expect(try PartitionRecovery.best(of: [old, learner]) == old)
        newer.voterLists = [nodes]
        #expect(throws: RequestFailure.self, "two of three are a majority") {
            try PartitionRecovery.best(of: [old, copy(2, newer), copy(3, newer)])
        }
    }

    @Test func `a backup that has led again never wins over newer records by itself`() throws {
        let nodes = [1, 2].map { NodeID(owner: $0, incarnation: 1) }
        var held = state(term: 9, index: 140, isVoter: false)
        held.voterLists = [[nodes[0]]]
        var newer = state(index: 100, isVoter: true)
        newer.voterLists = [nodes]
        let (backup, voter) = (copy(1, held), copy(2, newer))
        let refusal = #expect(throws: RequestFailure.self) {
            try PartitionRecovery.best(of: [backup, voter])
        }
        #expect(refusal?.message.contains("usually 1") == true)
        #expect(try PartitionRecovery.best(of: [copy(1, nil), voter]) == voter)
        let empty = copy(2, state(index: 0, isVoter: true))
        #expect(try PartitionRecovery.best(of: [backup, empty]) == backup)
        let learner = copy(2, state(index: 141, isVoter: false))
        #expect(try PartitionRecovery.best(of: [backup, learner]) == learner)
    }

    @Test func `a majority of all copies is not enough while members change jointly`() throws {
        func nodes(_ ids: Int32...) -> [NodeID] { ids.map { NodeID(owner: $0, incarnation: 1) } }
        var held = state(index: 90, isVoter: true)
        held.voterLists = [nodes(1, 4, 5), nodes(1, 2, 3)]
        let left = [copy(1, held), copy(2, held), copy(3, held)]
        #expect(left.contains(try PartitionRecovery.best(of: left + [copy(4, nil), copy(5, nil)])))
        #expect(throws: RequestFailure.self) {
            try PartitionRecovery.best(of: left + [copy(4, held), copy(5, nil)])
        }
    }

    @Test func `voters count although the metadata do not know that they run`() async throws {
        let world = await World()
        try await world.registerAll()
        for id: Int32 in [2, 3] { world.brokers.change(id) { $0.isUp = false } }
        _ = try await world.createTopic("orders", partitions: 1, timeoutMs: 0)
        try await world.settle { world.log.store.metadata.startedReplicas(on: 1).count == 1 }
        let founders = try #require(world.log.store.metadata.partition(1001)).info.replicas
        world.brokers.change(1) { broker in
            broker.held[1001] = state(index: 0, isVoter: true)
            broker.held[1001]?.voterLists = [founders.map(\.node)]
        }
        for id: Int32 in [2, 3] { try await world.lose(id) }
        let request = RecoverPartitionRequest(topicName: "orders", partitionID: 0, recovers: true)
        let answer = try await world.controller.recoverPartition(request)
        #expect(answer.errorCode == 0 && answer.copies.count == 3)
        #expect(world.log.store.metadata.partition(1001)?.info.adding.count == 2)
    }

    @Test func `a partition that was to move is recovered once that is taken back`() async throws {
        let world = await World()
        try await world.registerAll()
        _ = try await world.createTopic("orders", partitions: 1)
        try await world.settle {
            let metadata = world.log.store.metadata
            return metadata.brokers.allSatisfy { metadata.startedReplicas(on: $0.id).count == 1 }
        }
        world.brokers.change(1) { $0.held[1001] = state(index: 90, isVoter: true) }
        for id: Int32 in [2, 3] { world.brokers.change(id) { $0.isUp = false } }
        let recovery = RecoverPartitionRequest(
            topicName: "orders",
            partitionID: 0,
            recovers: true
        )
        #expect(try await world.reassign("orders", to: [1]).errorCode == 0)
        let refused = try await world.controller.recoverPartition(recovery)
        #expect(refused.errorCode == 42 && refused.message.contains("away from broker 2, 3"))
        #expect(world.brokers[1].alone.isEmpty && !refused.message.contains("decommission"))
        #expect(try await world.reassign("orders", to: nil).errorCode == 0)
        for id: Int32 in [2, 3] { try await world.lose(id) }
        #expect(try await world.controller.recoverPartition(recovery).errorCode == 0)
        #expect(world.brokers[1].alone[1001] != nil)
        #expect(world.capture.texts.contains { $0.contains("orders-0 continues on broker 1") })
    }

    @Test func `a partition goes on from what is left, and the lost copies are replaced`()
        async throws
    {
        let world = await World()
        try await world.registerAll()
        _ = try await world.createTopic("orders", partitions: 1)
        try await world.settle {
            let metadata = world.log.store.metadata
            return metadata.brokers.allSatisfy { metadata.startedReplicas(on: $0.id).count == 1 }
        }
        world.brokers.change(1) { $0.held[1001] = state(index: 90) }
        for id: Int32 in [2, 3] { world.brokers.change(id) { $0.isUp = false } }
        var request = RecoverPartitionRequest(
            topicName: "orders",
            partitionID: 0,
            recovers: false
        )
        let asked = try await world.controller.recoverPartition(request)
        #expect(asked.copies.count { $0.state != nil } == 1 && asked.copies.count == 3)
        #expect(asked.copies.allSatisfy { $0.refusal == nil }, "who is away says nothing")
        #expect(world.brokers[1].alone.isEmpty, "so far it was only asked")
        request.recovers = true
        let early = try await world.controller.recoverPartition(request)
        #expect(early.message.contains("runs, but does not say"), "they still count as online")
        for id: Int32 in [2, 3] { try await world.lose(id) }
        #expect(try await world.controller.recoverPartition(request).errorCode == 0)
        #expect(world.brokers[1].alone[1001] ?? 0 > 1_000_000, "later than the lost copies, too")
        let info = try #require(world.log.store.metadata.partition(1001)?.info)
        let kept = NodeID(owner: 1, incarnation: 1)
        #expect(info.desired.filter { $0.node.incarnation == 1 }.map(\.node) == [kept])
        #expect(info.desired.count == 3)
        // Again, for instance since the answer was lost: nothing is replaced twice.
        _ = try await world.controller.recoverPartition(request)
        #expect(world.log.store.metadata.partition(1001)?.info.desired == info.desired)
        request.partitionID = 9
        #expect(try await world.controller.recoverPartition(request).errorCode == 3)
    }

    @Test func `a copy that cannot tell what it holds is told from one that is silent`()
        async throws
    {
        let world = await World()
        try await world.registerAll()
        _ = try await world.createTopic("orders", partitions: 1)
        try await world.settle {
            let metadata = world.log.store.metadata
            return metadata.brokers.allSatisfy { metadata.startedReplicas(on: $0.id).count == 1 }
        }
        // Broker 1 answers, and has nothing to say of the group.
        for id: Int32 in [2, 3] { world.brokers.change(id) { $0.isUp = false } }
        let request = RecoverPartitionRequest(
            topicName: "orders",
            partitionID: 0,
            recovers: false
        )
        let copies = try await world.controller.recoverPartition(request).copies
        for copy in copies {
            #expect(copy.state == nil)
            #expect(copy.refusal == (copy.node.owner == 1 ? "not running" : nil))
        }
    }

    @Test func `no copy is given up before the best one is verified`() async throws {
        let world = await World()
        for id: Int32 in 1...4 {
            world.brokers.change(id) { $0.held[1001] = state(index: id == 1 ? 90 : 80) }
            try await world.register(id)
        }
        _ = try await world.createTopic("orders", partitions: 1, replicas: 4)
        try await world.settle { try world.partition("orders").replicas.allSatisfy(\.isStarted) }
        for id: Int32 in [3, 4] { try await world.lose(id) }
        var request = RecoverPartitionRequest(topicName: "orders", partitionID: 0, recovers: true)
        request.verifies = true
        world.brokers.change(1) { $0.held[1001]?.isVerified = false }
        let early = try await world.controller.recoverPartition(request)
        #expect(early.errorCode == KafkaError.requestTimedOut.rawValue)
        #expect(world.metadata.reassignmentCount == 0 && world.brokers[1].alone.isEmpty)
        world.brokers.change(1) { $0.held[1001]?.isVerified = true }
        #expect(try await world.controller.recoverPartition(request).errorCode == 0)
        #expect(world.brokers[1].alone[1001] != nil)
    }

    @Test func `a topic can grow after its only copy was found damaged`() async throws {
        let world = await World()
        try await world.register(1)
        _ = try await world.createTopic("orders", partitions: 1, replicas: 1)
        _ = try await world.log.propose(.replaceReplicas(world.log.store.metadata.replicas(on: 1)))
        #expect(world.log.store.metadata.reassignmentCount == 1)
        let request = ControllerCreatePartitionsRequest(
            topics: [PartitionIncrease(name: "orders", count: 2)]
        )
        let controller = world.controller
        let answer = try await world.whileTicking { try await controller.createPartitions(request) }
        #expect(answer.topics.map(\.errorCode) == [0])
    }

    // MARK: Brokers

    @Test func `a number is free for another machine once a command says so`() async throws {
        let world = await World()
        try await world.register(2)
        let other = directory(77)
        func release() async throws -> Int16 {
            try await world.controller.releaseBroker(ReleaseBrokerRequest(brokerID: 2)).errorCode
        }
        #expect(try await release() == 42, "it runs")
        world.clock.advance(.seconds(4))
        await #expect(throws: Refusal.self) {
            try await world.register(2, session: 2, directory: other, at: "new:9192")
        }
        #expect(try await release() == 0)
        try await world.register(2, session: 3, directory: other, at: "new:9192")
        #expect(world.log.store.metadata.broker(2)?.directoryID == other)
        // Once: the next one needs a command of its own.
        world.clock.advance(.seconds(4))
        await #expect(throws: Refusal.self) {
            try await world.register(2, session: 4, directory: directory(78), at: "newer:9192")
        }
        let unknown = ReleaseBrokerRequest(brokerID: 9)
        #expect(try await world.controller.releaseBroker(unknown).errorCode == 102)
    }

    /// A cluster whose broker 2 is gone for good, as a command has said.
    private func worldWithoutBroker2() async throws -> World {
        let world = await World()
        let level = FeatureLevel.releasedBrokers
        _ = try await world.log.propose(.setFeatureLevel(level))
        try await world.register(2, level: level)
        try await world.lose(2)
        try await release(world)
        return world
    }

    private func release(_ world: World) async throws {
        let answer = try await world.controller.releaseBroker(ReleaseBrokerRequest(brokerID: 2))
        #expect(answer.errorCode == 0)
        #expect(world.log.store.metadata.releasedBrokers == [2])
    }

    private func claim(_ number: Int32, _ world: World) async throws {
        try await world.register(
            2,
            session: UInt64(number),
            directory: directory(number),
            at: "new\(number):9192",
            level: FeatureLevel.releasedBrokers
        )
    }

    @Test func `a number stays free under the next leader, and for one machine`() async throws {
        let next = try await worldWithoutBroker2().successor()
        try await claim(77, next)
        #expect(next.log.store.metadata.broker(2)?.directoryID == directory(77))
        #expect(next.log.store.metadata.releasedBrokers.isEmpty)
        let refusal = await #expect(throws: Refusal.self) { try await claim(78, next) }
        #expect(refusal?.isBrokerIDTaken == true)
        #expect(next.log.store.metadata.broker(2)?.directoryID == directory(77))
    }

    @Test func `a number that nobody takes in time is not free any more`() async throws {
        let next = try await worldWithoutBroker2().successor()
        await next.controller.tick()
        next.clock.advance(.seconds(599))
        #expect(await next.controller.isReleased(2))
        // Who asks once more has the whole time once more.
        try await release(next)
        next.clock.advance(.seconds(599))
        #expect(await next.controller.isReleased(2))
        next.clock.advance(.seconds(2))
        #expect(await !next.controller.isReleased(2), "before it is recorded")
        try await until {
            await next.controller.tick()
            return next.log.store.metadata.releasedBrokers.isEmpty
        }
        let refusal = await #expect(throws: Refusal.self) { try await claim(77, next) }
        #expect(refusal?.isBrokerIDTaken == true)
    }

    // MARK: Controllers

    @Test func `a seeded directory holds the metadata as the only member's snapshot`()
        async throws
    {
        let world = await World()
        try await world.registerAll()
        _ = try await world.createTopic("orders")
        try await world.settle { world.log.store.metadata.clusterID != nil }
        let metadata = world.log.store.metadata
        let files = MemoryFiles()
        try files.makeDirectories("/seed")
        try await RecoveredController.write(
            metadata,
            after: 9,
            for: 2,
            at: "new:9190",
            in: "/seed",
            files: files
        )
        let executor = ThreadExecutor(name: "test")
        defer { executor.stop() }
        var random = SystemRandomNumberGenerator()
        // The sizes of a controller: those of a broker would fill a gigabyte of memory.
        var options = RaftLogOptions()
        (options.walFileBytes, options.walFilesMax) = (8 << 20, 2)
        let (directory, logs) = try LogDirectory.open(
            path: "/seed",
            files: files,
            writer: executor,
            reader: executor,
            options: options,
            cluster: nil,
            random: &random
        )
        #expect(directory.cluster == metadata.clusterID)
        let log = try #require(logs.first)
        let (hard, members) = log.initialState
        #expect(hard.term > 9 && members.voters == [NodeID(owner: 2, incarnation: 2)])
        let snapshot = try #require(try directory.loadSnapshot(.metadata))
        let read = try ClusterMetadata(json: snapshot.data.copyBytes())
        #expect(read.topics == metadata.topics && read.brokers == metadata.brokers)
        #expect(hard.commit.rawValue == read.version.rawValue)
        #expect(read.controllerReplicas.first?.directoryID == directory.directoryID)
        #expect(!RecoveredController.isUnfinished("/seed", files: files))
    }

    @Test func `a directory whose seeding has failed is known as unfinished`() async throws {
        let world = await World()
        try await world.registerAll()
        try await world.settle { world.log.store.metadata.clusterID != nil }
        let metadata = world.log.store.metadata
        let files = MemoryFiles()
        try files.makeDirectories("/seed")
        files.fail(.sync, path: ".snapshot")
        await #expect(throws: RecoveredController.Failure.self) {
            try await RecoveredController.write(
                metadata,
                after: 9,
                for: 2,
                at: "new:9190",
                in: "/seed",
                files: files
            )
        }
        files.restart(after: .everythingUnsynced)
        #expect(RecoveredController.isUnfinished("/seed", files: files))
    }
}
