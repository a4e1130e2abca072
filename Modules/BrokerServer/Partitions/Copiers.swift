import KafkaProtocol

/// The mirrors that have last written to a partition under this leader, one for each source.
///
/// Two mirrors of one topic send the same records under different producer ids. So a mirror says
/// how far it knows the copy, and may write only if no other mirror of its source has written
/// behind that. A refused mirror compares the end of the copy with the source, and goes on there.
///
/// Records of other producers do not count. Else a mirror could write nothing while the producers
/// move here one by one, or while a second cluster is copied into the same topic.
///
/// - Invariant: nothing of this is in the log. A new leader takes every record that it has for
///   another mirror's, which costs an only mirror one comparison at most.
struct Copiers {
    /// With more sources than this, all are forgotten as at a change of leader.
    static let sourcesMax = 64

    /// The offset before which it is not known who has written.
    private var unknownEnd: Int64
    /// The producer of each source's last batch, and the offset behind that batch.
    private var last: [Int64: (producerID: Int64, end: Int64)] = [:]

    /// Begins to watch a log that ends at an offset, uncommitted entries included.
    ///
    /// Without that offset, the watch begins at the first batch of a mirror.
    init(logEnd: Int64 = .max) { unknownEnd = logEnd }

    /// Whether a batch may be appended now; if so, it is remembered.
    ///
    /// Ask only for a batch that is the next one by its sequence number. A repeated batch must not
    /// be refused. And a batch behind a refused one would pass, since its claim counts that one in.
    mutating func admit(_ claim: CopyClaim, _ batch: ProducerBatch, logEnd: Int64) -> Bool {
        unknownEnd = min(unknownEnd, logEnd)
        let known = last[claim.source]
        // The log may have refused the batch that is remembered.
        let needed = min(known?.end ?? unknownEnd, logEnd)
        guard known?.producerID == batch.producerID || claim.end >= needed else { return false }
        if known == nil, last.count >= Self.sourcesMax { self = Copiers(logEnd: logEnd) }
        last[claim.source] = (batch.producerID, logEnd + Int64(batch.recordCount))
        return true
    }
}
