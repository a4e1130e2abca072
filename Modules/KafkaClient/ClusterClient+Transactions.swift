import KafkaProtocol
import Model
import NIOCore

// Transactions, as administrators see them.
extension ClusterClient {
    /// The transactions of all coordinators that answer, by id, also those that have ended.
    ///
    /// - Parameters:
    ///   - states: only those in these states, in Kafka's words; empty for all.
    ///   - producers: only those of these producers; empty for all.
    ///   - isComplete: whether all coordinators have to answer.
    public func transactions(
        states: [String] = [],
        ofProducers producers: [Int64] = [],
        isComplete: Bool = false
    ) async throws(KafkaClientError) -> [TransactionDescription] {
        var request = ListTransactionsRequest()
        request.stateFilters = states
        request.producerIdFilters = producers
        var homes: TopicDescription?
        do throws(KafkaClientError) {
            if isComplete { homes = try await describe(topic: TopicName.transactionState.text) }
        } catch {
            // Without their topic there are no coordinators.
            guard case .unknownTopic = error else { throw error }
        }
        let answers: [(BrokerDescription, ListTransactionsResponse)] = try await askCoordinators(
            .listTransactions,
            request,
            needsAll: isComplete
        ) { $0.errorCode }
        if let homes {
            // No broker lists the ids of a partition without a leader, and none says so.
            let answered = Set(answers.map { $0.0.id })
            let isCovered = homes.partitions.allSatisfy { answered.contains($0.leader) }
            guard isCovered, await hasKeptLeaders(homes) else {
                let message = "not all coordinators of transactions answer now"
                throw .refused(.coordinatorNotAvailable, message: message)
            }
        }
        return try await details(of: answers)
    }

    /// The transactions of the coordinators that answer, and whether some may be missing.
    ///
    /// A user who may not describe `__transaction_state` hears of no gap.
    public func transactionsAndGap(states: [String] = []) async throws(KafkaClientError) -> (
        transactions: [TransactionDescription], mayLackSome: Bool
    ) {
        var request = ListTransactionsRequest()
        request.stateFilters = states
        var triesLeft = 3
        while true {
            // Asked afterwards, it would name the successor of a coordinator that did not answer.
            let homes = try await describe(topics: [TopicName.transactionState.text]).topics.first
            let answers: [(BrokerDescription, ListTransactionsResponse)] =
                try await askCoordinators(.listTransactions, request) { $0.errorCode }
            let answered = Set(answers.map { $0.0.id })
            var isWhole = homes?.partitions.allSatisfy { answered.contains($0.leader) } ?? true
            if isWhole, let homes { isWhole = await hasKeptLeaders(homes) }
            triesLeft -= 1
            if isWhole || triesLeft == 0 { return (try await details(of: answers), !isWhole) }
            try? await Task.sleep(for: .nanoseconds(options.retryPause.nanoseconds))
        }
    }

    private func details(
        of answers: [(BrokerDescription, ListTransactionsResponse)]
    ) async throws(KafkaClientError) -> [TransactionDescription] {
        var found: [String: TransactionDescription] = [:]
        for (broker, answer) in answers {
            let listed = answer.transactionStates.map { TransactionDescription($0, broker.id) }
            for transaction in listed { found[transaction.id] = transaction }
            for start in stride(from: 0, to: listed.count, by: Self.describedMax) {
                let ids = listed[start...].prefix(Self.describedMax).map(\.id)
                // What has moved to another coordinator meanwhile stays without details.
                for transaction in try await describe(ids, by: broker) {
                    found[transaction.id] = transaction
                }
            }
        }
        return found.values.sorted { $0.id < $1.id }
    }

    /// How many transactions one request asks about.
    private static let describedMax = 1_000

    private func describe(
        _ ids: [String],
        by broker: BrokerDescription
    ) async throws(KafkaClientError) -> [TransactionDescription] {
        var asked = DescribeTransactionsRequest()
        asked.transactionalIds = ids
        let request = asked
        let response: DescribeTransactionsResponse = try await once { core, done in
            core.connection(to: broker.address) { result in
                core.call(.describeTransactions, request, over: result, done) { _ in 0 }
            }
        }
        return response.transactionStates.filter { $0.errorCode == 0 }.map {
            TransactionDescription($0, broker.id)
        }
    }

    /// Describes a transaction.
    ///
    /// - Throws: `transactionalIDNotFound` if nobody has used this id.
    public func describe(
        transaction id: String
    ) async throws(KafkaClientError) -> TransactionDescription {
        var request = DescribeTransactionsRequest()
        request.transactionalIds = [id]
        let (response, coordinator): (DescribeTransactionsResponse, Int32) =
            try await atCoordinator(of: id, as: .transaction, .describeTransactions, request) {
                $0.transactionStates.first?.errorCode ?? 0
            }
        guard let state = response.transactionStates.first else {
            throw .refused(.transactionalIDNotFound, message: nil)
        }
        return TransactionDescription(state, coordinator)
    }

    /// Takes a transactional id, so that its open transaction is aborted everywhere.
    ///
    /// Whoever used the id is fenced: it cannot write any more before it begins anew.
    /// - Returns: once the transaction has ended in all partitions.
    public func abort(
        transaction: TransactionDescription
    ) async throws(KafkaClientError) {
        do throws(KafkaClientError) {
            try await take(id: transaction.id, timeout: transaction.timeoutMilliseconds)
        } catch {
            guard case .refused(.invalidTransactionTimeout, _) = error else { throw error }
            // The brokers' limit was lowered since. Any timeout will do: the next producer of this
            // id names its own.
            try await take(id: transaction.id, timeout: 1)
        }
    }

