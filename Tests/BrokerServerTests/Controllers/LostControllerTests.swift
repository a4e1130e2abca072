import Disk
import InterBroker
import InterBrokerProtocol
import LogCapture
import Model
import Synchronization
import Testing

@testable import BrokerServer

/// The controller leader is not where a broker has found it, or takes requests and says nothing.
@Suite(.timeLimit(.minutes(1))) struct LostControllerTests {
    /// Controller 1, which leads.
    private final class Leader: Sendable {
        /// Where it is; the metadata say `old:9190` all the time.
        let address = Mutex("old:9190")
        /// The first request of this type gets no answer.
        let silentAt: Mutex<InterBrokerRequestType?>
        let answered = Mutex<[InterBrokerRequestType]>([])

        init(silentAt type: InterBrokerRequestType? = nil) { silentAt = Mutex(type) }
    }

    private struct Calls: InterBrokerCommunicator {
        let leader: Leader
        let limit: Duration?

        func send<Request: InterBrokerRequest>(
            _ request: Request,
            to target: InterBrokerTarget
        ) async throws(InterBrokerError) -> Request.Response {
            guard target.address == leader.address.withLock({ $0 }) else {
                throw .refused(Refusal("wrong target ID 1: this is controller 2"))
            }
            if leader.silentAt.withLock({ $0 == Request.type ? $0.take() : nil }) != nil {
                try? await Task.sleep(for: limit ?? .seconds(86_400))
                throw .deadlineExceeded(address: target.address)
            }
            leader.answered.withLock { $0.append(Request.type) }
            let cluster = TestController.cluster
            let answers: [Any] = [
                ControllerDiscoverResponse(
                    controllerID: 1,
                    clusterID: cluster,
                    leaderID: 1,
                    leaderAddress: "old:9190",
                    epoch: 1
                ),
                RegisterBrokerResponse(clusterID: cluster, epoch: 1, metadataVersion: 0),
                BrokerHeartbeatResponse(wantGroups: false, metadataVersion: 0),
                ReportLeadersResponse(),
            ]
            for case let answer as Request.Response in answers { return answer }
            throw .missingAddress
        }

        func send<Request: InterBrokerRequest>(
            batch requests: [Request],
            to target: InterBrokerTarget
        ) async -> [Result<Request.Response, InterBrokerError>] { [] }
    }

    /// Runs the link of a broker that leads a partition, until the leader has heard of that.
    private func withLink(to leader: Leader, _ body: () async throws -> Void = {}) async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("orders", partitions: 1)
        let executor = ThreadExecutor(name: "state")
        let state = try BrokerStateFile.ofFirstBroker(on: executor)
        var configuration = ControllerLink.Configuration.ofFirstBroker(
            ["old:9190", "new:9190"].map { InterBrokerTarget(id: 1, address: $0) }
        )
        configuration.heartbeatInterval = .milliseconds(5)
        configuration.retryInterval = .milliseconds(1)
        configuration.patience = .milliseconds(1)
        let link = ControllerLink(configuration, state: state, logger: broker.log.logger) {
            Calls(leader: leader, limit: $1)
        }
        let work = Task { await link.run(for: broker.reference) }
        defer { work.cancel() }
        try await eventually("the leader hears who leads") {
            leader.answered.withLock { $0.contains(.reportLeaders) }
        }
        try await body()
        work.cancel()
        await work.value
        try await broker.stop()
        executor.stop()
    }

    @Test(arguments: [InterBrokerRequestType.registerBroker, .reportLeaders])
    func `a request that a frozen leader has taken holds up the next one only briefly`(
        type: InterBrokerRequestType
    ) async throws {
        try await withLink(to: Leader(silentAt: type))
    }

    @Test func `a leader that has moved is followed, although the metadata do not know it`()
        async throws
    {
        let leader = Leader()
        try await withLink(to: leader) {
            leader.address.withLock { $0 = "new:9190" }
            try await eventually("the broker registers there") {
                leader.answered.withLock { $0.count { $0 == .registerBroker } > 1 }
            }
        }
    }
}
