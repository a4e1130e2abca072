import InterBrokerProtocol
import Model
import NIOCore

extension ControllerAccess {
    /// Asks the controller leader for a change whose size a client chooses.
    ///
    /// Encoding and decoding a long one takes the threads that heartbeats need, here and in the
    /// controller. So a broker sends one of them at a time, from its first shard.
    ///
    /// - Parameter time: how long it may wait for its turn and for a leader; with zero it waits
    ///   only for its turn. If the previous part of a long request got no answer, this time counts
    ///   from the request's arrival. If it is over by then, the part is not sent.
    func forward<Order: InterBrokerRequest>(
        _ order: Order,
        of request: KafkaRequest,
        waiting time: TimeAmount,
        completion: @escaping (Result<Order.Response, Refusal>) -> Void
    ) {
        let whole = request.part?.whole
        var rest = time
        if let refusal = whole?.unanswered {
            rest = time - (NIODeadline.now() - request.arrival)
            guard rest > .zero else { return completion(.failure(refusal)) }
        }
        send(order, of: request, waiting: rest) { result in
            whole?.unanswered = nil
            if case .failure(let refusal) = result, refusal.clientError == .requestTimedOut {
                whole?.unanswered = refusal
            }
            completion(result)
        }
    }

    private func send<Order: InterBrokerRequest>(
        _ order: Order,
        of request: KafkaRequest,
        waiting time: TimeAmount,
        completion: @escaping (Result<Order.Response, Refusal>) -> Void
    ) {
        let (broker, requester) = (request.connection.broker, request.requester)
        guard request.isLongChange else {
            return ask(order, for: requester, waiting: time, completion: completion)
        }
        let turnMax = request.turnMax
        broker.ask(0) { first, answer in
            first.askInTurn(order, for: requester, waiting: time, turnMax: turnMax, answer)
        } then: { (result: Result<Order.Response, Refusal>) in
            completion(result)
        }
    }
}

extension Broker {
    fileprivate func askInTurn<Order: InterBrokerRequest>(
        _ order: Order,
        for requester: Requester,
        waiting time: TimeAmount,
        turnMax: TimeAmount,
        _ completion: @escaping (Result<Order.Response, Refusal>) -> Void
    ) {
        guard let controllers else { preconditionFailure("only some shards have controllers") }
        let end = eventLoop.now + time
        shard.longChanges.run(for: requester.address ?? "", within: time.forTurn) { [self] done in
            let turn = eventLoop.scheduleTask(in: turnMax) {}
            turn.futureResult.assumeIsolated().whenComplete { _ in done() }
            controllers.ask(order, for: requester, waiting: max(.zero, end - eventLoop.now)) {
                completion($0)
                turn.cancel()
            }
        } refused: {
            completion(.failure(.tooManyForControllers))
        }
    }
}

extension KafkaRequest {
    /// Whether it has 4 KiB or more; `memory` is four times its size.
    fileprivate var isLongChange: Bool { memory >= 16 << 10 }

    /// How long it keeps its turn at most: 50 ms, and a second more for each 64 KiB.
    ///
    /// A change that takes longer is most likely just waiting, as for the leaders of new topics.
    fileprivate var turnMax: TimeAmount { .milliseconds(50 + Int64(memory) * 1_000 / (256 << 10)) }
}
