import KafkaProtocol
import Model
import NIOCore

// Offsets of many partitions at once.
extension ClusterClient {
    /// Asks the leaders of many partitions for an offset of each.
    ///
    /// - Returns: what is known; a partition that has no leader, or whose leader does not answer,
    ///   is left out.
    public func offsets(
        of partitions: [PartitionName],
        at position: OffsetPosition
    ) async throws(KafkaClientError) -> [PartitionName: Int64] {
        switch position {
        case .offset(let offset):
            return Dictionary(partitions.map { ($0, offset) }, uniquingKeysWith: { $1 })
        case .earliest: return try await offsets(of: partitions, timestamp: -2)
        case .latest: return try await offsets(of: partitions, timestamp: -1)
        case .timestamp(let time):
            // If no record is that young, the end is meant: as it was before younger ones came.
            let ends = try await offsets(of: partitions, timestamp: -1)
            var found = try await offsets(of: Array(ends.keys), timestamp: max(0, time))
            for (name, offset) in found where offset < 0 { found[name] = ends[name] }
            return found
        }
    }

    private func offsets(
        of partitions: [PartitionName],
        timestamp: Int64
    ) async throws(KafkaClientError) -> [PartitionName: Int64] {
        try await marks(of: partitions, timestamp: timestamp).mapValues(\.offset)
    }

    func marks(
        of partitions: [PartitionName],
        timestamp: Int64
    ) async throws(KafkaClientError) -> [PartitionName: LogMark] {
        var found: [PartitionName: LogMark] = [:]
        // A leader that has just changed is known at the next look.
        for look in 0..<Self.looksMax {
            let missing = partitions.filter { found[$0] == nil }
            guard !missing.isEmpty else { break }
            if look > 0 { try? await Task.sleep(for: .nanoseconds(options.retryPause.nanoseconds)) }
            _ = try await describe(topics: Set(missing.map(\.topic)).sorted())
            found.merge(await askLeaders(of: missing, at: timestamp)) { $1 }
        }
        return found
    }

    /// Asks the leaders of many partitions where their first open transaction begins, or where
    /// they end if they have none.
    ///
    /// - Returns: what is known; a partition whose leader does not answer is left out.
    public func lastStableOffsets(of partitions: [PartitionName]) async -> [PartitionName: Int64] {
        await askLeaders(of: partitions, at: -1, readsCommitted: true).mapValues(\.offset)
    }

    /// Whether all partitions have had the same leaders since a topic was described.
    ///
    /// The leaders themselves are asked: other brokers go on naming one that has stepped down.
    public func hasKeptLeaders(_ topic: TopicDescription) async -> Bool {
        let names = topic.partitions.map { PartitionName(topic.name, $0.id) }
        let ends = await askLeaders(of: names, at: -1)
        return topic.partitions.allSatisfy { partition in
            guard let end = ends[PartitionName(topic.name, partition.id)] else { return false }
            return end.epoch == nil || partition.leaderEpoch < 0
                || end.epoch == partition.leaderEpoch
        }
    }

    private static let looksMax = 3

    /// Asks each leader once, all at the same time.
    private func askLeaders(
        of partitions: [PartitionName],
        at timestamp: Int64,
        readsCommitted: Bool = false
    ) async -> [PartitionName: LogMark] {
        let leaders: [Address: [PartitionName]] = await onLoop { core, done in
            var leaders: [Address: [PartitionName]] = [:]
            for name in partitions {
                if let leader = core.leader(of: name) { leaders[leader, default: []].append(name) }
            }
            done(leaders)
        }
        return await withTaskGroup(of: [PartitionName: LogMark].self) { group in
            for (address, led) in leaders {
                group.addTask {
                    (try? await self.ask(
                        address,
                        led,
                        at: timestamp,
                        readsCommitted: readsCommitted
                    ))
                        ?? [:]
                }
            }
            var found: [PartitionName: LogMark] = [:]
            for await answer in group { found.merge(answer) { $1 } }
            return found
        }
    }

    func ask(
        _ address: Address,
        _ partitions: [PartitionName],
        at timestamp: Int64,
        readsCommitted: Bool = false
    ) async throws(KafkaClientError) -> [PartitionName: LogMark] {
        typealias Topic = ListOffsetsRequest.ListOffsetsTopic
        var request = ListOffsetsRequest()
        request.replicaId = -1
        request.isolationLevel = readsCommitted ? 1 : 0
        request.topics = Self.byTopic(partitions).map { name, partitions in
            var topic = Topic()
            topic.name = name
            topic.partitions = partitions.map {
                var partition = Topic.ListOffsetsPartition()
                partition.partitionIndex = $0
                partition.timestamp = timestamp
                return partition
            }
            return topic
        }
        let question = request
        let response: ListOffsetsResponse = try await once { core, done in
            core.connection(to: address) { result in
                switch result {
                case .failure(let error): done(.failure(error))
                case .success(let connection):
                    core.call(.listOffsets, question, over: connection, done)
                }
            }
        }
        var found: [PartitionName: LogMark] = [:]
        for topic in response.topics {
            for partition in topic.partitions where partition.errorCode == 0 {
                found[PartitionName(topic.name, partition.partitionIndex)] = LogMark(
                    offset: partition.offset,
                    epoch: partition.leaderEpoch
                )
            }
        }
        return found
    }
}
