import KafkaProtocol
import Model
import NIOCore
import RecordBatch

/// Tells which batches of a fetch answer belong to transactions that were aborted.
///
/// - Invariant: asked about every batch of the answer, in its order.
/// - Source: Kafka's `CompletedFetch`.
struct AbortedTransactions {
    typealias Listed =
        FetchResponse.FetchableTopicResponse.PartitionData.AbortedTransaction

    /// What begins further behind, the next one last.
    private var later: [Listed]
    /// The producers whose aborted transaction has begun and not ended.
    private var producers: Set<Int64> = []

    /// Takes the broker's list for a partition.
    init(_ listed: [Listed]) { later = listed.sorted { $0.firstOffset > $1.firstOffset } }

    /// Whether a batch was aborted.
    mutating func take(_ header: RecordBatchHeader, _ bytes: ByteBuffer) -> Bool {
        while let next = later.last, next.firstOffset <= header.lastOffset.rawValue {
            producers.insert(next.producerId)
            later.removeLast()
        }
        guard !producers.isEmpty, producers.contains(header.producerID) else { return false }
        guard header.attributes.contains(.control) else {
            return header.attributes.contains(.transactional)
        }
        if Self.endsAborted(header, bytes) { producers.remove(header.producerID) }
        return false
    }

    /// Whether a marker says "aborted": two bytes of version, then two for the kind, which is 0.
    static func endsAborted(_ header: RecordBatchHeader, _ bytes: ByteBuffer) -> Bool {
        let records = Array(bytes.readableBytesView.dropFirst(RecordBatchHeader.size))
        var iterator = RecordIterator(records, count: header.recordCount)
        guard let key = iterator.next()?.key, key.count >= 4 else { return false }
        return key[2] == 0 && key[3] == 0
    }
}
