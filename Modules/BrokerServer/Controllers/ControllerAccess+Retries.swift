import InterBrokerProtocol
import Model
import NIOCore

/// The controller's answer to one item of a change, such as a topic or a user.
protocol ItemOutcome {
    var errorCode: Int16 { get }

    /// Takes the outcome of a second attempt, if that shows that the item is done.
    mutating func complete(with second: Self)
}

extension ItemOutcome {
    mutating func complete(with second: Self) {
        if second.errorCode == 0 { self = second }
    }
}

extension CreatedTopic: ItemOutcome {}
extension DeletedTopic: ItemOutcome {}
extension NamedResult: ItemOutcome {}
extension PartitionResult: ItemOutcome {}

extension RemovedAccessRules: ItemOutcome {
    mutating func complete(with second: Self) {
        // If none was left, the first attempt has removed rules that nobody can name now.
        guard second.errorCode == 0, !second.rules.isEmpty else { return }
        (errorCode, message) = (second.errorCode, second.message)
        rules += second.rules
    }
}

extension ControllerAccess {
    /// Like `forward`, but items that meet a change of the controller leader go to its successor.
    ///
    /// librdkafka fails after NOT_CONTROLLER. Java's client repeats the whole request, and then
    /// fails for the items that were done. If the successor refuses an item, NOT_CONTROLLER stays:
    /// the first attempt may have been committed after all.
    ///
    /// - Parameters:
    ///   - items: what the controller commits one by one.
    ///   - outcomes: its answers to them, in the same order.
    func forward<Order: InterBrokerRequest, Item, Outcome: ItemOutcome>(
        _ order: Order,
        items: WritableKeyPath<Order, [Item]>,
        outcomes: WritableKeyPath<Order.Response, [Outcome]>,
        of request: KafkaRequest,
        waiting time: TimeAmount = .forControllers,
        completion: @escaping (Result<Order.Response, Refusal>) -> Void
    ) {
        let eventLoop = request.connection.broker.eventLoop
        // During a handover the former leader still answers, at once.
        let (end, pause) = (eventLoop.now + time, TimeAmount.milliseconds(100))
        forward(order, of: request, waiting: time) { result in
            guard case .success(let first) = result else { return completion(result) }
            let places = zip(order[keyPath: items].indices, first[keyPath: outcomes])
                .filter { $1.errorCode == KafkaError.notController.rawValue }.map(\.0)
            let rest = end - eventLoop.now - pause
            guard !places.isEmpty, rest > .zero else { return completion(result) }
            var again = order
            again[keyPath: items] = places.map { order[keyPath: items][$0] }
            let work = {
                self.forward(again, items: items, outcomes: outcomes, of: request, waiting: rest) {
                    guard case .success(var second) = $0 else { return completion(result) }
                    var merged = first[keyPath: outcomes]
                    for (place, outcome) in zip(places, second[keyPath: outcomes]) {
                        merged[place].complete(with: outcome)
                    }
                    // The later answer has the later version of the metadata.
                    second[keyPath: outcomes] = merged
                    completion(.success(second))
                }
            }
            let bound = NIOLoopBound(work, eventLoop: eventLoop)
            eventLoop.scheduleTask(in: pause) { bound.value() }
        }
    }
}
