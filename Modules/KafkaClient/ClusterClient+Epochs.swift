import KafkaProtocol
import Model
import NIOCore
import RecordBatch

/// An offset of a partition, and a leader epoch in which the partition had all records before it.
///
/// By it a reader finds out later whether these records are still the same. After
/// `martlet topic recover`, or an unclean election of Kafka's, other records get their offsets.
public struct LogMark: Equatable, Sendable {
    /// The offset behind the records.
    public var offset: Int64
    /// The leader epoch; nil where a broker does not tell.
    public var epoch: Int32?

    /// An epoch that is more than this after the one before tells of a recovery.
    ///
    /// An election adds one. A recovered partition goes on in an epoch that counts the seconds
    /// since 2020.
    static let epochLeap: Int32 = 100

    /// Joins an offset and an epoch; a negative offset is -1, and a negative epoch is none.
    public init(offset: Int64, epoch: Int32?) {
        self.offset = max(offset, -1)
        self.epoch = epoch.flatMap { $0 < 0 ? nil : $0 }
    }
}

// Whether partitions still have what somebody has read.
extension ClusterClient {
    /// How many partitions or groups are asked about at the same time.
    static let questionsAtOnce = 32

    /// Where partitions end now; waits for those that have no leader.
    public func ends(
        of partitions: [PartitionName]
    ) async throws(KafkaClientError) -> [PartitionName: LogMark] {
        var found = try await marks(of: partitions, timestamp: -1)
        for name in partitions where found[name] == nil {
            found[name] = try await mark(of: name, timestamp: -1)
        }
        return found
    }

    /// The partitions that have lost records before a mark, each with the first offset that is
    /// used again.
    ///
    /// - Parameters:
    ///   - marks: how far a reader has come.
    ///   - ends: what ``ends(of:)`` has just said.
    /// - Returns: nothing of a partition whose epochs are not known.
    public func reusedOffsets(
        before marks: [PartitionName: LogMark],
        ends: [PartitionName: LogMark]
    ) async throws(KafkaClientError) -> [PartitionName: Int64] {
        typealias Answer = (PartitionName, Result<Int64?, KafkaClientError>)
        // Only a later leader can lack something.
        var waiting = marks.compactMap { name, mark -> (PartitionName, Int64, Int32)? in
            guard let epoch = mark.epoch, let now = ends[name]?.epoch, now > epoch else {
                return nil
            }
            return (name, mark.offset, epoch)
        }[...]
        var found: [PartitionName: Int64] = [:]
        while !waiting.isEmpty {
            let part = waiting.prefix(Self.questionsAtOnce)
            waiting = waiting.dropFirst(part.count)
            let answers: [Answer] = await withTaskGroup(of: Answer.self) { group in
                for (name, offset, epoch) in part {
                    group.addTask {
                        let reused = await self.reusedOffset(of: name, offset, epoch)
                        return (name, reused)
                    }
                }
                return await group.reduce(into: []) { $0.append($1) }
            }
            for (name, answer) in answers { found[name] = try answer.get() }
        }
        return found
    }

    /// The offset from which a partition has new records since its last recovery; nil if its epoch
    /// tells of none.
    public func recoveryOffset(of name: PartitionName) async throws(KafkaClientError) -> Int64? {
        let end = try await mark(of: name, timestamp: -1)
        guard let epoch = end.epoch, Term(UInt64(clamping: epoch)).followsRecovery else {
            return nil
        }
        let first = try await reusedOffset(of: name, end.offset, epoch - LogMark.epochLeap).get()
        return first ?? end.offset
    }

    private func reusedOffset(
        of name: PartitionName,
        _ offset: Int64,
        _ epoch: Int32
    ) async -> Result<Int64?, KafkaClientError> {
        do throws(KafkaClientError) {
            let end: Int64 = try await retrying { core, done in
                core.end(ofEpoch: epoch, in: name, done)
            }
            guard end >= 0 else { return .success(nil) }
            // Cleaning forgets where epochs ended, but each batch that is left knows its own.
            let start = try await self.offset(of: name, at: .earliest)
            let found = try await bisect(name, from: start, below: min(end, offset), after: epoch)
            return .success(found ?? (end < offset ? end : nil))
        } catch {
            switch error {
            // Old releases of Kafka tell it only to their own brokers.
            case .unsupported, .refused(.clusterAuthorizationFailed, _): return .success(nil)
            default: return .failure(error)
            }
        }
    }

    /// The offset behind the last batch up to an epoch; nil unless a batch of a later epoch begins
    /// below `limit`.
    private func bisect(
        _ name: PartitionName,
        from start: Int64,
        below limit: Int64,
        after epoch: Int32
    ) async throws(KafkaClientError) -> Int64? {
        guard start >= 0, start < limit else { return nil }
        // No later batch lies below `low`, and no earlier one from `high` on.
        var (low, high) = (start, limit)
        var hasLater = false
        // Mostly nothing is lost, and one look at the last offset shows that.
        var place = limit - 1
        while low < high {
            let batch = try await firstBatch(of: name, from: place)
            if let batch, batch.epoch <= epoch {
                low = min(high, max(batch.next, place + 1))
            } else {
                high = place
                if let batch, batch.header.baseOffset.rawValue < limit { hasLater = true }
            }
            place = low + (high - low) / 2
        }
        return hasLater ? low : nil
    }

    /// The first batch with records; nil if it is not to be had, also not by another try.
    ///
    /// One without records may be made by the cleaning itself, with a later epoch.
    private func firstBatch(
        of name: PartitionName,
        from start: Int64
    ) async throws(KafkaClientError) -> FetchedBatch? {
        switch await peek([(name, start)], bytesMax: 32 << 10)[name] {
        case .success(let batches): return batches.first { $0.header.recordCount > 0 }
        case .failure(.refused(.corruptMessage, _)): return nil
        case .failure(let error) where error.isRetriable: throw error
        case .failure, nil: return nil
        }
    }
}

extension ClientCore {
    /// Asks a partition's leader once where the records of an epoch end; -1 if it does not know.
    fileprivate func end(
        ofEpoch epoch: Int32,
        in name: PartitionName,
        _ completion: @escaping Completion<Int64>
    ) {
        typealias Topic = OffsetForLeaderEpochRequest.OffsetForLeaderTopic
        leaderConnection(of: name) { [self] result in
            switch result {
            case .failure(let error): completion(.failure(error))
            case .success(let connection):
                var partition = Topic.OffsetForLeaderPartition()
                partition.partition = name.partition
                partition.leaderEpoch = epoch
                var topic = Topic()
                topic.topic = name.topic
                topic.partitions = [partition]
                var request = OffsetForLeaderEpochRequest()
                request.replicaId = -1
                request.topics = [topic]
                call(.offsetForLeaderEpoch, request, over: connection) {
                    (result: Result<OffsetForLeaderEpochResponse, KafkaClientError>) in
                    completion(
                        result.flatMap { response in
                            guard let answer = response.topics.first?.partitions.first else {
                                return .failure(connection.bad("an epoch's end without partition"))
                            }
                            if let error = KafkaClientError(code: answer.errorCode) {
                                return .failure(error)
                            }
                            return .success(answer.endOffset)
                        }
                    )
                }
            }
        }
    }
}
