import InterBroker
import InterBrokerProtocol
import KafkaProtocol
import Model
import NIOCore

/// Ends transactions in the partitions that this broker leads.
struct WriteTransactionMarkersHandler: InterBrokerRequestHandler {
    let broker: BrokerReference

    func handle(
        _ request: WriteTransactionMarkersRequest,
        _ context: RequestContext
    ) async throws(Refusal) -> TransactionErrorsResponse {
        let codes: [Int16] = await broker.wait { broker, done in
            broker.gatherErrors(of: request.markers) { ended, answer in
                broker.ask(broker.others.map.shard(of: ended.group)) { broker, answer in
                    broker.end(TransactionMarker(ended), in: ended.group, completion: answer)
                } then: {
                    answer($0)
                }
            } then: {
                done($0)
            }
        }
        return TransactionErrorsResponse(errorCodes: codes)
    }
}

/// Says whether partitions belong to the transactions that this broker coordinates.
struct VerifyTransactionsHandler: InterBrokerRequestHandler {
    let broker: BrokerReference

    func handle(
        _ request: VerifyTransactionsRequest,
        _ context: RequestContext
    ) async throws(Refusal) -> TransactionErrorsResponse {
        let codes: [Int16] = await broker.wait { broker, done in
            broker.gatherErrors(of: request.partitions) { partition, answer in
                broker.verify(partition, completion: answer)
            } then: {
                done($0)
            }
        }
        return TransactionErrorsResponse(errorCodes: codes)
    }
}

/// Error codes that come one by one, until the time for them is over.
///
/// - Thread: the event loop.
private final class GatheredErrors {
    private var codes: [Int16?]
    private var missing: Int
    private var completion: (([Int16]) -> Void)?

    init(count: Int, completion: @escaping ([Int16]) -> Void) {
        codes = Array(repeating: nil, count: count)
        missing = count
        self.completion = completion
    }

    /// Takes one of them; one that comes too late counts no more.
    func settle(_ place: Int, _ error: KafkaError) {
        guard completion != nil, codes[place] == nil else { return }
        codes[place] = error.rawValue
        missing -= 1
        if missing == 0 { end() }
    }

    /// Gives the results; one that has not come is `requestTimedOut`: its outcome is unknown.
    func end() {
        guard let completion else { return }
        self.completion = nil
        completion(codes.map { $0 ?? KafkaError.requestTimedOut.rawValue })
    }
}

extension Broker {
    /// How long a peer waits for the slowest of its questions: all others wait with it.
    private static let gatheringMax = TimeAmount.seconds(2)

    /// Gets an error code for each item, in their order.
    fileprivate func gatherErrors<Item>(
        of items: [Item],
        _ ask: (Item, @escaping (KafkaError) -> Void) -> Void,
        then: @escaping ([Int16]) -> Void
    ) {
        guard !items.isEmpty else { return then([]) }
        let bound = NIOLoopBoundBox(nil as Scheduled<Void>?, eventLoop: eventLoop)
        let errors = GatheredErrors(count: items.count) { codes in
            bound.value?.cancel()
            then(codes)
        }
        let late = NIOLoopBound(errors, eventLoop: eventLoop)
        bound.value = eventLoop.scheduleTask(in: Self.gatheringMax) { late.value.end() }
        for (place, item) in items.enumerated() { ask(item) { errors.settle(place, $0) } }
    }
}
