import KafkaProtocol
import Model

/// The fake broker as the coordinator of all groups, which have offsets and no members.
extension FakeConnection {
    /// Answers an API of groups, epochs, settings or logins; any other ends the connection.
    func groupAnswer(
        _ api: ApiKey,
        _ version: Int16,
        _ refusal: KafkaError,
        _ reader: inout KafkaReader
    ) throws -> any KafkaMessage {
        switch api {
        case .findCoordinator:
            return find(try FindCoordinatorRequest(reading: &reader, version: version), version)
        case .consumerGroupHeartbeat:
            var response = ConsumerGroupHeartbeatResponse()
            (response.memberEpoch, response.heartbeatIntervalMs) = (1, 5_000)
            return response
        case .offsetCommit:
            return commit(try OffsetCommitRequest(reading: &reader, version: version))
        case .offsetFetch:
            var answer = fetch(try OffsetFetchRequest(reading: &reader, version: version), version)
            for place in answer.groups.indices { answer.groups[place].errorCode = refusal.rawValue }
            return answer
        case .offsetForLeaderEpoch:
            return epochEnds(try OffsetForLeaderEpochRequest(reading: &reader, version: version))
        case .describeConfigs:
            return settings(try DescribeConfigsRequest(reading: &reader, version: version))
        case .incrementalAlterConfigs:
            return alter(try IncrementalAlterConfigsRequest(reading: &reader, version: version))
        case .listGroups:
            var response = ListGroupsResponse()
            response.groups = state.groups.keys.map { name in
                var group = ListGroupsResponse.ListedGroup()
                group.groupId = name
                group.groupState = "Empty"
                return group
            }
            return response
        case .balanceCluster:
            var response = BalanceClusterResponse()
            response.errorCode = refusal.rawValue
            return response
        case .deleteAcls:
            var response = DeleteAclsResponse()
            response.filterResults = [.init()]
            response.filterResults[0].errorCode = refusal.rawValue
            return response
        case .alterUserScramCredentials:
            var response = AlterUserScramCredentialsResponse()
            response.results = [AlterUserScramCredentialsResponse.AlterUserScramCredentialsResult()]
            response.results[0].errorCode = refusal.rawValue
            return response
        case .shareGroupHeartbeat, .shareFetch, .shareAcknowledge:
            return try shareAnswer(api, version, &reader)
        case .saslHandshake, .saslAuthenticate: return try loginAnswer(api, version, &reader)
        default: return try transactionAnswer(api, version, &reader)
        }
    }

    private func find(
        _ request: FindCoordinatorRequest,
        _ version: Int16
    ) -> FindCoordinatorResponse {
        let address = state.clusterBrokers[id] ?? Address(host: "127.0.0.1", port: 0)
        var response = FindCoordinatorResponse()
        response.nodeId = id
        response.host = address.host
        response.port = Int32(address.port)
        response.coordinators = request.coordinatorKeys.map { key in
            var coordinator = FindCoordinatorResponse.Coordinator()
            coordinator.key = key
            coordinator.nodeId = id
            coordinator.host = address.host
            coordinator.port = Int32(address.port)
            return coordinator
        }
        return response
    }

    private func commit(_ request: OffsetCommitRequest) -> OffsetCommitResponse {
        var response = OffsetCommitResponse()
        for topic in request.topics {
            var answers = OffsetCommitResponse.OffsetCommitResponseTopic()
            answers.name = topic.name
            for partition in topic.partitions {
                let key = FakeBroker.PartitionKey(
                    topic: topic.name,
                    partition: partition.partitionIndex
                )
                var answer = OffsetCommitResponse.OffsetCommitResponseTopic
                    .OffsetCommitResponsePartition()
                answer.partitionIndex = partition.partitionIndex
                if state.topics[topic.name] == nil {
                    answer.errorCode = KafkaError.unknownTopicOrPartition.rawValue
                } else {
                    state.groups[request.groupId, default: [:]][key] = partition.committedOffset
                }
                answers.partitions.append(answer)
            }
            response.topics.append(answers)
        }
        return response
    }

    private func fetch(_ request: OffsetFetchRequest, _ version: Int16) -> OffsetFetchResponse {
        var response = OffsetFetchResponse()
        guard version >= 8 else {
            for (key, offset) in state.groups[request.groupId] ?? [:] {
                var partition = OffsetFetchResponse.OffsetFetchResponseTopic
                    .OffsetFetchResponsePartition()
                partition.partitionIndex = key.partition
                partition.committedOffset = offset
                var topic = OffsetFetchResponse.OffsetFetchResponseTopic()
                topic.name = key.topic
                topic.partitions = [partition]
                response.topics.append(topic)
            }
            return response
        }
        response.groups = request.groups.map { asked in
            typealias Group = OffsetFetchResponse.OffsetFetchResponseGroup
            var group = Group()
            group.groupId = asked.groupId
            group.topics = (state.groups[asked.groupId] ?? [:]).map { key, offset in
                var partition = Group.OffsetFetchResponseTopics.OffsetFetchResponsePartitions()
                partition.partitionIndex = key.partition
                partition.committedOffset = offset
                var topic = Group.OffsetFetchResponseTopics()
                topic.name = key.topic
                topic.partitions = [partition]
                return topic
            }
            return group
        }
        return response
    }
}
