import KafkaProtocol
import Model
import NIOCore

// Topics, settings and what the cluster looks like.
extension ClusterClient {
    /// Asks for the cluster's brokers and topics; nil asks for all topics.
    ///
    /// A topic that does not exist is described with its error.
    public func describe(topics: [String]?) async throws(KafkaClientError) -> ClusterDescription {
        try await retrying { core, done in core.describe(topics, done) }
    }

    /// Asks for one topic, until its partitions are known or it is certain that there is none.
    public func describe(topic name: String) async throws(KafkaClientError) -> TopicDescription {
        try await retrying { core, done in
            core.describe([name]) { result in
                done(result.flatMap { Self.find(name, in: $0) })
            }
        }
    }

    private static func find(
        _ name: String,
        in cluster: ClusterDescription
    ) -> Result<TopicDescription, KafkaClientError> {
        let topic = cluster.topics.first { $0.name == name }
        switch topic?.error {
        case nil:
            guard let topic else { return .failure(.unknownTopic(name)) }
            return .success(topic)
        case .unknownTopicOrPartition: return .failure(.unknownTopic(name))
        case let error?: return .failure(.refused(error, message: "topic '\(name)'"))
        }
    }

    /// Creates topics, or only asks whether they could be.
    ///
    /// With `waitsForControllers`, a topic whose leaders are late counts as created. The caller has
    /// to wait for these itself.
    ///
    /// - Parameter missing: topics that the caller has just seen not to exist. If the request has
    ///   to be sent again and finds one of them, the earlier try counts as having created it. That
    ///   is likely, but no proof: it is not for callers who fill or delete what they have created.
    /// - Throws: when no broker takes the request; what became of each topic is in its outcome.
    public func create(
        topics: [NewTopic],
        validateOnly: Bool = false,
        missing: Set<String> = []
    ) async throws(KafkaClientError) -> [TopicOutcome] {
        var request = CreateTopicsRequest()
        request.timeoutMs = Int32(clamping: options.requestTimeout.nanoseconds / 1_500_000)
        request.validateOnly = validateOnly
        request.topics = topics.map(CreateTopicsRequest.CreatableTopic.init)
        let isPatient = options.waitsForControllers
        let codeOf = { @Sendable (result: CreateTopicsResponse.CreatableTopicResult) -> Int16 in
            // The controllers have answered. Another try would only hear that the topic exists.
            let isCreated = result.errorMessage == KafkaError.createdWithoutLeaders
            return isPatient && isCreated ? 0 : result.errorCode
        }
        let answer: ControllerAnswer<CreateTopicsResponse> = try await askController(
            .createTopics,
            request,
            changes: !validateOnly,
            codes: { response in response.topics.map { codeOf($0) } }
        )
        let own = answer.isRepeated && !validateOnly ? missing : []
        let exists = KafkaError.topicAlreadyExists.rawValue
        return answer.response.topics.map {
            let code = $0.errorCode == exists && own.contains($0.name) ? 0 : codeOf($0)
            return TopicOutcome(
                name: $0.name,
                partitions: $0.numPartitions,
                replicationFactor: $0.replicationFactor,
                error: KafkaClientError(code: code, message: $0.errorMessage)
            )
        }
    }

    /// Deletes topics; the cluster's own ones only with `force`.
    ///
    /// - Parameter present: topics that the caller has just seen. If the request has to be sent
    ///   again and misses one of them, the earlier try counts as having deleted it.
    /// - Throws: when no broker takes the request; what became of each topic is in its outcome.
    public func delete(
        topics: [String],
        force: Bool = false,
        present: Set<String> = []
    ) async throws(KafkaClientError) -> [TopicOutcome] {
        var request = DeleteTopicsRequest()
        request.force = force
        request.timeoutMs = Int32(clamping: options.requestTimeout.nanoseconds / 1_500_000)
        request.topicNames = topics
        request.topics = topics.map {
            var topic = DeleteTopicsRequest.DeleteTopicState()
            topic.name = $0
            return topic
        }
        let answer: ControllerAnswer<DeleteTopicsResponse> = try await askController(
            .deleteTopics,
            request,
            codes: { $0.responses.map(\.errorCode) }
        )
        let own = answer.isRepeated ? present : []
        let unknown = KafkaError.unknownTopicOrPartition.rawValue
        return answer.response.responses.map {
            let code = $0.errorCode == unknown && own.contains($0.name ?? "") ? 0 : $0.errorCode
            return TopicOutcome(
                name: $0.name ?? "",
                partitions: -1,
                replicationFactor: -1,
                error: KafkaClientError(code: code, message: $0.errorMessage)
            )
        }
    }

