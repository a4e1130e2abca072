import KafkaProtocol
import Model
import NIOCore

// Where partitions' copies lie, and how they are moved.
extension ClusterClient {
    /// Orders moves of partitions' copies, which then take their time; nil goes back.
    ///
    /// While the controllers do not answer, the order is repeated until the deadline.
    /// - Throws: when no broker takes the request; what became of each move is in its outcome.
    public func reassign(
        _ moves: [(partition: PartitionName, brokers: [Int32]?)]
    ) async throws(KafkaClientError) -> [ReassignmentOutcome] {
        let end = NIODeadline.now() + options.deadline
        // The broker has to answer before its connection is given up.
        let waitMax = TimeAmount.nanoseconds(options.requestTimeout.nanoseconds / 3 * 2)
        var outcomes = try await order(moves, waiting: waitMax)
        var isDelayTold = false
        while let error = outcomes.first?.error, case .refused(.requestTimedOut, _) = error,
            outcomes.allSatisfy({ $0.error == error }), .now() + options.retryPause < end
        {
            if !isDelayTold { options.onDelay?(error) }
            isDelayTold = true
            let wait = min(waitMax, end - .now())
            try? await Task.sleep(for: .nanoseconds(options.retryPause.nanoseconds))
            if Task.isCancelled { break }
            outcomes = try await order(moves, waiting: wait)
        }
        return outcomes
    }

    /// Orders moves once; a broker waits so long for the controllers.
    private func order(
        _ moves: [(partition: PartitionName, brokers: [Int32]?)],
        waiting time: TimeAmount
    ) async throws(KafkaClientError) -> [ReassignmentOutcome] {
        typealias Topic = AlterPartitionReassignmentsRequest.ReassignableTopic
        var request = AlterPartitionReassignmentsRequest()
        request.timeoutMs = Int32(clamping: time.nanoseconds / 1_000_000)
        for move in moves {
            var partition = Topic.ReassignablePartition()
            partition.partitionIndex = move.partition.partition
            partition.replicas = move.brokers
            if request.topics.last?.name == move.partition.topic {
                request.topics[request.topics.count - 1].partitions.append(partition)
            } else {
                var topic = Topic()
                topic.name = move.partition.topic
                topic.partitions = [partition]
                request.topics.append(topic)
            }
        }
        let response: AlterPartitionReassignmentsResponse = try await atController(
            .alterPartitionReassignments,
            request
        ) { response in
            [response.errorCode]
                + response.responses.flatMap { topic in topic.partitions.map(\.errorCode) }
        }
        if let error = KafkaClientError(code: response.errorCode, message: response.errorMessage) {
            throw error
        }
        return response.responses.flatMap { topic in
            topic.partitions.map {
                ReassignmentOutcome(
                    partition: PartitionName(topic.name, $0.partitionIndex),
                    error: KafkaClientError(code: $0.errorCode, message: $0.errorMessage)
                )
            }
        }
    }

    /// The moves that are under way in the whole cluster.
    public func reassignments() async throws(KafkaClientError) -> [ReassignmentDescription] {
        let response: ListPartitionReassignmentsResponse = try await atController(
            .listPartitionReassignments,
            Self.movesRequest,
            changes: false
        ) { [$0.errorCode] }
        if let error = KafkaClientError(code: response.errorCode, message: response.errorMessage) {
            throw error
        }
        return Self.moves(in: response)
    }

    /// The moves that any broker knows of; no certain broker has to be there for that.
    ///
    /// - Parameter patiently: whether to ask again after a failure that may pass.
    public func knownReassignments(
        patiently: Bool = true
    ) async throws(KafkaClientError) -> [ReassignmentDescription] {
        let response: ListPartitionReassignmentsResponse = try await askBroker(
            .listPartitionReassignments,
            Self.movesRequest,
            patiently: patiently
        ) { ($0.errorCode, $0.errorMessage) }
        return Self.moves(in: response)
    }

    private static var movesRequest: ListPartitionReassignmentsRequest {
        var request = ListPartitionReassignmentsRequest()
        request.includeLostCopies = true
        return request
    }

    private static func moves(
        in response: ListPartitionReassignmentsResponse
    ) -> [ReassignmentDescription] {
        response.topics.flatMap { topic in
            topic.partitions.map {
                ReassignmentDescription(
                    partition: PartitionName(topic.name, $0.partitionIndex),
                    replicas: $0.replicas,
                    adding: $0.addingReplicas,
                    removing: $0.removingReplicas,
                    lostCopies: Int($0.lostCopies)
                )
            }
        }
    }

    /// How many copies topics are meant to have, by name: the most of any of their partitions.
    ///
    /// A partition that moves lists both its old and its new copies. The old ones count only if
    /// the cluster does not tell of its moves: too many copies are safer than too few.
    public func replicationFactors(of topics: [TopicDescription]) async -> [String: Int16] {
        // Not asked without a reason: a user may lack the right, and refusals are logged.
        let mayMove = topics.contains { topic in
            let most = topic.partitions.map(\.replicas.count).max() ?? 0
            return topic.partitions.contains { $0.inSync.count < most }
        }
        var wanted: [PartitionName: Int] = [:]
        if mayMove, let moves = try? await knownReassignments(patiently: false) {
            for move in moves { wanted[move.partition] = move.replicas.count - move.removing.count }
        }
        var factors: [String: Int16] = [:]
        for topic in topics {
            let counts: [Int] = topic.partitions.map {
                wanted[PartitionName(topic.name, $0.id)] ?? $0.replicas.count
            }
            factors[topic.name] = Int16(clamping: max(1, counts.max() ?? 1))
        }
        return factors
    }
}
