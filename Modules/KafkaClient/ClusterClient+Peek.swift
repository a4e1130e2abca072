import KafkaProtocol
import Model
import NIOCore
import RecordBatch

// A look into partitions, for those who show records to people.
extension ClusterClient {
    /// What a leader has answered for each partition.
    public typealias Peeked = [PartitionName: Result<[FetchedBatch], KafkaClientError>]

    /// Fetches from each leader, without waiting for records and without another try.
    ///
    /// The leaders are those that the last description of the topics has named. A partition gets no
    /// batches if it has none from its offset on, or if its leader's answer is full. The records
    /// of all transactions are among them, and ``FetchedBatch/transaction`` says how these stand.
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
        var found = await fetch(starts, at: leader, bytesMax: bytesMax, readsCommitted: false)
        // Only a reader of committed records is told which transactions were aborted.
        let unclear = starts.compactMap { name, _ in
            let first = try? found[name]?.get().first(where: \.lacksOutcome)
            return first.map { (name, max($0.start, $0.header.baseOffset.rawValue)) }
        }
        guard !unclear.isEmpty else { return found }
        let stable = await fetch(unclear, at: leader, bytesMax: bytesMax, readsCommitted: true)
        for (name, answer) in stable {
            guard var batches = try? found[name]?.get() else { continue }
            batches.noteOutcomes(from: (try? answer.get()) ?? [])
            found[name] = .success(batches)
        }
        return found
    }

    private func fetch(
        _ starts: [(PartitionName, Int64)],
        at leader: Address?,
        bytesMax: Int,
        readsCommitted: Bool
    ) async -> Peeked {
        let offsets = Dictionary(starts) { $1 }
        let response: FetchResponse
        do throws(KafkaClientError) {
            guard let leader else { throw .refused(.leaderNotAvailable, message: nil) }
            let request = FetchRequest(
                peeking: starts,
                bytesMax: bytesMax,
                readsCommitted: readsCommitted
            )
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
                    var batches = try FetchedBatch.split(
                        answer.records ?? ByteBuffer(),
                        partition: name,
                        start: start,
                        highWatermark: answer.highWatermark,
                        aborted: readsCommitted ? answer.abortedTransactions ?? [] : []
                    )
                    if !readsCommitted { batches.noteOutcomes(lastStable: answer.lastStableOffset) }
                    return batches
                }
            }
        }
        return found
    }
}

extension FetchRequest {
    fileprivate init(peeking starts: [(PartitionName, Int64)], bytesMax: Int, readsCommitted: Bool)
    {
        self.init()
        isolationLevel = readsCommitted ? 1 : 0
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
