import InterBroker
import KafkaProtocol
import Metadata
import Model
import NIOCore

/// DeleteRecords: has partitions forget their records before an offset.
///
/// It is answered when a majority has it, and every replica follows.
enum DeleteRecordsHandler {
    static func handle(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try DeleteRecordsRequest(reading: &reader, version: request.version)
        let pending = PendingDeleteRecords(broker, request, body)
        let client = (request.principal, request.connection.peer)
        var place = 0
        for topic in body.topics {
            let hosted = broker.hostedTopic(topic.name, request.connection)
            let mayDelete = request.allows(.delete, .topic(topic.name))
            for wanted in topic.partitions {
                let (name, settled) = (topic.name, place)
                guard mayDelete else {
                    pending.settle(settled, Result(error: .topicAuthorizationFailed))
                    place += 1
                    continue
                }
                broker.ask(
                    name,
                    wanted.partitionIndex,
                    in: hosted,
                    { broker, partition, answer in
                        guard let partition else {
                            let error = broker.absenceError(name, wanted.partitionIndex)
                            return answer(Result(error: error))
                        }
                        delete(before: wanted.offset, in: partition, broker, for: client, answer)
                    },
                    then: { pending.settle(settled, $0) }
                )
                place += 1
            }
        }
        pending.started()
    }

    /// What one partition answers.
    struct Result: Sendable {
        /// The first offset that is left, or -1.
        var start: Int64 = -1
        var error = KafkaError.none
    }

    private static func delete(
        before offset: Int64,
        in partition: Partition,
        _ broker: Broker,
        for client: (principal: Principal, peer: String),
        _ answer: @escaping (Result) -> Void
    ) {
        guard partition.holdsClientRecords else {
            return answer(Result(error: .invalidTopicException))
        }
        // Not before every daemon of the cluster can read it.
        guard broker.shard.mayTrimLogs else { return answer(Result(error: .unsupportedVersion)) }
        let configs = broker.metadata.cluster.configs(ofTopic: partition.topic) ?? .defaults
        guard configs.isDeleted else { return answer(Result(error: .policyViolation)) }
        let start = partition.logStartOffset
        partition.deleteRecords(before: offset) { error in
            guard error == .none else { return answer(Result(error: error)) }
            answer(Result(start: partition.logStartOffset.rawValue))
            // It cannot be undone, so somebody may look for who it was: no line is left out.
            guard partition.logStartOffset > start else { return }
            BrokerLogLines.recordsDeleted(
                of: partition,
                by: client.principal,
                at: client.peer,
                broker.logger
            )
        }
    }
}

/// A DeleteRecords request whose partitions answer one by one, or not in time.
final class PendingDeleteRecords {
    private let broker: Broker
    private let request: KafkaRequest
    private let body: DeleteRecordsRequest
    private var answers: [DeleteRecordsHandler.Result?]
    private var missing: Int
    private var isStarted = false
    private var deadline: Scheduled<Void>?

    /// The longest wait, whatever the request asks for; milliseconds.
    private static let timeoutMax: Int32 = 60_000

    init(_ broker: Broker, _ request: KafkaRequest, _ body: DeleteRecordsRequest) {
        self.broker = broker
        self.request = request
        self.body = body
        missing = body.topics.reduce(0) { $0 + $1.partitions.count }
        answers = Array(repeating: nil, count: missing)
    }

    func settle(_ place: Int, _ result: DeleteRecordsHandler.Result) {
        // It may come too late.
        guard missing > 0, answers[place] == nil else { return }
        answers[place] = result
        missing -= 1
        if missing == 0, isStarted { answer() }
    }

    func started() {
        isStarted = true
        guard missing > 0 else { return answer() }
        let time = TimeAmount.milliseconds(Int64(max(0, min(body.timeoutMs, Self.timeoutMax))))
        deadline = broker.eventLoop.assumeIsolated().scheduleTask(in: time) { [self] in
            // A task that is due in this turn of the loop runs even if it was cancelled.
            guard missing > 0 else { return }
            missing = 0
            answer()
        }
    }

    private func answer() {
        deadline?.cancel()
        deadline = nil
        var place = 0
        var response = DeleteRecordsResponse()
        for topic in body.topics {
            var result = DeleteRecordsResponse.DeleteRecordsTopicResult()
            result.name = topic.name
            for wanted in topic.partitions {
                let answered = answers[place] ?? .init(error: .requestTimedOut)
                var one = DeleteRecordsResponse.DeleteRecordsTopicResult
                    .DeleteRecordsPartitionResult()
                one.partitionIndex = wanted.partitionIndex
                one.lowWatermark = answered.start
                one.errorCode = answered.error.rawValue
                result.partitions.append(one)
                place += 1
            }
            response.topics.append(result)
        }
        request.answer { response.write(to: &$0, version: request.version) }
    }
}
