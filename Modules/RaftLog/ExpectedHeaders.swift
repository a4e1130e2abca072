import RecordBatch

/// Says which batch headers a start may believe without reading their records.
///
/// The only checksums of a header are those of its whole batch, and its row does not repeat the
/// producer, the sequence number or the flags. One changed bit there would open a transaction that
/// never ends, or leave a batch out of an aborted one, and no repair of the batch would undo that.
/// To read all batches takes too long. But a producer's batches follow from each other: a header
/// that is just what was expected of its producer is not damaged in these fields. The exception is
/// the first batch that a start sees of a producer, if its id has turned into that of another one
/// with the same epoch and sequence number.
struct ExpectedHeaders {
    /// What a producer's next batch of records looks like.
    private struct Next: Hashable {
        var epoch: Int16
        var sequence: Int32
        var isTransactional: Bool
    }

    private var byProducer: [Int64: Next] = [:]
    /// How many producers share an expectation: if several do, a changed id would not show.
    private var producerCounts: [Next: Int] = [:]

    /// Whether the header follows from those before it; never that of a control batch.
    func contains(_ header: RecordBatchHeader) -> Bool {
        guard !header.attributes.contains(.control), header.recordCount == header.offsetCount else {
            return false
        }
        guard header.producerID != -1 else { return true }
        // Every producer begins with 0, also one that is not known here yet.
        guard header.baseSequence != 0 else { return false }
        let found = Next(
            epoch: header.producerEpoch,
            sequence: header.baseSequence,
            isTransactional: header.attributes.contains(.transactional)
        )
        return byProducer[header.producerID] == found && producerCounts[found] == 1
    }

    /// Takes the next header of the log, which was expected or verified.
    mutating func advance(past header: RecordBatchHeader) {
        guard header.hasProducer else { return }
        // A marker has no sequence number, so 0 follows it, unless its epoch is known already.
        var next = Next(
            epoch: header.producerEpoch,
            sequence: (header.lastSequence &+ 1) & .max,
            isTransactional: header.attributes.contains(.transactional)
        )
        if let former = byProducer[header.producerID] {
            if header.attributes.contains(.control), former.epoch == next.epoch { next = former }
            producerCounts[former] = producerCounts[former].flatMap { $0 > 1 ? $0 - 1 : nil }
        }
        byProducer[header.producerID] = next
        producerCounts[next, default: 0] += 1
    }
}
