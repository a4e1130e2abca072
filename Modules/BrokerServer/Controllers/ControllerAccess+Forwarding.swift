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
    ///   only for its turn.
    func forward<Order: InterBrokerRequest>(
        _ order: Order,
        of request: KafkaRequest,
        waiting time: TimeAmount = .zero,
        completion: @escaping (Result<Order.Response, Refusal>) -> Void
    ) {
        let (broker, requester) = (request.connection.broker, request.requester)
        guard request.isLongChange else {
            return ask(order, for: requester, waiting: time, completion: completion)
        }
        let end = broker.eventLoop.now + time
        broker.ask(0) { first, answer in
            guard let controllers = first.controllers else {
                preconditionFailure("only some shards have a way to the controllers")
            }
            first.shard.longChanges.run(for: requester.address ?? "", within: time.forTurn) {
                done in
                let left = max(.zero, end - first.eventLoop.now)
                controllers.ask(order, for: requester, waiting: left) { result in
                    answer(result)
                    done()
                }
            } refused: {
                answer(.failure(.tooManyForControllers))
            }
        } then: { (result: Result<Order.Response, Refusal>) in
            completion(result)
        }
    }
}

extension KafkaRequest {
    /// Whether it has about 4 KiB or more.
    fileprivate var isLongChange: Bool { memory >= 16 << 10 }
}
