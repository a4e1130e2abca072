import Model
import NIOCore
import RaftHost
import RaftLog
import RecordBatch

/// A partition's log, as the leader of its share groups uses it.
///
/// Completions get `none` or Kafka's error; they are called on the event loop, perhaps at once.
protocol ShareLog: AnyObject {
    /// Appends a note, and waits for its commit.
    ///
    /// - Returns: whether it has entered the log.
    func write(_ note: ShareNote, completion: @escaping (KafkaError) -> Void) -> Bool

    /// Asks a majority whether this replica still leads.
    func confirmLeader(completion: @escaping (KafkaError) -> Void)
}

extension Replica: ShareLog {
    func write(_ note: ShareNote, completion: @escaping (KafkaError) -> Void) -> Bool {
        guard takesOwnRecords else {
            completion(.kafkaStorageError)
            return false
        }
        // No entry is committed in the moment in which it is proposed.
        var isRefused = false
        propose(.note(note.encoded())) { [weak self] outcome in
            isRefused = true
            switch outcome {
            case .done, .uncopied: completion(.none)
            case .notLeader: completion(.notLeaderOrFollower)
            case .refused where self?.isHandingOver == true: completion(.notLeaderOrFollower)
            // Share consumers know no other error for "try again here".
            case .refused: completion(.kafkaStorageError)
            }
        }
        return !isRefused
    }

    func confirmLeader(completion: @escaping (KafkaError) -> Void) {
        readBarrier { completion($0 ? .none : .notLeaderOrFollower) }
    }
}

extension Partition {
    /// Takes a committed command, as far as it concerns share groups.
    func applyToShares(_ command: LogCommand) {
        switch command {
        case .note(let bytes):
            if let note = ShareNote(bytes) { shares.apply(note, logStart: history.start.rawValue) }
        case .trim:
            shares.trim(before: history.start.rawValue)
            shareLeader?.table.trim(before: history.start.rawValue)
        case .endSegment: break
        }
    }

    /// Decides for the share groups of this partition; nil unless this replica leads.
    func leadShares() -> ShareLeader? {
        guard shareLeader == nil, isConfirmedLeader, let replica, let shard = observer else {
            return shareLeader
        }
        shareLeader = ShareLeader(self, log: replica, service: shard.shares)
        return shareLeader
    }

    /// Ends the work of the share groups' leader, and begins that of a new one.
    func followLeadershipWithShares(isNewTerm: Bool) {
        if isNewTerm || !isConfirmedLeader || replica == nil {
            shareLeader?.depose()
            shareLeader = nil
        }
        // Locks end and dead letters are written although no member asks.
        if !shares.groups.isEmpty { _ = leadShares() }
    }

    /// Reads committed batches, from the one that holds an offset on; at least that one.
    ///
    /// - Parameters:
    ///   - count: about how many offsets are wanted.
    ///   - end: the first offset that must not be read.
    ///   - completion: called on the event loop, perhaps before this returns.
    func readForShares(
        from offset: Int64,
        count: Int64,
        below end: Int64,
        bytesMax: Int,
        completion: @escaping (Result<ByteBuffer, KafkaError>) -> Void
    ) {
        let near = min(end, offset + count)
        read(Offset(offset), below: Offset(near), bytesMax) { [self] result in
            guard near < end, case .success(let bytes) = result, bytes.readableBytes == 0 else {
                return completion(result)
            }
            // The first batch is longer, or cleaning has left none of these offsets.
            read(Offset(offset), below: Offset(end), min(bytesMax, 16 << 10), completion)
        }
    }

    /// Reads the batch that holds an offset, and gives its last offset if nobody can repair it.
    ///
    /// Damage to several entries or to a base gives nil: it may hide batches that are whole.
    /// So does a missing file, which may be put back.
    func findDamagedBatch(holding offset: Int64, completion: @escaping (Int64?) -> Void) {
        guard let replica else { return completion(nil) }
        replica.readBatches(from: Offset(offset), below: highWatermark, bytesMax: 1) {
            $0.readableBytes
        } completion: { result in
            guard case .failure(.entryDamaged(let entry)) = result, replica.isOnlyCopy,
                !entry.mayBeWhole, !entry.isOfMissingFile, entry.index == entry.last,
                entry.baseOffset.rawValue <= offset, offset < entry.nextOffset.rawValue
            else { return completion(nil) }
            completion(entry.nextOffset.rawValue - 1)
        }
    }

    private func read(
        _ offset: Offset,
        below end: Offset,
        _ bytesMax: Int,
        _ completion: @escaping (Result<ByteBuffer, KafkaError>) -> Void
    ) {
        guard let replica else { return completion(.failure(.notLeaderOrFollower)) }
        if let batches = replica.log.tailBatches(from: offset, below: end, maxBytes: bytesMax) {
            var bytes = ByteBuffer()
            bytes.reserveCapacity(batches.reduce(0) { $0 + $1.count })
            for batch in batches { batch.write(to: &bytes) }
            return completion(.success(bytes))
        }
        replica.readBatches(from: offset, below: end, bytesMax: bytesMax) {
            $0
        } completion: { [self] result in
            if case .success(let batches) = result,
                let header = batches.withUnsafeReadableBytes({ RecordBatchHeader($0) })
            {
                noteColdBatch(bytes: header.batchSize)
            }
            completion(result.mapError { readFailed($0, at: offset) })
        }
    }
}

extension ByteBuffer {
    /// The record batches that stand end to end in the readable bytes.
    var recordBatches: [(header: RecordBatchHeader, bytes: ByteBuffer)] {
        var (rest, batches) = (self, [(header: RecordBatchHeader, bytes: ByteBuffer)]())
        while let header = rest.withUnsafeReadableBytes({ RecordBatchHeader($0) }),
            header.batchSize >= RecordBatchHeader.size,
            let bytes = rest.readSlice(length: header.batchSize)
        {
            batches.append((header, bytes))
        }
        return batches
    }
}
