import InterBroker
import InterBrokerProtocol
import LogCapture
import Metadata
import Model
import Synchronization
import Testing

@testable import Controller

/// Whom a leader believes to be which broker, and by what brokers recognise it.
@Suite struct TrustTests {
    private func newKey() -> OrderKey {
        var random = SystemRandomNumberGenerator()
        return OrderKey(using: &random)
    }

    // MARK: Orders

    @Test func `orders show the key that the broker gave, and wait until it has given one`()
        async throws
    {
        let world = await World(brokers: 2)
        let first = newKey()
        try await world.register(1, key: first)
        try await world.register(2)
        try await world.settle(isHeard: false) { !world.brokers.keys(shownTo: 1).isEmpty }
        #expect(world.brokers.keys(shownTo: 1).allSatisfy { $0 == first })
        #expect(world.brokers.keys(shownTo: 2).allSatisfy { $0 == nil }, "of an older release")
        let next = await world.successor()
        let count = world.brokers.keys(shownTo: 1).count
        for _ in 0..<20 {
            world.clock.advance(.milliseconds(50))
            await next.controller.tick()
            await next.finishTasks()
        }
        #expect(world.brokers.keys(shownTo: 1).count == count, "it has not called this leader")
        try await next.heartbeat(1, key: first)
        try await next.settle(isHeard: false) { world.brokers.keys(shownTo: 1).count > count }
        let second = newKey()
        try await next.register(1, session: 2, key: second)
        try await next.settle(isHeard: false) { world.brokers.keys(shownTo: 1).last == second }
        #expect(!world.capture.texts.joined().contains("\(first)"))
    }

    // MARK: Addresses

    @Test func `a broker that is not where it says is not registered`() async throws {
        let world = await World()
        let handler = RegisterBrokerHandler(controller: world.controller)
        let request = RegisterBrokerRequest(
            clientHost: "b1",
            clientPort: 9092,
            peerAddress: "b1:9192",
            directoryID: directory(1),
            session: session(1)
        )
        func register(from address: String) async throws -> RegisterBrokerResponse {
            let context = RequestContext(
                header: RequestHeader(
                    clusterID: nil,
                    senderRole: .broker,
                    senderID: 1,
                    targetID: 1,
                    requestID: RequestID(.zero)
                ),
                peer: "\(address):40000",
                logger: world.capture.logger
            ) { $0 == "b1:9192" && address == "192.0.2.1" }
            return try await handler.handle(request, context)
        }
        do {
            _ = try await register(from: "192.0.2.9")
            Issue.record("a broker was taken at an address that is not its own")
        } catch let refusal as Refusal {
            #expect(refusal.rejectsBroker && !refusal.isBrokerIDTaken)
            #expect(refusal.message.contains("192.0.2.9, which is no address of b1:9192"))
        }
        #expect(try await register(from: "192.0.2.1").showsKey == true)
    }

    @Test func `who does not lead looks up nobody's host, and too many are no reason to give up`()
        async throws
    {
        let world = await World()
        let handler = RegisterBrokerHandler(controller: world.controller)
        let looks = Atomic(0)
        func register() async throws -> Refusal {
            let request = RegisterBrokerRequest(
                clientHost: "b1",
                clientPort: 9092,
                peerAddress: "b1:9192",
                directoryID: directory(1),
                session: session(1)
            )
            let context = RequestContext(
                header: RequestHeader(
                    clusterID: nil,
                    senderRole: .broker,
                    senderID: 1,
                    targetID: 1,
                    requestID: RequestID(.zero)
                ),
                peer: "192.0.2.1:40000",
                logger: world.capture.logger
            ) { _ in
                looks.add(1, ordering: .relaxed)
                return nil
            }
            do {
                _ = try await handler.handle(request, context)
            } catch {
                return error
            }
            throw NeverHappened()
        }
        let busy = try await register()
        #expect(busy.error == "busy" && !busy.rejectsBroker)
        #expect(looks.load(ordering: .relaxed) == 1)
        await world.depose()
        #expect(try await register().isNotControllerLeader)
        #expect(looks.load(ordering: .relaxed) == 1)
    }

    @Test func `the leader knows where everybody is, and others do not judge strangers`()
        async throws
    {
        let world = await World()
        let store = world.log.store
        #expect(store.place(of: .broker, 1) == .nowhere)
        try await world.register(1)
        #expect(store.place(of: .broker, 1) == .at(["broker1:9192"]))
        #expect(store.place(of: .controller, 2) == .at(["c2:9190"]))
        #expect(store.place(of: .controller, 9) == .nowhere)
        await world.depose()
        #expect(store.place(of: .broker, 1) == .at(["broker1:9192"]))
        #expect(store.place(of: .broker, 7) == .unknown)
    }

