import InterBroker
import InterBrokerProtocol
import Metadata
import Model

// Topics: requests are checked and committed; `ReconcilePlan` then starts and stops the groups.
extension ClusterController {
    /// Creates topics and waits until each partition has a leader, or until the time is over.
    func createTopics(
        _ request: ControllerCreateTopicsRequest
    ) async throws(Refusal) -> ControllerCreateTopicsResponse {
        let wait = min(.milliseconds(Int(max(0, request.timeoutMs))), configuration.topicWaitMax)
        let deadline = clock.now + wait
        try await waitForHostedGroups()
        await takeTurn(.placing)
        var placing = makePlacing()
        var results: [CreatedTopic] = []
        var seen: Set<String> = []
        let doubled = Set(request.topics.filter { !seen.insert($0.name).inserted }.map(\.name))
        topicRequestCount += 1
        for topic in request.topics {
            do throws(RequestFailure) {
                if doubled.contains(topic.name) {
                    throw RequestFailure(.invalidRequest, "Topic '\(topic.name)' is named twice.")
                }
                results.append(
                    try await create(topic, &placing, validateOnly: request.validateOnly)
                )
            } catch {
                results.append(
                    CreatedTopic(
                        name: topic.name,
                        topicID: TopicID(.zero),
                        errorCode: error.code.rawValue,
                        message: error.message
                    )
                )
            }
        }
        topicRequestCount -= 1
        endTurn(.placing)
        guard !request.validateOnly else { return ControllerCreateTopicsResponse(topics: results) }
        await waitForLeaders(&results, until: deadline)
        return ControllerCreateTopicsResponse(topics: results)
    }

    private func create(
        _ topic: NewTopic,
        _ placing: inout TopicPlacing,
        validateOnly: Bool
    ) async throws(RequestFailure) -> CreatedTopic {
        let metadata = store.metadata
        var valid = try TopicValidation.validate(topic, in: metadata)
        var replicas = Int(topic.replicationFactor)
        if topic.isAutomatic == true, valid.assignments == nil {
            replicas = metadata.automaticReplicas
            let key = TopicConfig.martletReplicationFactor.name
            valid.configs[key] = valid.configs[key] ?? "auto"
        }
        let assignments: [[BrokerID]]
        if let given = valid.assignments {
            assignments = given
        } else {
            let count = Int(topic.partitions)
            assignments = try await placing.place(
                count,
                of: valid.name,
                replicas: replicas,
                in: metadata
            )
        }
        try Self.requireMajorities(assignments, from: 0, metadata)
        try requireUnusedGroupIDs()
        // The internal topics are needed even on full brokers.
        if !valid.name.isInternal { try placing.checkCapacity(for: assignments, in: metadata) }
        var created = CreatedTopic(
            name: topic.name,
            topicID: TopicID(.zero),
            errorCode: 0,
            partitions: Int32(assignments.count),
            replicationFactor: Int16(clamping: assignments.first?.count ?? 0)
        )
        guard !validateOnly else { return created }
        created.topicID = drawTopicID()
        let creation = TopicCreation(
            name: valid.name,
            topicID: created.topicID,
            assignments: assignments,
            configs: valid.configs
        )
        try await commitOrThrow(.createTopic(creation))
        placing.created(assignments.count)
        return created
    }

    /// Throws if the majority of a partition's copies would be on brokers that are offline.
    ///
    /// A minority may be offline: its replicas start when their brokers are back.
    ///
    /// - Parameter first: the number of the first of these partitions.
    private static func requireMajorities(
        _ assignments: [[BrokerID]],
        from first: Int,
        _ metadata: ClusterMetadata
    ) throws(RequestFailure) {
        for (partition, brokers) in zip(first..., assignments) {
            let away = brokers.filter { metadata.broker($0)?.isOnline != true }
            guard away.count * 2 >= brokers.count else { continue }
            throw RequestFailure(
                .invalidReplicationFactor,
                """
                A majority of the \(brokers.count) copies of partition \(partition) must be alive: \
                broker \(away.sorted().map { "\($0)" }.joined(separator: ", ")) is away.
                """
            )
        }
    }

    /// Lets a new leader hear which groups the brokers run, before it gives out their numbers.
    ///
    /// - Throws: if this controller does not lead.
    private func waitForHostedGroups() async throws(Refusal) {
        let deadline = try requireLeaderState().tracker.untoldDeadline
        _ = await wait(until: deadline) { metadata, leaderState in
            leaderState.tracker.untold.allSatisfy { metadata.broker($0)?.isOnline != true }
        }
        _ = try requireLeaderState()
    }

