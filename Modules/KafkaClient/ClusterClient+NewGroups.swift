import KafkaProtocol
import Model

// Groups whose coordinator assigns the partitions, and the settings of groups.
extension ClusterClient {
    /// Describes a group of one of the newer kinds; nil if there is none of this kind.
    func describe(
        newGroup name: String,
        _ kind: GroupKind
    ) async throws(KafkaClientError) -> GroupDescription? {
        do throws(KafkaClientError) {
            switch kind {
            case .classic: return nil
            case .consumer:
                var request = ConsumerGroupDescribeRequest()
                request.groupIds = [name]
                let (response, coordinator): (ConsumerGroupDescribeResponse, Int32) =
                    try await atCoordinator(of: name, .consumerGroupDescribe, request) {
                        $0.groups.first?.errorCode ?? 0
                    }
                return response.groups.first.map { GroupDescription($0, coordinator: coordinator) }
            case .share:
                var request = ShareGroupDescribeRequest()
                request.groupIds = [name]
                let (response, coordinator): (ShareGroupDescribeResponse, Int32) =
                    try await atCoordinator(of: name, .shareGroupDescribe, request) {
                        $0.groups.first?.errorCode ?? 0
                    }
                return response.groups.first.map { GroupDescription($0, coordinator: coordinator) }
            }
        } catch {
            switch error {
            // An older cluster has no such groups.
            case .unsupported, .refused(.unsupportedVersion, _), .refused(.groupIDNotFound, _):
                return nil
            default: throw error
            }
        }
    }

    /// Where a group of any kind goes on reading: what it has committed, or its start offsets.
    public func positions(
        ofGroup name: String,
        kind: GroupKind
    ) async throws(KafkaClientError) -> [PartitionName: GroupOffset] {
        guard kind == .share else { return try await offsets(ofGroup: name) }
        return try await shareOffsets(ofGroup: name).mapValues { GroupOffset(offset: $0.start) }
    }

    /// How far a share group has come in each partition that it has begun to read.
    ///
    /// A partition whose leader does not answer is left out.
    public func shareOffsets(
        ofGroup name: String
    ) async throws(KafkaClientError) -> [PartitionName: ShareOffset] {
        try await shareOffsetsAndGaps(ofGroup: name).offsets
    }

    /// The same, and the partitions whose leaders have not answered.
    public func shareOffsetsAndGaps(ofGroup name: String) async throws(KafkaClientError) -> (
        offsets: [PartitionName: ShareOffset], silent: Set<PartitionName>
    ) {
        var group = DescribeShareGroupOffsetsRequest.DescribeShareGroupOffsetsRequestGroup()
        group.groupId = name
        group.topics = nil
        var request = DescribeShareGroupOffsetsRequest()
        request.groups = [group]
        let absent = KafkaError.groupIDNotFound.rawValue
        let (response, _): (DescribeShareGroupOffsetsResponse, Int32) = try await atCoordinator(
            of: name,
            .describeShareGroupOffsets,
            request
        ) { $0.groups.first.map { $0.errorCode == absent ? 0 : $0.errorCode } ?? 0 }
        var offsets: [PartitionName: ShareOffset] = [:]
        var silent: Set<PartitionName> = []
        for topic in response.groups.first?.topics ?? [] {
            for partition in topic.partitions where partition.errorCode != 0 {
                silent.insert(PartitionName(topic.topicName, partition.partitionIndex))
            }
            for partition in topic.partitions
            where partition.errorCode == 0 && partition.startOffset >= 0 {
                offsets[PartitionName(topic.topicName, partition.partitionIndex)] = ShareOffset(
                    start: partition.startOffset,
                    lag: partition.lag < 0 ? nil : partition.lag
                )
            }
        }
        return (offsets, silent)
    }

    /// Sets where a share group without members goes on, and makes the group if there is none.
    ///
    /// - Returns: the partitions that were refused, with the reason.
    /// - Throws: `nonEmptyGroup` if it has members.
    public func setShareOffsets(
        _ offsets: [PartitionName: Int64],
        ofGroup name: String
    ) async throws(KafkaClientError) -> [PartitionName: KafkaClientError] {
        typealias Topic = AlterShareGroupOffsetsRequest.AlterShareGroupOffsetsRequestTopic
        var request = AlterShareGroupOffsetsRequest()
        request.groupId = name
        request.topics = Self.byTopic(offsets.keys).map { name, partitions in
            var topic = Topic()
            topic.topicName = name
            topic.partitions = partitions.map { id in
                var partition = Topic.AlterShareGroupOffsetsRequestPartition()
                partition.partitionIndex = id
                partition.startOffset = offsets[PartitionName(name, id)] ?? 0
                return partition
            }
            return topic
        }
        let (response, _): (AlterShareGroupOffsetsResponse, Int32) = try await atCoordinator(
            of: name,
            .alterShareGroupOffsets,
            request
        ) { $0.errorCode }
        var refused: [PartitionName: KafkaClientError] = [:]
        for topic in response.responses {
            for partition in topic.partitions {
                refused[PartitionName(topic.topicName, partition.partitionIndex)] =
                    KafkaClientError(code: partition.errorCode, message: partition.errorMessage)
            }
        }
        return refused
    }

