import InterBroker
import InterBrokerProtocol
import LogCapture
import Logging
import Metadata
import Model
import Raft
import Testing

@testable import Controller

/// A push that has to be there.
private func begun(_ push: PushTable.Push?) throws -> PushTable.Push { try #require(push) }

/// No push is needed, or none may begin.
private func expectIdle(
    _ push: PushTable.Push?,
    sourceLocation: SourceLocation = #_sourceLocation
) {
    #expect(push == nil, sourceLocation: sourceLocation)
}

@Suite struct PureTests {
    @Test func `the fixed lines are word for word`() {
        let capture = LogCapture()
        LogLines.startingRaftGroups(3, capture.logger)
        LogLines.stoppingRaftGroups(3, capture.logger)
        #expect(
            capture.texts == [
                "Starting Raft groups for 3 partitions across multiple brokers",
                "Stopping Raft groups for 3 partitions across multiple brokers",
            ]
        )
    }

    @Test func `what happens to controllers is told in words`() {
        let capture = LogCapture()
        let logger = capture.logger
        let node = NodeID(owner: 2, incarnation: 3)
        let replica = ControllerReplica(
            node: node,
            directoryID: directory(2),
            address: "c2:9190",
            state: .voting
        )
        LogLines.waitsForPlace("run a command", logger)
        LogLines.controllerPlaced(replica, logger)
        LogLines.controllerVotes(replica, logger)
        LogLines.controllerMoved(replica, logger)
        LogLines.controllerLeaving(2, logger)
        LogLines.controllerRemoved(replica, logger)
        LogLines.removedHere(2, logger)
        LogLines.controllerStep(.members(.wait(.catchingUp(node))), logger)
        LogLines.controllerStep(.members(.wait(.noMajority)), logger)
        LogLines.controllerStep(.members(.wait(.leavingJoint)), logger)
        let successor = NodeID(owner: 2, incarnation: 4)
        LogLines.controllerStep(
            .members(
                .change([
                    ConfChangeSingle(.addNode, successor), ConfChangeSingle(.removeNode, node),
                ])
            ),
            logger
        )
        LogLines.controllerStep(
            .members(.change([ConfChangeSingle(.addLearnerNode, successor)])),
            logger
        )
        LogLines.controllerStep(.members(.transfer(node)), logger)
        #expect(
            capture.texts == [
                "Waiting to be added: run a command",
                "Adding controller 2 at c2:9190 as incarnation 3",
                "Controller 2 (incarnation 3) has all entries and votes from now on",
                "The address of controller 2 is c2:9190 now",
                "Removing controller 2",
                "Controller 2 (incarnation 3) is no member of the controllers any more",
                """
                This controller, 2, is no member of the cluster's controllers any more: it may be \
                stopped. If it should be one, it may run on data from before it was replaced: \
                see martlet cluster doctor
                """,
                """
                Changing the controllers has to wait: controller 2 (incarnation 3) does not have \
                all entries yet
                """,
                """
                Changing the controllers has to wait: too many of the remaining controllers do not \
                answer
                """,
                """
                Changing the controllers has to wait: the last change of members is not complete \
                yet
                """,
                "Changing the controllers: controller 2 gets a vote, controller 2 is removed",
                "Changing the controllers: controller 2 gets the log",
                "Handing the leadership to controller 2: this one is being removed",
            ]
        )
    }

    @Test func `an order that fails waits longer each time, and never above the limit`() {
        var orders = PendingOrders()
        let replica = ReplicaReference(group: 1001, node: NodeID(owner: 1, incarnation: 1))
        var now = Duration.zero
        var delays: [Duration] = []
        for _ in 0..<8 {
            #expect(orders.mayBegin(replica, at: now))
            orders.begin(replica)
            #expect(!orders.mayBegin(replica, at: now))
            orders.fail(replica, at: now)
            let start = now
            while !orders.mayBegin(replica, at: now) { now += .milliseconds(100) }
            delays.append(now - start)
        }
        #expect(
            delays
                == [200, 400, 800, 1_600, 3_200, 6_400, 10_000, 10_000].map {
                    .milliseconds($0)
                }
        )
        orders.begin(replica)
        orders.fail(replica, at: now)
        orders.forgetFailures(1)
        #expect(orders.mayBegin(replica, at: now))
    }

    @Test func `one push at a time, and what changes meanwhile goes into the next one`() throws {
        let store = MetadataStore()
        var table = PushTable()
        var leaders = LeaderTable()
        func change() {
            _ = store.apply(.allocateProducerIDs(1), "{}", at: store.version + 1)
        }
        let greeting = try begun(table.begin(to: 1, store, leaders, at: .zero))
        #expect(greeting.request.version == 0 && greeting.request.commands.isEmpty)
        change()
        change()
        leaders.take(LeaderReport(group: 1001, term: 2, node: 5))
        table.leaderChanged(1001)
        expectIdle(table.begin(to: 1, store, leaders, at: .zero))
        table.succeed(greeting, to: 1, holding: 0, at: .zero)
        let push = try begun(table.begin(to: 1, store, leaders, at: .zero))
        #expect(push.request.fromVersion == 0 && push.request.version == 2)
        #expect(push.request.commands.map(\.version) == [1, 2])
        #expect(push.request.leaders.map(\.group) == [1001])
        table.succeed(push, to: 1, holding: 2, at: .zero)
        expectIdle(table.begin(to: 1, store, leaders, at: .zero))
        #expect(table.hasReached(2, 1) && !table.hasReached(3, 1))
    }

    @Test func `the answer of an earlier session does not count for the next one`() throws {
        let store = MetadataStore()
        var table = PushTable()
        var leaders = LeaderTable()
        leaders.take(LeaderReport(group: 1001, term: 2, node: 5))
        table.leaderChanged(1001)
        let early = try begun(table.begin(to: 1, store, leaders, at: .zero))
        table.restarted(1)
        table.succeed(early, to: 1, holding: 0, at: .zero)
        let next = try begun(table.begin(to: 1, store, leaders, at: .zero))
        #expect(next.request.leaders.map(\.group) == [1001])
        table.succeed(next, to: 1, holding: 0, at: .zero)
        expectIdle(table.begin(to: 1, store, leaders, at: .zero))
    }

    @Test func `a push that fails is tried again later, with everything that is new`() throws {
        let store = MetadataStore()
        var table = PushTable()
        let leaders = LeaderTable()
        let first = try begun(table.begin(to: 1, store, leaders, at: .zero))
        table.succeed(first, to: 1, holding: 0, at: .zero)
        _ = store.apply(.allocateProducerIDs(1), "{}", at: 1)
        _ = try begun(table.begin(to: 1, store, leaders, at: .zero))
        table.fail(to: 1, at: .zero)
        expectIdle(table.begin(to: 1, store, leaders, at: .milliseconds(100)))
        let again = try begun(table.begin(to: 1, store, leaders, at: .milliseconds(200)))
        // What the broker holds is not known any more: it pulls if it lacks something.
        #expect(again.request.fromVersion == 1 && again.request.commands.isEmpty)
        table.succeed(again, to: 1, holding: 0, at: .zero)
        expectIdle(table.begin(to: 1, store, leaders, at: .milliseconds(100)))
        let delta = try begun(table.begin(to: 1, store, leaders, at: .milliseconds(200)))
        #expect(delta.request.commands.count == 1)
    }

    @Test func `only recent commands are kept, and a version before them needs everything`() {
        let store = MetadataStore()
        let count = MetadataStore.recentCommandsMax + 10
        for version in 1...count {
            let command = MetadataCommand.allocateProducerIDs(1)
            _ = store.apply(command, "x", at: MetadataVersion(UInt64(version * 2)))
        }
        #expect(store.commands(since: 0) == nil)
        let last = MetadataVersion(UInt64(count * 2))
        #expect(store.commands(since: last) == [])
        #expect(store.commands(since: last - 3)?.map(\.version) == [last - 2, last])
        #expect(store.commands(since: last + 1) == nil)
    }

    @Test func `pages are cut between characters and make the whole`() {
        let text = String(repeating: "aé€😀", count: 50)
        let pages = MetadataStore.cut(Array(text.utf8), pageBytesMax: 7)
        #expect(pages.joined() == text)
        #expect(pages.allSatisfy { $0.utf8.count <= 7 && !$0.isEmpty })
        #expect(MetadataStore().pages().texts.count == 1)
    }

    @Test func `every type of request of the controller stands in the table once`() async {
        let world = await World()
        let table = requestConfigs(
            id: 1,
            directoryID: directory(1),
            controller: world.controller,
            store: world.log.store
        )
        let types = table.map(\.type.rawValue)
        #expect(
            types.sorted() == [
                1000, 1001, 1002, 1005, 1006, 1007, 1009, 1010, 1011, 1012, 1013,
                1015, 1017, 1018, 1019, 1020, 1021, 1023, 1024, 1026, 1027, 1028, 1029, 1030,
            ]
        )
    }

    private func context(_ world: World) -> RequestContext {
        RequestContext(
            header: RequestHeader(
                clusterID: nil,
                senderRole: .broker,
                senderID: 1,
                targetID: 1,
                requestID: RequestID(.zero)
            ),
            peer: "test",
            logger: world.capture.logger
        )
    }

    @Test func `a reader of several pages comes to an end while the metadata change`() async throws
    {
        let world = await World()
        try await world.registerAll()
        let store = world.log.store
        let long = ConfigEntry("long", String(repeating: "x", count: MetadataStore.pageBytesMax))
        let delta = ConfigDelta(set: TopicConfigs([long]))
        _ = store.apply(.changeBrokerConfigs(delta), "{}", at: store.version + 1)
        let handler = GetTopicMetadataHandler(controller: world.controller, store: store)
        /// Reads a page; the metadata change after each.
        func read(after last: GetTopicMetadataResponse?) async throws -> GetTopicMetadataResponse {
            defer { _ = store.apply(.allocateProducerIDs(1), "{}", at: store.version + 1) }
            let request = GetTopicMetadataRequest(
                sinceVersion: 0,
                page: last.map { $0.page + 1 } ?? 0,
                pageVersion: last?.version
            )
            return try await handler.handle(request, context(world))
        }
        let first = try await read(after: nil)
        let other = try await read(after: nil)
        #expect(first.pages == 2 && other.version == first.version + 1)
        for begun in [first, other] {
            let next = try await read(after: begun)
            #expect((next.page, next.version) == (1, begun.version))
        }
        // Only a few versions are kept: a reader that comes too late begins again.
        for _ in 0..<3 { _ = try await read(after: nil) }
        let page = try await read(after: first).page
        #expect(page == 0)
    }

    @Test func `metadata is answered as a delta, or in full to a stranger`() async throws {
        let world = await World()
        try await world.registerAll()
        let handler = GetTopicMetadataHandler(controller: world.controller, store: world.log.store)
        let context = context(world)
        let full = try await handler.handle(GetTopicMetadataRequest(sinceVersion: 0), context)
        #expect(full.full && full.pages == 1)
        #expect(try ClusterMetadata(json: Array(full.snapshot.utf8)) == world.log.store.metadata)
        let delta = try await handler.handle(
            GetTopicMetadataRequest(sinceVersion: full.version - 1),
            context
        )
        #expect(!delta.full && delta.commands.count == 1 && delta.version == full.version)
        await #expect(throws: Refusal.self) {
            try await handler.handle(
                GetTopicMetadataRequest(sinceVersion: 0, page: 7, pageVersion: full.version),
                context
            )
        }
    }
}

