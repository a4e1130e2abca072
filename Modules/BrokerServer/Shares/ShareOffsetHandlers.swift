import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model

/// DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets.
///
/// They come to the group's coordinator, which knows the members and the topics. The offsets are
/// with the leaders of the partitions.
enum ShareOffsetHandlers {
    /// The most partitions of one answer, for all of its groups together.
    private static let describedMax = 100_000

    /// What speaks against a request about a group, before anything is looked up.
    private static func refusal(
        of group: String,
        _ operation: AccessOperation,
        _ request: KafkaRequest
    ) -> KafkaError? {
        guard request.allows(operation, .group(group)) else { return .groupAuthorizationFailed }
        guard request.connection.broker.metadata.featureLevel >= FeatureLevel.shareGroups else {
            return .unsupportedVersion
        }
        return ShareTable.isGroupName(group) ? nil : .invalidGroupID
    }

    /// A topic that the client may read and share groups can.
    private static func topic(
        named name: String,
        _ request: KafkaRequest
    ) -> Result<TopicInfo, KafkaError> {
        guard request.allows(.read, .topic(name)) else {
            return .failure(.topicAuthorizationFailed)
        }
        guard let topic = request.connection.broker.metadata.topic(named: name) else {
            return .failure(.unknownTopicOrPartition)
        }
        return topic.name.isInternal ? .failure(.invalidTopicException) : .success(topic)
    }

    private static func summary(
        of group: String,
        among topics: Set<TopicID>?,
        _ broker: Broker,
        then: @escaping (Result<ShareGroupSummary, KafkaError>) -> Void
    ) {
        broker.ask(broker.shard(coordinating: group)) { broker, answer in
            answer(broker.shard.coordinator.shareGroup(group, among: topics))
        } then: {
            then($0)
        }
    }

    private static func changeTopics(
        of group: String,
        adding: [TopicID] = [],
        removing: [TopicID] = [],
        _ broker: Broker,
        then: @escaping (KafkaError?) -> Void
    ) {
        broker.ask(broker.shard(coordinating: group)) { broker, answer in
            broker.shard.coordinator.changeShareTopics(
                of: group,
                adding: adding,
                removing: removing,
                completion: answer
            )
        } then: {
            then($0)
        }
    }
}

// MARK: Describing

extension ShareOffsetHandlers {
    private typealias Asked = DescribeShareGroupOffsetsRequest.DescribeShareGroupOffsetsRequestGroup
    private typealias Described = DescribeShareGroupOffsetsResponse
        .DescribeShareGroupOffsetsResponseGroup
    private typealias DescribedTopic = Described.DescribeShareGroupOffsetsResponseTopic

    static func describe(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        var body = try DescribeShareGroupOffsetsRequest(reading: &reader, version: request.version)
        // A group that is asked for all of its offsets comes once.
        var whole: Set<String> = []
        body.groups.removeAll { $0.topics == nil && !whole.insert($0.groupId).inserted }
        let pending = PendingAnswers<Described>(count: body.groups.count) { groups in
            var response = DescribeShareGroupOffsetsResponse()
            response.groups = groups
            request.answer { response.write(to: &$0, version: request.version) }
        }
        var room = describedMax
        for (place, asked) in body.groups.enumerated() {
            let end = { (topics: [DescribedTopic], error: KafkaError, message: String?) in
                var group = Described()
                (group.groupId, group.topics) = (asked.groupId, topics)
                (group.errorCode, group.errorMessage) = (error.rawValue, message)
                pending.settle(place, group)
            }
            if let error = refusal(of: asked.groupId, .describe, request) {
                end([], error, nil)
                continue
            }
            let named = asked.topics?.compactMap { broker.metadata.topic(named: $0.topicName) }
            let ids = named.map { Set($0.map(\.topicID)) }
            summary(of: asked.groupId, among: ids, broker) { summary in
                switch wanted(asked, summary, request) {
                case .failure(let error): end([], error, nil)
                case .success(let topics):
                    room -= topics.reduce(0) { $0 + $1.partitions.count }
                    guard room >= 0 else {
                        return end([], .invalidRequest, "More than \(describedMax) partitions.")
                    }
                    let own = (try? summary.get().topics) ?? []
                    describe(topics, of: asked.groupId, own: own, request) {
                        end($0, .none, nil)
                    }
                }
            }
        }
        pending.started()
    }