    /// Lets a share group without members forget how far it has come in some topics.
    ///
    /// - Returns: the topics that were refused, with the reason.
    /// - Throws: `nonEmptyGroup` if it has members.
    public func deleteShareOffsets(
        of topics: [String],
        inGroup name: String
    ) async throws(KafkaClientError) -> [String: KafkaClientError] {
        var request = DeleteShareGroupOffsetsRequest()
        request.groupId = name
        request.topics = topics.map { name in
            var topic = DeleteShareGroupOffsetsRequest.DeleteShareGroupOffsetsRequestTopic()
            topic.topicName = name
            return topic
        }
        let (response, _): (DeleteShareGroupOffsetsResponse, Int32) = try await atCoordinator(
            of: name,
            .deleteShareGroupOffsets,
            request
        ) { $0.errorCode }
        var refused: [String: KafkaClientError] = [:]
        for topic in response.responses {
            refused[topic.topicName] =
                KafkaClientError(code: topic.errorCode, message: topic.errorMessage)
        }
        return refused
    }

    /// Kafka's number for a group as something that can be configured.
    private static let groupResource: Int8 = 32

    /// Asks for all settings of a group, in order of names; the group need not exist.
    public func configs(
        ofGroup name: String
    ) async throws(KafkaClientError) -> [ConfigDescription] {
        var resource = DescribeConfigsRequest.DescribeConfigsResource()
        resource.resourceType = Self.groupResource
        resource.resourceName = name
        resource.configurationKeys = nil
        var request = DescribeConfigsRequest()
        request.resources = [resource]
        let response: DescribeConfigsResponse = try await retrying { [request] core, done in
            core.anyConnection { core.call(.describeConfigs, request, over: $0, done) { _ in 0 } }
        }
        guard let result = response.results.first else { return [] }
        if let error = KafkaClientError(code: result.errorCode, message: result.errorMessage) {
            throw error
        }
        return result.configs.map {
            // Kafka's source 8: the group.
            ConfigDescription(name: $0.name, value: $0.value, isDefault: $0.configSource != 8)
        }.sorted { $0.name < $1.name }
    }

    /// The names that have settings of groups, in the broker's order; the groups need not exist.
    public func configuredGroups() async throws(KafkaClientError) -> [String] {
        var request = ListConfigResourcesRequest()
        request.resourceTypes = [Self.groupResource]
        let response: ListConfigResourcesResponse = try await askBroker(
            .listConfigResources,
            request
        ) { ($0.errorCode, nil) }
        // Version 0 lists only things of another kind.
        let groups = response.configResources.filter { $0.resourceType == Self.groupResource }
        return groups.map(\.resourceName)
    }

    /// Changes settings of a group, which need not exist; keys that are not named stay.
    public func alter(
        group name: String,
        set: [(name: String, value: String)],
        reset: [String] = []
    ) async throws(KafkaClientError) {
        let outcomes = try await alterConfigs(
            of: [name],
            type: Self.groupResource,
            set: set,
            reset: reset,
            validateOnly: false
        )
        if let error = outcomes.first?.error { throw error }
    }
}

extension GroupDescription {
    fileprivate init(_ group: ConsumerGroupDescribeResponse.DescribedGroup, coordinator: Int32) {
        name = group.groupId
        state = group.groupState
        protocolType = "consumer"
        protocolName = group.assignorName
        self.coordinator = coordinator
        kind = .consumer
        epoch = group.groupEpoch
        members = group.members.map { member in
            GroupMember(
                id: member.memberId,
                instanceID: member.instanceId,
                clientID: member.clientId,
                host: member.clientHost,
                partitions: Self.names(
                    member.assignment.topicPartitions.map { ($0.topicName, $0.partitions) }
                ),
                topics: member.subscribedTopicNames,
                pattern: member.subscribedTopicRegex.flatMap { $0.isEmpty ? nil : $0 },
                epoch: member.memberEpoch,
                targetPartitions: Self.names(
                    member.targetAssignment.topicPartitions.map { ($0.topicName, $0.partitions) }
                )
            )
        }
    }

    fileprivate init(_ group: ShareGroupDescribeResponse.DescribedGroup, coordinator: Int32) {
        name = group.groupId
        state = group.groupState
        protocolType = "share"
        protocolName = group.assignorName
        self.coordinator = coordinator
        kind = .share
        epoch = group.groupEpoch
        members = group.members.map { member in
            GroupMember(
                id: member.memberId,
                clientID: member.clientId,
                host: member.clientHost,
                partitions: Self.names(
                    member.assignment.topicPartitions.map { ($0.topicName, $0.partitions) }
                ),
                topics: member.subscribedTopicNames,
                epoch: member.memberEpoch
            )
        }
    }

    private static func names(_ topics: [(String, [Int32])]) -> [PartitionName] {
        topics.flatMap { topic, numbers in numbers.map { PartitionName(topic, $0) } }
            .sorted { ($0.topic, $0.partition) < ($1.topic, $1.partition) }
    }
}
