import KafkaProtocol
import Metadata
import Model

/// OffsetFetch: what a group has committed, or since version 8 each of many.
enum OffsetFetchHandler {
    private typealias Answer = OffsetFetchResponse.OffsetFetchResponseGroup

    static func handle(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try OffsetFetchRequest(reading: &reader, version: request.version)
        let groups = body.groups(in: request.version)
        // All offsets of a group may be many: of several such groups, each becomes a part.
        if groups.count > 1, groups.contains(where: { $0.topics == nil }) { throw .tooManyItems }
        let pending = PendingAnswers<Answer>(count: groups.count) {
            answer(broker, request, body, $0)
        }
        for (place, group) in groups.enumerated() {
            guard request.allows(.describe, .group(group.groupId)) else {
                pending.settle(place, Answer(refusing: group.groupId))
                continue
            }
            var (visible, refused) = (group, [Answer.OffsetFetchResponseTopics]())
            visible.topics?.removeAll { topic in
                if request.allows(.describe, .topic(topic.name)) { return false }
                refused.append(Answer.OffsetFetchResponseTopics(refusing: topic))
                return true
            }
            broker.ask(broker.shard(coordinating: group.groupId)) { [visible] broker, answer in
                broker.shard.coordinator.offsetFetch(
                    visible,
                    mustBeStable: body.requireStable,
                    answer: answer
                )
            } then: { [visible] response in
                var response = response
                dropEpochsAhead(in: &response, broker)
                if response.errorCode == 0 { response.topics += refused }
                if body.requireStable { response.askToRetry(visible) }
                pending.settle(place, response)
            }
        }
        pending.started()
    }

    /// Leaves out the leader epochs that their partitions have not reached.
    ///
    /// A consumer that has read a deleted topic commits that one's epoch for the new topic of the
    /// same name. A Java consumer that is told this epoch believes no leader of an earlier one, and
    /// waits without a word. This broker may only be behind, so the offset itself stays.
    private static func dropEpochsAhead(in answer: inout Answer, _ broker: Broker) {
        for (place, topic) in answer.topics.enumerated()
        where topic.partitions.contains(where: { $0.committedLeaderEpoch > 0 }) {
            guard let info = broker.metadata.topic(named: topic.name) else { continue }
            for (index, one) in topic.partitions.enumerated() {
                guard let partition = info.partition(PartitionID(one.partitionIndex)),
                    broker.leaders.hasNotReached(one.committedLeaderEpoch, partition)
                else { continue }
                answer.topics[place].partitions[index].committedLeaderEpoch = -1
            }
        }
    }

    private static func answer(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ body: OffsetFetchRequest,
        _ groups: [Answer]
    ) {
        let version = request.version
        let count = groups.reduce(0) { $0 + $1.topics.reduce(0) { $0 + $1.partitions.count } }
        let access = request.access
        let make: @Sendable () -> OffsetFetchResponse = {
            OffsetFetchResponse(of: groups.map { $0.seen(by: access) }, to: body, in: version)
        }
        broker.shard.coordinator.answer(count, make) { response in
            broker.longRequests.answer(request, items: count, response)
        }
    }
}

// MARK: Refusals

extension OffsetFetchResponse.OffsetFetchResponseGroup {
    /// The answer without the topics that the client may not see.
    ///
    /// They get into it when all offsets of a group are wanted. A hidden topic that the client has
    /// named itself stays, with its error.
    func seen(by access: ClientAccess) -> Self {
        guard access.isLimited else { return self }
        let refused = KafkaError.topicAuthorizationFailed.rawValue
        var visible = self
        visible.topics.removeAll { topic in
            topic.partitions.contains { $0.errorCode != refused }
                && !access.sees(.topic(topic.name))
        }
        return visible
    }

