import KafkaProtocol
import Model
import RaftHost
import RaftLog

/// ScrubTopic, Martlet's own: verifies what this broker has of a topic on disk.
///
/// Any user who may alter the topic may begin it. One log at a time is read, with pauses for
/// everybody else, however often somebody asks.
enum ScrubTopicHandler {
    static func handle(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try ScrubTopicRequest(reading: &reader, version: request.version)
        // To begin needs the right to alter: reading a whole topic keeps the disks busy.
        guard request.allows(body.begins ? .alter : .describe, .topic(body.topicName)) else {
            return request.refuse(.topicAuthorizationFailed, as: ScrubTopicResponse.self)
        }
        broker.askAll { broker, answer in
            answer(scrub(body, broker))
        } then: { answers in
            var response = ScrubTopicResponse()
            response.partitions = answers.flatMap { $0 ?? [] }
                .sorted { $0.partitionIndex < $1.partitionIndex }
            let isHosted = answers.contains { $0 != nil }
            if !isHosted, broker.metadata.topic(named: body.topicName) == nil {
                response.errorCode = broker.unknownTopicError.rawValue
            }
            request.answer { response.write(to: &$0, version: request.version) }
        }
    }

    /// Begins or describes what a shard has of the topic; nil if that is nothing.
    private static func scrub(
        _ body: ScrubTopicRequest,
        _ broker: Broker
    ) -> [ScrubTopicResponse.ScrubbedPartition]? {
        guard let topic = broker.shard.table.topic(named: body.topicName) else { return nil }
        return topic.partitions.compactMap(\.self).compactMap { partition in
            guard body.partitionIndex < 0 || body.partitionIndex == partition.id else { return nil }
            if body.begins { broker.shard.manager.scrub(partition.identity.group) }
            return describe(partition, broker)
        }
    }

    /// How far a replica is; nil if nobody has asked for it, unless it is known to be damaged.
    private static func describe(
        _ partition: Partition,
        _ broker: Broker
    ) -> ScrubTopicResponse.ScrubbedPartition? {
        guard let replica = partition.replica else { return nil }
        var answer = ScrubTopicResponse.ScrubbedPartition()
        answer.partitionIndex = partition.id
        answer.isDamaged = replica.isSuspect || replica.lacksEntries || replica.isFirstStateDamaged
        guard let progress = broker.shard.manager.scrubProgress(of: replica.id) else {
            return answer.isDamaged ? answer : nil
        }
        answer.isUnderWay = progress.isUnderWay
        answer.bytesRead = Int64(clamping: progress.bytesRead)
        answer.bytesTotal = Int64(clamping: progress.bytesTotal)
        answer.findingCount = Int32(clamping: progress.findingCount)
        answer.findings = progress.findings
        return answer
    }
}
