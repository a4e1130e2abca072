import DequeModule
import InterBrokerProtocol
import KafkaProtocol
import Model
import NIOCore

/// InitProducerId: a number for an idempotent producer, never given twice in a cluster, or the next
/// epoch for a transactional one.
enum InitProducerIDHandler {
    static func handle(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try InitProducerIdRequest(reading: &reader, version: request.version)
        if let id = body.transactionalId { return initialize(id, broker, request, body) }
        guard request.allowsIdempotence else {
            return answer(request, .failure(.clusterAuthorizationFailed))
        }
        broker.nextProducerID(for: ProducerOwner(request.principal)) { id in
            let producer = id.map { ProducerIdentity(id: $0, epoch: 0) }
            answer(request, producer.map(Result.success) ?? .failure(.coordinatorNotAvailable))
        }
    }

    /// Makes a client the producer of a transactional id; whoever was it before is fenced.
    private static func initialize(
        _ id: String,
        _ broker: Broker,
        _ request: KafkaRequest,
        _ body: InitProducerIdRequest
    ) {
        guard request.allows(.write, .transactionalID(id)) else {
            return answer(request, .failure(.transactionalIDAuthorizationFailed))
        }
        let timeoutMax = broker.options.transactions.timeoutMax.nanoseconds / 1_000_000
        guard (1...timeoutMax).contains(Int64(body.transactionTimeoutMs)) else {
            return answer(request, .failure(.invalidTransactionTimeout))
        }
        guard (body.producerId < 0) == (body.producerEpoch < 0) else {
            return answer(request, .failure(.invalidRequest))
        }
        let expected = ProducerIdentity(id: body.producerId, epoch: body.producerEpoch)
        let asked = TransactionRequest.initialize(
            timeoutMilliseconds: body.transactionTimeoutMs,
            expected: body.producerId < 0 ? nil : expected,
            user: request.access.isLimited ? request.principal.name : nil
        )
        broker.coordinate(asked, of: id, for: request) { result in
            let error = result.error(understoodFrom: 4, request)
            answer(request, error == .none ? .success(result.producer) : .failure(error))
        }
    }

    private static func answer(
        _ request: KafkaRequest,
        _ result: Result<ProducerIdentity, KafkaError>
    ) {
        var response = InitProducerIdResponse()
        switch result {
        case .success(let producer):
            response.producerId = producer.id
            response.producerEpoch = producer.epoch
        case .failure(let error):
            response.errorCode = error.rawValue
            response.producerId = -1
            response.producerEpoch = -1
        }
        request.answer { response.write(to: &$0, version: request.version) }
    }
}

/// Gives out producer ids from blocks that the controllers have reserved for this broker.
///
/// - Thread: the event loop of its shard.
/// - Invariant: an id is given once. The rest of a block is lost when the process ends, which
///   costs nothing: there are 2^63 of them.
final class ProducerIDs {
    /// Whether the controllers' metadata are older than the broker's; nil before the first
    /// heartbeat.
    ///
    /// While they are, no block is asked for. The rest of the present one is still given out.
    var controllersAreOlder: Bool?
    /// The number up to which the broker's metadata say that ids have been reserved.
    var reservedEnd: () -> Int64 = { 0 }
    private var next: Int64 = 0
    private var end: Int64 = 0
    private var waiting: Deque<(Int64?) -> Void> = []
    private var isAsking = false
    /// Before this time no block is asked for that nobody waits for.
    private var nextRefill = NIODeadline.distantPast
    private let reserve: (@escaping (Range<Int64>?) -> Void) -> Void

    /// Requests that wait for a block; more are refused.
    private static let waitingMax = 10_000

    /// `reserve` asks the controller leader for a block, and gets nil if that fails.
    init(reserve: @escaping (@escaping (Range<Int64>?) -> Void) -> Void) {
        self.reserve = reserve
    }

    /// Takes blocks of `count` from the controllers.
    convenience init(from controllers: (any ControllerAccess)?, count: Int32) {
        self.init { completion in
            guard let controllers else { return completion(nil) }
            controllers.ask(AllocateProducerIDsRequest(count: count)) { result in
                guard case .success(let block) = result, block.first >= 0, block.count > 0 else {
                    return completion(nil)
                }
                let (end, overflow) = block.first.addingReportingOverflow(Int64(block.count))
                completion(overflow ? nil : block.first..<end)
            }
        }
    }

    /// Gives the next id, perhaps later; nil if the controllers do not answer.
    func next(_ completion: @escaping (Int64?) -> Void) {
        if next < end {
            next += 1
            return completion(next - 1)
        }
        guard waiting.count < Self.waitingMax else { return completion(nil) }
        waiting.append(completion)
        ask()
    }

    /// Gets a new block before it is needed, so that producers can begin while no controller leads.
    ///
    /// It replaces the rest of the old one. Controllers that refuse are asked every ten seconds.
    func keep(atLeast count: Int64, at now: NIODeadline) {
        guard end - next < count, now >= nextRefill else { return }
        nextRefill = now + .seconds(10)
        ask()
    }

    private func ask() {
        guard !isAsking else { return }
        guard controllersAreOlder != true else { return failAll() }
        isAsking = true
        // Older controllers may answer before a heartbeat has shown what they are.
        let firstUnused = reservedEnd()
        reserve { block in
            self.isAsking = false
            guard let block, !block.isEmpty, block.lowerBound >= firstUnused else {
                return self.failAll()
            }
            self.next = block.lowerBound
            self.end = block.upperBound
            while self.next < self.end, let first = self.waiting.popFirst() {
                self.next += 1
                first(self.next - 1)
            }
            if !self.waiting.isEmpty { self.ask() }
        }
    }

    private func failAll() {
        let failed = waiting
        waiting = []
        for completion in failed { completion(nil) }
    }
}
