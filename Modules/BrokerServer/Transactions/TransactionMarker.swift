import Model
import RecordBatch

/// What ends a producer's transaction in one partition: a control batch in its log.
///
/// - Shape of the batch: Kafka's: one record. Its key is a version (2 bytes) and a type (2 bytes:
///   0 aborted, 1 committed), its value a version (2 bytes) and the coordinator's epoch (4 bytes).
///   It has no sequence number. What Kafka does not store is in a header: `martlet-number`,
///   8 bytes.
/// - Source: Kafka's `ControlRecordType` and `EndTransactionMarker`.
struct TransactionMarker: Equatable, Sendable {
    /// The producer whose transaction ends.
    var producerID: Int64
    /// The producer's epoch from now on: older ones are fenced.
    var producerEpoch: Int16
    /// The term in which the transaction's coordinator leads; markers of older terms are refused.
    var coordinatorEpoch: Int32
    /// Whether the records of the transaction count from now on; else they never will.
    var isCommit: Bool
    /// 2 if each transaction has an epoch of its own (KIP-890), else 1.
    ///
    /// It is not in the log: only the leader needs it, to judge the epoch.
    var transactionVersion: Int8 = 1
    /// Grows with each transaction that a coordinator ends in its term; 0 if there is none.
    ///
    /// Older clients have one epoch for many transactions. Nothing but this number tells a marker
    /// that the network has held up from the one of the producer's next transaction.
    var number: UInt64 = 0
}

extension TransactionMarker {
    private static let numberHeader = Array("martlet-number".utf8)

    /// The marker as a record batch.
    ///
    /// - Parameter time: Unix milliseconds.
    func batch(time: Int64) -> [UInt8] {
        var builder = RecordBatchBuilder(capacity: 96)
        builder.producer = (producerID, producerEpoch, -1)
        builder.attributes = [.transactional, .control]
        let epoch = withUnsafeBytes(of: coordinatorEpoch.bigEndian) { Array($0) }
        let numberBytes = withUnsafeBytes(of: number.bigEndian) { Array($0) }
        builder.append(
            key: [0, 0, 0, isCommit ? 1 : 0],
            value: [0, 0] + epoch,
            headers: number == 0 ? [] : [Record.Header(key: Self.numberHeader, value: numberBytes)],
            timestamp: time
        )
        return builder.build()
    }

    /// Reads a marker; nil if the bytes are another batch, or a control batch of another kind.
    init?(batch: [UInt8]) {
        guard let header = RecordBatchHeader(batch), header.attributes.contains(.control),
            header.hasProducer
        else { return nil }
        var records = RecordIterator(
            Array(batch[RecordBatchHeader.size...]),
            count: header.recordCount
        )
        guard let record = records.next(), let key = record.key, let value = record.value,
            key.count >= 4, value.count >= 6, key[2] == 0, key[3] <= 1
        else { return nil }
        producerID = header.producerID
        producerEpoch = header.producerEpoch
        coordinatorEpoch = value[2..<6].reduce(0) { $0 << 8 | Int32($1) }
        isCommit = key[3] == 1
        let numberBytes = record.headers.first { $0.key == Self.numberHeader }?.value ?? []
        if numberBytes.count == 8 { number = numberBytes.reduce(0) { $0 << 8 | UInt64($1) } }
    }
}
