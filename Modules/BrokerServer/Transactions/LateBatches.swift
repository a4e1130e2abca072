import NIOCore
import RecordBatch

/// Finds a batch of an aborted transaction that the network has held up until the next one.
///
/// After an abort, librdkafka keeps its epoch and gives the numbers of an unanswered batch to new
/// records. So two batches with different records claim to be the first of the next transaction.
/// Nothing says which is the late one, and more may follow it: the transaction gets no more batches
/// here. Only a leader knows this, and only of the aborts in its term.
struct LateBatches {
    private enum Stage {
        /// The first batch after the abort is not known yet.
        case aborted
        /// The next transaction has begun with this batch.
        case begun(epoch: Int16, sequence: Int32, hash: Int)
        /// Another batch has claimed to be the first: this epoch is refused until the next marker.
        case mixed(epoch: Int16)
    }

    /// The most producers that are remembered; a full table is emptied.
    private static let producersMax = 1_000

    /// The producers whose last marker was an abort.
    private var stages: [Int64: Stage] = [:]
    /// The epochs of the producers that have reused sequence numbers since their last marker.
    private var reusedEpochs: [Int64: Int16] = [:]

    /// A marker is on its way into the log.
    mutating func end(_ marker: TransactionMarker) {
        stages[marker.producerID] = nil
        reusedEpochs[marker.producerID] = nil
        guard !marker.isCommit, marker.transactionVersion < 2 else { return }
        if stages.count >= Self.producersMax { stages = [:] }
        stages[marker.producerID] = .aborted
    }

    /// The first batch of a transaction is on its way into the log.
    mutating func begin(_ batch: CheckedBatch, _ producer: ProducerBatch) {
        guard stages[producer.producerID] != nil else { return }
        stages[producer.producerID] = .begun(
            epoch: producer.epoch,
            sequence: producer.firstSequence,
            hash: Self.hash(of: batch.records)
        )
    }

    /// Notes a batch of a transaction; false if it has to be refused.
    mutating func admit(_ batch: CheckedBatch, _ producer: ProducerBatch) -> Bool {
        guard let stage = stages[producer.producerID] else { return true }
        switch stage {
        case .aborted: return true
        case .mixed(let epoch): return epoch != producer.epoch
        case .begun(let epoch, let sequence, let hash):
            guard epoch == producer.epoch, sequence == producer.firstSequence,
                hash != Self.hash(of: batch.records)
            else { return true }
            stages[producer.producerID] = .mixed(epoch: epoch)
            return false
        }
    }

    /// A batch is refused because it has the numbers of one whose transaction has ended.
    mutating func noteReuse(_ producer: ProducerBatch) {
        if reusedEpochs.count >= Self.producersMax { reusedEpochs = [:] }
        reusedEpochs[producer.producerID] = producer.epoch
    }

    /// Whether a batch may have been sent behind one that has reused sequence numbers.
    func followsReuse(_ producer: ProducerBatch) -> Bool {
        reusedEpochs[producer.producerID] == producer.epoch
    }

    /// Leaves the header out: a client may give a repeated batch a new time.
    private static func hash(of batch: ByteBuffer) -> Int {
        var records = batch
        records.moveReaderIndex(forwardBy: min(RecordBatchHeader.size, batch.readableBytes))
        return records.hashValue
    }
}