    /// Changes what is configured for topics, or only asks whether it could be done.
    ///
    /// Keys that are named nowhere stay as they are.
    /// - Throws: when no broker takes the request; what became of each topic is in its outcome.
    public func alter(
        topics: [String],
        set: [(name: String, value: String)],
        reset: [String] = [],
        validateOnly: Bool = false
    ) async throws(KafkaClientError) -> [TopicOutcome] {
        try await alterConfigs(
            of: topics,
            type: 2,
            set: set,
            reset: reset,
            validateOnly: validateOnly
        )
    }

    /// The same for resources of any of Kafka's types.
    func alterConfigs(
        of names: [String],
        type: Int8,
        set: [(name: String, value: String)],
        reset: [String],
        validateOnly: Bool
    ) async throws(KafkaClientError) -> [TopicOutcome] {
        typealias Resource = IncrementalAlterConfigsRequest.AlterConfigsResource
        func step(_ name: String, _ operation: Int8, _ value: String?) -> Resource.AlterableConfig {
            var config = Resource.AlterableConfig()
            config.name = name
            config.configOperation = operation
            config.value = value
            return config
        }
        var request = IncrementalAlterConfigsRequest()
        request.validateOnly = validateOnly
        request.resources = names.map {
            var resource = Resource()
            resource.resourceType = type
            resource.resourceName = $0
            resource.configs =
                set.map { step($0.name, 0, $0.value) } + reset.map { step($0, 1, nil) }
            return resource
        }
        let response: IncrementalAlterConfigsResponse = try await atController(
            .incrementalAlterConfigs,
            request,
            changes: !validateOnly
        ) { $0.responses.map(\.errorCode) }
        return response.responses.map {
            TopicOutcome(
                name: $0.resourceName,
                partitions: -1,
                replicationFactor: -1,
                error: KafkaClientError(code: $0.errorCode, message: $0.errorMessage)
            )
        }
    }

    /// Gives topics more partitions, or only asks whether it could be done.
    ///
    /// - Parameter count: how many each is to have, the present ones included.
    /// - Throws: when no broker takes the request; what became of each topic is in its outcome.
    public func createPartitions(
        of topics: [String],
        count: Int32,
        validateOnly: Bool = false
    ) async throws(KafkaClientError) -> [TopicOutcome] {
        var request = CreatePartitionsRequest()
        request.timeoutMs = Int32(clamping: options.requestTimeout.nanoseconds / 1_500_000)
        request.validateOnly = validateOnly
        request.topics = topics.map {
            var topic = CreatePartitionsRequest.CreatePartitionsTopic()
            topic.name = $0
            topic.count = count
            topic.assignments = nil
            return topic
        }
        let answer: ControllerAnswer<CreatePartitionsResponse> = try await askController(
            .createPartitions,
            request,
            changes: !validateOnly,
            codes: { $0.results.map(\.errorCode) }
        )
        var response = answer.response
        let isRepeated = answer.isRepeated && !validateOnly
        for (place, result) in response.results.enumerated()
        where isRepeated && result.errorCode == KafkaError.invalidPartitions.rawValue {
            // An earlier try may have added them.
            let topic = try? await describe(topic: result.name)
            if topic?.partitions.count == Int(count) { response.results[place].errorCode = 0 }
        }
        return response.results.map {
            TopicOutcome(
                name: $0.name,
                partitions: count,
                replicationFactor: -1,
                error: KafkaClientError(code: $0.errorCode, message: $0.errorMessage)
            )
        }
    }

