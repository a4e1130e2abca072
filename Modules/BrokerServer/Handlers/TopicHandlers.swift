import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model
import NIOCore

/// CreateTopics and DeleteTopics: the controller leader decides.
enum TopicHandlers {
    /// Asks the controller leader, and answers once the new partitions have leaders.
    static func create(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try CreateTopicsRequest(
            reading: &reader,
            version: request.version
        )
        var (topics, charges, refused) = check(body, broker, request)
        guard !topics.isEmpty, let controllers = broker.controllers else {
            return answer(broker, request, body, refused, [:])
        }
        // A trial can be repeated without end, and its answer is a hundred times as long as it is.
        if body.validateOnly { request.connection.holdBack(behind: request) }
        let timeout = TimeAmount.timeout(body.timeoutMs)
        let order = ControllerCreateTopicsRequest(
            topics: topics,
            validateOnly: body.validateOnly,
            timeoutMs: max(0, body.timeoutMs)
        )
        let deadline = NIODeadline.now() + timeout
        controllers.forward(
            order,
            items: \.topics,
            outcomes: \.topics,
            of: request,
            waiting: timeout
        ) { result in
            switch result {
            case .failure(let refusal):
                for topic in topics where refused[topic.name] == nil {
                    refused[topic.name] = (refusal.clientError, refusal.description)
                }
                answer(broker, request, body, refused, [:])
            case .success(let response):
                let created = Dictionary(
                    response.topics.map { ($0.name, $0) },
                    uniquingKeysWith: { $1 }
                )
                for (topic, charge) in zip(topics, charges) {
                    let code = created[topic.name]?.errorCode ?? 0
                    charge?.refund(ifRefusedWith: code)
                }
                let names = response.topics.filter { $0.errorCode == 0 }.map(\.name)
                guard !body.validateOnly, !names.isEmpty else {
                    return answer(broker, request, body, refused, created)
                }
                waitForLeaders(of: names, until: deadline, broker) { [refused] late in
                    var refused = refused
                    let message = KafkaError.createdWithoutLeaders
                    for name in late { refused[name] = (.requestTimedOut, message) }
                    answer(broker, request, body, refused, created)
                }
            }
        }
    }

    /// Waits for the leaders of new topics; the completion hears which got none in time.
    ///
    /// A controller that stops leading answers before there are any.
    private static func waitForLeaders(
        of names: [String],
        until deadline: NIODeadline,
        _ broker: Broker,
        completion: @escaping (_ late: [String]) -> Void
    ) {
        // What the controller has seen at the last moment needs time to come here.
        let end = max(deadline, .now() + .seconds(1))
        broker.metadata.wait(
            for: { names.allSatisfy { broker.leaders.areKnown(of: $0) } },
            atMost: end - .now(),
            then: {
                // With too many waiting requests, this one has not waited.
                guard .now() >= end else { return completion([]) }
                let known = names.filter { broker.metadata.topic(named: $0) != nil }
                completion(known.filter { !broker.leaders.areKnown(of: $0) })
            }
        )
    }

    /// The topics that the controllers are asked for, their cost, and why the others are refused.
    private static func check(
        _ body: CreateTopicsRequest,
        _ broker: Broker,
        _ request: KafkaRequest
    ) -> ([NewTopic], [QuotaBucket.Charge?], refused: [String: (KafkaError, String)]) {
        var refused: [String: (KafkaError, String)] = [:]
        var topics: [NewTopic] = []
        let mayCreateAll = request.access.operations(on: .cluster).contains(.create)
        for topic in body.topics {
            guard mayCreateAll || request.allows(.create, .topic(topic.name)) else {
                refused[topic.name] = (.topicAuthorizationFailed, AccessDenial.message)
                continue
            }
            // All users depend on its copies, and no limit of the brokers counts for it.
            if TopicName(topic.name)?.isInternal == true, !request.allows(.alter, .cluster) {
                let message = "Creating an internal topic needs the right to alter the cluster."
                refused[topic.name] = (.topicAuthorizationFailed, message)
                continue
            }
            switch newTopic(topic, broker) {
            case .success(let new):
                let target = new.configs[TopicConfig.martletDeadLetterTopic.name]
                let check = new.configs[TopicConfig.martletHalfCheck.name]
                let refusal: (KafkaError, String)? =
                    request.refusal(ofDeadLetterTopic: target, for: new.name)
                    ?? broker.refusal(ofCheck: check).map { (.invalidConfig, $0) }
                if let refusal { refused[topic.name] = refusal } else { topics.append(new) }
            case .failure(let refusal): refused[topic.name] = (refusal.error, refusal.message)
            }
        }
        for (name, count) in Dictionary(grouping: body.topics, by: \.name).mapValues(\.count)
        where count > 1 && refused[name]?.0 != .topicAuthorizationFailed {
            refused[name] = (.invalidRequest, "the topic is named more than once")
        }
        topics.removeAll { refused[$0.name] != nil }
        var charges: [QuotaBucket.Charge?] = []
        if !body.validateOnly {
            charges = request.allowedMutations(topics) { cost(of: $0, broker) }
            for topic in topics[charges.count...] {
                refused[topic.name] = (.throttlingQuotaExceeded, KafkaRequest.mutationRefusal)
            }
            topics.removeSubrange(charges.count...)
        }
        return (topics, charges, refused)
    }

