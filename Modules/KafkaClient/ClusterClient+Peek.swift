import KafkaProtocol
import Model
import NIOCore

// A look into partitions, for those who show records to people.
extension ClusterClient {
    /// What a leader has answered for each partition.
    public typealias Peeked = [PartitionName: Result<[FetchedBatch], KafkaClientError>]

    /// Fetches once from each leader, without waiting for records and without another try.
    ///
    /// The leaders are those that the last description of the topics has named. A partition gets no
    /// batches if it has none from its offset on, or if its leader's answer is full.
    ///
    /// - Parameters:
    ///   - starts: the partitions and their offsets; earlier ones are served first.
    ///   - bytesMax: of all answers together. Each may hold one batch that is larger.
    public func peek(_ starts: [(PartitionName, Int64)], bytesMax: Int) async -> Peeked {
        let leaders: [Address?] = await onLoop { core, done in
            done(starts.map { core.leader(of: $0.0) })
        }
        let led = Dictionary(grouping: starts.indices) { leaders[$0] }
        return await withTaskGroup(of: Peeked.self) { group in
            for (leader, places) in led {
                let own = places.map { starts[$0] }
                group.addTask { await self.peek(own, at: leader, bytesMax: bytesMax / led.count) }
            }
            var found: Peeked = [:]
            for await answer in group { found.merge(answer) { $1 } }
            return found
        }
    }

    private func peek(
        _ starts: [(PartitionName, Int64)],
        at leader: Address?,
        bytesMax: Int
    ) async -> Peeked {
        let offsets = Dictionary(starts) { $1 }
        let response: FetchResponse
        do throws(KafkaClientError) {
            guard let leader else { throw .refused(.leaderNotAvailable, message: nil) }
            let request = FetchRequest(peeking: starts, bytesMax: bytesMax)
            response = try await once { core, done in
                core.connection(to: leader) { result in
                    switch result {
                    case .failure(let error): done(.failure(error))
                    case .success(let link): core.call(.fetch, request, over: link, done)
                    }
                }
            }
            if let error = KafkaClientError(code: response.errorCode) { throw error }
        } catch {
            return offsets.mapValues { _ in .failure(error) }
        }
        var found: Peeked = offsets.mapValues { _ in .success([]) }
        for topic in response.responses {
            for answer in topic.partitions {
                let name = PartitionName(topic.topic, answer.partitionIndex)
                guard let start = offsets[name] else { continue }
                found[name] = Result { () throws(KafkaClientError) in
                    if let error = KafkaClientError(code: answer.errorCode) { throw error }
                    return try FetchedBatch.split(
                        answer.records ?? ByteBuffer(),
                        partition: name,
                        start: start,
                        highWatermark: answer.highWatermark
                    )
                }
            }
        }
        return found
    }
}

extension FetchRequest {
    fileprivate init(peeking starts: [(PartitionName, Int64)], bytesMax: Int) {
        self.init()
        replicaId = -1
        maxWaitMs = 0
        minBytes = 0
        maxBytes = Int32(clamping: bytesMax)
        sessionEpoch = -1
        for (name, offset) in starts {
            var partition = FetchTopic.FetchPartition()
            partition.partition = name.partition
            partition.fetchOffset = offset
            partition.partitionMaxBytes = Int32(clamping: max(bytesMax / starts.count, 32 << 10))
            if topics.last?.topic != name.topic {
                var topic = FetchTopic()
                topic.topic = name.topic
                topics.append(topic)
            }
            topics[topics.count - 1].partitions.append(partition)
        }
    }
}