    /// Beside an error that means "ask the coordinator again", calls each partition unstable.
    ///
    /// Kafka lists no partitions there. librdkafka then never asks again, and reads nothing of them
    /// (its issue 5586). It asks again for unstable ones. Other clients go by the group's error.
    mutating func askToRetry(_ request: OffsetFetchRequest.OffsetFetchRequestGroup) {
        let errors: [KafkaError] = [
            .notCoordinator, .coordinatorNotAvailable, .coordinatorLoadInProgress,
        ]
        guard errors.contains(where: { $0.rawValue == errorCode }) else { return }
        topics = (request.topics ?? []).map { topic in
            var one = OffsetFetchResponseTopics()
            one.name = topic.name
            one.partitions = topic.partitionIndexes.map { .init(unstable: $0) }
            return one
        }
    }

    fileprivate init(refusing group: String) {
        self.init()
        groupId = group
        errorCode = KafkaError.groupAuthorizationFailed.rawValue
    }
}

extension OffsetFetchResponse.OffsetFetchResponseGroup.OffsetFetchResponseTopics {
    fileprivate init(
        refusing topic: OffsetFetchRequest.OffsetFetchRequestGroup.OffsetFetchRequestTopics
    ) {
        self.init()
        name = topic.name
        partitions = topic.partitionIndexes.map { partition in
            var one = OffsetFetchResponsePartitions()
            one.partitionIndex = partition
            one.committedOffset = -1
            one.metadata = ""
            one.errorCode = KafkaError.topicAuthorizationFailed.rawValue
            return one
        }
    }
}

extension OffsetFetchResponse.OffsetFetchResponseGroup.OffsetFetchResponseTopics
    .OffsetFetchResponsePartitions
{
    /// The answer for a partition whose offset cannot be told yet.
    init(unstable partition: Int32) {
        self.init()
        partitionIndex = partition
        // Kafka says -1. If its assignment has changed meanwhile, librdkafka takes that for
        // "nothing is committed". This is its number for "ask the coordinator".
        committedOffset = -1_000
        committedLeaderEpoch = -1
        metadata = ""
        errorCode = KafkaError.unstableOffsetCommit.rawValue
    }
}

// MARK: Versions

extension OffsetFetchRequest {
    /// What is asked of each group, in the form of version 8; older versions ask of one.
    func groups(in version: Int16) -> [OffsetFetchRequestGroup] {
        guard version < 8 else { return groups }
        var group = OffsetFetchRequestGroup()
        group.groupId = groupId
        group.topics = topics?.map { topic in
            var one = OffsetFetchRequestGroup.OffsetFetchRequestTopics()
            one.name = topic.name
            one.partitionIndexes = topic.partitionIndexes
            return one
        }
        return [group]
    }
}

extension OffsetFetchResponse {
    /// Puts the answers for a request's groups into the form of its version.
    init(of groups: [OffsetFetchResponseGroup], to request: OffsetFetchRequest, in version: Int16) {
        self.init()
        guard version < 8 else {
            self.groups = groups
            return
        }
        guard let group = groups.first else { return }
        errorCode = group.errorCode
        topics = group.topics.map { topic in
            var one = OffsetFetchResponseTopic()
            one.name = topic.name
            one.partitions = topic.partitions.map { partition in
                var result = OffsetFetchResponseTopic.OffsetFetchResponsePartition()
                result.partitionIndex = partition.partitionIndex
                result.committedOffset = partition.committedOffset
                result.committedLeaderEpoch = partition.committedLeaderEpoch
                result.metadata = partition.metadata
                result.errorCode = partition.errorCode
                return result
            }
            return one
        }
        // Version 1 has no error for the whole answer, so each partition carries it.
        // aiokafka 0.14 looks only there in versions 2 and 3, too. It takes Kafka's empty list for
        // "nothing is committed", and skips to the end.
        guard version < 4, errorCode != 0 else { return }
        topics = (request.topics ?? []).map { topic in
            var one = OffsetFetchResponseTopic()
            one.name = topic.name
            one.partitions = topic.partitionIndexes.map { partition in
                var result = OffsetFetchResponseTopic.OffsetFetchResponsePartition()
                result.partitionIndex = partition
                result.committedOffset = -1
                result.metadata = ""
                result.errorCode = errorCode
                return result
            }
            return one
        }
    }
}
