import InterBroker
import InterBrokerProtocol
import LogCapture
import Logging
import Metadata
import Model
import Raft
import Testing

@testable import Controller

/// The controllers change by request, and a new leader goes on where the former one ended.
@Suite struct ControllersTests {
    private func node(_ id: Int32, _ incarnation: UInt32 = 1) -> NodeID {
        NodeID(owner: id, incarnation: incarnation)
    }

    /// A leader of these controllers, which are recorded.
    private func founded(_ ids: [Int32]) async throws -> World {
        let world = await World()
        world.log.form(ids)
        try await world.settle {
            world.log.store.metadata.controllers == ids.map { ControllerID($0) }
        }
        return world
    }

    /// A controller with an empty directory waits at its usual address.
    private func waiting(_ id: Int32, _ number: Int32, in world: World) {
        world.brokers.answer(
            at: "c\(id):9190",
            ControllerDiscoverResponse(
                controllerID: ControllerID(id),
                directoryID: directory(number)
            )
        )
    }

    private func add(
        _ id: Int32,
        in world: World,
        timeoutMs: Int32 = 5_000
    ) async throws -> ControllerChangeResponse {
        let controller = world.controller
        let request = AddControllerRequest(
            id: ControllerID(id),
            address: "c\(id):9190",
            timeoutMs: timeoutMs
        )
        return try await world.whileTicking { try await controller.addController(request) }
    }

    private func remove(
        _ id: Int32,
        in world: World,
        timeoutMs: Int32 = 5_000
    ) async throws -> ControllerChangeResponse {
        let controller = world.controller
        let request = RemoveControllerRequest(id: ControllerID(id), timeoutMs: timeoutMs)
        return try await world.whileTicking { try await controller.removeController(request) }
    }

    private func replicas(_ world: World) -> [ControllerReplica] {
        world.log.store.metadata.controllerReplicas
    }

    @Test func `two controllers that are called in turn are each tried at all addresses`() {
        let store = MetadataStore()
        let ids: [Int32] = [2, 3]
        let new = ids.map { InterBrokerTarget(id: $0, address: "new\($0):1") }
        let old = ids.map { InterBrokerTarget(id: $0, address: "old\($0):1") }
        store.setConfigured(new + old)
        let tried = (ids + ids).compactMap { store.nextAddress(of: ControllerID($0)) }
        #expect(tried == ["new2:1", "new3:1", "old2:1", "old3:1"])
    }