    private func take(id: String, timeout: Int32) async throws(KafkaClientError) {
        var request = InitProducerIdRequest()
        request.transactionalId = id
        request.transactionTimeoutMs = timeout
        // While the transaction is being aborted, the coordinator asks to try again.
        let _: (InitProducerIdResponse, Int32) = try await atCoordinator(
            of: id,
            as: .transaction,
            .initProducerID,
            request
        ) { $0.errorCode }
    }
}

// What partitions know of transactions.
extension ClusterClient {
    /// The producers that a partition's leader remembers, by their ids.
    public func producers(
        of name: PartitionName
    ) async throws(KafkaClientError) -> [PartitionProducer] {
        var topic = DescribeProducersRequest.TopicRequest()
        topic.name = name.topic
        topic.partitionIndexes = [name.partition]
        var request = DescribeProducersRequest()
        request.topics = [topic]
        let response: DescribeProducersResponse = try await atLeader(
            of: name,
            .describeProducers,
            request
        ) { $0.topics.first?.partitions.first?.errorCode ?? 0 }
        let producers = response.topics.first?.partitions.first?.activeProducers ?? []
        return producers.map { PartitionProducer($0) }.sorted { $0.id < $1.id }
    }

    /// Aborts a producer's transaction in one partition, and nowhere else.
    ///
    /// For a transaction that no coordinator knows: else it would end half committed.
    public func abortTransaction(
        of producer: PartitionProducer,
        in name: PartitionName
    ) async throws(KafkaClientError) {
        var topic = WriteTxnMarkersRequest.WritableTxnMarker.WritableTxnMarkerTopic()
        topic.name = name.topic
        topic.partitionIndexes = [name.partition]
        var marker = WriteTxnMarkersRequest.WritableTxnMarker()
        marker.producerId = producer.id
        marker.producerEpoch = producer.epoch
        marker.coordinatorEpoch = max(0, producer.coordinatorEpoch)
        marker.topics = [topic]
        var request = WriteTxnMarkersRequest()
        request.markers = [marker]
        let _: WriteTxnMarkersResponse = try await atLeader(of: name, .writeTxnMarkers, request) {
            $0.markers.first?.topics.first?.partitions.first?.errorCode ?? 0
        }
    }

    /// Asks the leader of a partition, whichever that is.
    func atLeader<Request: KafkaMessage, Response: KafkaMessage>(
        of name: PartitionName,
        _ api: ApiKey,
        _ request: Request,
        code: @escaping @Sendable (Response) -> Int16
    ) async throws(KafkaClientError) -> Response {
        try await retrying { core, done in
            core.wantedTopics.insert(name.topic)
            core.leaderConnection(of: name) { result in
                core.call(api, request, over: result, done, code: code)
            }
        }
    }
}

/// A transaction as its coordinator describes it.
public struct TransactionDescription: Equatable, Sendable {
    /// The `transactional.id` of its producer.
    public var id: String
    /// Kafka's word for where it stands: `Ongoing`, `PrepareCommit`, `CompleteAbort`, ...
    public var state: String
    /// The number of its producer.
    public var producerID: Int64
    /// The epoch of its producer; -1 if the coordinator was not asked for details.
    public var producerEpoch: Int16 = -1
    /// How long a transaction may take before the coordinator aborts it.
    public var timeoutMilliseconds: Int32 = 0
    /// When it began, in Unix milliseconds; nil if none is open.
    public var start: Int64?
    /// The partitions that it writes to, in order.
    public var partitions: [PartitionName] = []
    /// The broker that coordinates it.
    public var coordinator: Int32

    /// Whether it has begun and not ended in all partitions.
    public var isOpen: Bool {
        ["Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"].contains(state)
    }

    init(_ state: ListTransactionsResponse.TransactionState, _ coordinator: Int32) {
        id = state.transactionalId
        self.state = state.transactionState
        producerID = state.producerId
        self.coordinator = coordinator
    }

    init(_ state: DescribeTransactionsResponse.TransactionState, _ coordinator: Int32) {
        id = state.transactionalId
        self.state = state.transactionState
        producerID = state.producerId
        producerEpoch = state.producerEpoch
        timeoutMilliseconds = state.transactionTimeoutMs
        let told = Int64(answered: state.transactionStartTimeMs)
        start = told > 0 ? told : nil
        partitions = state.topics.flatMap { topic in
            topic.partitions.map { PartitionName(topic.topic, $0) }
        }.sorted { ($0.topic, $0.partition) < ($1.topic, $1.partition) }
        self.coordinator = coordinator
    }
}

/// A producer as a partition remembers it.
public struct PartitionProducer: Equatable, Sendable {
    /// Its number.
    public var id: Int64
    /// Its epoch.
    public var epoch: Int16
    /// The largest time stamp of its last batch, in Unix milliseconds; nil if it is not known.
    public var lastTimestamp: Int64?
    /// The epoch of the coordinator that has ended its last transaction here; -1 if none has.
    public var coordinatorEpoch: Int32
    /// The offset of the first record of its open transaction; nil if it has none here.
    public var transactionStart: Int64?

    init(_ state: DescribeProducersResponse.TopicResponse.PartitionResponse.ProducerState) {
        id = state.producerId
        epoch = Int16(truncatingIfNeeded: state.producerEpoch)
        lastTimestamp = state.lastTimestamp >= 0 ? state.lastTimestamp : nil
        coordinatorEpoch = state.coordinatorEpoch
        transactionStart = state.currentTxnStartOffset >= 0 ? state.currentTxnStartOffset : nil
    }
}
