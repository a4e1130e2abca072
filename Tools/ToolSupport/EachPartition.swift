public import KafkaClient
import Model

extension ClusterClient {
    /// Changes one partition after the other, and names on stderr those where that fails.
    ///
    /// After a failure, leaders that do not answer are left out: each would take the whole timeout.
    /// A lack of rights, and every error that is not the client's, is thrown at once.
    ///
    /// - Returns: the first failure, which the tool throws after it has said what was done.
    public func changeEach(
        of partitions: [PartitionName],
        tool: String,
        _ change: (PartitionName) async throws -> Void
    ) async throws -> KafkaClientError? {
        var failure: KafkaClientError?
        var answering = Set(partitions)
        var done: Set<PartitionName> = []
        for name in partitions {
            guard answering.remove(name) != nil else { continue }
            do {
                try await change(name)
                done.insert(name)
            } catch let error as KafkaClientError {
                if case .refused(.topicAuthorizationFailed, _) = error { throw error }
                failure = failure ?? error
                let ends = try? await offsets(of: Array(answering), at: .latest)
                answering = answering.filter { ends?[$0] != nil }
            }
        }
        let left = partitions.filter { !done.contains($0) }.map(\.description)
        if !left.isEmpty { Terminal.say("\(tool): not finished: \(left.joined(separator: ", "))") }
        return failure
    }

    /// How a tool ends that has learned nothing of some partitions.
    ///
    /// If one has no leader, the status is that of `leaderNotAvailable`, as in all other verbs.
    /// Otherwise a broker has not answered.
    public func status(ofSilent partitions: [PartitionName]) async -> ToolStatus {
        let silent = Set(partitions)
        guard !silent.isEmpty,
            let cluster = try? await describe(topics: Array(Set(silent.map(\.topic))))
        else { return .unreachable }
        let lacksLeader = cluster.topics.contains { topic in
            topic.partitions.contains {
                $0.leader < 0 && silent.contains(PartitionName(topic.name, $0.id))
            }
        }
        return lacksLeader ? .refused : .unreachable
    }
}