    /// The partitions that a client names, or else all of the group's topics that it may see.
    private static func wanted(
        _ asked: Asked,
        _ summary: Result<ShareGroupSummary, KafkaError>,
        _ request: KafkaRequest
    ) -> Result<[(name: String, partitions: [Int32])], KafkaError> {
        // Of a group that does not exist the client hears that it has no offsets.
        if case .failure(let error) = summary, error != .groupIDNotFound { return .failure(error) }
        guard let topics = asked.topics else {
            guard case .success(let summary) = summary else { return .success([]) }
            let (metadata, access) = (request.connection.broker.metadata, request.access)
            return .success(
                summary.topics.compactMap { metadata.topic($0.id) }
                    .filter { access.sees(.topic($0.name.text)) }
                    .map { ($0.name.text, $0.partitions.map(\.partition.rawValue)) }
            )
        }
        return .success(topics.map { ($0.topicName, $0.partitions) })
    }

    /// - Parameter own: topics that the group is known to read. Where it will begin with the
    ///   earliest record, it lags behind even if no member has fetched yet.
    private static func describe(
        _ wanted: [(name: String, partitions: [Int32])],
        of group: String,
        own: [GroupTopic],
        _ request: KafkaRequest,
        completion: @escaping ([DescribedTopic]) -> Void
    ) {
        let broker = request.connection.broker
        let isEarliest = broker.shard.shares.rules(of: group, in: nil).reset == .earliest
        // For each topic, the first partition in which the group begins with the earliest record.
        var firsts: [TopicID: Int32] = [:]
        for topic in own { firsts[topic.id] = isEarliest ? 0 : topic.partitionCount }
        var topics: [DescribedTopic] = []
        var (questions, places) = ([ShareOffsetQuestion](), [(topic: Int, partition: Int)]())
        for (name, numbers) in wanted {
            let isVisible = request.allows(.describe, .topic(name))
            let info = isVisible ? broker.metadata.topic(named: name) : nil
            var topic = DescribedTopic()
            (topic.topicName, topic.topicId) = (name, info?.topicID.id ?? .zero)
            let first = info.flatMap { firsts[$0.topicID] } ?? .max
            for number in numbers {
                if let partition = info?.partition(PartitionID(number)) {
                    questions.append(
                        ShareOffsetQuestion(
                            group: partition.group,
                            shareGroup: group,
                            action: .describe,
                            offset: number >= first ? 0 : nil
                        )
                    )
                    places.append((topics.count, topic.partitions.count))
                }
                var partition = DescribedTopic.DescribeShareGroupOffsetsResponsePartition()
                (partition.partitionIndex, partition.startOffset, partition.leaderEpoch) = (
                    number, -1, -1
                )
                if !isVisible { partition.errorCode = KafkaError.topicAuthorizationFailed.rawValue }
                topic.partitions.append(partition)
            }
            topics.append(topic)
        }
        broker.shareOffsets.ask(questions) { answers in
            for (place, answer) in zip(places, answers) {
                var partition = topics[place.topic].partitions[place.partition]
                (partition.errorCode, partition.leaderEpoch) = (
                    answer.errorCode, answer.leaderEpoch
                )
                (partition.startOffset, partition.lag) = (answer.startOffset, answer.lag)
                topics[place.topic].partitions[place.partition] = partition
            }
            completion(topics)
        }
    }
}

// MARK: Changing

extension AlterShareGroupOffsetsResponse: RefusableResponse {}
extension DeleteShareGroupOffsetsResponse: RefusableResponse {}

extension ShareOffsetHandlers {
    private typealias Altered = AlterShareGroupOffsetsResponse.AlterShareGroupOffsetsResponseTopic

    static func alter(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try AlterShareGroupOffsetsRequest(reading: &reader, version: request.version)
        let group = body.groupId
        let refuse = { request.refuse($0, as: AlterShareGroupOffsetsResponse.self) }
        if let error = refusal(of: group, .read, request) { return refuse(error) }
        var (response, ids) = (AlterShareGroupOffsetsResponse(), [TopicID]())
        var (questions, places) = ([ShareOffsetQuestion](), [(topic: Int, partition: Int)]())
        var seen = Set<RaftGroupID>()
        for asked in body.topics {
            let found = topic(named: asked.topicName, request)
            var topic = Altered()
            topic.topicName = asked.topicName
            for wanted in asked.partitions {
                var partition = Altered.AlterShareGroupOffsetsResponsePartition()
                partition.partitionIndex = wanted.partitionIndex
                do throws(KafkaError) {
                    let info = try found.get()
                    topic.topicId = info.topicID.id
                    guard let known = info.partition(PartitionID(wanted.partitionIndex)) else {
                        throw .unknownTopicOrPartition
                    }
                    guard seen.insert(known.group).inserted else { throw .invalidRequest }
                    ids.append(info.topicID)
                    places.append((response.responses.count, topic.partitions.count))
                    questions.append(
                        ShareOffsetQuestion(
                            group: known.group,
                            shareGroup: group,
                            action: .alter,
                            offset: wanted.startOffset
                        )
                    )
                } catch { partition.errorCode = error.rawValue }
                topic.partitions.append(partition)
            }
            response.responses.append(topic)
        }
        let answer = { request.answer { response.write(to: &$0, version: request.version) } }
        guard !questions.isEmpty else { return answer() }
        withoutJoins(to: group, broker) { end in
            // The group hears of the topics first, so that its deletion finds all that it has left.
            changeTopics(of: group, adding: ids.once(by: \.self), broker) { error in
                if let error {
                    end()
                    return refuse(error)
                }
                broker.shareOffsets.ask(questions) { answers in
                    for (place, answer) in zip(places, answers) {
                        response.responses[place.topic].partitions[place.partition].errorCode =
                            answer.errorCode
                    }
                    tellAudit(of: questions, answers, in: group, request)
                    end()
                    answer()
                }
            }
        }
    }

