import KafkaProtocol
import Model
import NIOCore

// Consumer groups, as administrators see them.
extension ClusterClient {
    /// The groups of all brokers that answer, by name.
    public func groups() async throws(KafkaClientError) -> [ListedGroup] {
        try await groupsAndBrokers().groups
    }

    /// The groups by name, and whether some may be missing since their coordinator is away.
    ///
    /// - Parameters:
    ///   - tries: how often the brokers are asked at most, if coordinators move meanwhile.
    ///   - seesOffsetsTopic: whether the user is known to see it; then no other topic is asked for.
    public func groupsAndGap(
        tries: Int = 3,
        seesOffsetsTopic: Bool = false
    ) async throws(KafkaClientError) -> (
        groups: [ListedGroup], mayLackSome: Bool
    ) {
        let topics: [String]? = seesOffsetsTopic ? [TopicName.consumerOffsets.text] : nil
        // A coordinator may go or come while the brokers are asked.
        let before = try await describe(topics: topics)
        let (groups, brokers) = try await groupsAndBrokers()
        let after = try await describe(topics: topics)
        let hasGap = [before, after].contains { $0.mayLackGroups(listedBy: brokers) }
        // The new one may have answered before it began, and the old one after it ended.
        var isSteady = before.groupCoordinators == after.groupCoordinators
        if isSteady, !hasGap, let offsets = before.offsetsTopic {
            isSteady = await hasKeptLeaders(offsets)
        }
        if !isSteady {
            guard tries > 1 else { return (groups, true) }
            try? await Task.sleep(for: .nanoseconds(options.retryPause.nanoseconds))
            return try await groupsAndGap(tries: tries - 1, seesOffsetsTopic: seesOffsetsTopic)
        }
        guard hasGap else { return (groups, false) }
        // Without their topic there are no groups. Only who names it hears whether it is missing,
        // or hidden.
        let named = try await describe(topics: [TopicName.consumerOffsets.text])
        return (groups, named.topics.first?.error != .unknownTopicOrPartition)
    }

    /// The groups by name, and the brokers that have answered.
    public func groupsAndBrokers() async throws(KafkaClientError) -> (
        groups: [ListedGroup], brokers: Set<Int32>
    ) {
        let answers: [(BrokerDescription, ListGroupsResponse)] = try await askCoordinators(
            .listGroups,
            ListGroupsRequest()
        ) { $0.errorCode }
        var found: [String: ListedGroup] = [:]
        for (broker, answer) in answers {
            for group in answer.groups {
                found[group.groupId] = ListedGroup(
                    name: group.groupId,
                    state: group.groupState,
                    protocolType: group.protocolType,
                    coordinator: broker.id,
                    kind: GroupKind(rawValue: group.groupType.lowercased()) ?? .classic
                )
            }
        }
        return (found.values.sorted { $0.name < $1.name }, Set(answers.map { $0.0.id }))
    }

    /// Asks every broker for what it coordinates; gives the answers of those that do answer.
    ///
    /// A broker that does not answer coordinates nobody for long: others take over.
    /// - Parameter needsAll: whether it is a failure if one does not answer.
    func askCoordinators<Request: KafkaMessage, Response: KafkaMessage>(
        _ api: ApiKey,
        _ request: Request,
        needsAll: Bool = false,
        code: @escaping @Sendable (Response) -> Int16
    ) async throws(KafkaClientError) -> [(broker: BrokerDescription, answer: Response)] {
        let brokers = try await describe(topics: []).brokers
        let results = await withTaskGroup(
            of: (BrokerDescription, Result<Response, KafkaClientError>).self
        ) { group in
            for broker in brokers {
                group.addTask {
                    let answer = await self.ask(broker, api, request, code: code)
                    return (broker, answer)
                }
            }
            var results: [(BrokerDescription, Result<Response, KafkaClientError>)] = []
            for await result in group { results.append(result) }
            return results
        }
        var answers: [(broker: BrokerDescription, answer: Response)] = []
        var failure: KafkaClientError?
        for (broker, result) in results {
            switch result {
            case .success(let answer): answers.append((broker, answer))
            case .failure(let error):
                guard error.isUnreachable, !needsAll else { throw error }
                failure = error
            }
        }
        if let failure, answers.isEmpty { throw failure }
        return answers
    }

