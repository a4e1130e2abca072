import InterBroker
import KafkaProtocol
import Metadata
import Model
import NIOCore

/// DeleteRecords: has partitions forget their records before an offset.
///
/// It is answered when the command is committed; each replica obeys when it applies it.
/// A partition of an internal topic takes it only while it is damaged, and ignores the offset.
enum DeleteRecordsHandler {
    /// The longest wait, whatever the request asks for; milliseconds.
    private static let timeoutMax: Int32 = 60_000
    /// The same for a part of a long request whose time is over: enough for sound partitions.
    private static let lateTimeoutMax: Int32 = 1_000
    /// The memory that a partition of a request takes while it waits, in bytes; an estimate.
    static let partitionBytes = 400

    /// How long the partitions are waited for.
    ///
    /// - Parameter isLate: whether an earlier part of the same request has timed out.
    static func waitingTime(asked milliseconds: Int32, isLate: Bool) -> TimeAmount {
        .milliseconds(Int64(max(0, min(milliseconds, isLate ? lateTimeoutMax : timeoutMax))))
    }

    static func handle(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let bodyBytes = reader.rest.readableBytes
        let body = try DeleteRecordsRequest(reading: &reader, version: request.version)
        let count = body.topics.reduce(0) { $0 + $1.partitions.count }
        let whole = request.part?.whole
        let pending = PendingAnswers<Result>(count: count) { results in
            if results.contains(where: { $0.error == .requestTimedOut }) { whole?.isLate = true }
            respond(request, body, results)
        }
        // This counts until all partitions have answered, also after the request's timeout.
        // Otherwise a client that names a short one could send without any limit.
        let bytes = count == 0 ? 0 : bodyBytes + (body.topics.count + count) * partitionBytes
        request.connection.reserve(bytes)
        var missing = count
        let settle = { (place: Int, result: Result) in
            missing -= 1
            if missing == 0 { request.connection.reserve(-bytes) }
            pending.settle(place, result)
        }
        let client = request.requester
        var place = 0
        for topic in body.topics {
            let hosted = broker.hostedTopic(topic.name, request.connection)
            let mayDelete = request.allows(.delete, .topic(topic.name))
            for wanted in topic.partitions {
                let (name, settled) = (topic.name, place)
                guard mayDelete else {
                    settle(settled, Result(error: .topicAuthorizationFailed))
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
                    then: { settle(settled, $0) }
                )
                place += 1
            }
        }
        pending.started(
            atMost: waitingTime(asked: body.timeoutMs, isLate: whole?.isLate ?? false),
            on: broker.eventLoop,
            late: Result(error: .requestTimedOut)
        )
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
        for client: Requester,
        _ answer: @escaping (Result) -> Void
    ) {
        guard partition.holdsClientRecords || partition.isDamagedCoordinator else {
            return answer(Result(error: .invalidTopicException))
        }
        // All daemons of the cluster must be able to read the command.
        guard broker.shard.mayTrimLogs else { return answer(Result(error: .unsupportedVersion)) }
        let configs = broker.metadata.cluster.configs(ofTopic: partition.topic) ?? .defaults
        guard configs.isDeleted || partition.keepsState else {
            return answer(Result(error: .policyViolation))
        }
        let start = partition.logStartOffset
        let done: (KafkaError) -> Void = { error in
            guard error == .none else { return answer(Result(error: error)) }
            answer(Result(start: partition.logStartOffset.rawValue))
            guard partition.logStartOffset > start else { return }
            broker.audit.recordsDeleted(of: partition, by: client)
        }
        if partition.keepsState {
            partition.replaceRecordsByState(now: broker.shard.clusterTime, completion: done)
        } else {
            partition.deleteRecords(before: offset, completion: done)
        }
    }

    private static func respond(
        _ request: KafkaRequest,
        _ body: DeleteRecordsRequest,
        _ results: [Result]
    ) {
        typealias Topic = DeleteRecordsResponse.DeleteRecordsTopicResult
        var rest = results[...]
        var response = DeleteRecordsResponse()
        response.topics = body.topics.map { topic in
            var answers = Topic()
            answers.name = topic.name
            answers.partitions = topic.partitions.map { wanted in
                let result = rest.removeFirst()
                var one = Topic.DeleteRecordsPartitionResult()
                one.partitionIndex = wanted.partitionIndex
                one.lowWatermark = result.start
                one.errorCode = result.error.rawValue
                return one
            }
            return answers
        }
        request.answer { response.write(to: &$0, version: request.version) }
    }
}