    @Test func `one controller becomes three, and asking twice does no harm`() async throws {
        let world = try await founded([1])
        for id: Int32 in [2, 3] {
            waiting(id, id * 10, in: world)
            #expect(try await add(id, in: world) == .done)
            #expect(try await add(id, in: world) == .done)
        }
        #expect(world.log.members.voters == [node(1), node(2), node(3)])
        #expect(replicas(world).map(\.state) == [.voting, .voting, .voting])
        #expect(
            world.log.changes
                == [2, 3].flatMap { id in
                    [
                        [ConfChangeSingle(.addLearnerNode, node(id))],
                        [ConfChangeSingle(.addNode, node(id))],
                    ]
                }
        )
        let text = world.capture.texts.joined(separator: "\n")
        #expect(
            text.contains("Adding controller 2 at c2:9190 as incarnation 1")
        )
        #expect(
            text.contains("Controller 2 (incarnation 1) has all entries and votes from now on")
        )
    }

    /// The leader knows its own address from what it advertises, and another one's from its list.
    @Test(arguments: [Int32(1), 2])
    func `a loopback address is replaced by one where the same controller answers`(id: Int32)
        async throws
    {
        let world = await World()
        let store = world.log.store
        let loopback = "127.0.0.1:9190"
        let others = store.controllers.filter { $0.id != 1 }
        store.setConfigured(
            store.controllers.map {
                $0.id == id ? InterBrokerTarget(id: id, address: loopback) : $0
            }
        )
        world.log.form([1, 2, 3])
        try await world.settle { store.metadata.controllers.count == 3 }
        store.setConfigured(others)
        let stranger = ClusterID(UniqueID(high: 7, low: 7))
        for (cluster, address) in [(stranger, loopback), (store.clusterID, "c\(id):9190")] {
            world.brokers.answer(
                at: "c\(id):9190",
                ControllerDiscoverResponse(
                    controllerID: ControllerID(id),
                    clusterID: cluster,
                    directoryID: directory(id),
                    nodeID: node(id)
                )
            )
            try await world.settle(step: .seconds(5)) { true }
            #expect(store.address(of: ControllerID(id)) == address)
        }
        #expect(replicas(world).map(\.node) == [node(1), node(2), node(3)])
    }

    @Test func `a controller that lost its disk is replaced in one step`() async throws {
        let world = try await founded([1, 2, 3])
        world.log.setSilent([node(2)])
        waiting(2, 20, in: world)
        #expect(try await add(2, in: world) == .done)
        #expect(world.log.members.voters == [node(1), node(2, 2), node(3)])
        #expect(replicas(world).map(\.node) == [node(1), node(2, 2), node(3)])
        #expect(
            world.log.changes.last == [
                ConfChangeSingle(.addNode, node(2, 2)), ConfChangeSingle(.removeNode, node(2)),
            ]
        )
        let removed = "Controller 2 (incarnation 1) is no member of the controllers any more"
        #expect(world.capture.texts.contains(removed))
    }

    @Test func `a new leader completes what the former one began`() async throws {
        let world = try await founded([1])
        waiting(2, 20, in: world)
        // Decided, and nothing more: the leader ends before the first step.
        let request = AddControllerRequest(id: 2, address: "c2:9190")
        let answer = try await world.controller.addController(request)
        #expect(answer.errorCode == 0 && !answer.isFinished)
        let successor = await world.successor()
        #expect(try await add(2, in: successor) == .done)
        #expect(replicas(successor).map(\.node) == [node(1), node(2)])
    }

    @Test func `what cannot be is refused with a reason`() async throws {
        let early = await World()
        #expect(try await remove(1, in: early).errorCode == 7, "a moment later it is known")
        #expect(try await add(2, in: early).errorCode == 7)
        let world = try await founded([1, 2, 3])
        let absent = try await add(4, in: world)
        #expect(absent.errorCode == 8 && absent.message.contains("start it there first"))
        #expect(try await remove(9, in: world).errorCode == 127)
        world.log.setSilent([node(3)])
        let risky = try await remove(2, in: world)
        #expect(risky.errorCode == 42 && risky.message.contains("2 are needed"))
        #expect(replicas(world).map(\.state) == [.voting, .voting, .voting])
        // The number of one that runs elsewhere with its data is not given away.
        world.brokers.answer(
            at: "c2:9190",
            ControllerDiscoverResponse(
                controllerID: 2,
                directoryID: directory(2),
                nodeID: node(2)
            )
        )
        world.brokers.answer(
            at: "other:9190",
            ControllerDiscoverResponse(controllerID: 2, directoryID: directory(20))
        )
        let twice = try await world.controller.addController(
            AddControllerRequest(id: 2, address: "other:9190")
        )
        #expect(twice.errorCode == 126)
    }

    @Test func `a controller stays while the others would need one that hangs`() async throws {
        let world = try await founded([1, 2, 3])
        let stuck = ControllerCondition(diskState: 0, unixMilliseconds: 0, hasHangingWrites: true)
        world.brokers.answer(at: "c2:9190", ControllerDiscoverResponse(condition: stuck))
        try await world.settle { await world.controller.withHangingWrites(.controller) == [2] }
        let risky = try await remove(3, in: world)
        #expect(risky.errorCode == 42 && risky.message.contains("would store changes"))
        #expect(try await remove(2, in: world) == .done)
    }

    @Test func `a controller goes, and asking twice does no harm`() async throws {
        let world = try await founded([1, 2, 3])
        #expect(try await remove(3, in: world) == .done)
        #expect(world.log.members.voters == [node(1), node(2)])
        #expect(try await remove(3, in: world) == .done)
        #expect(replicas(world).map(\.id) == [1, 2])
    }

    @Test func `a leader that has to go hands over, and its successor lets it go`() async throws {
        let world = try await founded([1, 2, 3])
        let begun = try await remove(1, in: world, timeoutMs: 0)
        #expect(begun.errorCode == 0 && !begun.isFinished)
        try await world.settle { world.log.transfers == [node(2)] }
        #expect(world.log.changes.isEmpty, "it does not leave while it leads")
        world.log.setOwn(node(2))
        let successor = await world.successor()
        #expect(try await remove(1, in: successor) == .done)
        #expect(successor.log.members.voters == [node(2), node(3)])
    }

    @Test func `a replica is gone when it had its place and has it no more`() async throws {
        let world = try await founded([1, 2, 3])
        let cluster = world.log.store.clusterID
        func isGone(_ node: NodeID) async throws -> Bool {
            let handler = ControllerDiscoverHandler(
                id: 1,
                directoryID: directory(1),
                store: world.log.store
            )
            let answer = try await handler.handle(ControllerDiscoverRequest(), .test)
            let told = RemovalWatch.isGone(node, answer, cluster)
            #expect(told == RemovalWatch.isGone(node, world.log.store.metadata))
            #expect(!RemovalWatch.isGone(node, answer, ClusterID(UniqueID(high: 1, low: 9))))
            return told
        }
        #expect(try await isGone(node(3)) == false)
        // It has heard of its place before those did that are asked.
        #expect(try await isGone(node(3, 2)) == false)
        #expect(try await isGone(node(4)) == false)
        // On its way out it may still be needed.
        world.log.setSilent([node(2)])
        _ = try await world.log.propose(.removeController(3))
        #expect(try await isGone(node(3)) == false)
        world.log.setSilent([])
        #expect(try await remove(3, in: world) == .done)
        #expect(try await isGone(node(3)))
        waiting(3, 30, in: world)
        #expect(try await add(3, in: world) == .done)
        #expect(try await isGone(node(3)))
        #expect(try await isGone(node(3, 2)) == false)
    }

    @Test(arguments: [true, false])
    func `who is removed asks the others, whether or not it has heard of its end`(
        isTold: Bool
    ) async throws {
        let world = try await founded([1, 2, 3])
        let removed = World.storeOfRemoved(node(3), like: world)
        removed.setMembers(ConfState(voters: [node(1), node(2)] + (isTold ? [] : [node(3)])))
        removed.setLeadership(
            ControllerLeadership(leader: isTold ? 1 : nil, epoch: 1, isConfirmed: false)
        )
        world.brokers.answer(
            at: "c2:9190",
            ControllerDiscoverResponse(
                controllerID: 2,
                clusterID: removed.clusterID,
                replicas: [ControllerPlace(node: node(9), address: "c9:9190")],
                incarnations: ["3": 1]
            )
        )
        let watch = RemovalWatch(
            id: 3,
            store: removed,
            communicator: world.brokers,
            clock: world.clock,
            logger: world.capture.logger
        )
        try await watch.run()
        #expect(removed.place(of: .controller, 9) == .at(["c9:9190"]))
        #expect(world.clock.now >= RemovalWatch.interval * RemovalWatch.checksMax)
        #expect(world.capture.texts.last?.hasPrefix("This controller, 3,") == true)
    }

    @Test func `a controller that another one has named is refused once removed`() async throws {
        let world = try await founded([1])
        let store = world.log.store
        store.learn(ControllerPlace(node: node(4), address: "c4:9190"))
        #expect(store.place(of: .controller, 4) == .at(["c4:9190"]))
        waiting(4, 40, in: world)
        #expect(try await add(4, in: world) == .done)
        #expect(try await remove(4, in: world) == .done)
        #expect(store.place(of: .controller, 4) == .nowhere)
        #expect(!store.peerAddresses.contains("c4:9190"))
    }

    @Test func `who the controllers are is told with how far each is`() async throws {
        let world = try await founded([1, 2, 3])
        world.log.setSilent([node(3)])
        let told = try await world.controller.describeControllers()
        #expect(told.leaderID == 1 && told.epoch == 1)
        #expect(told.controllers.map(\.node) == [node(1), node(2), node(3)])
        #expect(told.controllers.map(\.isActive) == [true, true, false])
        #expect(told.controllers.map(\.isVoter) == [true, true, true])
        #expect(told.controllers[1].match == told.committed && told.controllers[2].match == 0)
    }

    @Test func `discovery answers name the members of the metadata, not of the settings`()
        async throws
    {
        let world = try await founded([1])
        waiting(4, 40, in: world)
        _ = try await add(4, in: world)
        let store = world.log.store
        #expect(store.controllers.map(\.id) == [1, 2, 3, 4], "2 and 3 are in the settings")
        #expect(store.address(of: 4) == "c4:9190")
        #expect(store.places.map(\.node) == [node(1), node(4)])
        #expect(store.places.last?.directoryID == directory(40))
    }

    @Test func `releases and settings of controllers are told, if they name them`() async throws {
        let world = try await founded([1, 2, 3])
        var condition = ControllerCondition(diskState: 0, unixMilliseconds: 0, release: "9.9.9")
        condition.settings = ["a": "1"]
        world.brokers.answer(at: "c2:9190", ControllerDiscoverResponse(condition: condition))
        let expected: [String?] = [Release.version, "9.9.9", nil]
        try await world.settle {
            try await world.controller.describeControllers().controllers.map(\.release) == expected
        }
        let settings: [[String: String]?] = [[:], ["a": "1"], nil]
        let told = try await world.controller.describeControllers().controllers.map(\.settings)
        #expect(told == settings)
    }

    @Test func `full disks and wrong clocks of controllers are told`() async throws {
        let world = try await founded([1, 2, 3])
        func troubles() async throws -> [String] {
            try await world.controller.describeControllers().troubles?.map(\.what) ?? []
        }
        #expect(try await troubles().isEmpty)
        world.log.store.setDisk(.nearlyFull)
        let condition = ControllerCondition(diskState: 2, unixMilliseconds: .min)
        world.brokers.answer(at: "c2:9190", ControllerDiscoverResponse(condition: condition))
        try await world.settle { try await troubles().count == 3 }
        let found = try await troubles()
        #expect(found[0] == "the disk of controller 1 is nearly full")
        #expect(found[1] == "the disk of controller 2 is full")
        #expect(found[2].hasPrefix("the clock of controller 2") && found[2].contains("behind"))
        var all = [condition, condition, condition]
        (all[0].hasHangingWrites, all[1].failsToRead) = (true, true)
        all[2].hasRefusedSettings = true
        for (told, words) in zip(all, ["writes to", "reads from", "the settings"]) {
            world.brokers.answer(at: "c2:9190", ControllerDiscoverResponse(condition: told))
            try await world.settle { try await troubles().contains { $0.hasPrefix(words) } }
        }
        world.brokers.answer(at: "c2:9190", nil)
        try await world.settle { try await troubles().count == 1 }
    }

    @Test func `a broker that is heard and takes no calls is told, until it does`() async throws {
        let world = await World()
        world.brokers.change(3) { $0.isUp = false }
        try await world.registerAll()
        #expect(await world.controller.reachTroubles.isEmpty)
        try await world.settle(step: .milliseconds(250)) {
            try await world.heartbeat(3)
            return await world.controller.reachTroubles.count == 1
        }
        let told = await world.controller.reachTroubles.map(\.what)
        #expect(told == ["controller 1 hears broker 3, but cannot reach it at broker3:9192"])
        #expect(try await world.heartbeat(3).missesPushes == true)
        world.brokers.change(3) { $0.isUp = true }
        try await world.settle { await world.controller.reachTroubles.isEmpty }
        #expect(try await world.heartbeat(3).missesPushes == nil)
    }

    @Test func `certificates of controllers that have expired are told`() async throws {
        let world = try await founded([1, 2, 3])
        func described() async throws -> DescribeControllersResponse {
            try await world.controller.describeControllers()
        }
        let old = CertificateReport(
            purpose: "server",
            name: "",
            issuer: "",
            serial: "",
            notAfter: 1
        )
        world.brokers.answer(at: "c2:9190", ControllerDiscoverResponse(certificates: [old]))
        let reason = "TLS handshake failed: the certificate has expired"
        world.brokers.failToConnect(to: "c3:9190", reason)
        try await world.settle { try await described().troubles?.count == 2 }
        let found = try await described()
        #expect(
            found.troubles?.map(\.what) == [
                "the server certificate of controller 2 has expired",
                "no new connection to controller 3 can be made: \(reason)",
            ]
        )
        #expect(found.controllers.map { $0.refusal != nil } == [false, false, true])
        for id in [2, 3] { world.brokers.answer(at: "c\(id):9190", ControllerDiscoverResponse()) }
        try await world.settle { try await described().troubles?.isEmpty == true }
    }

    @Test(arguments: [[1], [1, 2, 3]] as [[Int32]])
    func `a change that is not stored for seconds is told`(ids: [Int32]) async throws {
        let world = try await founded(ids)
        func troubles() async throws -> [String] {
            try await world.controller.describeControllers().troubles?.map(\.what) ?? []
        }
        let start = world.clock.now
        world.log.setUnstored(100)
        try await world.settle { try await !troubles().isEmpty }
        #expect(world.clock.now - start >= .seconds(5))
        #expect(try await troubles().first?.contains("cannot store changes") == true)
        for _ in 0..<100 { _ = try await world.log.propose(.allocateProducerIDs(1)) }
        #expect(try await troubles().isEmpty)
    }

    @Test func `the time of one broker counts only if the cluster has no other`() async throws {
        let world = try await founded([1])
        func beat(_ id: BrokerID, isLeaving: Bool = false) async throws -> Int64? {
            let request = BrokerHeartbeatRequest(
                session: session(1),
                metadataVersion: 0,
                digest: "",
                isLeaving: isLeaving,
                featureLevel: FeatureLevel.newest
            )
            return try await world.controller.heartbeat(request, of: id).brokersMilliseconds
        }
        try await world.register(1, level: FeatureLevel.newest)
        #expect(try await beat(1) != -1)
        try await world.register(2, level: FeatureLevel.newest)
        _ = try await beat(2, isLeaving: true)
        try await until { world.log.store.metadata.onlineBrokers.count == 1 }
        #expect(try await beat(1) == -1)
    }

    @Test func `the time of most brokers counts, and a machine that differs is named`() async throws
    {
        let world = try await founded([1])
        for id: Int32 in 1...3 { try await world.register(id, level: FeatureLevel.newest) }
        // Broker 1 shares its machine with the controller.
        let wrong = world.clock.unixMilliseconds
        let right = wrong - 864_000_000
        var told: [BrokerHeartbeatResponse] = []
        for (id, time) in [(1, wrong), (2, right), (3, right), (1, wrong)] as [(BrokerID, Int64)] {
            let beat = BrokerHeartbeatRequest(
                session: session(1),
                metadataVersion: 0,
                digest: "",
                featureLevel: FeatureLevel.newest,
                unixMilliseconds: time
            )
            told.append(try await world.controller.heartbeat(beat, of: id))
        }
        #expect(told.map(\.brokersMilliseconds) == [-1, right, right, right])
        #expect(told.map(\.brokersLatestMilliseconds) == [nil, wrong, right, right])
        let troubles = try await world.controller.describeControllers().troubles?.map(\.what)
        let daemons = ["controller 1", "broker 1"]
        #expect(troubles == daemons.map { "the clock of \($0) is 864000 s ahead of the others" })
    }
}

extension World {
    /// What a replica knows that was not told of its end.
    fileprivate static func storeOfRemoved(_ node: NodeID, like world: World) -> MetadataStore {
        let store = MetadataStore()
        store.replace(by: world.log.store.metadata)
        store.setNode(node)
        if let cluster = world.log.store.clusterID { store.setClusterID(cluster) }
        return store
    }
}

extension RequestContext {
    static let test = RequestContext(
        header: RequestHeader(
            clusterID: nil,
            senderRole: .controller,
            senderID: 2,
            targetID: 1,
            requestID: RequestID(UniqueID(high: 1, low: 1))
        ),
        peer: "127.0.0.1:1",
        logger: Logger(label: "test")
    )
}

extension ControllerChangeResponse {
    fileprivate static let done = ControllerChangeResponse(errorCode: 0, isFinished: true)
}