    /// Throws if a broker runs a group whose number the metadata have yet to give out.
    ///
    /// A new partition with that number would take the other's replicas for its own.
    private func requireUnusedGroupIDs() throws(RequestFailure) {
        let metadata = store.metadata
        for broker in metadata.onlineBrokers
        where leaderState?.tracker.runsForgottenGroup(broker.id, in: metadata) == true {
            throw RequestFailure(
                .invalidRequest,
                """
                Broker \(broker.id) runs partitions that the controllers have forgotten: they seem \
                to run on an older copy of their data. See martlet cluster doctor.
                """
            )
        }
    }

    private func drawTopicID() -> TopicID { TopicID(using: &random) }

    /// Commits a command for a request; throws if that fails, or if the metadata refuse it.
    func commitOrThrow(_ command: MetadataCommand) async throws(RequestFailure) {
        let effects: [Effect]
        do {
            effects = try await proposer.propose(command)
        } catch {
            switch error {
            case .notLeader: throw RequestFailure(.notController, error.description)
            case .refused: throw RequestFailure(.unknownServerError, error.description)
            }
        }
        for case .refused(let refusal) in effects { throw TopicValidation.failure(of: refusal) }
    }

    /// Waits until the new topics have leaders, and then until brokers know them.
    private func waitForLeaders(_ results: inout [CreatedTopic], until deadline: Duration) async {
        let created = Set(results.filter { $0.errorCode == 0 }.map(\.topicID))
        guard !created.isEmpty else { return }
        leaderState?.needsPlan = true
        reconcile()
        push()
        let hasLeaders = await wait(until: deadline) { metadata, leaderState in
            created.allSatisfy { Self.hasLeaders($0, metadata, leaderState) }
        }
        if hasLeaders { return await waitForBrokers(until: deadline) }
        // The leadership has ended early. The successor starts the partitions, and the broker that
        // has asked waits for their leaders.
        guard clock.now >= deadline else { return }
        let metadata = store.metadata
        for position in results.indices where results[position].errorCode == 0 {
            let id = results[position].topicID
            if let leaderState, Self.hasLeaders(id, metadata, leaderState) { continue }
            results[position].errorCode = KafkaError.requestTimedOut.rawValue
            results[position].message = KafkaError.createdWithoutLeaders
        }
    }

    private static func hasLeaders(
        _ id: TopicID,
        _ metadata: ClusterMetadata,
        _ leaderState: LeaderState
    ) -> Bool {
        // A topic that was deleted in the meantime needs no leaders.
        guard let topic = metadata.topic(id) else { return true }
        return topic.partitions.allSatisfy { leaderState.leaders.leader(of: $0.group) != nil }
    }

    /// Deletes topics.
    ///
    /// Their data are deleted later, when each broker has answered.
    func deleteTopics(
        _ request: ControllerDeleteTopicsRequest
    ) async throws(Refusal) -> ControllerDeleteTopicsResponse {
        _ = try requireLeaderState()
        var results: [DeletedTopic] = []
        topicRequestCount += 1
        for reference in request.topics {
            results.append(await delete(reference, force: request.force ?? false))
        }
        topicRequestCount -= 1
        if results.contains(where: { $0.errorCode == 0 }) {
            leaderState?.needsPlan = true
            reconcile()
            await waitForBrokers(until: clock.now + configuration.announceWaitMax)
        }
        return ControllerDeleteTopicsResponse(topics: results)
    }

