import Raft
import RaftLog
import RecordBatch

extension ProducerBatch {
    /// The producer's part of a batch header; nil if the batch has no producer.
    init?(_ header: RecordBatchHeader) {
        guard header.hasProducer, header.recordCount > 0 else { return nil }
        self.init(
            producerID: header.producerID,
            epoch: header.producerEpoch,
            firstSequence: header.baseSequence,
            recordCount: header.offsetCount,
            kind: Kind(header.attributes)
        )
    }

    /// The producer's part of a payload that is one record batch.
    init?(_ payload: Payload) {
        if let batch = payload.storage as? BatchPayload {
            self.init(batch)
        } else {
            self.init(header: payload)
        }
    }

    private init?(_ batch: BatchPayload) {
        guard batch.hasProducer, batch.recordCount > 0 else { return nil }
        self.init(
            producerID: batch.producerID,
            epoch: batch.producerEpoch,
            firstSequence: batch.baseSequence,
            recordCount: batch.offsetCount,
            kind: Kind(RecordBatchHeader.Attributes(rawValue: batch.attributes))
        )
    }

    private init?(header payload: Payload) {
        let size = RecordBatchHeader.size
        guard payload.count >= size else { return nil }
        let header = withUnsafeTemporaryAllocation(byteCount: size, alignment: 8) { bytes in
            var filled = 0
            payload.storage?.withUnsafeParts { part in
                let count = min(part.count, bytes.count - filled)
                guard count > 0 else { return }
                UnsafeMutableRawBufferPointer(rebasing: bytes[filled..<filled + count])
                    .copyMemory(from: UnsafeRawBufferPointer(rebasing: part[..<count]))
                filled += count
            }
            return filled == size ? RecordBatchHeader(UnsafeRawBufferPointer(bytes)) : nil
        }
        guard let header else { return nil }
        self.init(header)
    }
}

extension ProducerBatch.Kind {
    fileprivate init(_ attributes: RecordBatchHeader.Attributes) {
        self =
            attributes.contains(.control)
            ? .marker : attributes.contains(.transactional) ? .transactional : .plain
    }
}