@Suite struct StateMachineTests {
    private final class Failures {
        var reasons: [String] = []
    }

    @Test func `commands in batches are applied, and what cannot be read stops everything`() {
        let store = MetadataStore()
        let failures = Failures()
        let machine = MetadataStateMachine(
            store: store,
            logger: Logger(label: "test"),
            events: { _ in },
            failed: { failures.reasons.append($0) }
        )
        let batch = MetadataRecord.write(.allocateProducerIDs(7), unixMilliseconds: 5)
        machine.apply(1, .normal, [])
        machine.apply(2, .normal, batch)
        #expect(machine.effects(at: 2) == [.producerIDsAllocated(first: 0, count: 7)])
        #expect(store.version == 2 && failures.reasons.isEmpty)
        var torn = batch
        torn.removeLast()
        machine.apply(3, .normal, torn)
        #expect(failures.reasons.count == 1)
        machine.apply(4, .normal, batch)
        #expect(store.version == 2 && machine.takeSnapshot() == nil)
    }

    @Test func `a snapshot restores what was applied`() throws {
        let store = MetadataStore()
        let machine = MetadataStateMachine(
            store: store,
            logger: Logger(label: "test"),
            events: { _ in },
            failed: { _ in }
        )
        machine.apply(
            5,
            .normal,
            MetadataRecord.write(.controllerJoined(1), unixMilliseconds: 5)
        )
        let snapshot = try #require(machine.takeSnapshot())
        let other = MetadataStore()
        let restored = MetadataStateMachine(
            store: other,
            logger: Logger(label: "test"),
            events: { _ in },
            failed: { _ in }
        )
        _ = restored.restore(snapshot, index: 5)
        #expect(other.metadata == store.metadata && other.version == 5)
        #expect(other.commands(since: 5) == [] && other.commands(since: 4) == nil)
    }

    @Test func `an unknown command is refused by its name`() {
        let text = #"{"body":1,"type":"frobnicate","version":1}"#
        let batch = MetadataRecordProbe.batch(text)
        #expect(throws: MetadataError.unknownCommand("frobnicate")) {
            try MetadataRecord.read(batch)
        }
    }
}
