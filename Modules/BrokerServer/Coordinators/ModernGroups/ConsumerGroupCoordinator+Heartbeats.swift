import KafkaProtocol
import Model
import NIOCore
import Patterns

extension ConsumerGroupCoordinator {
    /// Answers ConsumerGroupHeartbeat.
    ///
    /// - Parameter visibility: the topics that a pattern of this client may match.
    func consumerHeartbeat(
        _ request: ConsumerGroupHeartbeatRequest,
        _ client: CoordinatorClient,
        visibility: TopicVisibility = TopicVisibility(),
        answer: @escaping (ConsumerGroupHeartbeatResponse) -> Void
    ) {
        var beat = MemberHeartbeat(request, client)
        beat.visibility = visibility
        beat.trustedSince = client.trustedSince
        // Since version 1 clients make their ids themselves.
        if client.apiVersion == 0, beat.memberID.isEmpty, beat.epoch == MemberHeartbeat.joining {
            beat.memberID = freshMemberID(client.clientID)
        }
        if let refusal = beat.refusal ?? Self.refusal(of: request) {
            return answer(ConsumerGroupHeartbeatResponse(.failure(refusal)))
        }
        take(beat, of: request.groupId, .consumer) { answer(ConsumerGroupHeartbeatResponse($0)) }
    }

    /// Answers ShareGroupHeartbeat.
    func shareHeartbeat(
        _ request: ShareGroupHeartbeatRequest,
        _ client: CoordinatorClient,
        answer: @escaping (ShareGroupHeartbeatResponse) -> Void
    ) {
        let beat = MemberHeartbeat(
            memberID: request.memberId,
            epoch: request.memberEpoch,
            rackID: request.rackId,
            clientID: client.clientID,
            clientHost: client.clientHost,
            topics: request.subscribedTopicNames
        )
        if let refusal = beat.refusal {
            return answer(ShareGroupHeartbeatResponse(.failure(refusal)))
        }
        guard ShareTable.isGroupName(request.groupId) else {
            let text = "A share group's name has 1 to \(ShareTable.nameBytesMax) ASCII characters."
            return answer(
                ShareGroupHeartbeatResponse(.failure(GroupRefusal(.invalidGroupID, text)))
            )
        }
        // With a longer id it would be given partitions, and each of its fetches would be refused.
        if beat.epoch == MemberHeartbeat.joining, beat.memberID.utf8.count > ShareTable.nameBytesMax
        {
            let text = "The member id has \(ShareTable.nameBytesMax) bytes at most."
            return answer(
                ShareGroupHeartbeatResponse(.failure(GroupRefusal(.invalidRequest, text)))
            )
        }
        take(beat, of: request.groupId, .share) { answer(ShareGroupHeartbeatResponse($0)) }
    }

    private func take(
        _ beat: MemberHeartbeat,
        of id: String,
        _ kind: ModernGroupKind,
        completion: @escaping (Result<MemberAnswer, GroupRefusal>) -> Void
    ) {
        if kind == .share, beat.epoch == MemberHeartbeat.joining, shareOffsetChanges[id] != nil {
            let text = "The offsets of the group are being changed."
            return completion(.failure(GroupRefusal(.coordinatorLoadInProgress, text)))
        }
        switch partition(ofMembersOf: id) {
        case .success(let partition): partition.heartbeat(id, kind, beat, completion: completion)
        case .failure(let error): completion(.failure(GroupRefusal(error)))
        }
    }

    /// What is wrong with the fields that only consumers have.
    private static func refusal(of request: ConsumerGroupHeartbeatRequest) -> GroupRefusal? {
        if request.memberEpoch == MemberHeartbeat.joining {
            guard request.rebalanceTimeoutMs >= 0, request.topicPartitions?.isEmpty ?? true else {
                return GroupRefusal(
                    .invalidRequest,
                    "A member that joins names its rebalance timeout, and has no partitions."
                )
            }
        }
        if let name = request.serverAssignor, GroupAssignor(rawValue: name) == nil {
            let names = GroupAssignor.allCases.map(\.rawValue).joined(separator: " and ")
            return GroupRefusal(.unsupportedAssignor, "The assignors are \(names).")
        }
        guard let pattern = request.subscribedTopicRegex, !pattern.isEmpty else { return nil }
        // Texts beyond ASCII are slow to hash, and each assignment hashes each member's pattern.
        let limit = ConsumerGroupSettings.nonASCIIPatternBytesMax
        if pattern.utf8.count > limit, pattern.utf8.contains(where: { $0 >= 0x80 }) {
            return GroupRefusal(pattern: "it is longer than \(limit) bytes, and not ASCII")
        }
        // A long pattern is read only on the thread that compares it with the topics. If it is
        // wrong, a later heartbeat is refused.
        guard NamePattern.isQuickToRead(pattern) else { return nil }
        do { _ = try NamePattern(pattern) } catch {
            return GroupRefusal(pattern: error.description)
        }
        return nil
    }

