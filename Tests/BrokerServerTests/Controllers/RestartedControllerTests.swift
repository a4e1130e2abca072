import Disk
import InterBroker
import InterBrokerProtocol
import LogCapture
import Model
import Synchronization
import Testing

@testable import BrokerServer

/// The only controller can restart between two heartbeats, so that no call of a broker fails.
@Suite struct RestartedControllerTests {
    /// A leader that answers everything, and remembers for which groups it has heard a leader.
    private final class Leader: InterBrokerCommunicator {
        let groups = Mutex<Set<RaftGroupID>>([])
        /// The version that it tells of; every pull fails.
        let version = Mutex<MetadataVersion>(0)
        /// Whether controller 2 answers, as a second leader in a newer epoch.
        let hasRival = Mutex(false)
        /// The controller that got the last registration.
        let chosen = Mutex<Int32?>(nil)

        func send<Request: InterBrokerRequest>(
            _ request: Request,
            to target: InterBrokerTarget
        ) async throws(InterBrokerError) -> Request.Response {
            let answer: Any
            switch request {
            case let report as ReportLeadersRequest:
                groups.withLock { $0.formUnion(report.leaders.map(\.group)) }
                answer = ReportLeadersResponse()
            case is ControllerDiscoverRequest:
                guard target.id == 1 || hasRival.withLock({ $0 }) else { throw .missingAddress }
                answer = ControllerDiscoverResponse(
                    controllerID: ControllerID(target.id),
                    clusterID: TestController.cluster,
                    leaderID: ControllerID(target.id),
                    leaderAddress: target.address,
                    epoch: target.id == 1 ? 1 : 1_002,
                    members: [:]
                )
            case is RegisterBrokerRequest:
                chosen.withLock { $0 = target.id }
                answer = RegisterBrokerResponse(
                    clusterID: TestController.cluster,
                    epoch: 1,
                    metadataVersion: 0
                )
            default:
                let told = version.withLock { $0 }
                answer = BrokerHeartbeatResponse(wantGroups: false, metadataVersion: told)
            }
            guard let response = answer as? Request.Response else { throw .missingAddress }
            return response
        }

        func send<Request: InterBrokerRequest>(
            batch requests: [Request],
            to target: InterBrokerTarget
        ) async -> [Result<Request.Response, InterBrokerError>] { [] }
    }

    @Test func `a controller that stays behind the broker needs attention`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("orders")
        let troubles = try await broker.reference.run { $0.shard.shared.limits.troubles }
        try await broker.reference.run { $0.controllersAnswered(areOlder: false) }
        let executor = ThreadExecutor(name: "state")
        let state = try BrokerStateFile.ofFirstBroker(on: executor)
        var configuration = ControllerLink.Configuration.ofFirstBroker()
        configuration.heartbeatInterval = .milliseconds(5)
        let link = ControllerLink(configuration, state: state, logger: broker.log.logger) { _, _ in
            Leader()
        }
        let work = Task { await link.run(for: broker.reference) }
        defer { work.cancel() }
        try await eventually("it is noticed") { troubles.current() == [.olderControllers] }
        #expect(try await broker.reference.run { $0.producerIDs.controllersAreOlder == true })
        work.cancel()
        await work.value
        try await broker.stop()
        executor.stop()
    }

    @Test func `a broker leaves a leader with older metadata for a newer one`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("orders")
        let executor = ThreadExecutor(name: "state")
        let state = try BrokerStateFile.ofFirstBroker(on: executor)
        var configuration = ControllerLink.Configuration.ofFirstBroker()
        configuration.heartbeatInterval = .milliseconds(5)
        configuration.controllers.append(InterBrokerTarget(id: 2, address: "rival:9190"))
        let leader = Leader()
        let link = ControllerLink(configuration, state: state, logger: broker.log.logger) { _, _ in
            leader
        }
        let work = Task { await link.run(for: broker.reference) }
        defer { work.cancel() }
        try await eventually("it follows the old one") { leader.chosen.withLock { $0 } == 1 }
        leader.hasRival.withLock { $0 = true }
        try await eventually("it follows the new one") { leader.chosen.withLock { $0 } == 2 }
        work.cancel()
        await work.value
        try await broker.stop()
        executor.stop()
    }

    @Test func `a broker whose pulls fail needs attention while it is behind`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("orders")
        let troubles = try await broker.reference.run { $0.shard.shared.limits.troubles }
        let executor = ThreadExecutor(name: "state")
        let state = try BrokerStateFile.ofFirstBroker(on: executor)
        var configuration = ControllerLink.Configuration.ofFirstBroker()
        configuration.heartbeatInterval = .milliseconds(5)
        let leader = Leader()
        leader.version.withLock { $0 = 1_000_000 }
        let link = ControllerLink(configuration, state: state, logger: broker.log.logger) { _, _ in
            leader
        }
        let work = Task { await link.run(for: broker.reference) }
        defer { work.cancel() }
        try await eventually("it is noticed") { troubles.current() == [.staleMetadata] }
        let own = try await broker.reference.run { $0.metadata.version }
        leader.version.withLock { $0 = own }
        try await eventually("it is over") { !troubles.current().contains(.staleMetadata) }
        work.cancel()
        await work.value
        try await broker.stop()
        executor.stop()
    }

    @Test func `metadata that are current or that move on are not stale`() {
        var watch = MetadataWatch()
        func isStale(own: MetadataVersion, answers: Int) -> Bool {
            (0..<answers).contains { _ in watch.look(own: own, leader: 9) }
        }
        let most = MetadataWatch.answersMax
        #expect(!isStale(own: 1, answers: most))
        #expect(!isStale(own: 2, answers: most))
        #expect(isStale(own: 2, answers: 2))
        #expect(!isStale(own: 9, answers: most * 2))
        #expect(!isStale(own: 10, answers: most * 2))
    }

    @Test func `a controller in a new epoch hears all leaders again`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("orders", partitions: 2)
        // Only the report after the registration is to come.
        try await broker.reference.all { _ = $0.reports.take() }
        let executor = ThreadExecutor(name: "state")
        let state = try BrokerStateFile.ofFirstBroker(on: executor)
        var random = SystemRandomNumberGenerator()
        let gate = OrderGate(key: OrderKey(using: &random), newest: 1, store: state)
        var configuration = ControllerLink.Configuration.ofFirstBroker()
        configuration.heartbeatInterval = .milliseconds(5)
        configuration.orders = gate
        let leader = Leader()
        let link = ControllerLink(configuration, state: state, logger: broker.log.logger) { _, _ in
            leader
        }
        let work = Task { await link.run(for: broker.reference) }
        defer { work.cancel() }
        try await eventually("the leaders are reported") {
            leader.groups.withLock { $0.count } == 2
        }
        // The controller has forgotten them, and its first push shows its new epoch.
        leader.groups.withLock { $0 = [] }
        try await gate.admit(2, showing: gate.key)
        try await eventually("they are reported again") { leader.groups.withLock { $0.count } == 2 }
        work.cancel()
        await work.value
        try await broker.stop()
        executor.stop()
    }
}
