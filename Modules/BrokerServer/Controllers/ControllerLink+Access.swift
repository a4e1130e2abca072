import InterBroker
public import InterBrokerProtocol
public import Metadata
public import Model
public import NIOCore

/// The handlers' way to the controllers: from the event loop into the link, and back.
///
/// Each question takes one of the controller's connections, which heartbeats need, too. So those of
/// clients take turns; the few of the broker itself do not wait behind them. The turns of all
/// shards are taken on the first one: a client has one connection, and may need all of them.
///
/// - Thread: the event loop of its shard.
public final class LinkAccess: ControllerAccess {
    private let link: ControllerLink
    private let eventLoop: any EventLoop
    /// The way of the first shard; nil if this is that one.
    private let first: NIOLoopBound<LinkAccess>?
    /// Changes that wait while no controller leads.
    private let patientTurns: WorkTurns
    /// The other questions of clients, such as those of an operator who wants to know why.
    private let quickTurns: WorkTurns
    private var certificateAskers: [([ControllerCertificates]) -> Void] = []

    /// Questions that wait for an answer, of one address or for certificates; more are refused.
    private static let askingMax = 1_000
    /// Questions of each kind that one address has with the controllers, all shards together.
    ///
    /// A quarter as many are left for others, since an answer may take many seconds.
    static let underWayMax = 32

    /// Makes the way for one of a broker's shards, which runs on this event loop.
    ///
    /// - Parameter first: the way of the first shard; nil if this is that one.
    public init(
        link: ControllerLink,
        eventLoop: any EventLoop,
        first: NIOLoopBound<LinkAccess>? = nil
    ) {
        self.link = link
        self.eventLoop = eventLoop
        self.first = first
        let ofOne = LinkAccess.underWayMax
        func makeTurns() -> WorkTurns {
            WorkTurns(
                eventLoop: eventLoop,
                underWayMax: ofOne + ofOne / 4,
                underWayPerAddressMax: ofOne,
                waitingPerAddressMax: LinkAccess.askingMax
            )
        }
        patientTurns = makeTurns()
        quickTurns = makeTurns()
    }

    /// What the link knows of the controllers.
    public var standing: ClusterHealth.Controllers { link.standing }

    /// Asks the controller leader; the completion comes on the event loop.
    public func ask<Request: InterBrokerRequest>(
        _ request: Request,
        for requester: Requester?,
        completion: @escaping (Result<Request.Response, Refusal>) -> Void
    ) {
        ask(request, for: requester, waiting: .zero, completion: completion)
    }

    /// Asks the controller leader, and goes on looking for one while there is time.
    public func ask<Request: InterBrokerRequest>(
        _ request: Request,
        for requester: Requester?,
        waiting time: TimeAmount,
        completion: @escaping (Result<Request.Response, Refusal>) -> Void
    ) {
        eventLoop.preconditionInEventLoop()
        let end = NIODeadline.now() + time
        guard let requester else { return send(request, for: nil, until: end, completion) }
        if let first {
            let bound = NIOLoopBound(completion, eventLoop: eventLoop)
            return first.eventLoop.execute {
                first.value.ask(request, for: requester, waiting: time) { result in
                    bound.eventLoop.execute { bound.value(result) }
                }
            }
        }
        let turns = time > .zero ? patientTurns : quickTurns
        turns.run(for: requester.address ?? "", within: time.forTurn) { [self] done in
            send(request, for: requester, until: end) { result in
                done()
                completion(result)
            }
        } refused: {
            completion(.failure(.tooManyForControllers))
        }
    }

    private func send<Request: InterBrokerRequest>(
        _ request: Request,
        for requester: Requester?,
        until end: NIODeadline,
        _ completion: @escaping (Result<Request.Response, Refusal>) -> Void
    ) {
        let bound = NIOLoopBound(completion, eventLoop: eventLoop)
        let (link, eventLoop) = (link, eventLoop)
        // The task ends when the answer comes or the deadline passes.
        Task {
            let result: Result<Request.Response, Refusal>
            do throws(InterBrokerError) {
                result = .success(try await link.ask(request, for: requester, until: end))
            } catch {
                switch error {
                case .refused(let refusal): result = .failure(refusal)
                case .badRequest(let reason): result = .failure(.unsendable(reason))
                default: result = .failure(Refusal("\(error)"))
                }
            }
            eventLoop.execute { bound.value(result) }
        }
    }

    /// Asks all controllers; a caller that comes meanwhile gets the same answers.
    public func askForCertificates(completion: @escaping ([ControllerCertificates]) -> Void) {
        eventLoop.preconditionInEventLoop()
        guard certificateAskers.count < Self.askingMax else { return completion([]) }
        certificateAskers.append(completion)
        guard certificateAskers.count == 1 else { return }
        let bound = NIOLoopBound(self, eventLoop: eventLoop)
        Task { [link, eventLoop] in
            let found = await link.certificates()
            eventLoop.execute {
                let askers = bound.value.certificateAskers
                bound.value.certificateAskers = []
                for asker in askers { asker(found) }
            }
        }
    }
}

extension ControllerLink {
    /// Asks again and again while no controller leads: then the request has had no effect.
    fileprivate func ask<Request: InterBrokerRequest>(
        _ request: Request,
        for requester: Requester?,
        until end: NIODeadline
    ) async throws(InterBrokerError) -> Request.Response {
        while true {
            let start = NIODeadline.now()
            do {
                // Only changes have time to wait. Questions are many, and can be asked again.
                return try await ask(request, for: requester, checksFirst: start < end)
            } catch {
                switch error {
                case .noControllerLeader: break
                case .refused(let refusal) where refusal.isNotControllerLeader: break
                default: throw error
                }
                // The client is to hear the reason before it gives up by itself.
                let now = NIODeadline.now()
                guard now + (now - start) < end, !Task.isCancelled else { throw error }
            }
        }
    }
}
