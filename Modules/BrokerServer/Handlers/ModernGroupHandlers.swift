import KafkaProtocol
import Metadata
import Model

/// The APIs of groups whose coordinator assigns the partitions: consumer groups and share groups.
enum ModernGroupHandlers {
    static func consumerHeartbeat(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try ConsumerGroupHeartbeatRequest(reading: &reader, version: request.version)
        func answer(_ response: ConsumerGroupHeartbeatResponse) {
            request.expectAgain(after: response.errorCode)
            request.answer { response.write(to: &$0, version: request.version) }
        }
        let topics = body.subscribedTopicNames
        if let refusal = refusal(.consumer, body.groupId, topics, broker, request) {
            return answer(ConsumerGroupHeartbeatResponse(.failure(refusal)))
        }
        let (client, visibility) = (CoordinatorClient(request), visibility(broker, request))
        broker.ask(broker.shard(coordinating: body.groupId)) { broker, answer in
            let coordinator = broker.shard.coordinator
            coordinator.consumerHeartbeat(body, client, visibility: visibility, answer: answer)
        } then: {
            answer($0)
        }
    }

    static func shareHeartbeat(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try ShareGroupHeartbeatRequest(reading: &reader, version: request.version)
        func answer(_ response: ShareGroupHeartbeatResponse) {
            request.answer { response.write(to: &$0, version: request.version) }
        }
        if let refusal = refusal(.share, body.groupId, body.subscribedTopicNames, broker, request) {
            return answer(ShareGroupHeartbeatResponse(.failure(refusal)))
        }
        let client = CoordinatorClient(request)
        broker.ask(broker.shard(coordinating: body.groupId)) { broker, answer in
            broker.shard.coordinator.shareHeartbeat(body, client, answer: answer)
        } then: {
            answer($0)
        }
    }

    /// Why a heartbeat does not reach its coordinator.
    private static func refusal(
        _ kind: ModernGroupKind,
        _ group: String,
        _ topics: [String]?,
        _ broker: Broker,
        _ request: KafkaRequest
    ) -> GroupRefusal? {
        guard request.allows(.read, .group(group)) else {
            return GroupRefusal(.groupAuthorizationFailed, AccessDenial.message)
        }
        guard topics?.allSatisfy({ request.allows(.describe, .topic($0)) }) ?? true else {
            return GroupRefusal(.topicAuthorizationFailed, AccessDenial.message)
        }
        let level = kind == .share ? FeatureLevel.shareGroups : FeatureLevel.consumerProtocol
        guard broker.metadata.featureLevel < level else { return nil }
        // A copy of the metadata from this broker's disk may be older than the cluster's level.
        guard broker.metadata.isConfirmed else { return GroupRefusal(.coordinatorNotAvailable) }
        return GroupRefusal(
            .unsupportedVersion,
            "Such groups need the feature level \(level): see `martlet cluster upgrade`."
        )
    }

    private static func visibility(_ broker: Broker, _ request: KafkaRequest) -> TopicVisibility {
        let access = request.access
        guard access.isLimited else { return TopicVisibility() }
        return TopicVisibility(
            key: "\(broker.rights.generation) \(request.connection.peer) \(request.principal)",
            includes: { access.sees(.topic($0)) }
        )
    }
}

// MARK: Describing

extension ModernGroupHandlers {
    private typealias Found = (id: String, group: Result<ModernGroup, KafkaError>)

    static func consumerDescribe(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try ConsumerGroupDescribeRequest(reading: &reader, version: request.version)
        let access = request.access
        describe(body.groupIds, .consumer, broker, request) { found, topics in
            var response = ConsumerGroupDescribeResponse()
            response.groups = found.map { id, group in
                var one = ConsumerGroupDescribeResponse.DescribedGroup(id, group, topics)
                if body.includeAuthorizedOperations, one.errorCode == 0 {
                    one.authorizedOperations = AuthorizedOperations.group(id, access)
                }
                return one
            }
            return response
        }
    }

    static func shareDescribe(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try ShareGroupDescribeRequest(reading: &reader, version: request.version)
        let access = request.access
        describe(body.groupIds, .share, broker, request) { found, topics in
            var response = ShareGroupDescribeResponse()
            response.groups = found.map { id, group in
                var one = ShareGroupDescribeResponse.DescribedGroup(id, group, topics)
                if body.includeAuthorizedOperations, one.errorCode == 0 {
                    one.authorizedOperations = AuthorizedOperations.group(id, access)
                }
                return one
            }
            return response
        }
    }