    private func delete(_ reference: TopicReference, force: Bool) async -> DeletedTopic {
        let metadata = store.metadata
        let isByID = reference.name == nil && reference.topicID != nil
        let topic =
            isByID
            ? reference.topicID.flatMap { metadata.topic($0) }
            : reference.name.flatMap { TopicName($0) }.flatMap { metadata.topic($0) }
        var result = DeletedTopic(
            name: topic?.name.text ?? reference.name ?? "",
            topicID: topic?.topicID ?? reference.topicID ?? TopicID(.zero),
            errorCode: 0
        )
        do throws(RequestFailure) {
            guard let topic else {
                throw RequestFailure(
                    isByID ? .unknownTopicID : .unknownTopicOrPartition,
                    "This server does not host this topic."
                )
            }
            if let meant = reference.topicID, meant != topic.topicID {
                throw RequestFailure(
                    .requestTimedOut,
                    "Another topic has taken this name meanwhile; it was not deleted."
                )
            }
            guard force || !topic.name.isInternal else {
                let content =
                    topic.name == .consumerOffsets
                    ? "what all groups have committed" : "the state of all transactions"
                throw RequestFailure(
                    .invalidTopicException,
                    """
                    \(topic.name) belongs to the cluster itself: with it goes \(content). \
                    martlet topic delete --force deletes it nevertheless.
                    """
                )
            }
            try await commitOrThrow(.deleteTopic(topic.topicID))
        } catch {
            result.errorCode = error.code.rawValue
            result.message = error.message
        }
        return result
    }

    /// Adds partitions to topics.
    func createPartitions(
        _ request: ControllerCreatePartitionsRequest
    ) async throws(Refusal) -> ControllerCreatePartitionsResponse {
        try await waitForHostedGroups()
        await takeTurn(.placing)
        var placing = makePlacing()
        var results: [NamedResult] = []
        for topic in request.topics {
            do throws(RequestFailure) {
                try await increase(topic, &placing, validateOnly: request.validateOnly)
                results.append(NamedResult(name: topic.name, errorCode: 0))
            } catch {
                results.append(
                    NamedResult(
                        name: topic.name,
                        errorCode: error.code.rawValue,
                        message: error.message
                    )
                )
            }
        }
        endTurn(.placing)
        await waitForBrokers(until: clock.now + configuration.announceWaitMax)
        return ControllerCreatePartitionsResponse(topics: results)
    }

    private func increase(
        _ increase: PartitionIncrease,
        _ placing: inout TopicPlacing,
        validateOnly: Bool
    ) async throws(RequestFailure) {
        let metadata = store.metadata
        guard let topic = TopicName(increase.name).flatMap({ metadata.topic($0) }) else {
            throw RequestFailure(
                .unknownTopicOrPartition,
                "This server does not host this topic."
            )
        }
        let count = topic.partitions.count
        try Self.check(increase, of: topic)
        let added = Int(increase.count) - count
        let assignments: [[BrokerID]]
        // Kafka refuses an empty list. But kafka-python 3.0.9 sends one when it means none.
        if let given = increase.assignments, !given.isEmpty {
            guard given.count == added else {
                throw RequestFailure(
                    .invalidReplicaAssignment,
                    "\(added) partitions are added and \(given.count) are assigned."
                )
            }
            assignments = try TopicValidation.validate(given, from: count, in: metadata)
            guard assignments.allSatisfy({ $0.count == topic.replicationFactor }) else {
                throw RequestFailure(
                    .invalidReplicaAssignment,
                    "New partitions need \(topic.replicationFactor) replicas, like the old ones."
                )
            }
        } else {
            let replicas = topic.replicationFactor
            assignments = try await placing.place(
                added,
                of: topic.name,
                replicas: replicas,
                in: metadata
            )
        }
        try Self.requireMajorities(assignments, from: count, metadata)
        try requireUnusedGroupIDs()
        try placing.checkCapacity(for: assignments, in: metadata)
        guard !validateOnly else { return }
        let creation = PartitionCreation(
            topicID: topic.topicID,
            first: PartitionID(Int32(count)),
            assignments: assignments
        )
        try await commitOrThrow(.createPartitions(creation))
        placing.created(added)
    }

    /// Throws if a topic cannot have so many partitions.
    private static func check(
        _ increase: PartitionIncrease,
        of topic: TopicInfo
    ) throws(RequestFailure) {
        let count = topic.partitions.count
        guard !topic.name.isInternal else {
            throw RequestFailure(
                .invalidTopicException,
                """
                \(topic.name) belongs to the cluster itself: coordinators are found by the \
                number of its partitions, which never changes.
                """
            )
        }
        guard Int(increase.count) > count else {
            throw RequestFailure(
                .invalidPartitions,
                """
                The topic \(topic.name) has \(count) partitions; \(increase.count) would not be \
                more, and the number can only grow.
                """
            )
        }
        try TopicValidation.requireAllowed(partitions: Int(increase.count))
        // The replacement of an only copy may never end, also if that copy works again.
        guard topic.partitions.allSatisfy({ $0.reassignment == nil || $0.brokers.count == 1 })
        else {
            throw RequestFailure(
                .reassignmentInProgress,
                "Replicas of topic \(topic.name) are being moved: ask again when that has ended."
            )
        }
    }

