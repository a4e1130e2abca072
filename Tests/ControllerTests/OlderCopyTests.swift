import InterBrokerProtocol
import LogCapture
import Metadata
import Model
import Telemetry
import Testing

@testable import Controller

/// A broker on an older copy of its data directory has forgotten votes and entries.
@Suite struct OlderCopyTests {
    /// A cluster in which brokers register with how far their logs have come.
    private func newWorld() async throws -> World {
        let world = await World()
        _ = try await world.log.propose(.setFeatureLevel(FeatureLevel.newest))
        return world
    }

    private func register(
        _ id: Int32,
        _ world: World,
        session: UInt64,
        found: UInt64,
        acceptance: UInt32 = 0,
        change: (inout LogAge) -> Void = { _ in }
    ) async throws {
        var age = LogAge(found: found, reached: found + 1, acceptance: acceptance)
        change(&age)
        try await world.register(
            id,
            session: session,
            level: FeatureLevel.newest,
            age: age
        )
    }

    private func reached(_ id: BrokerID, _ world: World) -> UInt64? {
        world.log.store.metadata.broker(id)?.logReached
    }

    @Test func `a copy that lacks what the broker has told is refused by name`() async throws {
        let world = try await newWorld()
        try await register(1, world, session: 1, found: 5)
        #expect(reached(1, world) == 6)
        let refusal = await #expect(throws: Refusal.self) {
            try await register(1, world, session: 2, found: 5)
        }
        #expect(refusal?.isOlderCopy == true && refusal?.endsDaemon == true)
        #expect(refusal?.rejectsBroker == true)
        #expect(refusal?.message.contains("lacks what broker 1 had written") == true)
        #expect(refusal?.message.contains("martlet cluster accept-copy") == true)
        // A copy of the directory while the broker ran.
        try await world.heartbeat(1, reached: 40)
        await #expect(throws: Refusal.self) {
            try await register(1, world, session: 2, found: 39)
        }
        // The same run may ask again, and the directory itself comes back with all of it.
        try await register(1, world, session: 1, found: 5)
        try await register(1, world, session: 3, found: 40)
        #expect(reached(1, world) == 41)
        // Another directory is another matter, and does not make an older copy of this one newer.
        world.clock.advance(.seconds(4))
        try await world.register(
            1,
            session: 6,
            directory: directory(77),
            level: FeatureLevel.newest,
            age: LogAge(found: 1, reached: 2)
        )
        #expect(reached(1, world) == 2)
        world.clock.advance(.seconds(4))
        await #expect(throws: Refusal.self) {
            try await register(1, world, session: 7, found: 40)
        }
        try await register(1, world, session: 7, found: 41)
        #expect(reached(1, world) == 42)
    }

    @Test func `a broker whose log is damaged may have less, as no group counts on it`()
        async throws
    {
        let world = try await newWorld()
        try await register(1, world, session: 1, found: 5)
        try await register(1, world, session: 2, found: 4) { $0.isDamaged = true }
        #expect(reached(1, world) == 5)
        try await register(1, world, session: 3, found: 5)
    }

    @Test func `what another run has told is not recorded of this one`() async throws {
        let world = try await newWorld()
        try await register(1, world, session: 1, found: 5)
        let broker = try #require(world.log.store.metadata.broker(1))
        var tracker = BrokerTracker(silence: .seconds(3), now: .zero)
        let told = [DirectoryLog(directoryID: broker.directoryID, reached: 99)]
        tracker.reached(told, 1, in: session(7))
        #expect(tracker.logReached(of: broker, in: broker.directoryID) == 6)
        let later = Duration.seconds(9_999)
        #expect(tracker.takeDueProgress(in: world.log.store.metadata, at: later).isEmpty)
        tracker.reached(told, 1, in: broker.session)
        #expect(tracker.logReached(of: broker, in: broker.directoryID) == 99)
        let latest = later * 2
        #expect(tracker.takeDueProgress(in: world.log.store.metadata, at: latest).count == 1)
    }

    @Test func `a partition that only the directory had begins anew on an accepted copy`()
        async throws
    {
        let world = try await newWorld()
        try await register(1, world, session: 1, found: 5)
        _ = try await world.createTopic("new", partitions: 1, replicas: 1)
        try await world.settle {
            world.log.store.metadata.startedReplicas(on: 1).count == 1
        }
        // The copy is older than the topic.
        world.brokers.change(1) { $0.groups = [:] }
        try await register(1, world, session: 2, found: 3, acceptance: 1) { $0.isAccepted = true }
        try await world.settle { !world.brokers[1].groups.isEmpty }
        #expect(!world.capture.texts.contains { $0.contains("does not run its replica") })
    }

    @Test func `the next leader knows how far a broker had come that is away`() async throws {
        let world = try await newWorld()
        try await register(1, world, session: 1, found: 5)
        try await world.heartbeat(1, reached: 40)
        try await world.lose(1)
        try await world.settle { reached(1, world) == 40 }
        let next = await world.successor()
        await #expect(throws: Refusal.self) { try await register(1, next, session: 2, found: 39) }
        try await register(1, next, session: 2, found: 40)
    }

    @Test func `what a broker writes for long is recorded now and then`() async throws {
        let world = try await newWorld()
        try await register(1, world, session: 1, found: 5)
        for (time, expected) in [(3_000, 6), (700, 40)] as [(Int, UInt64)] {
            world.clock.advance(.seconds(time))
            try await world.heartbeat(1, reached: 40)
            await world.controller.tick()
            try await until { reached(1, world) == expected }
        }
    }

    @Test func `below the feature level the metadata say nothing of it, and the leader knows`()
        async throws
    {
        let world = await World()
        try await register(1, world, session: 1, found: 5)
        try await world.heartbeat(1, reached: 40)
        #expect(reached(1, world) == nil)
        await #expect(throws: Refusal.self) {
            try await register(1, world, session: 2, found: 39)
        }
        try await world.lose(1)
        #expect(world.log.commands.allSatisfy { $0.level == 1 })
    }

    @Test func `a leader that needs no accepted copy stays known`() async throws {
        let world = try await newWorld()
        for id: Int32 in 1...3 { try await register(id, world, session: 1, found: 5) }
        try await world.lose(3)
        let creation = TopicCreation(
            name: try name("orders"),
            topicID: TopicID(UniqueID(high: 1, low: 1)),
            assignments: [[1, 2, 3]],
            configs: TopicConfigs([])
        )
        _ = try await world.log.propose(.createTopic(creation))
        try await world.settle { world.log.store.metadata.startedReplicas(on: 1).count == 1 }
        try await world.reportLeaders()
        try await register(3, world, session: 2, found: 3, acceptance: 1) { $0.isAccepted = true }
        let leaders = await world.controller.reportedLeaders()
        #expect(leaders.map(\.node) == [NodeID(owner: 1, incarnation: 1)])
    }

    @Test func `an accepted copy is filled from the others where they are a majority`()
        async throws
    {
        let world = try await newWorld()
        for id: Int32 in 1...3 { try await register(id, world, session: 1, found: 5) }
        _ = try await world.createTopic("orders", partitions: 1)
        _ = try await world.createTopic("alone", partitions: 3, replicas: 1)
        try await world.settle {
            let metadata = world.log.store.metadata
            return metadata.brokers.allSatisfy { metadata.startedReplicas(on: $0.id).count == 2 }
        }
        func replaced() -> [ReplicaReference] {
            world.log.commands.flatMap { command -> [ReplicaReference] in
                if case .replaceReplicas(let lost) = command { lost } else { [] }
            }
        }
        func ledGroups() async -> Set<RaftGroupID> {
            let own = world.log.store.metadata.partitions(on: 1).map(\.info.group)
            return Set(await world.controller.reportedLeaders().map(\.group)).intersection(own)
        }
        #expect(await ledGroups().count == 2)
        for id: Int32 in [2, 3] { try await world.lose(id) }
        try await register(1, world, session: 2, found: 3, acceptance: 1) { $0.isAccepted = true }
        #expect(replaced().isEmpty, "nobody else is there")
        #expect(await ledGroups().isEmpty, "the copy may know earlier terms only")
        for id: Int32 in [2, 3] { world.brokers.change(id) { $0.isUp = true } }
        try await world.settle { world.log.store.metadata.onlineBrokers.count == 3 }
        try await register(1, world, session: 3, found: 3, acceptance: 2) { $0.isAccepted = true }
        let orders = try #require(world.log.store.metadata.topic(try name("orders")))
        #expect(replaced().map(\.group) == orders.partitions.map(\.group))
        #expect(replaced().map(\.node) == [NodeID(owner: 1, incarnation: 1)])
        // The others may be online and empty, so the journal promises nothing.
        #expect(world.capture.texts.contains { $0.contains("if other brokers can fill them") })
        // What the directory held before is the older copy now.
        await #expect(throws: Refusal.self) { try await register(1, world, session: 4, found: 99) }
        try await register(1, world, session: 4, found: 4, acceptance: 2)
    }

    /// Three brokers, each of which runs a replica of the one partition of "orders".
    private func worldWithOrders() async throws -> World {
        let world = try await newWorld()
        for id: Int32 in 1...3 { try await register(id, world, session: 1, found: 5) }
        _ = try await world.createTopic("orders", partitions: 1)
        try await world.settle {
            let metadata = world.log.store.metadata
            return metadata.brokers.allSatisfy { metadata.startedReplicas(on: $0.id).count == 1 }
        }
        return world
    }

    private func replacedNodes(_ world: World) -> [NodeID] {
        world.log.commands.flatMap { command -> [NodeID] in
            guard case .replaceReplicas(let lost) = command else { return [] }
            return lost.map(\.node)
        }
    }

    @Test func `an accepted copy keeps its vote while another broker has an empty disk`()
        async throws
    {
        let world = try await worldWithOrders()
        try await world.lose(2)
        world.brokers.change(2) { broker in
            broker.isUp = true
            broker.directory = directory(77)
            broker.groups = [:]
        }
        try await register(2, world, session: 2, found: 1)
        try await world.settle { !replacedNodes(world).isEmpty }
        try await register(3, world, session: 2, found: 3, acceptance: 1) { $0.isAccepted = true }
        #expect(replacedNodes(world) == [NodeID(owner: 2, incarnation: 1)])
    }

    @Test func `an accepted copy keeps its vote while a move waits for a broker`() async throws {
        let world = try await worldWithOrders()
        try await register(4, world, session: 1, found: 5)
        try await world.lose(4)
        _ = try await world.reassign("orders", to: [1, 2, 4])
        let moving = try world.partition("orders")
        try #require(moving.adding.map(\.broker) == [4])
        try await register(1, world, session: 2, found: 3, acceptance: 1) { $0.isAccepted = true }
        #expect(replacedNodes(world).isEmpty)
    }

    @Test func `a move whose new copy has vanished is a trouble until it is cancelled`()
        async throws
    {
        let world = try await worldWithOrders()
        world.brokers.change(4) { $0.isUp = true }
        try await register(4, world, session: 1, found: 5)
        _ = try await world.reassign("orders", to: [1, 2, 4])
        try await world.settle { world.metadata.startedReplicas(on: 4).count == 1 }
        #expect(await world.controller.moveTroubles.isEmpty)
        world.brokers.change(4) { $0.groups = [:] }
        try await world.settle {
            try await world.heartbeat(4, withGroups: true)
            return await !world.controller.moveTroubles.isEmpty
        }
        let told = await world.controller.moveTroubles.map(\.what)
        #expect(told == ["a move waits: broker 4 does not run its new copy of orders/0"])
        let gauge = await world.controller.metrics.stalledMove
        try await world.settle { gauge.value == 1 }
        _ = try await world.reassign("orders", to: nil)
        try await world.settle { gauge.value == 0 }
    }

    @Test func `a replica that an accepted copy lacks is replaced when the others are back`()
        async throws
    {
        let world = try await worldWithOrders()
        try await world.lose(2)
        // The copy is older than the topic.
        world.brokers.change(3) { $0.groups = [:] }
        try await register(3, world, session: 2, found: 3, acceptance: 1) { $0.isAccepted = true }
        try await world.settle {
            world.capture.texts.contains { $0.contains("does not run its replica") }
        }
        #expect(replacedNodes(world).isEmpty)
        world.brokers.change(2) { $0.isUp = true }
        try await world.settle { !replacedNodes(world).isEmpty }
        #expect(replacedNodes(world) == [NodeID(owner: 3, incarnation: 1)])
    }

    @Test func `the next leader fills an accepted copy that the broker tells it of`() async throws {
        let world = try await worldWithOrders()
        try await world.lose(2)
        // The copy is older than the topic.
        world.brokers.change(3) { $0.groups = [:] }
        try await register(3, world, session: 2, found: 3, acceptance: 1) { $0.isAccepted = true }
        let next = await world.successor()
        next.brokers.change(2) { $0.isUp = true }
        try await next.settle {
            next.metadata.onlineBrokers.count == 3
                && next.capture.texts.contains { $0.contains("does not run its replica") }
        }
        #expect(replacedNodes(next).isEmpty, "nobody has told it of the acceptance")
        let beat = BrokerHeartbeatRequest(
            session: session(2),
            metadataVersion: next.brokers[3].version,
            digest: next.brokers.digest(3),
            acceptedCopies: [next.brokers[3].directory]
        )
        _ = try await next.controller.heartbeat(beat, of: BrokerID(3))
        try await next.settle { !replacedNodes(next).isEmpty }
        #expect(replacedNodes(next) == [NodeID(owner: 3, incarnation: 1)])
    }
}