    /// How many partitions count for the quota; what exists already is refused, and costs nothing.
    private static func cost(of topic: NewTopic, _ broker: Broker) -> Int {
        broker.metadata.partitionCount(of: topic.name) == nil ? Int(topic.partitions) : 0
    }

    private struct TopicRefusal: Error {
        let error: KafkaError
        let message: String
    }

    private static func newTopic(
        _ topic: CreateTopicsRequest.CreatableTopic,
        _ broker: Broker
    ) -> Result<NewTopic, TopicRefusal> {
        guard TopicName(topic.name) != nil else {
            return .failure(
                TopicRefusal(error: .invalidTopicException, message: "invalid topic name")
            )
        }
        let isAssigned = !topic.assignments.isEmpty
        guard !isAssigned || (topic.numPartitions == -1 && topic.replicationFactor == -1) else {
            return .failure(
                TopicRefusal(
                    error: .invalidRequest,
                    message: "both numbers and an assignment of partitions are given"
                )
            )
        }
        guard topic.numPartitions > 0 || topic.numPartitions == -1 else {
            return .failure(
                TopicRefusal(
                    error: .invalidPartitions,
                    message: "number of partitions must be positive"
                )
            )
        }
        guard topic.replicationFactor > 0 || topic.replicationFactor == -1 else {
            return .failure(
                TopicRefusal(
                    error: .invalidReplicationFactor,
                    message: "replication factor must be positive"
                )
            )
        }
        guard let assignments = Self.assignments(of: topic) else {
            let message = "a partition is assigned more than once"
            return .failure(TopicRefusal(error: .invalidReplicaAssignment, message: message))
        }
        if let empty = topic.configs.first(where: { $0.value == nil }) {
            let message = "\(empty.name) needs a value"
            return .failure(TopicRefusal(error: .invalidConfig, message: message))
        }
        let partitions =
            isAssigned
            ? Int32(clamping: topic.assignments.count)
            : topic.numPartitions == -1
                ? broker.topicCreator.defaultPartitions : topic.numPartitions
        let replicas =
            isAssigned
            ? Int16(clamping: topic.assignments.first?.brokerIds.count ?? 0)
            : topic.replicationFactor == -1
                ? broker.topicCreator.defaultReplicationFactor : topic.replicationFactor
        var new = broker.topicCreator.describe(
            topic.name,
            partitions,
            replicas: replicas,
            configs: ConfigSpelling.plain(ofTopic: topic.configs.map { ($0.name, $0.value) })
        )
        if isAssigned { new.assignments = assignments }
        return .success(new)
    }

    /// The brokers of each partition, by its number; nil if a number is repeated.
    private static func assignments(
        of topic: CreateTopicsRequest.CreatableTopic
    ) -> [String: [BrokerID]]? {
        var brokers: [String: [BrokerID]] = [:]
        for assignment in topic.assignments {
            brokers["\(assignment.partitionIndex)"] = assignment.brokerIds.map { BrokerID($0) }
        }
        return brokers.count == topic.assignments.count ? brokers : nil
    }

