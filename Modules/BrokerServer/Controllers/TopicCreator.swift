import InterBroker
import InterBrokerProtocol
import KafkaProtocol
import Logging
import Metadata
import Model
import NIOCore
import Synchronization

/// Limits how many topics are created automatically per second, and so per request.
struct CreationBudget {
    let perSecond: Int
    private var taken = 0
    private var end = NIODeadline.uptimeNanoseconds(0)

    init(perSecond: Int) { self.perSecond = perSecond }

    /// Takes one topic out of this second's; false when none is left.
    mutating func take(at now: NIODeadline = .now()) -> Bool {
        if now >= end {
            end = now + .seconds(1)
            taken = 0
        }
        guard taken < perSecond else { return false }
        taken += 1
        return true
    }
}

/// The topics that clients of all event loops have created.
struct TopicCreations {
    /// Topics whose creation was asked for and not answered.
    var underWay: Set<String> = []
    var budget: CreationBudget

    init(perSecond: Int) { budget = CreationBudget(perSecond: perSecond) }
}

/// Has the controllers create the topics that clients need.
///
/// - Thread: the event loop of its shard.
final class TopicCreator {
    private let controllers: (any ControllerAccess)?
    private let metadata: MetadataCache
    private let options: BrokerOptions
    private let logger: Logger
    private let limits: SharedLimits
    private var lines = LineBudget<ApiKey>()

    init(
        controllers: (any ControllerAccess)?,
        metadata: MetadataCache,
        options: BrokerOptions,
        limits: SharedLimits,
        logger: Logger
    ) {
        self.controllers = controllers
        self.metadata = metadata
        self.options = options
        self.logger = logger
        self.limits = limits
    }

    /// Describes a topic; without a number of replicas it gets as many as the brokers can hold.
    ///
    /// Controllers of an earlier release take the number as it is told here.
    func describe(
        _ name: String,
        _ partitions: Int32,
        replicas: Int16?,
        configs: [String: String] = [:]
    ) -> NewTopic {
        NewTopic(
            name: name,
            partitions: partitions,
            replicationFactor: replicas ?? Int16(clamping: metadata.automaticReplicas),
            isAutomatic: replicas == nil ? true : nil,
            configs: configs
        )
    }

    /// How many partitions a topic gets whose creator names no number.
    var defaultPartitions: Int32 {
        metadata.cluster.brokerConfigs[BrokerConfig.numPartitions.name].flatMap { Int32($0) }
            ?? options.defaultPartitions
    }

    /// How many copies a topic gets whose creator names no number; nil for as many as the brokers
    /// can hold.
    var defaultReplicationFactor: Int16? {
        metadata.cluster.brokerConfigs[BrokerConfig.defaultReplicationFactor.name]
            .flatMap { Int16($0) } ?? options.defaultReplicationFactor
    }

    /// Asks for a topic, unless that was done and is not answered yet.
    ///
    /// - Parameters:
    ///   - requester: the client's user who needs it; nil if it is the broker itself.
    ///   - failed: called with Kafka's error code if the controllers refuse.
    func create(
        _ topic: NewTopic,
        for requester: Requester? = nil,
        failed: @escaping (Int16) -> Void = { _ in }
    ) {
        guard let controllers,
            limits.creations.withLock({ $0.underWay.insert(topic.name).inserted })
        else { return }
        let request = ControllerCreateTopicsRequest(topics: [topic])
        controllers.ask(request, for: requester) { result in
            self.limits.creations.withLock { _ = $0.underWay.remove(topic.name) }
            switch result {
            case .success(let response):
                for created in response.topics where created.errorCode != 0 {
                    // The topic is there, which is all that was wanted: another broker was
                    // quicker, or only the wait for the topic's leaders has timed out.
                    let isThere =
                        created.errorCode == KafkaError.topicAlreadyExists.rawValue
                        || created.errorCode == KafkaError.requestTimedOut.rawValue
                    if !isThere {
                        BrokerLogLines.topicNotCreated(created.name, created.message, self.logger)
                    }
                    failed(created.errorCode)
                }
            case .failure(let refusal):
                BrokerLogLines.topicNotCreated(topic.name, refusal.description, self.logger)
            }
        }
    }

    /// Creates a topic that a client wants to use, with the default sizes.
    ///
    /// - Returns: false if too many were created in this second; the client must ask again.
    /// - Parameter refused: called when it must not exist, with the error that clients are told.
    func createForClient(
        _ name: String,
        of request: KafkaRequest,
        refused: @escaping (KafkaError) -> Void = { _ in }
    ) -> Bool {
        let (isUnderWay, mayCreate) = limits.creations.withLock { creations in
            creations.underWay.contains(name) ? (true, true) : (false, creations.budget.take())
        }
        guard !isUnderWay else { return true }
        guard mayCreate else { return false }
        let topic = describe(
            name,
            defaultPartitions,
            replicas: defaultReplicationFactor
        )
        // Counted before the answer, so that the request's next topic has to wait.
        let charge = request.countMutations(Int(defaultPartitions))
        create(topic, for: request.requester) { code in
            if Self.lacksRoom(code) { charge?.refund() }
            // Others may pass: a broker comes back, the controllers elect their leader.
            if code == KafkaError.policyViolation.rawValue { refused(.policyViolation) }
        }
        return true
    }

    /// Creates `__consumer_offsets` on its first use.
    func createOffsetsTopic() {
        createInternal(
            .consumerOffsets,
            options.offsetsTopicPartitions,
            replicas: options.offsetsTopicReplicationFactor
        )
    }

    /// Creates `__transaction_state` on its first use.
    func createTransactionTopic() {
        createInternal(
            .transactionState,
            options.transactionTopicPartitions,
            replicas: options.transactionTopicReplicationFactor
        )
    }

    private func createInternal(_ name: TopicName, _ partitions: Int32, replicas: Int16?) {
        let configs = ["cleanup.policy": "compact"]
        create(describe(name.text, partitions, replicas: replicas, configs: configs)) { code in
            // Other refusals pass by themselves.
            if Self.lacksRoom(code), self.metadata.cluster.topic(name) == nil {
                self.limits.troubles.note(.internalTopic(name.text))
            }
        }
    }

    /// Whether an error code says that the brokers cannot hold a topic's copies.
    private static func lacksRoom(_ code: Int16) -> Bool {
        code == KafkaError.invalidReplicationFactor.rawValue
            || code == KafkaError.policyViolation.rawValue
    }

    /// Says in the log that clients name more new topics than may be created.
    func logPostponed(_ topics: Int) {
        guard topics > 0, let unlogged = lines.take(.metadata) else { return }
        BrokerLogLines.creationsPostponed(
            topics,
            perSecond: options.autoCreateTopicsPerSecond,
            unlogged,
            logger
        )
    }
}