    /// Asks the coordinators for groups, and answers with what `make` says of them.
    private static func describe(
        _ ids: [String],
        _ kind: ModernGroupKind,
        _ broker: Broker,
        _ request: KafkaRequest,
        make: @escaping @Sendable ([Found], any TopicCatalog) -> some KafkaMessage
    ) {
        let ids = ids.once(by: \.self)
        let pending = PendingAnswers<Found>(count: ids.count) { found in
            let (access, version, topics) = (
                request.access, request.version, broker.metadata.cluster
            )
            // A group may have many members and partitions, and counting them takes time, too.
            broker.longRequests.make(
                {
                    var writer = KafkaWriter()
                    let visible = found.map {
                        ($0.id, $0.group.flatMap { $0.seen(by: access, topics) })
                    }
                    make(visible, topics).write(to: &writer, version: version)
                    return (body: writer.buffer, hasError: writer.hasError)
                },
                then: { request.answer(body: $0.body, hasError: $0.hasError) }
            )
        }
        for (place, id) in ids.enumerated() {
            guard request.allows(.describe, .group(id)) else {
                pending.settle(place, (id, .failure(.groupAuthorizationFailed)))
                continue
            }
            broker.ask(broker.shard(coordinating: id)) { broker, answer in
                answer(broker.shard.coordinator.modernGroup(id, kind))
            } then: { (group: Result<ModernGroup, KafkaError>) in
                pending.settle(place, (id, group))
            }
        }
        pending.started()
    }
}

extension ModernGroup {
    /// The group, unless its description would show a topic that the client may not see.
    fileprivate func seen(by access: ClientAccess, _ topics: any TopicCatalog)
        -> Result<ModernGroup, KafkaError>
    {
        guard access.isLimited else { return .success(self) }
        var read: Set<TopicID> = []
        for member in members.values {
            read.formUnion(member.target.lazy.map(\.topic))
            read.formUnion(member.assignment.assigned.keys.lazy.map(\.topic))
        }
        let names = namedTopics.keys + read.compactMap { topics.groupTopic($0)?.name }
        let isVisible = names.allSatisfy { access.sees(.topic($0)) }
        return isVisible ? .success(self) : .failure(.topicAuthorizationFailed)
    }
}

extension KafkaError {
    /// What is said beside the error of a group that cannot be described.
    fileprivate func message(about id: String, _ kind: ModernGroupKind) -> String? {
        switch self {
        case .groupIDNotFound: "There is no \(kind.rawValue) group \(id)."
        case .topicAuthorizationFailed: "The group reads topics that the client may not describe."
        default: nil
        }
    }
}

extension ConsumerGroupDescribeResponse.DescribedGroup {
    fileprivate init(
        _ id: String,
        _ found: Result<ModernGroup, KafkaError>,
        _ topics: any TopicCatalog
    ) {
        self.init()
        groupId = id
        switch found {
        case .failure(let error):
            (errorCode, errorMessage) = (error.rawValue, error.message(about: id, .consumer))
        case .success(let group):
            groupState = group.state.rawValue
            (groupEpoch, assignmentEpoch) = (group.epoch, group.stamp.epoch)
            assignorName = group.assignor.rawValue
            members = group.members.sortedByKeyBytes().map { memberID, member in
                let wish = member.subscription
                var one = Member()
                (one.memberId, one.memberEpoch) = (memberID, member.assignment.epoch)
                (one.instanceId, one.rackId) = (wish.instanceID, wish.rackID)
                (one.clientId, one.clientHost) = (wish.clientID, wish.clientHost)
                (one.subscribedTopicNames, one.subscribedTopicRegex) = (wish.topics, wish.pattern)
                one.assignment = Self.listed(member.assignment.assigned.keys, topics)
                one.targetAssignment = Self.listed(member.target, topics)
                one.memberType = member.isClassic ? 0 : 1
                return one
            }
        }
    }

    private static func listed(
        _ partitions: some Sequence<GroupPartition>,
        _ topics: any TopicCatalog
    ) -> Member.Assignment {
        var assignment = Member.Assignment()
        assignment.topicPartitions = partitions.byTopic.compactMap { id, partitions in
            guard let topic = topics.groupTopic(id) else { return nil }
            var one = Member.Assignment.TopicPartitions()
            (one.topicId, one.topicName, one.partitions) = (id.id, topic.name, partitions)
            return one
        }
        return assignment
    }
}

extension ShareGroupDescribeResponse.DescribedGroup {
    fileprivate init(
        _ id: String,
        _ found: Result<ModernGroup, KafkaError>,
        _ topics: any TopicCatalog
    ) {
        self.init()
        groupId = id
        switch found {
        case .failure(let error):
            (errorCode, errorMessage) = (error.rawValue, error.message(about: id, .share))
        case .success(let group):
            groupState = group.state.rawValue
            (groupEpoch, assignmentEpoch) = (group.epoch, group.stamp.epoch)
            // Kafka's name for the only one that share groups have.
            assignorName = "simple"
            members = group.members.sortedByKeyBytes().map { memberID, member in
                let wish = member.subscription
                var one = Member()
                (one.memberId, one.memberEpoch) = (memberID, member.assignment.epoch)
                (one.clientId, one.clientHost) = (wish.clientID, wish.clientHost)
                (one.rackId, one.subscribedTopicNames) = (wish.rackID, wish.topics)
                let held = member.assignment.assigned.keys.byTopic
                one.assignment.topicPartitions = held.compactMap { id, partitions in
                    guard let topic = topics.groupTopic(id) else { return nil }
                    var one = Member.Assignment.TopicPartitions()
                    (one.topicId, one.topicName, one.partitions) = (id.id, topic.name, partitions)
                    return one
                }
                return one
            }
        }
    }
}
