import Model
import RecordBatch

/// How the transaction stands in which a batch was written.
public enum TransactionOutcome: String, Encodable, Sendable {
    /// It was committed.
    case committed
    /// It was aborted.
    case aborted
    /// It has not ended, or one that began before it has not.
    case open
}

extension FetchedBatch {
    /// Whether it holds records of a transaction of which nothing is known yet.
    var lacksOutcome: Bool {
        transaction == nil && header.attributes.contains(.transactional)
            && !header.attributes.contains(.control)
    }
}

extension [FetchedBatch] {
    /// Notes the outcomes that the batches of one answer show themselves.
    ///
    /// A producer's next marker ends its transaction. Batches before the last stable offset whose
    /// marker is not in the answer stay without an outcome.
    mutating func noteOutcomes(lastStable: Int64) {
        var markers: [Int64: TransactionOutcome] = [:]
        for place in indices.reversed() {
            let batch = self[place]
            if batch.header.attributes.contains(.control), batch.header.recordCount > 0 {
                let isAbort = AbortedTransactions.endsAborted(batch.header, batch.bytes)
                markers[batch.header.producerID] = isAbort ? .aborted : .committed
            } else if batch.lacksOutcome {
                self[place].transaction =
                    markers[batch.header.producerID] ?? (batch.next > lastStable ? .open : nil)
            }
        }
    }

    /// Notes the outcomes that are left, from an answer to a reader of committed records.
    mutating func noteOutcomes(from stable: [FetchedBatch]) {
        let wereAborted = Dictionary(stable.map { ($0.next, $0.isAborted) }) { $1 }
        for place in indices where self[place].lacksOutcome {
            self[place].transaction = wereAborted[self[place].next].map {
                $0 ? .aborted : .committed
            }
        }
    }
}