    /// Asks a broker for what it coordinates, again while it still reads about that.
    private func ask<Request: KafkaMessage, Response: KafkaMessage>(
        _ broker: BrokerDescription,
        _ api: ApiKey,
        _ request: Request,
        code: @escaping @Sendable (Response) -> Int16
    ) async -> Result<Response, KafkaClientError> {
        let end = NIODeadline.now() + options.deadline
        while true {
            do throws(KafkaClientError) {
                return .success(
                    try await once { core, done in
                        core.connection(to: broker.address) { result in
                            core.call(api, request, over: result, done, code: code)
                        }
                    }
                )
            } catch {
                guard error.isRetriable, !error.isUnreachable, .now() + options.retryPause < end
                else { return .failure(error) }
            }
            try? await Task.sleep(for: .nanoseconds(options.retryPause.nanoseconds))
            if Task.isCancelled { return .failure(.closed) }
        }
    }

    /// Describes a group of any kind; one that does not exist is described as such.
    ///
    /// Of a classic group's assignments 100,000 topics and partitions are read at most.
    /// - Parameters:
    ///   - kind: what the group probably is, which saves requests.
    ///   - partitionCount: of each topic. With it, partitions that do not exist are left out of
    ///     a classic group's assignments.
    public func describe(
        group name: String,
        kind: GroupKind? = nil,
        partitionCount: (@Sendable (String) -> Int)? = nil
    ) async throws(KafkaClientError) -> GroupDescription {
        if let kind, let found = try await describe(newGroup: name, kind) { return found }
        let classic = try await describe(classicGroup: name, partitionCount)
        guard classic.isAbsent else { return classic }
        for other in GroupKind.allCases where other != kind {
            if let found = try await describe(newGroup: name, other) { return found }
        }
        return classic
    }

    private func describe(
        classicGroup name: String,
        _ partitionCount: (@Sendable (String) -> Int)?
    ) async throws(KafkaClientError) -> GroupDescription {
        var request = DescribeGroupsRequest()
        request.groups = [name]
        let absent = KafkaError.groupIDNotFound.rawValue
        let (response, coordinator): (DescribeGroupsResponse, Int32) = try await atCoordinator(
            of: name,
            .describeGroups,
            request
        ) { response in
            response.groups.first.map { $0.errorCode == absent ? 0 : $0.errorCode } ?? 0
        }
        guard let group = response.groups.first else {
            throw .refused(.groupIDNotFound, message: nil)
        }
        return GroupDescription(group, coordinator: coordinator, partitionCount: partitionCount)
    }

    /// What a group has committed; nothing for one that does not exist.
    public func offsets(
        ofGroup name: String
    ) async throws(KafkaClientError) -> [PartitionName: GroupOffset] {
        var request = OffsetFetchRequest()
        // Since version 8 a request names groups, before that one.
        request.groupId = name
        request.topics = nil
        var group = OffsetFetchRequest.OffsetFetchRequestGroup()
        group.groupId = name
        group.topics = nil
        request.groups = [group]
        let response: OffsetFetchResponse
        do throws(KafkaClientError) {
            response = try await atCoordinator(of: name, .offsetFetch, request) {
                (answer: OffsetFetchResponse) in answer.groups.first?.errorCode ?? answer.errorCode
            }.0
        } catch {
            // A caller that asks for all groups, as a backup does, must learn which one it was.
            guard case .refused(.groupAuthorizationFailed, nil) = error else { throw error }
            let message = "this user may not describe group '\(name)'"
            throw .refused(.groupAuthorizationFailed, message: message)
        }
        var offsets: [PartitionName: GroupOffset] = [:]
        for topic in response.topics {
            for partition in topic.partitions where partition.committedOffset >= 0 {
                offsets[PartitionName(topic.name, partition.partitionIndex)] = GroupOffset(
                    offset: partition.committedOffset,
                    note: partition.metadata ?? ""
                )
            }
        }
        for topic in response.groups.first?.topics ?? [] {
            for partition in topic.partitions where partition.committedOffset >= 0 {
                offsets[PartitionName(topic.name, partition.partitionIndex)] = GroupOffset(
                    offset: partition.committedOffset,
                    note: partition.metadata ?? ""
                )
            }
        }
        return offsets
    }

