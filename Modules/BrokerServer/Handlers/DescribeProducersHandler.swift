import KafkaProtocol
import Model
import NIOCore

/// DescribeProducers: the idempotent producers that partitions remember.
///
/// Every replica knows them, so each answers; a client asks the leader unless it wants to compare.
enum DescribeProducersHandler {
    /// Topics and partitions of one part of a request: each may remember 20,000 producers.
    static let itemsMax = 20

    private enum Finding: Sendable {
        case found(ProducerState)
        case failed(KafkaError)
    }

    private typealias Result = DescribeProducersResponse.TopicResponse

    static func handle(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        var asked = try DescribeProducersRequest(reading: &reader, version: request.version)
        asked.topics = asked.topicsOnce
        let body = asked
        let version = request.version
        let count = body.topics.reduce(0) { $0 + $1.partitionIndexes.count }
        let pending = PendingAnswers<Finding>(count: count) { findings in
            // There may be many, and each partition's are a value of its own.
            broker.longRequests.make(
                { encode(body, findings, version) },
                then: { request.answer(body: $0.body, hasError: $0.hasError) }
            )
        }
        var place = 0
        for topic in body.topics {
            let (name, hosted) = (topic.name, broker.hostedTopic(topic.name, request.connection))
            let mayRead = request.allows(.read, .topic(name))
            for number in topic.partitionIndexes {
                let settled = place
                guard mayRead else {
                    pending.settle(settled, .failed(.topicAuthorizationFailed))
                    place += 1
                    continue
                }
                broker.ask(
                    name,
                    number,
                    in: hosted,
                    { broker, partition, answer in
                        guard let partition else {
                            return answer(.failed(broker.absenceError(name, number)))
                        }
                        answer(.found(partition.producers))
                    },
                    then: { pending.settle(settled, $0) }
                )
                place += 1
            }
        }
        pending.started()
    }

    private static func encode(
        _ body: DescribeProducersRequest,
        _ findings: [Finding],
        _ version: Int16
    ) -> (body: ByteBuffer, hasError: Bool) {
        var rest = findings[...]
        var response = DescribeProducersResponse()
        response.topics = body.topics.map { topic in
            var result = Result()
            result.name = topic.name
            result.partitions = topic.partitionIndexes.map { number in
                var answer = Result.PartitionResponse()
                answer.partitionIndex = number
                switch rest.removeFirst() {
                case .found(let producers):
                    answer.activeProducers = producers.described.map(describe)
                case .failed(let error): answer.errorCode = error.rawValue
                }
                return answer
            }
            return result
        }
        var writer = KafkaWriter()
        response.write(to: &writer, version: version)
        return (writer.buffer, writer.hasError)
    }

    private static func describe(
        _ producer: DescribedProducer
    ) -> Result.PartitionResponse.ProducerState {
        var answer = Result.PartitionResponse.ProducerState()
        answer.producerId = producer.id
        answer.producerEpoch = Int32(producer.epoch)
        answer.lastSequence = producer.lastSequence
        answer.lastTimestamp = producer.timestamp
        answer.coordinatorEpoch = producer.coordinatorEpoch
        answer.currentTxnStartOffset = producer.transactionStart
        return answer
    }
}

/// What a partition remembers of an idempotent producer.
struct DescribedProducer: Equatable, Sendable {
    let id: Int64
    let epoch: Int16
    /// The sequence number of its last committed record.
    let lastSequence: Int32
    /// The largest timestamp of its last committed batch; Unix milliseconds, or -1 if that batch is
    /// older than the state with which this process has started.
    let timestamp: Int64
    /// The term of the coordinator that has written its last marker; -1 without any.
    var coordinatorEpoch: Int32 = -1
    /// The first offset of its open transaction; -1 if none is.
    var transactionStart: Int64 = -1
}

extension ProducerState {
    /// All producers with committed batches, in order of ids.
    var described: [DescribedProducer] {
        committed.map { id, producer in
            DescribedProducer(
                id: id,
                epoch: producer.epoch,
                lastSequence: producer.batches.last?.lastSequence ?? -1,
                timestamp: producer.timestamp,
                coordinatorEpoch: producer.coordinatorEpoch,
                transactionStart: producer.transactionStart?.rawValue ?? -1
            )
        }.sorted { $0.id < $1.id }
    }
}

extension DescribeProducersRequest {
    /// The topics that it names, with each partition once.
    var topicsOnce: [TopicRequest] {
        topics.withoutRepeated(\.partitionIndexes, name: \.name, number: \.self)
    }
}
