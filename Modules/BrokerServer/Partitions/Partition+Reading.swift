import KafkaProtocol
import Model
import NIOCore
import RaftHost
import RaftLog
import RecordBatch

/// What a fetch finds in one partition.
enum FetchFind {
    /// Committed batches from the wanted offset on, straight from the log's tail; perhaps none.
    case batches([BatchPayload])
    /// There are some, but only on disk.
    case cold
    /// The partition cannot answer.
    case failed(KafkaError)
    /// The client's log differs from this one: it has records that were never committed.
    case diverged(EpochEnd)
    /// This replica cannot answer yet: it is a leader that is not confirmed, or a follower that has
    /// not applied so much. The client gets the error if that is still so when its wait ends.
    case early(KafkaError)
    /// The client is to ask another replica, which is nearer.
    case nearer(BrokerID)
}

extension Partition {
    /// What is expected of a batch on disk until one was read; the default of `message_bytes_max`.
    static let usualBatchBytesMax = 1 << 20

    /// Learns how large the first batch of a read from disk was.
    ///
    /// Above the usual size the expectation only doubles: one huge batch must not slow all reads.
    func noteColdBatch(bytes: Int) {
        coldBatchBytes = min(bytes, max(2 * coldBatchBytes, Self.usualBatchBytesMax))
    }

    /// The highest offset that this replica knows to be valid for a client.
    ///
    /// For a leader that is the end of its log, though it serves only what it has applied. Its
    /// disk may be slower than that of the follower from which a client has read, and `acks=1`
    /// tells offsets before their commit. What a follower has not applied may still be replaced.
    var knownEnd: Offset {
        guard leadership.isLeader, let replica else { return highWatermark }
        return max(highWatermark, replica.log.nextOffset)
    }

    /// Looks for committed batches from the wanted offset on, up to `bytesMax`, the first one
    /// always whole.
    ///
    /// - Parameters:
    ///   - mayFollow: whether a replica that follows its leader may answer, too.
    ///   - readsCommitted: whether to end before the first open transaction.
    func find(
        _ wanted: FetchItem,
        bytesMax: Int,
        mayFollow: Bool,
        readsCommitted: Bool = false
    ) -> FetchFind {
        if let error = epochError(wanted.clientEpoch) { return .failed(error) }
        let isFollower = mayFollow && isFollowing
        guard let replica, leadership.isLeader || isFollower else {
            return .failed(.notLeaderOrFollower)
        }
        guard leadership.isConfirmed || isFollower else { return .early(.notLeaderOrFollower) }
        let offset = wanted.offset
        // A follower cannot judge what it has not applied.
        if wanted.lastEpoch >= 0, !isFollower || offset <= highWatermark {
            guard let end = end(ofEpoch: wanted.lastEpoch) else {
                return .failed(.offsetOutOfRange)
            }
            if end.epoch < wanted.lastEpoch || end.offset < offset.rawValue {
                return .diverged(end)
            }
        }
        guard offset >= logStartOffset else { return .failed(.offsetOutOfRange) }
        guard offset <= knownEnd else {
            return isFollower ? .early(.offsetNotAvailable) : .failed(.offsetOutOfRange)
        }
        let end = readsCommitted ? lastStableOffset : highWatermark
        guard offset < end else { return .batches([]) }
        guard
            let batches = replica.log.tailBatches(
                from: offset,
                below: end,
                maxBytes: bytesMax
            )
        else { return .cold }
        return .batches(batches)
    }

    /// Reads committed batches from disk, from the one that holds `offset` on.
    ///
    /// - Parameters:
    ///   - bytesMax: not exceeded, except by the first batch, which is always whole.
    ///   - readsCommitted: whether to end before the first open transaction.
    ///   - look: turns the batches into the result, on the reader's thread.
    ///   - completion: called on the event loop; not always in the order in which reads of this
    ///     partition were asked for: one that waits until entries are in their segment may be
    ///     overtaken.
    func readCold<Value: Sendable>(
        from offset: Offset,
        bytesMax: Int,
        readsCommitted: Bool = false,
        _ look: @escaping @Sendable (ByteBuffer) -> Value,
        completion: @escaping (Result<Value, RaftLogError>) -> Void
    ) {
        guard let replica else { return completion(.failure(.unknownGroup(identity.group))) }
        replica.readBatches(
            from: offset,
            below: readsCommitted ? lastStableOffset : highWatermark,
            bytesMax: bytesMax,
            look,
            completion: completion
        )
    }