    /// Commits offsets for a group without members.
    ///
    /// - Returns: the partitions that were refused, with the reason.
    /// - Throws: when the coordinator takes nothing of a request, `unknownMemberID` if the group
    ///   has members. Long notes need several requests, and the earlier ones stay committed.
    public func commit(
        _ offsets: [PartitionName: GroupOffset],
        toGroup name: String
    ) async throws(KafkaClientError) -> [PartitionName: KafkaClientError] {
        let parts = Self.commitParts(of: offsets)
        var refused: [PartitionName: KafkaClientError] = [:]
        for part in parts {
            do throws(KafkaClientError) {
                let ofPart = try await commitAtOnce(part, toGroup: name)
                for (place, reason) in ofPart { refused[place] = reason }
            } catch {
                // These refusals say nothing about the other parts.
                guard parts.count > 1, case .refused(let code, _) = error,
                    code == .topicAuthorizationFailed || code == .offsetMetadataTooLarge
                else { throw error }
                for place in part.keys { refused[place] = error }
            }
        }
        return refused
    }

    /// The notes of one request; brokers take only 128 KiB of texts that are not plain ASCII.
    private static let noteBytesMax = 96 << 10

    private static func commitParts(
        of offsets: [PartitionName: GroupOffset]
    ) -> [[PartitionName: GroupOffset]] {
        var parts: [[PartitionName: GroupOffset]] = [[:]]
        var bytes = 0
        for (place, offset) in offsets {
            if bytes > 0, bytes + offset.note.utf8.count > noteBytesMax {
                parts.append([:])
                bytes = 0
            }
            bytes += offset.note.utf8.count
            parts[parts.count - 1][place] = offset
        }
        return parts
    }

    /// Commits in one request, as a member of the group or from outside.
    func commitAtOnce(
        _ offsets: [PartitionName: GroupOffset],
        toGroup name: String,
        member: (id: String, epoch: Int32)? = nil
    ) async throws(KafkaClientError) -> [PartitionName: KafkaClientError] {
        typealias Topic = OffsetCommitRequest.OffsetCommitRequestTopic
        var request = OffsetCommitRequest()
        request.groupId = name
        if let member {
            (request.memberId, request.generationIdOrMemberEpoch) = (member.id, member.epoch)
        }
        request.topics = Self.byTopic(offsets.keys).map { name, partitions in
            var topic = Topic()
            topic.name = name
            topic.partitions = partitions.map { id in
                let committed = offsets[PartitionName(name, id)]
                var partition = Topic.OffsetCommitRequestPartition()
                partition.partitionIndex = id
                partition.committedOffset = committed?.offset ?? 0
                partition.committedMetadata = committed?.note
                return partition
            }
            return topic
        }
        let (response, _): (OffsetCommitResponse, Int32) = try await atCoordinator(
            of: name,
            .offsetCommit,
            request
        ) { response in
            // What refuses the whole stands at each partition.
            let codes = Set(response.topics.flatMap(\.partitions).map(\.errorCode))
            let ofTopic = KafkaError.unknownTopicOrPartition.rawValue
            return codes.count == 1 && codes.first != ofTopic ? codes.first ?? 0 : 0
        }
        var refused: [PartitionName: KafkaClientError] = [:]
        for topic in response.topics {
            for partition in topic.partitions {
                let place = PartitionName(topic.name, partition.partitionIndex)
                refused[place] = KafkaClientError(code: partition.errorCode)
            }
        }
        return refused
    }

    /// Deletes a group with all that it has committed.
    ///
    /// - Throws: `nonEmptyGroup` if it has members, `groupIDNotFound` if it does not exist.
    public func delete(group name: String) async throws(KafkaClientError) {
        var request = DeleteGroupsRequest()
        request.groupsNames = [name]
        let _: (DeleteGroupsResponse, Int32) = try await atCoordinator(
            of: name,
            .deleteGroups,
            request
        ) { $0.results.first?.errorCode ?? 0 }
    }

    /// Deletes what a group has committed for some partitions.
    ///
    /// - Returns: the partitions that were refused, with the reason: `groupSubscribedToTopic` where
    ///   members read the topic.
    public func deleteOffsets(
        of partitions: [PartitionName],
        inGroup name: String
    ) async throws(KafkaClientError) -> [PartitionName: KafkaClientError] {
        typealias Topic = OffsetDeleteRequest.OffsetDeleteRequestTopic
        var request = OffsetDeleteRequest()
        request.groupId = name
        request.topics = Self.byTopic(partitions).map { name, partitions in
            var topic = Topic()
            topic.name = name
            topic.partitions = partitions.map {
                var partition = Topic.OffsetDeleteRequestPartition()
                partition.partitionIndex = $0
                return partition
            }
            return topic
        }
        let (response, _): (OffsetDeleteResponse, Int32) = try await atCoordinator(
            of: name,
            .offsetDelete,
            request
        ) { $0.errorCode }
        var refused: [PartitionName: KafkaClientError] = [:]
        for topic in response.topics {
            for partition in topic.partitions {
                let place = PartitionName(topic.name, partition.partitionIndex)
                refused[place] = KafkaClientError(code: partition.errorCode)
            }
        }
        return refused
    }