    /// Changes settings of topics, of groups, or of all brokers.
    func alterConfigs(
        _ request: ControllerAlterConfigsRequest
    ) async throws(Refusal) -> ControllerAlterConfigsResponse {
        _ = try requireLeaderState()
        var results: [NamedResult] = []
        for change in request.resources {
            do throws(RequestFailure) {
                try await alter(change, validateOnly: request.validateOnly)
                results.append(NamedResult(name: change.name, errorCode: 0))
            } catch {
                results.append(
                    NamedResult(
                        name: change.name,
                        errorCode: error.code.rawValue,
                        message: error.message
                    )
                )
            }
        }
        await waitForBrokers(until: clock.now + configuration.announceWaitMax)
        return ControllerAlterConfigsResponse(resources: results)
    }

    private func alter(_ change: ConfigChange, validateOnly: Bool) async throws(RequestFailure) {
        await takeTurn(.changing(change.name))
        defer { endTurn(.changing(change.name)) }
        // The metadata of a former leader may lack changes: they cannot show that nothing is to do.
        guard leaderState != nil else {
            throw RequestFailure(.notController, ProposalFailure.notLeader.description)
        }
        let change = withPresentLists(change)
        if change.resourceType == 4 {
            return try await alterBrokers(change, validateOnly: validateOnly)
        }
        if change.resourceType == 32 {
            return try await alterGroup(change, validateOnly: validateOnly)
        }
        guard change.resourceType == 2 else {
            throw RequestFailure(
                .invalidRequest,
                "Only topics, groups and brokers can be configured."
            )
        }
        guard let topic = TopicName(change.name).flatMap({ store.metadata.topic($0) }) else {
            throw RequestFailure(
                .unknownTopicOrPartition,
                "This server does not host this topic."
            )
        }
        // Only the new values are checked: an earlier release may have accepted the others.
        let set = TopicConfigs(change.set.map { ConfigEntry($0.key, $0.value) })
        try TopicValidation.validateLengths(of: set)
        var checked = set
        // These two must fit each other, also if only one of them is changed.
        let lags = [TopicConfig.minCompactionLagMs.name, TopicConfig.maxCompactionLagMs.name]
        if lags.contains(where: { set[$0] != nil }) {
            for key in lags where set[key] == nil && !change.removed.contains(key) {
                checked[key] = topic.configs[key]
            }
        }
        if let refusal = TopicConfig.refusal(
            of: checked,
            isInternal: topic.name.isInternal,
            featureLevel: store.metadata.featureLevel
        ) {
            throw RequestFailure(.invalidConfig, refusal)
        }
        try await configure(topic, validateOnly: validateOnly) { configs in
            for key in change.removed { configs[key] = nil }
            for entry in set.entries { configs[entry.key] = entry.value }
        }
    }

    /// Makes changed lists of what is committed: the broker may not have known the last change.
    private func withPresentLists(_ change: ConfigChange) -> ConfigChange {
        let metadata = store.metadata
        let isBroker = change.resourceType == 4
        let topic = TopicName(change.name).flatMap { metadata.topic($0) }
        let present = isBroker ? metadata.brokerConfigs : topic.map { metadata.configs(of: $0) }
        var change = change
        for list in change.lists ?? [] {
            let key = list.key
            let config = isBroker ? BrokerConfig.named(key)?.values : TopicConfig.named(key)
            guard let config else { continue }
            change.set[key] = list.applied(to: present?[key] ?? config.defaultValue)
        }
        return change
    }

    /// Changes the settings of a topic.
    ///
    /// The command holds all of them. So the caller must have looked the topic up in its turn.
    func configure(
        _ topic: TopicInfo,
        validateOnly: Bool = false,
        _ change: (inout TopicConfigs) -> Void
    ) async throws(RequestFailure) {
        var configs = topic.configs
        change(&configs)
        if TopicValidation.changesLags(from: topic.configs, to: configs) {
            let defaults = store.metadata.topicDefaults
            try TopicValidation.validateLags(of: topic.name, configs, defaults: defaults)
        }
        guard !validateOnly, configs != topic.configs else { return }
        try await commitOrThrow(
            .setTopicConfigs(TopicConfigChange(topicID: topic.topicID, configs: configs))
        )
    }
}