    /// Like `readCold`, but a lone batch without records gives way to the batches behind it.
    ///
    /// The cleaned part of a log may end with one, and a read ends there, too. KafkaJS and kafka-go
    /// never get past an answer that has nothing else.
    func readColdRecords(
        from offset: Offset,
        bytesMax: Int,
        readsCommitted: Bool,
        completion: @escaping (Result<ByteBuffer, RaftLogError>) -> Void
    ) {
        let all = { @Sendable (batches: ByteBuffer) in batches }
        readCold(from: offset, bytesMax: bytesMax, readsCommitted: readsCommitted, all) { first in
            let end = readsCommitted ? self.lastStableOffset : self.highWatermark
            guard case .success(let batch) = first,
                let header = batch.withUnsafeReadableBytes({ RecordBatchHeader($0) })
            else { return completion(first) }
            self.noteColdBatch(bytes: header.batchSize)
            guard batch.readableBytes == RecordBatchHeader.size else { return completion(first) }
            let next = Offset(header.lastOffset.rawValue + 1)
            guard next < end else { return completion(first) }
            self.readCold(from: next, bytesMax: bytesMax, readsCommitted: readsCommitted, all) {
                // An error is told when the client asks for the offset that it concerns.
                if case .success = $0 { completion($0) } else { completion(first) }
            }
        }
    }

    /// Finds the committed batch that holds the first record at or after a time; nil if there is
    /// none.
    ///
    /// What is known of the segments tells in which one to look.
    ///
    /// - Parameters:
    ///   - first: batches that end before this offset are passed over.
    ///   - completion: called on the event loop, perhaps before this returns.
    func findBatch(
        at timestamp: Int64,
        from first: Offset = 0,
        completion: @escaping (Result<Offset?, RaftLogError>) -> Void
    ) {
        guard let replica else { return completion(.failure(.unknownGroup(identity.group))) }
        guard let place = history.place(of: timestamp) else { return completion(.success(nil)) }
        replica.findBatch(
            at: timestamp,
            from: max(place, logStartOffset, first),
            below: highWatermark,
            completion: completion
        )
    }

    /// Notes that a read of the log has failed, and says what clients are told.
    ///
    /// If other replicas have the damaged batch, it is repaired soon and the client tries again. If
    /// not, the client is told, so that it can skip the batch.
    ///
    /// - Parameter offset: what was to be read; it may have been forgotten meanwhile.
    func readFailed(_ error: RaftLogError, at offset: Offset? = nil) -> KafkaError {
        guard let replica else { return .notLeaderOrFollower }
        if let offset, offset < logStartOffset { return .offsetOutOfRange }
        replica.readFailed(error, at: offset)
        // If the disk has only refused the read, the batch may be whole: it must not be skipped.
        guard replica.isOnlyCopy, !error.mayBeWhole else { return .kafkaStorageError }
        switch error {
        case .entryDamaged, .baseDamaged: return .corruptMessage
        default: return .kafkaStorageError
        }
    }

    /// The error if a client names another leader epoch than this replica's; -1 names no epoch.
    func epochError(_ clientEpoch: Int32) -> KafkaError? {
        // Some clients leave the field at 0, which works with a new topic in Kafka. No leader here
        // has epoch 0, so it counts as no epoch.
        guard clientEpoch > 0 else { return nil }
        if clientEpoch < leaderEpoch { return .fencedLeaderEpoch }
        if clientEpoch > leaderEpoch { return .unknownLeaderEpoch }
        return nil
    }
}