    /// Asks for a topic's settings.
    public func configs(
        ofTopic name: String
    ) async throws(KafkaClientError) -> [ConfigDescription] {
        let results = try await describeConfigs(ofTopics: [name], keys: nil, synonyms: true)
        return try Self.settings(in: results.first)
    }

    /// Waits until the leaders of a topic's partitions have settings that were just changed.
    ///
    /// The controllers wait only a second for the brokers before they confirm a change. A leader
    /// that hears of it later treats records by the old settings until then.
    ///
    /// - Parameter settings: with the values as brokers tell them.
    /// - Returns: false if a leader lacks one at the deadline, or does not tell.
    public func waitForLeaders(
        of topic: String,
        toHave settings: [(name: String, value: String)]
    ) async throws(KafkaClientError) -> Bool {
        guard !settings.isEmpty else { return true }
        let end = NIODeadline.now() + options.deadline
        var informed: Set<Int32> = []
        while true {
            let cluster = try await describe(topics: [topic])
            let leaders = Set(cluster.topics.flatMap(\.partitions).map(\.leader))
            let awaited = cluster.brokers.filter {
                leaders.contains($0.id) && !informed.contains($0.id)
            }
            for broker in awaited where await has(settings, ofTopic: topic, at: broker.address) {
                informed.insert(broker.id)
            }
            // A broker that does not know the topic yet names no partitions.
            if !leaders.isEmpty, awaited.allSatisfy({ informed.contains($0.id) }) { return true }
            guard NIODeadline.now() < end else { return false }
            do { try await Task.sleep(for: .milliseconds(100)) } catch { throw .closed }
        }
    }

    /// Whether the broker at an address says that a topic has these settings; asked once.
    private func has(
        _ settings: [(name: String, value: String)],
        ofTopic topic: String,
        at address: Address
    ) async -> Bool {
        var resource = DescribeConfigsRequest.DescribeConfigsResource()
        resource.resourceType = 2
        resource.resourceName = topic
        resource.configurationKeys = settings.map(\.name)
        var request = DescribeConfigsRequest()
        request.resources = [resource]
        let answer: DescribeConfigsResponse? = try? await ask(address, .describeConfigs, request)
        let present = answer?.results.first?.configs ?? []
        return settings.allSatisfy { setting in
            present.contains { $0.name == setting.name && $0.value == setting.value }
        }
    }

    /// Asks which settings a topic would have if it were created without any: values by name.
    ///
    /// - Returns: nothing if it could not be created, or the user may not read its settings.
    /// - Throws: also if the controllers did not answer in time.
    public func configs(
        ofNewTopic name: String
    ) async throws(KafkaClientError) -> [String: String] {
        var request = CreateTopicsRequest()
        request.timeoutMs = Int32(clamping: options.requestTimeout.nanoseconds / 1_500_000)
        request.validateOnly = true
        request.topics = [.init(NewTopic(name: name, partitions: 1, replicationFactor: 1))]
        let response: CreateTopicsResponse = try await atController(
            .createTopics,
            request,
            changes: false
        ) { $0.topics.map(\.errorCode) }
        if let answer = response.topics.first,
            answer.errorCode == KafkaError.requestTimedOut.rawValue
        {
            throw .refused(.requestTimedOut, message: answer.errorMessage)
        }
        var values: [String: String] = [:]
        for config in response.topics.first?.configs ?? [] { values[config.name] = config.value }
        return values
    }

