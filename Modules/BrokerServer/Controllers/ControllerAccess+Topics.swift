import InterBrokerProtocol
import Model
import NIOCore

/// A change of topics that the controller commits one by one, and answers in the same order.
protocol TopicsOrder: InterBrokerRequest {
    associatedtype Topic
    associatedtype Outcome

    var topics: [Topic] { get set }
    static var outcomes: WritableKeyPath<Response, [Outcome]> { get }
    static func errorCode(of outcome: Outcome) -> Int16
}

extension ControllerCreateTopicsRequest: TopicsOrder {
    static var outcomes: WritableKeyPath<Response, [CreatedTopic]> { \.topics }
    static func errorCode(of outcome: CreatedTopic) -> Int16 { outcome.errorCode }
}

extension ControllerDeleteTopicsRequest: TopicsOrder {
    static var outcomes: WritableKeyPath<Response, [DeletedTopic]> { \.topics }
    static func errorCode(of outcome: DeletedTopic) -> Int16 { outcome.errorCode }
}

extension ControllerCreatePartitionsRequest: TopicsOrder {
    static var outcomes: WritableKeyPath<Response, [NamedResult]> { \.topics }
    static func errorCode(of outcome: NamedResult) -> Int16 { outcome.errorCode }
}

extension ControllerAccess {
    /// Like `forward`, but topics that meet a change of the controller leader go to its successor.
    ///
    /// librdkafka fails after NOT_CONTROLLER. Java's client repeats the whole request, and then
    /// fails for the topics that were done. If the successor refuses a topic, NOT_CONTROLLER stays:
    /// the first attempt may have been committed after all.
    func forwardTopics<Order: TopicsOrder>(
        _ order: Order,
        of request: KafkaRequest,
        waiting time: TimeAmount,
        completion: @escaping (Result<Order.Response, Refusal>) -> Void
    ) {
        let eventLoop = request.connection.broker.eventLoop
        // During a handover the former leader still answers, at once.
        let (end, pause) = (eventLoop.now + time, TimeAmount.milliseconds(100))
        forward(order, of: request, waiting: time) { result in
            guard case .success(let first) = result else { return completion(result) }
            let places = zip(order.topics.indices, first[keyPath: Order.outcomes])
                .filter { Order.errorCode(of: $1) == KafkaError.notController.rawValue }.map(\.0)
            let rest = end - eventLoop.now - pause
            guard !places.isEmpty, rest > .zero else { return completion(result) }
            var again = order
            again.topics = places.map { order.topics[$0] }
            let work = {
                self.forwardTopics(again, of: request, waiting: rest) { result in
                    var merged = first
                    let outcomes = (try? result.get())?[keyPath: Order.outcomes] ?? []
                    for (place, new) in zip(places, outcomes) where Order.errorCode(of: new) == 0 {
                        merged[keyPath: Order.outcomes][place] = new
                    }
                    completion(.success(merged))
                }
            }
            let bound = NIOLoopBound(work, eventLoop: eventLoop)
            eventLoop.scheduleTask(in: pause) { bound.value() }
        }
    }
}