    @Test func `no controller tells a stranger what the cluster is`() async throws {
        let world = await World()
        try await world.register(1)
        let handler = GetTopicMetadataHandler(controller: world.controller, store: world.log.store)
        func ask(_ id: Int32) async throws -> GetTopicMetadataResponse {
            let context = RequestContext(
                header: RequestHeader(
                    clusterID: nil,
                    senderRole: .broker,
                    senderID: id,
                    targetID: 1,
                    requestID: RequestID(.zero)
                ),
                peer: "192.0.2.1:40000",
                logger: world.capture.logger
            )
            return try await handler.handle(GetTopicMetadataRequest(sinceVersion: 0), context)
        }
        await world.depose()
        #expect(try await ask(1).full)
        let refusal = await #expect(throws: Refusal.self) { try await ask(7) }
        #expect(refusal?.isNotControllerLeader == true && refusal?.leaderAddress == "c2:9190")
    }

    // MARK: Groups

    @Test func `a broker speaks only for replicas that it holds`() async throws {
        let world = await World(brokers: 4)
        try await world.registerAll(4)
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
        let leader = NodeID(owner: 1, incarnation: 1)
        func say(
            _ node: NodeID,
            _ term: Term,
            _ members: [MembersReport] = [],
            by broker: BrokerID
        ) async throws {
            _ = try await controller.reportLeaders(
                ReportLeadersRequest(
                    session: session(1),
                    leaders: [LeaderReport(group: 1001, term: term, node: node)],
                    members: members
                ),
                of: broker
            )
        }
        let last = Term(1 << 63)
        try await say(NodeID(owner: 4, incarnation: 1), last, by: 4)
        try await say(leader, last, by: 4)
        try await say(leader, last, by: 2)
        try await say(NodeID(owner: 2, incarnation: 2), last, by: 2)
        #expect(await controller.reportedLeaders().map(\.node) == [leader])
        #expect(await controller.reportedLeaders().map(\.term) == [1])
        // Nor does it say that a move is finished, which would delete what the others hold.
        #expect(try await world.reassign("orders", to: [4, 1, 2]).errorCode == 0)
        let info = try world.partition("orders")
        let members = MembersReport(
            group: 1001,
            targetVersion: try #require(info.reassignment?.version),
            voters: info.desired.map(\.node),
            learners: []
        )
        for broker in [BrokerID(4), 3] { try await say(leader, 1, [members], by: broker) }
        await world.finishTasks()
        #expect(try world.partition("orders").reassignment != nil)
        try await say(leader, 1, [members], by: 1)
        try await world.settle { world.metadata.reassignmentCount == 0 }
    }

    // MARK: Numbers

    /// Registers a daemon under the number of broker 1, and says what becomes of it.
    private func claim(
        _ world: World,
        session: UInt64 = 9,
        directory: DirectoryID? = nil,
        at address: String? = nil
    ) async throws -> String {
        do {
            try await world.register(1, session: session, directory: directory, at: address)
            return "taken in"
        } catch {
            return try #require(error as? Refusal).error
        }
    }

    @Test func `another broker never inherits a number by itself`() async throws {
        let world = await World()
        try await world.register(1)
        let other = directory(77)
        #expect(try await claim(world, directory: other, at: "c:9192") == "broker ID taken")
        world.clock.advance(.seconds(3_600))
        await world.controller.tick()
        try await until { world.log.store.metadata.onlineBrokers.isEmpty }
        #expect(try await claim(world, directory: other, at: "c:9192") == "broker ID taken")
        #expect(world.log.store.metadata.broker(1)?.directoryID == world.brokers[1].directory)
        // Its disk was lost: the same machine, and nobody is heard there.
        #expect(try await claim(world, directory: other) == "taken in")
    }

    @Test func `a broker may move with its data once the old place is silent`() async throws {
        let world = await World()
        try await world.register(1)
        #expect(try await claim(world, at: "new:9192") == "broker ID in use")
        world.clock.advance(.seconds(4))
        #expect(try await claim(world, at: "new:9192") == "taken in")
        #expect(world.log.store.metadata.broker(1)?.peerAddress == "new:9192")
    }

    @Test func `a copy of a data directory is told from a broker that moves`() async throws {
        let world = await World()
        try await world.register(1)
        #expect(try await claim(world, at: "copy:9192") == "broker ID in use")
        world.clock.advance(.milliseconds(900))
        try await world.heartbeat(1)
        #expect(
            try await claim(world, at: "copy:9192") == "broker ID in use",
            "sent before it ended"
        )
        world.clock.advance(.milliseconds(900))
        try await world.heartbeat(1)
        #expect(try await claim(world, at: "copy:9192") == "broker ID taken")
        // Who asks later, and is another run, is judged anew.
        #expect(try await claim(world, session: 10, at: "copy:9192") == "broker ID in use")
        try await world.heartbeat(1)
    }

    @Test func `a quick restart takes its own place at once`() async throws {
        let world = await World()
        try await world.register(1)
        #expect(try await claim(world) == "taken in")
    }
}
