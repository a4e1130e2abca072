import KafkaProtocol
import Model
import NIOCore
import RecordBatch

/// What the header of a producer's batch must be before the batch enters the log; for what is in
/// it see `RecordRules`.
///
/// - Source: Kafka's `LogValidator`.
enum ProduceValidation {
    enum Result {
        case valid(RecordBatchHeader)
        case invalid(KafkaError, String)
    }

    private static let zstandard = 4
    /// The first version of Produce whose clients all understand zstd.
    private static let zstandardVersion: Int16 = 7

    /// Checks what came for one partition.
    ///
    /// - Parameter transactionRefusal: why batches of transactions are not taken; nil if they are.
    static func check(
        _ records: ByteBuffer,
        bytesMax: Int,
        version: Int16,
        transactionRefusal: String? = TransactionRefusals.notServed
    ) -> Result {
        guard records.readableBytes <= bytesMax else {
            return .invalid(
                .messageTooLarge,
                "\(records.readableBytes) bytes are more than the topic's limit of \(bytesMax)"
            )
        }
        switch records.withUnsafeReadableBytes({ RecordBatchHeader.validate($0) }) {
        case .failure(let error): return .invalid(error.kafkaError, "\(error)")
        case .success(let header):
            if header.attributes.contains(.transactional) {
                if let transactionRefusal {
                    return .invalid(TransactionRefusals.error, transactionRefusal)
                }
                guard header.hasProducer else {
                    return .invalid(.invalidRecord, "a transaction's batch without a producer id")
                }
            }
            guard header.attributes.codec != zstandard || version >= zstandardVersion else {
                return .invalid(.unsupportedCompressionType, "zstd needs Produce 7 or newer")
            }
            return .valid(header)
        }
    }
}

extension RecordBatchError {
    /// Kafka's error for a batch that is refused.
    var kafkaError: KafkaError {
        switch self {
        case .badSize, .badChecksum: .corruptMessage
        case .badMagic: .unsupportedForMessageFormat
        case .badCount, .badAttributes: .invalidRecord
        case .unknownCodec: .unsupportedCompressionType
        }
    }
}