    private static func answer(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ body: CreateTopicsRequest,
        _ refused: [String: (KafkaError, String)],
        _ created: [String: CreatedTopic]
    ) {
        let access = request.access
        // One long trial could ask for a gigabyte of settings.
        let tellsSettings = !body.validateOnly || request.part == nil
        var response = CreateTopicsResponse()
        if refused.values.contains(where: { $0.0 == .throttlingQuotaExceeded }) {
            response.throttleTimeMs = request.mutationWait
        }
        for topic in body.topics {
            var answer = CreateTopicsResponse.CreatableTopicResult()
            answer.name = topic.name
            if let (error, message) = refused[topic.name] {
                answer.errorCode = error.rawValue
                answer.errorMessage = message
            } else if let created = created[topic.name] {
                answer.topicId = created.topicID.id
                answer.errorCode = created.errorCode
                answer.errorMessage = created.errorCode == 0 ? nil : created.message
                if access.operations(on: .topic(topic.name)).contains(.describeConfigs) {
                    answer.numPartitions = created.partitions
                    answer.replicationFactor = created.replicationFactor
                    answer.configs =
                        created.errorCode == 0 && tellsSettings ? settings(of: topic, broker) : []
                } else {
                    answer.topicConfigErrorCode = KafkaError.topicAuthorizationFailed.rawValue
                }
            } else {
                answer.errorCode = KafkaError.requestTimedOut.rawValue
                answer.errorMessage = "the controllers did not answer"
            }
            response.topics.append(answer)
        }
        request.answer { response.write(to: &$0, version: request.version) }
    }
}

extension TopicHandlers {
    private typealias Setting = CreateTopicsResponse.CreatableTopicResult
        .CreatableTopicConfigs

    /// What is configured for a topic that was created, or could be.
    private static func settings(
        of topic: CreateTopicsRequest.CreatableTopic,
        _ broker: Broker
    ) -> [Setting] {
        let given = ConfigSpelling.plain(ofTopic: topic.configs.map { ($0.name, $0.value) })
            .map { ConfigEntry($0.key, $0.value) }
        let configs = broker.metadata.topic(named: topic.name)?.configs ?? TopicConfigs(given)
        let isInternal = TopicName(topic.name)?.isInternal ?? false
        return broker.settings(ofTopic: configs, isInternal: isInternal).map { described in
            var setting = Setting()
            setting.name = described.name
            setting.value = described.value
            setting.configSource = described.source.rawValue
            return setting
        }
    }
}

// MARK: Deletion

extension TopicHandlers {
    /// Asks the controller leader, and answers once this broker's copy of the metadata has
    /// forgotten.
    static func delete(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try DeleteTopicsRequest(
            reading: &reader,
            version: request.version
        )
        let wanted: [TopicReference] =
            request.version >= 6
            ? body.topics.map { topic in
                TopicReference(
                    name: topic.name,
                    topicID: topic.topicId == .zero ? nil : TopicID(topic.topicId)
                )
            } : body.topicNames.map { TopicReference(name: $0) }
        // Those that are refused are answered here; nil for the others.
        let refused = wanted.map { refusal(ofAmbiguous: $0) ?? refusal(of: $0, broker, request) }
        let rest = zip(wanted, refused).filter { $1 == nil }.map(\.0)
        let answer = { (deleted: [DeletedTopic]) in
            var deleted = deleted[...]
            let results = refused.map { $0 ?? deleted.popFirst() }
            TopicHandlers.answer(request, wanted, results)
        }
        let allowed = request.allowedMutations(rest) { partitionCount(of: $0, broker) }.count
        let postponed = rest[allowed...].map {
            failure(of: $0, .throttlingQuotaExceeded, KafkaRequest.mutationRefusal)
        }
        guard let controllers = broker.controllers, allowed > 0 else { return answer(postponed) }
        let timeout = TimeAmount.timeout(body.timeoutMs)
        let order = ControllerDeleteTopicsRequest(
            topics: rest[..<allowed].map { withKnownID($0, broker) },
            force: body.force ? true : nil
        )
        controllers.forward(
            order,
            items: \.topics,
            outcomes: \.topics,
            of: request,
            waiting: timeout
        ) { result in
            switch result {
            case .failure(let refusal):
                answer(rest.map { failure(of: $0, refusal.clientError, refusal.clientMessage) })
            case .success(let response):
                let gone = response.topics.filter { $0.errorCode == 0 }.map(\.topicID)
                broker.metadata.wait(
                    for: { gone.allSatisfy { broker.metadata.topic($0) == nil } },
                    atMost: timeout,
                    then: { answer(response.topics + postponed) }
                )
            }
        }
    }

