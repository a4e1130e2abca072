import Disk
import InterBroker
import InterBrokerProtocol
import LogCapture
import Metadata
import Model
import Synchronization
import Testing

@testable import BrokerServer

/// The broker's way to the controllers, with controllers that are a struct of this test.
@Suite(.timeLimit(.minutes(1))) struct ControllerLinkTests {
    /// A leader that refuses whoever names no cluster, and notes what it is sent.
    private struct Controllers: InterBrokerCommunicator {
        let caller: InterBrokerCaller
        var limit: Duration?
        let seen: Seen

        final class Seen: Sendable {
            let goodbyes = Atomic(0)
            let types = Mutex<[InterBrokerRequestType]>([])
            /// The keys that were given, by the type of the request.
            let keys = Mutex<[InterBrokerRequestType: OrderKey]>([:])
            /// How far the log had come, as registrations and heartbeats said.
            let ages = Mutex<[LogAge?]>([])
            let reached = Mutex<[UInt64?]>([])
            /// The accepted older copies, as the last heartbeat named them.
            let accepted = Mutex<[DirectoryID]?>(nil)
            /// What is said to a registration instead of yes.
            let refusal = Mutex<Refusal?>(nil)
            /// The further data directories, as each registration and heartbeat names them.
            let further = Mutex<[[FurtherDirectory]?]>([])
            /// Where the leader is, and who takes requests and says nothing.
            let leader = Mutex("c1:9190")
            let silent = Mutex("")
            /// Where a controller of another cluster leads.
            let stranger = Mutex("")
            /// How the controllers' disks are.
            let diskState = Mutex<Int8>(0)
        }

        func send<Request: InterBrokerRequest>(
            _ request: Request,
            to target: InterBrokerTarget
        ) async throws(InterBrokerError) -> Request.Response {
            guard target.address != "gone:9190" else {
                throw .connectFailed(address: target.address, reason: "connection refused")
            }
            if target.address == seen.silent.withLock({ $0 }) {
                try? await Task.sleep(for: limit ?? .seconds(86_400))
                throw .deadlineExceeded(address: target.address)
            }
            if target.address == seen.stranger.withLock({ $0 }) {
                let found = ControllerDiscoverResponse(
                    controllerID: 1,
                    clusterID: ClusterID(UniqueID(high: 66, low: 66)),
                    leaderID: 1,
                    leaderAddress: target.address,
                    epoch: 9
                )
                if let found = found as? Request.Response { return found }
                throw .refused(Refusal("wrong cluster ID 1: this is cluster 66"))
            }
            seen.types.withLock { $0.append(Request.type) }
            let answer: Any
            switch request {
            case let heartbeat as BrokerHeartbeatRequest:
                if heartbeat.isLeaving == true { seen.goodbyes.add(1, ordering: .relaxed) }
                seen.keys.withLock { $0[.brokerHeartbeat] = heartbeat.givenKey }
                seen.accepted.withLock { $0 = heartbeat.acceptedCopies }
                seen.reached.withLock { $0.append(heartbeat.logReached) }
                seen.further.withLock { $0.append(heartbeat.moreDirectories) }
                answer = BrokerHeartbeatResponse(wantGroups: false, metadataVersion: 0)
            case let question as ControllerDiscoverRequest:
                let disk = seen.diskState.withLock { $0 }
                let condition = ControllerCondition(diskState: disk, unixMilliseconds: 0)
                answer = ControllerDiscoverResponse(
                    leaderID: 1,
                    leaderAddress: seen.leader.withLock { $0 },
                    epoch: 1,
                    members: [:],
                    condition: question.wantsCondition == true ? condition : nil
                )
            case let registration as RegisterBrokerRequest:
                seen.keys.withLock { $0[.registerBroker] = registration.givenKey }
                seen.ages.withLock { $0.append(registration.logAge) }
                seen.further.withLock { $0.append(registration.moreDirectories) }
                if let refusal = seen.refusal.withLock({ $0 }) { throw .refused(refusal) }
                answer = RegisterBrokerResponse(
                    clusterID: TestController.cluster,
                    epoch: 1,
                    metadataVersion: 0
                )
            default:
                guard caller.clusterID != nil else {
                    throw .refused(Refusal("wrong cluster ID: none given"))
                }
                answer = ControllerCreateTopicsResponse(topics: [])
            }
            guard let response = answer as? Request.Response else {
                throw .badAnswer(address: target.address, reason: "\(Request.type.name)")
            }
            return response
        }

        func send<Request: InterBrokerRequest>(
            batch requests: [Request],
            to target: InterBrokerTarget
        ) async -> [Result<Request.Response, InterBrokerError>] { [] }
    }

    /// A broker and its state file, for which links are made.
    private struct Machine {
        let broker: TestBroker
        let state: BrokerStateFile
        private let files: MemoryFiles
        private let executor: ThreadExecutor

        init() async throws {
            broker = try await TestBroker.start()
            (files, executor) = (MemoryFiles(), ThreadExecutor(name: "state"))
            try files.makeDirectory("/state")
            state = try .open(directory: "/state", broker: 1, files: files, executor: executor)
        }

        /// The state file as a new start finds it.
        func reopened() throws -> BrokerStateFile {
            try .open(directory: "/state", broker: 1, files: files, executor: executor)
        }

        /// A link to controller 1, unless `change` names others.
        func link(
            _ seen: Controllers.Seen,
            state: BrokerStateFile? = nil,
            change: (inout ControllerLink.Configuration) -> Void = { _ in }
        ) -> ControllerLink {
            var configuration = ControllerLink.Configuration.ofFirstBroker()
            configuration.retryInterval = .milliseconds(1)
            change(&configuration)
            return ControllerLink(
                configuration,
                state: state ?? self.state,
                logger: broker.log.logger
            ) { Controllers(caller: $0, limit: $1, seen: seen) }
        }

        func stop() async throws {
            try await broker.stop()
            executor.stop()
        }
    }

    @Test func `a controller that is asked for certificates is not called a broker`() async throws {
        let machine = try await Machine()
        let link = machine.link(Controllers.Seen()) {
            $0.controllers = [InterBrokerTarget(id: 9, address: "gone:9190")]
        }
        let answer = try #require(await link.certificates().first)
        let refusal = #expect(throws: Refusal.self) { try answer.certificates.get() }
        #expect(refusal?.error == "failed to connect to controller gone:9190: connection refused")
        try await machine.stop()
    }

    @Test func `the controllers of the metadata are asked when those of the settings are gone`()
        async throws
    {
        let machine = try await Machine()
        try await machine.state.save(TestController.cluster)
        func makeLink(_ state: BrokerStateFile, _ seen: Controllers.Seen) -> ControllerLink {
            machine.link(seen, state: state) {
                $0.controllers = [InterBrokerTarget(id: 9, address: "gone:9190")]
            }
        }
        let lost = Controllers.Seen()
        await #expect(throws: InterBrokerError.noControllerLeader(addresses: "gone:9190")) {
            try await makeLink(machine.state, lost).ask(
                ControllerCreateTopicsRequest(topics: []),
                attempts: 2
            )
        }
        let founder = ControllerReplica(
            node: NodeID(owner: 1, incarnation: 1),
            directoryID: nil,
            address: "c1:9190",
            state: .voting
        )
        _ = try await machine.broker.reference.run { broker in
            (broker.controllers as? TestController)?.commit(.controllersFounded([founder]))
        }
        await makeLink(machine.state, lost).remember(
            try await machine.broker.reference.run { $0.metadata.controllers }
        )
        // Also after a restart.
        let reopened = try machine.reopened()
        #expect(reopened.controllers == [InterBrokerTarget(id: 1, address: "c1:9190")])
        let link = makeLink(reopened, Controllers.Seen())
        #expect(await link.controllers.map(\.id) == [1, 9])
        let misled = Controllers.Seen()
        misled.leader.withLock { $0 = "gone:9190" }
        let nobody = InterBrokerError.noControllerLeader(addresses: "c1:9190, gone:9190")
        let cutOff = makeLink(reopened, misled)
        await #expect(throws: nobody) {
            try await cutOff.ask(ControllerCreateTopicsRequest(topics: []), attempts: 2)
        }
        #expect(cutOff.isAlone)
        _ = try await link.ask(ControllerCreateTopicsRequest(topics: []), attempts: 2)
        try await machine.stop()
    }

    @Test func `a search for a client ends when its time is over, with attempts left`()
        async throws
    {
        let machine = try await Machine()
        try await machine.state.save(TestController.cluster)
        let link = machine.link(Controllers.Seen()) {
            $0.controllers = [InterBrokerTarget(id: 9, address: "gone:9190")]
            $0.patience = .milliseconds(1)
        }
        let client = Requester(.anonymous, address: "10.0.0.7")
        await #expect(throws: InterBrokerError.noControllerLeader(addresses: "gone:9190")) {
            try await link.ask(DescribeControllersRequest(), for: client, attempts: .max)
        }
        try await machine.stop()
    }

    @Test func `the log can name the leader after another call to it has failed`() async throws {
        let machine = try await Machine()
        let seen = Controllers.Seen()
        let link = machine.link(seen)
        let registration = ControllerLink.Configuration.ofFirstBroker().registration
        _ = try await link.ask(registration)
        seen.silent.withLock { $0 = "c1:9190" }
        await #expect(throws: InterBrokerError.deadlineExceeded(address: "c1:9190")) {
            try await link.ask(registration, within: .milliseconds(1))
        }
        #expect(await link.leaderAddress == "c1:9190")
        try await machine.stop()
    }

    @Test func `where no controller leads, those with full disks are named`() async throws {
        let machine = try await Machine()
        let seen = Controllers.Seen()
        seen.diskState.withLock { $0 = 2 }
        // One is elected, and cannot store its first entry.
        seen.refusal.withLock { $0 = .notControllerLeader() }
        let link = machine.link(seen)
        let registration = ControllerLink.Configuration.ofFirstBroker().registration
        let nobody = InterBrokerError.noControllerLeader(addresses: "c1:9190 (its disk is full)")
        await #expect(throws: nobody) { try await link.ask(registration, attempts: 2) }
        try await machine.stop()
    }

    @Test func `a leader that falls silent is not waited for as long as a call may take`()
        async throws
    {
        let machine = try await Machine()
        let seen = Controllers.Seen()
        let link = machine.link(seen) { configuration in
            configuration.controllers.append(InterBrokerTarget(id: 2, address: "c2:9190"))
            configuration.heartbeatInterval = .milliseconds(1)
            configuration.patience = .milliseconds(1)
        }
        func registrations() -> Int {
            seen.types.withLock { $0.count { $0 == .registerBroker } }
        }
        let work = Task { await link.run(for: machine.broker.reference) }
        while registrations() == 0 { await Task.yield() }
        seen.leader.withLock { $0 = "c2:9190" }
        seen.silent.withLock { $0 = "c1:9190" }
        while registrations() == 1 { await Task.yield() }
        work.cancel()
        await work.value
        try await machine.stop()
    }

    @Test func `a controller that has begun another cluster is not taken for the leader`()
        async throws
    {
        let machine = try await Machine()
        try await machine.state.save(TestController.cluster)
        let seen = Controllers.Seen()
        let link = machine.link(seen) {
            $0.controllers.append(InterBrokerTarget(id: 2, address: "c2:9190"))
        }
        let request = ControllerCreateTopicsRequest(topics: [])
        _ = try await link.ask(request)
        // The known leader comes back with other data, and its successor leads an older epoch.
        seen.stranger.withLock { $0 = "c1:9190" }
        seen.leader.withLock { $0 = "c2:9190" }
        _ = try await link.ask(request)
        #expect(await link.leaderAddress == "c2:9190")
        let alone = machine.link(seen)
        let nobody = InterBrokerError.noControllerLeader(addresses: "c1:9190 (of another cluster)")
        await #expect(throws: nobody) { try await alone.ask(request, attempts: 3) }
        let lines = machine.broker.log.texts.filter {
            $0.contains("1 at c1:9190 belongs to cluster")
        }
        #expect(lines.count == 2, "once for each link")
        try await machine.stop()
    }

    @Test func `the leader that is called gets the key, with every call that shows life`()
        async throws
    {
        let machine = try await Machine()
        var random = SystemRandomNumberGenerator()
        let gate = OrderGate(key: OrderKey(using: &random), newest: 0, store: machine.state)
        let seen = Controllers.Seen()
        let link = machine.link(seen) { $0.orders = gate }
        let work = Task { await link.run(for: machine.broker.reference) }
        while seen.keys.withLock({ $0.count }) < 2 { await Task.yield() }
        #expect(seen.keys.withLock { $0.values.allSatisfy { $0 == gate.key } })
        // This leader says nothing of keys: it is of an older release, and is obeyed without one.
        while (try? await gate.admit(1, showing: nil)) == nil { await Task.yield() }
        #expect(machine.broker.log.texts.contains { $0.contains("shows no key with its orders") })
        #expect(link.admission == .member)
        work.cancel()
        await work.value
        try await machine.stop()
    }

    @Test func `a broker under another one's number ends, and says why once`() async throws {
        let machine = try await Machine()
        let seen = Controllers.Seen()
        seen.refusal.withLock { $0 = .brokerIDInUse("broker 1 was heard a moment ago") }
        let reasons = Mutex<[String]>([])
        let removals = Mutex<[String]>([])
        let link = machine.link(seen) { configuration in
            configuration.rejected = { reason in reasons.withLock { $0.append(reason) } }
            configuration.removed = { reason in removals.withLock { $0.append(reason) } }
        }
        let work = Task { await link.run(for: machine.broker.reference) }
        func registrations() -> Int { seen.types.withLock { $0.count { $0 == .registerBroker } } }
        while registrations() < 3 { await Task.yield() }
        #expect(reasons.withLock { $0 } == [], "time will tell")
        seen.refusal.withLock { $0 = .brokerIDTaken("broker 1 is at b9:9192") }
        while reasons.withLock({ $0.isEmpty }) { await Task.yield() }
        #expect(reasons.withLock { $0.first } == "broker 1 is at b9:9192")
        let lines = machine.broker.log.texts.filter { $0.contains("does not take this broker") }
        #expect(lines.count == 2, "\(lines)")
        seen.refusal.withLock { $0 = .decommissioned(1) }
        while removals.withLock({ $0.isEmpty }) { await Task.yield() }
        #expect(removals.withLock { $0.first }?.contains("--cancel") == true)
        #expect(reasons.withLock { $0.count } == 1)
        work.cancel()
        await work.value
        try await machine.stop()
    }

    @Test func `a directory that was refused as an older copy stays one until it is accepted`()
        async throws
    {
        let machine = try await Machine()
        /// Starts on what the directory holds, and returns what the controllers were told first.
        func start(
            found: UInt64,
            acceptance: UInt32 = 0,
            refusal: Refusal? = nil
        ) async throws -> LogAge {
            let seen = Controllers.Seen()
            seen.refusal.withLock { $0 = refusal }
            let reasons = Mutex<[String]>([])
            let link = machine.link(seen, state: try machine.reopened()) { configuration in
                configuration.rejected = { reason in reasons.withLock { $0.append(reason) } }
                configuration.heartbeatInterval = .milliseconds(1)
                configuration.logAge = { LogAge(found: found, reached: 99, acceptance: acceptance) }
                configuration.acceptance = acceptance
            }
            let work = Task { await link.run(for: machine.broker.reference) }
            if refusal == nil {
                while seen.reached.withLock({ $0.isEmpty }) { await Task.yield() }
                let age = LogAge(found: found, reached: 99, acceptance: acceptance)
                #expect(seen.reached.withLock { $0[0] } == age.reached)
            } else {
                while reasons.withLock({ $0.isEmpty }) { await Task.yield() }
                #expect(reasons.withLock { $0[0] }.contains("lacks what broker 1 had written"))
            }
            work.cancel()
            await work.value
            let told = try #require(seen.ages.withLock { $0.first } ?? nil)
            // A later leader learns of the acceptance only from the heartbeats.
            let named = seen.accepted.withLock { $0 }
            let own = ControllerLink.Configuration.ofFirstBroker().registration.directoryID
            let wanted: [DirectoryID]? = told.isAccepted == true ? [own] : nil
            #expect(named == wanted)
            return told
        }
        #expect(try await start(found: 7) == LogAge(found: 7, reached: 99))
        #expect(try await start(found: 5, refusal: .olderCopy(of: 1)).found == 5)
        // Each start has written more.
        #expect(try await start(found: 8, refusal: .olderCopy(of: 1)).found == 5)
        var accepted = LogAge(found: 9, reached: 99, acceptance: 3)
        accepted.isAccepted = true
        #expect(try await start(found: 9, acceptance: 3) == accepted)
        accepted.isAccepted = nil
        #expect(try await start(found: 9, acceptance: 3) == accepted)
        // Where nobody remembers more, a refused copy is let in, and counts from then on.
        #expect(try await start(found: 9, acceptance: 3, refusal: .olderCopy(of: 1)) == accepted)
        accepted.reached = accepted.found
        #expect(try await start(found: 10, acceptance: 3) == accepted)
        let next = LogAge(found: 11, reached: 99, acceptance: 3)
        #expect(try await start(found: 11, acceptance: 3) == next)
        try await machine.stop()
    }

    @Test func `further data directories are told with the registration and with each heartbeat`()
        async throws
    {
        let machine = try await Machine()
        let place = KnownDirectory(path: "/disk2", id: DirectoryID(UniqueID(high: 1, low: 2)))
        try await machine.state.save([place])
        let age = LogAge(found: 4, reached: 6)
        // The controllers have refused it, and let it in now: from then on, all of it is told.
        let refused = FurtherDirectory(directoryID: place.id, logAge: LogAge(found: 3, reached: 3))
        try await machine.state.refused([refused])
        let seen = Controllers.Seen()
        let link = machine.link(seen) { configuration in
            configuration.heartbeatInterval = .milliseconds(1)
            configuration.logAge = { LogAge(found: 1, reached: 2) }
            configuration.furtherLogs = { [FurtherLog(id: place.id, age: age, acceptance: 0)] }
        }
        let work = Task { await link.run(for: machine.broker.reference) }
        while seen.further.withLock({ $0.count }) < 3 { await Task.yield() }
        let whole = FurtherDirectory(directoryID: place.id, logAge: age)
        #expect(seen.further.withLock { Array($0.prefix(3)) } == [[refused], [whole], [whole]])
        work.cancel()
        await work.value
        try await machine.stop()
    }

    @Test func `each acceptance of a copy is newer than the last, also of the same backup`() throws
    {
        let backup = MemoryFiles()
        try backup.makeDirectory("/data")
        try backup.syncDirectory("/")
        var last = try AcceptedCopies.last(in: "/data", backup)
        #expect(last == 0)
        for now: Int64 in [1_800_000_000, 1_800_000_060] {
            let files = backup.copy()
            try AcceptedCopies.add(in: "/data", at: now, files)
            files.restart(after: .everythingUnsynced)
            let second = try AcceptedCopies.last(in: "/data", files)
            #expect(second > last)
            // The clock was set back.
            try AcceptedCopies.add(in: "/data", at: 0, files)
            last = try AcceptedCopies.last(in: "/data", files)
            #expect(last == second + 1)
        }
    }

    @Test func `what needs a cluster waits until the broker belongs to one`() async throws {
        let machine = try await Machine()
        let seen = Controllers.Seen()
        let link = machine.link(seen)
        await #expect(throws: InterBrokerError.self) {
            try await link.ask(ControllerCreateTopicsRequest(topics: []), attempts: 3)
        }
        #expect(seen.types.withLock { $0 } == [], "nothing is sent that must be refused")
        let work = Task { await link.run(for: machine.broker.reference) }
        _ = try await link.ask(ControllerCreateTopicsRequest(topics: []), attempts: 10_000)
        let types = seen.types.withLock { $0 }
        let registered = try #require(types.firstIndex(of: .registerBroker))
        #expect(try registered < #require(types.firstIndex(of: .createTopics)))
        work.cancel()
        await work.value
        await link.leave(within: .seconds(60))
        #expect(seen.goodbyes.load(ordering: .relaxed) == 1)
        try await machine.stop()
    }
}
