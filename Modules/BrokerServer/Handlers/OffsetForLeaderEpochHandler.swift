import KafkaProtocol
import Model
import RaftHost

/// OffsetForLeaderEpoch: where the records of a leader epoch end, so that a client finds out
/// whether the log was cut below what it has read.
enum OffsetForLeaderEpochHandler {
    private enum Finding: Sendable {
        case found(EpochEnd?)
        case failed(KafkaError)
    }

    private typealias Result = OffsetForLeaderEpochResponse.OffsetForLeaderTopicResult

    static func handle(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try OffsetForLeaderEpochRequest(reading: &reader, version: request.version)
        request.connection.expectNewPartitions()
        let count = body.topics.reduce(0) { $0 + $1.partitions.count }
        let pending = PendingAnswers<Finding>(count: count) { respond(request, body, $0) }
        var place = 0
        for topic in body.topics {
            let (name, hosted) = (topic.topic, broker.hostedTopic(topic.topic, request.connection))
            let isVisible = request.allows(.describe, .topic(name))
            for wanted in topic.partitions {
                let settled = place
                guard isVisible else {
                    pending.settle(settled, .failed(.topicAuthorizationFailed))
                    place += 1
                    continue
                }
                broker.ask(
                    name,
                    wanted.partition,
                    in: hosted,
                    { broker, partition, answer in
                        guard let partition else {
                            return answer(.failed(broker.absenceError(name, wanted.partition)))
                        }
                        answer(find(wanted.leaderEpoch, wanted.currentLeaderEpoch, partition))
                    },
                    then: { pending.settle(settled, $0) }
                )
                place += 1
            }
        }
        pending.started()
    }

    private static func find(
        _ epoch: Int32,
        _ clientEpoch: Int32,
        _ partition: Partition
    ) -> Finding {
        if let error = partition.epochError(clientEpoch) { return .failed(error) }
        guard partition.leadership.isLeader else { return .failed(.notLeaderOrFollower) }
        // What was acknowledged in earlier terms is not all known to be committed yet.
        guard partition.leadership.isConfirmed else { return .failed(.offsetNotAvailable) }
        return .found(epoch < 0 ? nil : partition.end(ofEpoch: epoch))
    }

    private static func respond(
        _ request: KafkaRequest,
        _ body: OffsetForLeaderEpochRequest,
        _ findings: [Finding]
    ) {
        var rest = findings[...]
        var response = OffsetForLeaderEpochResponse()
        response.topics = body.topics.map { topic in
            var result = Result()
            result.topic = topic.topic
            result.partitions = topic.partitions.map { wanted in
                var answer = Result.EpochEndOffset()
                answer.partition = wanted.partition
                switch rest.removeFirst() {
                case .found(let end):
                    answer.leaderEpoch = end?.epoch ?? -1
                    answer.endOffset = end?.offset ?? -1
                case .failed(let error): answer.errorCode = error.rawValue
                }
                return answer
            }
            return result
        }
        request.answer { response.write(to: &$0, version: request.version) }
    }
}