    private static func failure(
        of topic: TopicReference,
        _ error: KafkaError,
        _ message: String
    ) -> DeletedTopic {
        DeletedTopic(
            name: topic.name ?? "",
            topicID: topic.topicID ?? TopicID(.zero),
            errorCode: error.rawValue,
            message: message
        )
    }

    /// Adds the id to a name, so that a late request spares the next topic of that name.
    private static func withKnownID(_ topic: TopicReference, _ broker: Broker) -> TopicReference {
        guard let name = topic.name else { return topic }
        return TopicReference(name: name, topicID: broker.metadata.topic(named: name)?.topicID)
    }

    /// How many partitions a topic has; 0 if there is none.
    private static func partitionCount(of topic: TopicReference, _ broker: Broker) -> Int {
        if let name = topic.name { return Int(broker.metadata.partitionCount(of: name) ?? 0) }
        return topic.topicID.flatMap { broker.metadata.topic($0) }?.partitions.count ?? 0
    }

    /// Refuses a name together with an id: they may be those of different topics.
    private static func refusal(ofAmbiguous topic: TopicReference) -> DeletedTopic? {
        guard let name = topic.name, let id = topic.topicID else { return nil }
        return DeletedTopic(
            name: name,
            topicID: id,
            errorCode: KafkaError.invalidRequest.rawValue,
            message: "both the name and the id of a topic are given"
        )
    }

    /// What a client is told that may not delete a topic; nil if it may.
    ///
    /// It learns the name of one that it may see, and no more.
    private static func refusal(
        of topic: TopicReference,
        _ broker: Broker,
        _ request: KafkaRequest
    ) -> DeletedTopic? {
        guard request.access.isLimited else { return nil }
        let id = topic.topicID ?? TopicID(.zero)
        let known = topic.topicID.flatMap { broker.metadata.topic($0)?.name.text }
        let name = topic.name ?? known
        if let name, request.allows(.delete, .topic(name)) { return nil }
        let isVisible = name.map { request.access.sees(.topic($0)) } ?? false
        guard let name, isVisible || topic.name != nil else {
            // The id of a hidden topic is like one that no topic has. The controllers may know
            // that one already, and nobody there asks for rights.
            let error: KafkaError =
                broker.metadata.isConfirmed ? .unknownTopicID : .leaderNotAvailable
            return DeletedTopic(name: "", topicID: id, errorCode: error.rawValue)
        }
        return DeletedTopic(
            name: isVisible ? name : "",
            topicID: id,
            errorCode: KafkaError.topicAuthorizationFailed.rawValue,
            message: AccessDenial.message
        )
    }

    private static func answer(
        _ request: KafkaRequest,
        _ wanted: [TopicReference],
        _ deleted: [DeletedTopic?]
    ) {
        var response = DeleteTopicsResponse()
        let isOverQuota = deleted.contains {
            $0?.errorCode == KafkaError.throttlingQuotaExceeded.rawValue
        }
        if isOverQuota { response.throttleTimeMs = request.mutationWait }
        for (place, topic) in wanted.enumerated() {
            var answer = DeleteTopicsResponse.DeletableTopicResult()
            answer.name = topic.name
            answer.topicId = topic.topicID?.id ?? .zero
            if let found = deleted[place] {
                answer.name = topic.name ?? (found.name.isEmpty ? nil : found.name)
                answer.topicId = found.topicID.id
                answer.errorCode = found.errorCode
                answer.errorMessage = found.errorCode == 0 ? nil : found.message
            } else {
                answer.errorCode = KafkaError.requestTimedOut.rawValue
                answer.errorMessage = "the controllers did not answer"
            }
            response.responses.append(answer)
        }
        request.answer { response.write(to: &$0, version: request.version) }
    }
}