    /// The settings in a broker's answer, sorted by name; throws the answer's error.
    static func settings(
        in result: DescribeConfigsResponse.DescribeConfigsResult?
    ) throws(KafkaClientError) -> [ConfigDescription] {
        guard let result else { return [] }
        if let error = KafkaClientError(code: result.errorCode, message: result.errorMessage) {
            throw error
        }
        return result.configs.map {
            // Kafka's source 5: the built-in default.
            ConfigDescription(
                name: $0.name,
                value: $0.value,
                isDefault: $0.configSource == 5,
                // Source 1 is the topic itself.
                inherited: $0.synonyms.first { $0.source != 1 }?.value,
                // Sources 2 to 4: one broker, all brokers, and a broker's file.
                isFromBrokers: (2...4).contains($0.configSource)
            )
        }.sorted { $0.name < $1.name }
    }

    /// Asks for one setting of several topics; those that the broker does not know are left out.
    public func values(
        of key: String,
        ofTopics names: [String]
    ) async throws(KafkaClientError) -> [String: String] {
        var values: [String: String] = [:]
        for result in try await describeConfigs(ofTopics: names, keys: [key]) {
            values[result.resourceName] = result.configs.first { $0.name == key }?.value
        }
        return values
    }

    /// Asks for what is configured for topics themselves, not for their cluster: values by name.
    ///
    /// A topic whose settings the user may not read is an error, unless `skipsForbidden` is set.
    public func ownConfigs(
        ofTopics names: [String],
        skipsForbidden: Bool = false
    ) async throws(KafkaClientError) -> [String: [String: String]] {
        var found: [String: [String: String]] = [:]
        for result in try await describeConfigs(ofTopics: names, keys: nil) {
            if result.errorCode == KafkaError.topicAuthorizationFailed.rawValue {
                if skipsForbidden { continue }
                let message = "this user may not read the settings of '\(result.resourceName)'"
                throw .refused(.topicAuthorizationFailed, message: message)
            }
            if let error = KafkaClientError(code: result.errorCode, message: result.errorMessage) {
                throw error
            }
            // Kafka's source 1: the topic. A value that is secret is not told.
            let own = result.configs.filter { $0.configSource == 1 && $0.value != nil }
            found[result.resourceName] = Dictionary(
                own.map { ($0.name, $0.value ?? "") },
                uniquingKeysWith: { $1 }
            )
        }
        return found
    }

    /// Asks for what topics take from the settings of their cluster: `name=value`, in order.
    public func inheritedConfigs(
        ofTopics names: [String]
    ) async throws(KafkaClientError) -> [String] {
        guard !names.isEmpty else { return [] }
        var found: Set<String> = []
        for result in try await describeConfigs(ofTopics: names, keys: nil) {
            // Kafka's sources 2 to 4: one broker, all brokers, and a broker's file.
            for config in result.configs where (2...4).contains(config.configSource) {
                if let value = config.value { found.insert("\(config.name)=\(value)") }
            }
        }
        return found.sorted()
    }

    private func describeConfigs(
        ofTopics names: [String],
        keys: [String]?,
        synonyms: Bool = false
    ) async throws(KafkaClientError) -> [DescribeConfigsResponse.DescribeConfigsResult] {
        let response: DescribeConfigsResponse = try await retrying { core, done in
            core.anyConnection { result in
                switch result {
                case .failure(let error): done(.failure(error))
                case .success(let connection):
                    var request = DescribeConfigsRequest()
                    request.includeSynonyms = synonyms
                    request.resources = names.map {
                        var resource = DescribeConfigsRequest.DescribeConfigsResource()
                        resource.resourceType = 2
                        resource.resourceName = $0
                        resource.configurationKeys = keys
                        return resource
                    }
                    core.call(.describeConfigs, request, over: connection, done)
                }
            }
        }
        return response.results
    }
}

extension CreateTopicsRequest.CreatableTopic {
    fileprivate init(_ topic: NewTopic) {
        self.init()
        name = topic.name
        numPartitions = topic.partitions
        replicationFactor = topic.replicationFactor
        configs = topic.configs.map {
            var config = CreateTopicsRequest.CreatableTopic.CreatableTopicConfig()
            config.name = $0.name
            config.value = $0.value
            return config
        }
    }
}