    /// Tells the audit of the offsets that were set.
    private static func tellAudit(
        of questions: [ShareOffsetQuestion],
        _ answers: [ShareOffsetAnswer],
        in group: String,
        _ request: KafkaRequest
    ) {
        let broker = request.connection.broker
        let details = zip(questions, answers).compactMap { question, answer -> String? in
            guard answer.errorCode == 0, let offset = question.offset,
                let place = broker.metadata.cluster.partition(question.group),
                let topic = broker.metadata.topic(place.topicID)
            else { return nil }
            let from = answer.startOffset < 0 ? "" : " from \(answer.startOffset)"
            return "\(topic.name.text)-\(place.info.partition.rawValue)\(from) to \(offset)"
        }
        let operation = "AlterShareGroupOffsets"
        broker.audit.offsetsSet(details, of: group, operation: operation, by: request.requester)
    }

    static func delete(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try DeleteShareGroupOffsetsRequest(reading: &reader, version: request.version)
        let group = body.groupId
        let refuse = { request.refuse($0, as: DeleteShareGroupOffsetsResponse.self) }
        if let error = refusal(of: group, .delete, request) { return refuse(error) }
        var response = DeleteShareGroupOffsetsResponse()
        var known: [(place: Int, topic: TopicInfo)] = []
        for name in body.topics.map(\.topicName).once(by: \.self) {
            var result = DeleteShareGroupOffsetsResponse.DeleteShareGroupOffsetsResponseTopic()
            result.topicName = name
            switch topic(named: name, request) {
            case .failure(let error): result.errorCode = error.rawValue
            case .success(let topic):
                result.topicId = topic.topicID.id
                known.append((response.responses.count, topic))
            }
            response.responses.append(result)
        }
        withoutJoins(to: group, broker) { end in
            let finish = { (error: KafkaError?) in
                end()
                if let error { return refuse(error) }
                request.answer { response.write(to: &$0, version: request.version) }
            }
            summary(of: group, among: [], broker) { summary in
                // Fetches can leave offsets under a name that the coordinator does not know.
                let isUnknown = summary == .failure(.groupIDNotFound)
                if case .failure(let error) = summary, !isUnknown { return finish(error) }
                if (try? summary.get())?.isEmpty == false { return finish(.nonEmptyGroup) }
                broker.shareOffsets.delete(group, in: known.map(\.topic)) { errors, wasKnown in
                    for (one, error) in zip(known, errors) {
                        response.responses[one.place].errorCode = error.rawValue
                    }
                    let deleted = zip(known, errors).filter { $0.1 == .none }.map { $0.0.topic }
                    broker.audit.offsetsDeleted(
                        wasKnown ? deleted.map(\.name.text) : [],
                        of: group,
                        operation: "DeleteShareGroupOffsets",
                        by: request.requester
                    )
                    guard !isUnknown else {
                        let isAbsent = !wasKnown && errors.allSatisfy { $0 == .none }
                        return finish(isAbsent ? .groupIDNotFound : nil)
                    }
                    changeTopics(of: group, removing: deleted.map(\.topicID), broker, then: finish)
                }
            }
        }
    }

    /// Lets nobody join a group until `work` calls what it is given.
    ///
    /// A member that came after the check that the group is empty would lose its locks.
    private static func withoutJoins(
        to group: String,
        _ broker: Broker,
        _ work: @escaping (_ end: @escaping () -> Void) -> Void
    ) {
        let shard = broker.shard(coordinating: group)
        func count(_ change: Int, then: @escaping () -> Void) {
            broker.ask(shard) { broker, answer in
                broker.shard.coordinator.countShareOffsetChanges(change, of: group)
                answer(true)
            } then: { (_: Bool) in
                then()
            }
        }
        count(1) { work { count(-1) {} } }
    }
}
