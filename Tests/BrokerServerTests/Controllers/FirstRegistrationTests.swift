import Disk
import InterBroker
import InterBrokerProtocol
import LogCapture
import Metadata
import Model
import Synchronization
import Testing

@testable import BrokerServer

/// A new broker that has started before its controller.
@Suite(.timeLimit(.minutes(1))) struct FirstRegistrationTests {
    /// A controller that leads as soon as it listens.
    private final class LateController: InterBrokerCommunicator {
        let listens = Atomic(false)
        /// Whether the broker has begun to store the cluster that it was told.
        let isBeingStored = Atomic(false)

        func send<Request: InterBrokerRequest>(
            _ request: Request,
            to target: InterBrokerTarget
        ) async throws(InterBrokerError) -> Request.Response {
            guard listens.load(ordering: .relaxed) else {
                throw .connectFailed(address: target.address, reason: "connection refused")
            }
            let found = ControllerDiscoverResponse(
                leaderID: 1,
                leaderAddress: target.address,
                epoch: 1,
                members: [:]
            )
            if let answer = found as? Request.Response { return answer }
            let registered = RegisterBrokerResponse(
                clusterID: TestController.cluster,
                epoch: 1,
                metadataVersion: 0
            )
            if let answer = registered as? Request.Response { return answer }
            throw .connectionClosed(address: target.address)
        }

        func send<Request: InterBrokerRequest>(
            batch requests: [Request],
            to target: InterBrokerTarget
        ) async -> [Result<Request.Response, InterBrokerError>] { [] }
    }

    @Test func `a broker hears the leader while it still stores its cluster`() async throws {
        let broker = try await TestBroker.start()
        let executor = ThreadExecutor(name: "state")
        let state = try BrokerStateFile.ofFirstBroker(on: executor)
        let controller = LateController()
        var configuration = ControllerLink.Configuration.ofFirstBroker()
        configuration.retryInterval = .milliseconds(1)
        configuration.adopt = { _ in
            controller.isBeingStored.store(true, ordering: .sequentiallyConsistent)
            // The disk takes until the work is cancelled.
            try await Task.sleep(for: .seconds(86_400))
        }
        let link = ControllerLink(configuration, state: state, logger: broker.log.logger) { _, _ in
            controller
        }
        let work = Task { await link.run(for: broker.reference) }
        try await eventually("the broker finds no controller") { link.isAlone }
        controller.listens.store(true, ordering: .relaxed)
        try await eventually("the broker stores its cluster") {
            controller.isBeingStored.load(ordering: .sequentiallyConsistent)
        }
        let (standing, admission) = (link.standing, link.admission)
        #expect(standing == ClusterHealth.Controllers.led)
        #expect(admission == ControllerLink.Admission.unheard)
        work.cancel()
        await work.value
        try await broker.stop()
        executor.stop()
    }
}
