import Disk
import InterBroker
import InterBrokerProtocol
import LogCapture
import Model
import NIOCore
import Synchronization
import Testing

@testable import BrokerServer

/// Changes that clients want while the controllers have no leader.
@Suite(.timeLimit(.minutes(1))) struct WaitingForControllersTests {
    /// A controller that refuses the first connections, and then leads.
    private final class Controller: InterBrokerCommunicator {
        let refusalsLeft: Atomic<Int>
        let losesAnswers: Bool
        let orders = Atomic(0)
        /// For each of the first calls, whether it is taken and never answered.
        let silences = Mutex<[Bool]>([])
        /// Requests for new topics, which are never answered.
        let creations = Mutex<[UnsafeContinuation<Void, Never>]>([])

        init(refusals: Int, losesAnswers: Bool = false) {
            refusalsLeft = Atomic(refusals)
            self.losesAnswers = losesAnswers
        }

        func send<Request: InterBrokerRequest>(
            _ request: Request,
            to target: InterBrokerTarget
        ) async throws(InterBrokerError) -> Request.Response {
            guard refusalsLeft.subtract(1, ordering: .relaxed).oldValue <= 0 else {
                throw .connectFailed(address: target.address, reason: "connection refused")
            }
            if silences.withLock({ !$0.isEmpty && $0.removeFirst() }) {
                throw .deadlineExceeded(address: target.address)
            }
            var found = ControllerDiscoverResponse(
                leaderID: 1,
                leaderAddress: target.address,
                epoch: 1,
                members: [:]
            )
            found.clusterID = TestController.cluster
            if let answer = found as? Request.Response { return answer }
            if request is ControllerCreateTopicsRequest {
                await withUnsafeContinuation { (call: UnsafeContinuation<Void, Never>) in
                    creations.withLock { $0.append(call) }
                }
            }
            orders.add(1, ordering: .relaxed)
            guard !losesAnswers,
                let answer = ControllerDeleteTopicsResponse(topics: []) as? Request.Response
            else { throw .connectionClosed(address: target.address) }
            return answer
        }

        func send<Request: InterBrokerRequest>(
            batch requests: [Request],
            to target: InterBrokerTarget
        ) async -> [Result<Request.Response, InterBrokerError>] { [] }
    }

    /// Asks the controller for a change; nil if it is made, else the reason.
    ///
    /// - Parameter before: asks for other things first.
    private static func ask(
        _ controller: Controller,
        waiting time: TimeAmount,
        before: @escaping @Sendable (any ControllerAccess) -> Void = { _ in }
    ) async throws -> String? {
        let broker = try await TestBroker.start()
        let executor = ThreadExecutor(name: "state")
        let state = try BrokerStateFile.ofFirstBroker(on: executor)
        try await state.save(TestController.cluster)
        var configuration = ControllerLink.Configuration.ofFirstBroker()
        configuration.retryInterval = .milliseconds(1)
        let link = ControllerLink(configuration, state: state, logger: broker.log.logger) { _, _ in
            controller
        }
        let reason = await broker.reference.wait {
            (broker, done: @escaping @Sendable (String) -> Void) in
            let access: any ControllerAccess = LinkAccess(link: link, eventLoop: broker.eventLoop)
            before(access)
            access.ask(ControllerDeleteTopicsRequest(topics: []), for: nil, waiting: time) {
                guard case .failure(let refusal) = $0 else { return done("") }
                done(refusal.description)
            }
        }
        try await broker.stop()
        executor.stop()
        return reason == "" ? nil : reason
    }

    @Test func `a change waits until a controller leads`() async throws {
        let controller = Controller(refusals: 35)
        #expect(try await Self.ask(controller, waiting: .seconds(30)) == nil)
        #expect(controller.orders.load(ordering: .relaxed) == 1)
    }

    @Test func `a change is not left with a leader that has frozen`() async throws {
        let controller = Controller(refusals: 0)
        // It freezes just after it was found.
        controller.silences.withLock { $0 = [false, true] }
        #expect(try await Self.ask(controller, waiting: .seconds(30)) == nil)
        #expect(controller.orders.load(ordering: .relaxed) == 1)
    }

    @Test func `when the time is over, the client hears that none leads`() async throws {
        let reason = try await Self.ask(Controller(refusals: .max), waiting: .milliseconds(50))
        #expect(reason?.contains("no controller leader answers") == true)
    }

    @Test(arguments: [5, 60])
    func `a new broker warns of a closed port only if it stays closed`(refusals: Int) async throws {
        let broker = try await TestBroker.start()
        let executor = ThreadExecutor(name: "state")
        let state = try BrokerStateFile.ofFirstBroker(on: executor)
        var configuration = ControllerLink.Configuration.ofFirstBroker()
        configuration.retryInterval = .milliseconds(1)
        let controller = Controller(refusals: refusals)
        let link = ControllerLink(configuration, state: state, logger: broker.log.logger) { _, _ in
            controller
        }
        let work = Task { await link.run(for: broker.reference) }
        try await eventually("the broker asks to be registered") {
            controller.orders.load(ordering: .relaxed) > 0
        }
        work.cancel()
        await work.value
        #expect((broker.log.last("No controller leader answers") != nil) == (refusals == 60))
        try await broker.stop()
        executor.stop()
    }

    @Test func `a change that may have been made is not asked for again`() async throws {
        let controller = Controller(refusals: 15, losesAnswers: true)
        #expect(try await Self.ask(controller, waiting: .seconds(30)) != nil)
        #expect(controller.orders.load(ordering: .relaxed) == 1)
    }

    @Test func `clients get only some connections, and the broker does not wait for them`()
        async throws
    {
        let controller = Controller(refusals: 0)
        let reason = try await Self.ask(controller, waiting: .zero) { access in
            let client = Requester(.anonymous, address: "10.0.0.7")
            for _ in 0..<1_100 {
                access.ask(ControllerCreateTopicsRequest(topics: []), for: client) { _ in }
            }
        }
        #expect(reason == nil)
        #expect(controller.creations.withLock { $0.count } <= LinkAccess.underWayMax)
    }

    @Test func `a client of any shard gets all turns of its address`() async throws {
        let broker = try await TestBroker.start(shards: 2)
        let executor = ThreadExecutor(name: "state")
        let state = try BrokerStateFile.ofFirstBroker(on: executor)
        try await state.save(TestController.cluster)
        let controller = Controller(refusals: 0)
        let link = ControllerLink(.ofFirstBroker(), state: state, logger: broker.log.logger) {
            _,
            _ in controller
        }
        let first = try await broker.reference.run {
            NIOLoopBound(LinkAccess(link: link, eventLoop: $0.eventLoop), eventLoop: $0.eventLoop)
        }
        let isAnswered = await broker.reference.wait(on: broker.anyGroup(ofShard: 1)) {
            (broker, done: @escaping @Sendable (Bool) -> Void) in
            let access = LinkAccess(link: link, eventLoop: broker.eventLoop, first: first)
            let client = Requester(.anonymous, address: "10.0.0.7")
            access.ask(ControllerDeleteTopicsRequest(topics: []), for: client) { result in
                for _ in 0..<100 {
                    access.ask(ControllerCreateTopicsRequest(topics: []), for: client) { _ in }
                }
                done((try? result.get()) != nil && broker.eventLoop.inEventLoop)
            }
        }
        #expect(isAnswered)
        try await eventually("the address has all of its turns") {
            controller.creations.withLock { $0.count } >= LinkAccess.underWayMax
        }
        #expect(controller.creations.withLock { $0.count } == LinkAccess.underWayMax)
        try await broker.stop()
        executor.stop()
    }
}
