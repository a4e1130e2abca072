import KafkaProtocol
import Model
import RecordBatch

/// One record of `__transaction_state`; nil in place of the value is a tombstone.
struct TransactionRecord: Equatable, Sendable {
    var transactionalID: String
    var metadata: TransactionMetadata?
}

/// Turns records of `__transaction_state` into bytes and back.
///
/// - Shape: Kafka's `TransactionLogKey` 0 and `TransactionLogValue` 1, each behind its version.
///   What Kafka does not store is in headers: `martlet-last-epoch`, 2 bytes,
///   `martlet-creator`, a name, and `martlet-newest-group`, a decimal number.
enum TransactionRecordCodec {
    private static let valueVersion: Int16 = 1
    private static let lastEpochHeader = Array("martlet-last-epoch".utf8)
    private static let creatorHeader = Array("martlet-creator".utf8)
    private static let newestGroupHeader = Array("martlet-newest-group".utf8)

    /// Puts records into batches of about `bytesMax` at most, or of one record.
    ///
    /// - Parameter timestamp: Unix milliseconds.
    static func batches(
        _ records: [TransactionRecord],
        timestamp: Int64,
        bytesMax: Int = .max
    ) -> [[UInt8]] {
        var batches: [[UInt8]] = []
        var builder = RecordBatchBuilder()
        for record in records {
            var key = TransactionLogKey()
            key.transactionalId = record.transactionalID
            let value = record.metadata.map {
                OffsetsRecordCodec.bytes(of: $0.message, version: valueVersion)
            }
            if builder.recordCount > 0, (value?.count ?? 0) > bytesMax - builder.size {
                batches.append(builder.build())
                builder = RecordBatchBuilder()
            }
            builder.append(
                key: OffsetsRecordCodec.bytes(of: key, version: 0),
                value: value,
                headers: headers(of: record.metadata),
                timestamp: timestamp
            )
        }
        if builder.recordCount > 0 { batches.append(builder.build()) }
        return batches
    }

    /// Hands out the records of a whole batch; returns how many could not be read.
    static func read(_ batch: [UInt8], _ body: (TransactionRecord) -> Void) -> Int {
        OffsetsRecordCodec.readRecords(of: batch, decode: { read($0) }, body)
    }

    private static func read(_ record: Record) -> TransactionRecord? {
        guard let bytes = record.key, let key: TransactionLogKey = OffsetsRecordCodec.message(bytes)
        else { return nil }
        guard let bytes = record.value else {
            return TransactionRecord(transactionalID: key.transactionalId, metadata: nil)
        }
        guard let value: TransactionLogValue = OffsetsRecordCodec.message(bytes),
            var metadata = TransactionMetadata(value, lastEpoch: lastEpoch(in: record.headers))
        else { return nil }
        let creator = record.headers.first { $0.key == creatorHeader }?.value
        metadata.creator = creator.map { String(decoding: $0, as: UTF8.self) }
        metadata.newestGroup = newestGroup(in: record.headers)
        return TransactionRecord(transactionalID: key.transactionalId, metadata: metadata)
    }

    private static func headers(of metadata: TransactionMetadata?) -> [Record.Header] {
        var headers: [Record.Header] = []
        if let epoch = metadata?.lastEpoch, epoch >= 0 {
            let value = withUnsafeBytes(of: epoch.bigEndian) { Array($0) }
            headers.append(Record.Header(key: lastEpochHeader, value: value))
        }
        if let creator = metadata?.creator {
            headers.append(Record.Header(key: creatorHeader, value: Array(creator.utf8)))
        }
        if let group = metadata?.newestGroup.rawValue, group > 0 {
            headers.append(Record.Header(key: newestGroupHeader, value: Array(String(group).utf8)))
        }
        return headers
    }

    private static func newestGroup(in headers: [Record.Header]) -> RaftGroupID {
        guard let value = headers.first(where: { $0.key == newestGroupHeader })?.value,
            let number = UInt64(String(decoding: value, as: UTF8.self))
        else { return 0 }
        return RaftGroupID(rawValue: number)
    }

    private static func lastEpoch(in headers: [Record.Header]) -> Int16 {
        guard let value = headers.first(where: { $0.key == lastEpochHeader })?.value,
            value.count == 2
        else { return -1 }
        return Int16(bitPattern: UInt16(value[0]) << 8 | UInt16(value[1]))
    }
}

extension TransactionMetadata {
    /// Nil for a state that is never stored, or a producer that cannot be.
    fileprivate init?(_ message: TransactionLogValue, lastEpoch: Int16) {
        guard let state = TransactionState(rawValue: message.transactionStatus),
            state.rawValue <= TransactionState.completeAbort.rawValue, message.producerId >= 0,
            message.producerEpoch >= 0
        else { return nil }
        self.init(
            producer: ProducerIdentity(id: message.producerId, epoch: message.producerEpoch),
            previousProducerID: message.previousProducerId,
            nextProducerID: message.nextProducerId,
            lastEpoch: lastEpoch,
            timeoutMilliseconds: message.transactionTimeoutMs,
            state: state,
            partitions: Dictionary(
                (message.transactionPartitions ?? []).map { ($0.topic, Set($0.partitionIds)) },
                uniquingKeysWith: { $0.union($1) }
            ),
            updated: message.transactionLastUpdateTimestampMs,
            started: message.transactionStartTimestampMs,
            clientVersion: message.clientTransactionVersion
        )
    }

    fileprivate var message: TransactionLogValue {
        var message = TransactionLogValue()
        message.producerId = producer.id
        message.producerEpoch = producer.epoch
        message.previousProducerId = previousProducerID
        message.nextProducerId = nextProducerID
        message.transactionTimeoutMs = timeoutMilliseconds
        message.transactionStatus = state.rawValue
        message.transactionPartitions = partitions.sorted { $0.key < $1.key }.map {
            topic,
            numbers in
            var one = TransactionLogValue.PartitionsSchema()
            one.topic = topic
            one.partitionIds = numbers.sorted()
            return one
        }
        message.transactionLastUpdateTimestampMs = updated
        message.transactionStartTimestampMs = started
        message.clientTransactionVersion = clientVersion
        return message
    }
}