    /// A group of one kind as it is now.
    func modernGroup(_ id: String, _ kind: ModernGroupKind) -> Result<ModernGroup, KafkaError> {
        partition(ofMembersOf: id).flatMap { partition in
            if let error = partition.unavailable { return .failure(error) }
            guard let group = partition.modern[id]?.group, group.kind == kind else {
                return .failure(.groupIDNotFound)
            }
            return .success(group)
        }
    }
}

extension MemberHeartbeat {
    fileprivate init(_ request: ConsumerGroupHeartbeatRequest, _ client: CoordinatorClient) {
        let timeout = request.rebalanceTimeoutMs
        self.init(
            memberID: request.memberId,
            epoch: request.memberEpoch,
            instanceID: request.instanceId,
            rackID: request.rackId,
            clientID: client.clientID,
            clientHost: client.clientHost,
            rebalanceTimeoutMilliseconds: timeout >= 0 ? timeout : nil,
            topics: request.subscribedTopicNames,
            pattern: request.subscribedTopicRegex,
            assignor: request.serverAssignor.flatMap { GroupAssignor(rawValue: $0) },
            owned: request.topicPartitions.map { topics in
                Set(byTopic: topics.map { ($0.topicId, $0.partitions) })
            }
        )
    }

    /// What is wrong with it in any group.
    fileprivate var refusal: GroupRefusal? {
        let limit = ConsumerGroupSettings.nameBytesMax
        let reason: String? =
            if memberID.isEmpty || instanceID == "" {
                "The member id and the instance id cannot be empty."
            } else if [memberID, instanceID, rackID].contains(where: { $0?.utf8.count ?? 0 > limit }
            ) {
                "The ids of member, instance and rack have \(limit) bytes at most."
            } else if epoch < (instanceID == nil ? Self.leaving : Self.away) {
                "This member cannot have the epoch \(epoch)."
            } else if epoch == Self.joining, memberID.utf8.contains(where: { $0 >= 0x80 }) {
                // Texts beyond ASCII are slow to hash, and a rebalance hashes all ids many times.
                "The member id must be ASCII."
            } else if epoch == Self.joining, topics == nil, pattern == nil {
                "A member that joins says what it subscribes to."
            } else {
                nil
            }
        return reason.map { GroupRefusal(.invalidRequest, $0) }
    }
}

extension ConsumerGroupHeartbeatResponse {
    /// Says what has come of a heartbeat.
    init(_ result: Result<MemberAnswer, GroupRefusal>) {
        self.init()
        switch result {
        case .failure(let refusal):
            (errorCode, errorMessage) = (refusal.error.rawValue, refusal.message)
        case .success(let answer):
            (memberId, memberEpoch) = (answer.memberID, answer.epoch)
            heartbeatIntervalMs = answer.interval.wireMilliseconds
            guard let partitions = answer.assignment else { return }
            assignment = Assignment()
            assignment?.topicPartitions = partitions.byTopic.map { topic, partitions in
                var one = Assignment.TopicPartitions()
                (one.topicId, one.partitions) = (topic.id, partitions)
                return one
            }
        }
    }
}

extension ShareGroupHeartbeatResponse {
    /// Says what has come of a heartbeat.
    init(_ result: Result<MemberAnswer, GroupRefusal>) {
        self.init()
        switch result {
        case .failure(let refusal):
            (errorCode, errorMessage) = (refusal.error.rawValue, refusal.message)
        case .success(let answer):
            (memberId, memberEpoch) = (answer.memberID, answer.epoch)
            heartbeatIntervalMs = answer.interval.wireMilliseconds
            guard let partitions = answer.assignment else { return }
            assignment = Assignment()
            assignment?.topicPartitions = partitions.byTopic.map { topic, partitions in
                var one = Assignment.TopicPartitions()
                (one.topicId, one.partitions) = (topic.id, partitions)
                return one
            }
        }
    }
}
