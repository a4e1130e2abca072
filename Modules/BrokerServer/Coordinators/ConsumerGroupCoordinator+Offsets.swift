import KafkaProtocol
import Model

extension ConsumerGroupCoordinator {
    /// Answers OffsetCommit, once the accepted offsets are committed to the log.
    ///
    /// - Parameter transaction: the one that has to commit before the offsets count.
    func offsetCommit(
        _ request: OffsetCommitRequest,
        _ client: CoordinatorClient,
        in transaction: OffsetsTransaction? = nil,
        answer: @escaping (OffsetCommitResponse) -> Void
    ) {
        typealias Place = OffsetsPartition.OffsetPlace
        let committer = Committer(
            memberID: request.memberId,
            instanceID: request.groupInstanceId,
            generation: request.generationIdOrMemberEpoch,
            understandsMissingGroup: transaction == nil && client.apiVersion >= 9,
            isTransactional: transaction != nil,
            trustedSince: client.trustedSince
        )
        let offsets = offsets(in: request)
        let tried = Set(offsets.map { Place(topic: $0.topic, partition: $0.partition) })
        /// Answers for all partitions; `results` has only those that exist, in the same order.
        func respond(_ results: [KafkaError?]) {
            var rest = results[...]
            var response = OffsetCommitResponse()
            response.topics = request.topics.map { topic in
                var one = OffsetCommitResponse.OffsetCommitResponseTopic()
                one.name = topic.name
                one.partitions = topic.partitions.map { asked in
                    var result = OffsetCommitResponse.OffsetCommitResponseTopic
                        .OffsetCommitResponsePartition()
                    result.partitionIndex = asked.partitionIndex
                    let isKnown = tried.contains(
                        Place(topic: topic.name, partition: asked.partitionIndex)
                    )
                    let error = isKnown ? rest.popFirst() ?? nil : .unknownTopicOrPartition
                    result.errorCode = error.code
                    return result
                }
                return one
            }
            answer(response)
        }
        switch partition(of: request.groupId) {
        case .success(let partition):
            let tell = watch(offsets, of: request.groupId, by: committer, client, in: partition)
            partition.commit(request.groupId, offsets, by: committer, in: transaction) { results in
                tell?(results)
                respond(results)
            }
        case .failure(let error):
            respond(offsets.map { _ in error })
        }
    }

    /// What a request commits for partitions that exist.
    private func offsets(in request: OffsetCommitRequest) -> [OffsetToCommit] {
        // Not the client's time of version 1: a wrong clock would let its offsets expire at once.
        let now = unixMilliseconds
        // Only versions 2 to 4 can name a time.
        let retention = Int64(storedTime: request.retentionTimeMs)
        let expireTimestamp = retention > 0 ? Int64(storedTime: now + retention) : -1
        return request.topics.flatMap { topic -> [OffsetToCommit] in
            let stamp = stamp(of: topic.name)
            return topic.partitions.compactMap { partition -> OffsetToCommit? in
                guard partitionExists(topic.name, partition.partitionIndex) else { return nil }
                let offset = CommittedOffset(
                    offset: partition.committedOffset,
                    leaderEpoch: partition.committedLeaderEpoch,
                    metadata: partition.committedMetadata ?? "",
                    commitTimestamp: now,
                    topic: stamp,
                    expireTimestamp: expireTimestamp
                )
                return OffsetToCommit(
                    topic: topic.name,
                    partition: partition.partitionIndex,
                    offset: offset
                )
            }
        }
    }

    /// Answers what an OffsetFetch asks of one group: a missing list of topics means all of them.
    ///
    /// - Parameter mustBeStable: whether offsets that an open transaction may change are refused;
    ///   else the client gets those of before.
    func offsetFetch(
        _ request: OffsetFetchRequest.OffsetFetchRequestGroup,
        mustBeStable: Bool = false,
        answer: @escaping (OffsetFetchResponse.OffsetFetchResponseGroup) -> Void
    ) {
        func respond(_ result: Result<CommittedOffsets?, KafkaError>) {
            switch result {
            case .success(let committed):
                let count = request.topics == nil ? committed?.count ?? 0 : 0
                self.answer(count, { Self.response(to: request, committed, mustBeStable) }, answer)
            case .failure(let error):
                var response = OffsetFetchResponse.OffsetFetchResponseGroup()
                response.groupId = request.groupId
                response.errorCode = error.rawValue
                answer(response)
            }
        }
        switch partition(of: request.groupId) {
        case .success(let partition):
            let group = partition.modern[request.groupId]?.group
            if let error = group?.refusal(ofFetchBy: request.memberId, epoch: request.memberEpoch) {
                return respond(.failure(error))
            }
            partition.fetchOffsets(request.groupId, completion: respond)
        case .failure(let error): respond(.failure(error))
        }
    }

    private static func response(
        to request: OffsetFetchRequest.OffsetFetchRequestGroup,
        _ committed: CommittedOffsets?,
        _ mustBeStable: Bool
    ) -> OffsetFetchResponse.OffsetFetchResponseGroup {
        typealias Topic = OffsetFetchResponse.OffsetFetchResponseGroup.OffsetFetchResponseTopics
        let asked = request.topics.map(partitions(of:)) ?? committed?.partitions() ?? []
        var response = OffsetFetchResponse.OffsetFetchResponseGroup()
        response.groupId = request.groupId
        response.topics = asked.map { topic in
            var one = Topic()
            one.name = topic.topic
            one.partitions = topic.partitions.map { partition in
                if mustBeStable, committed?.isPending(topic.topic, partition) == true {
                    return Topic.OffsetFetchResponsePartitions(unstable: partition)
                }
                let found = committed?[topic.topic, partition]
                var result = Topic.OffsetFetchResponsePartitions()
                result.partitionIndex = partition
                result.committedOffset = found?.offset ?? -1
                result.committedLeaderEpoch = found?.leaderEpoch ?? -1
                result.metadata = found?.metadata ?? ""
                return result
            }
            return one
        }
        return response
    }

    /// The partitions that are asked for: each topic, and each partition of it, once.
    private static func partitions(
        of topics: [OffsetFetchRequest.OffsetFetchRequestGroup.OffsetFetchRequestTopics]
    ) -> [(topic: String, partitions: [Int32])] {
        var places: [String: Int] = [:]
        var asked: [(topic: String, partitions: [Int32])] = []
        for topic in topics {
            let place = places[topic.name] ?? asked.count
            if place == asked.count {
                places[topic.name] = place
                asked.append((topic.name, topic.partitionIndexes))
            } else {
                asked[place].partitions += topic.partitionIndexes
            }
        }
        return asked.map { ($0.topic, $0.partitions.once(by: \.self)) }
    }
}