    static func byTopic(
        _ partitions: some Sequence<PartitionName>
    ) -> [(name: String, partitions: [Int32])] {
        Dictionary(grouping: partitions, by: \.topic).sorted { $0.key < $1.key }.map {
            ($0.key, $0.value.map(\.partition).sorted())
        }
    }

    /// Asks the broker that coordinates a group or a transaction, which is looked for each time;
    /// also gives its number.
    func atCoordinator<Request: KafkaMessage, Response: KafkaMessage>(
        of name: String,
        as kind: CoordinatorKind = .group,
        _ api: ApiKey,
        _ request: Request,
        code: @escaping @Sendable (Response) -> Int16
    ) async throws(KafkaClientError) -> (Response, Int32) {
        try await retrying { core, done in
            core.coordinator(of: name, as: kind) { found in
                switch found {
                case .failure(let error): done(.failure(error))
                case .success(let (id, address)):
                    core.connection(to: address) { result in
                        core.call(
                            api,
                            request,
                            over: result,
                            { done($0.map { ($0, id) }) },
                            code: code
                        )
                    }
                }
            }
        }
    }
}

/// What a broker coordinates, with Kafka's numbers.
enum CoordinatorKind: Int8, Sendable {
    case group = 0
    case transaction = 1
}

extension ClientCore {
    /// Asks any broker which one coordinates a group or a transaction.
    func coordinator(
        of name: String,
        as kind: CoordinatorKind,
        _ completion: @escaping Completion<(Int32, Address)>
    ) {
        var request = FindCoordinatorRequest()
        // Since version 4 a request names many.
        request.key = name
        request.keyType = kind.rawValue
        request.coordinatorKeys = [name]
        anyConnection { [self] connection in
            call(.findCoordinator, request, over: connection) {
                (result: Result<FindCoordinatorResponse, KafkaClientError>) in
                completion(
                    result.map { response in
                        guard let found = response.coordinators.first else {
                            return (response.nodeId, Address(response.host, response.port))
                        }
                        return (found.nodeId, Address(found.host, found.port))
                    }
                )
            } code: {
                $0.coordinators.first?.errorCode ?? $0.errorCode
            }
        }
    }

    /// Sends a request if there is a connection, and takes an error in the answer for a failure.
    func call<Request: KafkaMessage, Response: KafkaMessage>(
        _ api: ApiKey,
        _ request: Request,
        over connection: Result<BrokerConnection, KafkaClientError>,
        _ completion: @escaping Completion<Response>,
        code: @escaping (Response) -> Int16
    ) {
        switch connection {
        case .failure(let error): completion(.failure(error))
        case .success(let connection):
            call(api, request, over: connection) { (result: Result<Response, KafkaClientError>) in
                completion(
                    result.flatMap { response in
                        KafkaClientError(code: code(response)).map(Result.failure)
                            ?? .success(response)
                    }
                )
            }
        }
    }
}

extension Address {
    /// An address from an answer; a number that is no port becomes 0, where nobody answers.
    fileprivate init(_ host: String, _ port: Int32) {
        self.init(host: host, port: Int(UInt16(exactly: port) ?? 0))
    }
}

extension ClusterDescription {
    fileprivate var offsetsTopic: TopicDescription? {
        topics.first { $0.name == TopicName.consumerOffsets.text }
    }

    /// The leader and its epoch for each partition that stores groups.
    fileprivate var groupCoordinators: [[Int32]] {
        offsetsTopic?.partitions.map { [$0.leader, $0.leaderEpoch] } ?? []
    }

    /// Whether groups may be missing in what these brokers have listed; needs all topics.
    public func mayLackGroups(listedBy answered: Set<Int32>) -> Bool {
        func lacksLeader(_ topic: TopicDescription) -> Bool {
            topic.partitions.contains { !answered.contains($0.leader) }
        }
        if let offsets = offsetsTopic { return lacksLeader(offsets) }
        // A user who may not see which brokers coordinate has to go by the other topics.
        return brokers.contains { !answered.contains($0.id) } || topics.contains(where: lacksLeader)
    }
}
