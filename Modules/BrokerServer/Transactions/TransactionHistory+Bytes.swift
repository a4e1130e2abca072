import DequeModule
import Model
import NIOCore

/// Transactions as a part of a saved `PartitionState`.
///
/// - Shape: count 4, producers that have had markers: id 8, coordinator epoch 4, marker's number 8;
///   count 4, open transactions: producer id 8, first offset 8, start time 8; count 4, aborted
///   ones: producer id 8, first offset 8, last offset 8, last stable offset 8. Big endian.
extension ProducerState {
    /// Whether anything is still remembered of a transaction.
    var hasTransactions: Bool {
        !transactions.open.isEmpty || !transactions.aborted.isEmpty
            || committed.values.contains { $0.coordinatorEpoch >= 0 }
    }

    func writeTransactions(to buffer: inout ByteBuffer) {
        let marked = committed.filter { $0.value.coordinatorEpoch >= 0 }
        buffer.writeInteger(UInt32(marked.count))
        for (id, producer) in marked.sorted(by: { $0.key < $1.key }) {
            buffer.writeMultipleIntegers(id, producer.coordinatorEpoch, producer.markerNumber)
        }
        buffer.writeInteger(UInt32(transactions.open.count))
        for transaction in transactions.open {
            buffer.writeMultipleIntegers(
                transaction.producerID,
                transaction.firstOffset.rawValue,
                transaction.startTime
            )
        }
        buffer.writeInteger(UInt32(transactions.aborted.count))
        for transaction in transactions.aborted {
            buffer.writeMultipleIntegers(
                transaction.producerID,
                transaction.firstOffset.rawValue,
                transaction.lastOffset.rawValue,
                transaction.lastStableOffset.rawValue
            )
        }
    }
}

extension TransactionHistory {
    /// Reads the transactions, and notes with the producers what belongs to them; nil for damage.
    init?(reading buffer: inout ByteBuffer, into producers: inout [Int64: ProducerState.Producer]) {
        guard let markedCount = buffer.readInteger(as: UInt32.self) else { return nil }
        for _ in 0..<markedCount {
            guard
                let (id, epoch, number) = buffer.readMultipleIntegers(
                    as: (Int64, Int32, UInt64).self
                ),
                producers[id] != nil
            else { return nil }
            producers[id]?.coordinatorEpoch = epoch
            producers[id]?.markerNumber = number
        }
        guard let openCount = buffer.readInteger(as: UInt32.self) else { return nil }
        var open: [Open] = []
        for _ in 0..<openCount {
            guard
                let (id, first, time) = buffer.readMultipleIntegers(
                    as: (Int64, Int64, Int64).self
                ),
                producers[id] != nil, open.last.map({ $0.firstOffset.rawValue < first }) ?? true
            else { return nil }
            let start = Offset(stored: first)
            producers[id]?.transactionStart = start
            open.append(Open(producerID: id, firstOffset: start, startTime: time, bytesBefore: 0))
        }
        guard let abortedCount = buffer.readInteger(as: UInt32.self) else { return nil }
        var aborted: Deque<AbortedTransaction> = []
        for _ in 0..<abortedCount {
            guard
                let (id, first, last, stable) = buffer.readMultipleIntegers(
                    as: (Int64, Int64, Int64, Int64).self
                )
            else { return nil }
            aborted.append(
                AbortedTransaction(
                    producerID: id,
                    firstOffset: Offset(stored: min(first, last)),
                    lastOffset: Offset(stored: last),
                    lastStableOffset: Offset(stored: stable)
                )
            )
        }
        self.init(open: open, aborted: aborted)
    }
}
