/// How far a partition was copied when somebody last took a note of it: what the next start needs.
public struct CopyPosition: Codable, Equatable, Sendable {
    /// The offset in the source from which to go on.
    public var source: Int64
    /// The offset in the copy behind the last record that is counted; more may be there.
    ///
    /// It is -1 if the copy has lost records, so that the next start copies everything again.
    public var target: Int64
    /// Which offset became which.
    public var map: OffsetMap
    /// The ids of both topics, so that one that was deleted and created anew is recognised; empty
    /// where a broker does not tell.
    public var topics: [String]
    /// As ``CopyProgress/epoch``; release 0.10.0 does not note it.
    public var epoch: Int32?
    /// As ``CopyProgress/time``; releases up to 0.10.4 do not note it.
    public var time: Int64?

    /// How far the source was read.
    public var mark: LogMark { LogMark(offset: source, epoch: epoch) }

    /// Notes how far a copy has come.
    public init(_ progress: CopyProgress, topics: [String]) {
        source = progress.source
        target = progress.hasLostRecords ? -1 : progress.target
        map = progress.hasLostRecords ? OffsetMap() : progress.map
        epoch = progress.epoch
        time = progress.time
        self.topics = topics
    }
}

/// Where the copying of a partition begins, or goes on.
public struct CopyStart: Equatable, Sendable {
    /// What somebody should know who relies on the copy.
    public enum Remark: Equatable, Sendable {
        /// One of the topics is another one than before, or has lost its end: everything that the
        /// source has is copied once more.
        case startedOver
        /// This number of offsets was deleted in the source before it was copied.
        case missed(Int64)
        /// The source has lost its records from an offset on, and others have got their offsets:
        /// these are copied behind the lost ones, but for so many that are deleted already.
        case reused(from: Int64, missed: Int64)
        /// The copying begins, and the copy has records already: the source's come behind them.
        case appended
    }

    /// The offset from which the source is read.
    public let source: Int64
    /// The records of the copy that must be compared with the source first; mostly none.
    public let tail: Range<Int64>
    /// What is known about earlier offsets.
    public let map: OffsetMap
    /// What is worth a word; mostly nothing.
    public let remark: Remark?
    /// The leader epoch of the source at its end; nil if not known.
    public let epoch: Int32?
    /// What was noted as ``CopyProgress/time``.
    public let time: Int64?

    /// Decides where to begin.
    ///
    /// - Parameters:
    ///   - saved: what an earlier start has noted; nil for a partition that is new to the copy.
    ///   - topics: the ids of both topics, as in ``CopyPosition/topics``.
    ///   - source: the first offset of the source, and the one behind its last record.
    ///   - target: the same of the copy.
    ///   - epoch: the leader epoch of the source at its end.
    ///   - reused: the first offset before the saved one that the source has used again, if any.
    public init(
        after saved: CopyPosition?,
        topics: [String],
        source: Range<Int64>,
        target: Range<Int64>,
        epoch: Int32? = nil,
        reused: Int64? = nil
    ) {
        self.epoch = epoch
        time = saved?.time
        let end = target.upperBound..<target.upperBound
        guard let saved else {
            (self.source, tail, map) = (source.lowerBound, end, OffsetMap())
            remark = target.isEmpty ? nil : .appended
            return
        }
        let isSame = zip(saved.topics, topics).allSatisfy { $0 == $1 || $0.isEmpty || $1.isEmpty }
        let next = reused ?? saved.source
        guard isSame, next >= 0, next <= source.upperBound, saved.target >= 0,
            saved.target <= target.upperBound
        else {
            (self.source, tail, map) = (source.lowerBound, end, OffsetMap())
            remark = .startedOver
            return
        }
        let missed = max(0, source.lowerBound - next)
        self.source = next + missed
        if let reused {
            var kept = saved.map
            kept.cut(from: reused)
            (tail, map, remark) = (end, kept, .reused(from: reused, missed: missed))
            return
        }
        tail = max(saved.target, target.lowerBound)..<target.upperBound
        map = saved.map
        remark = missed > 0 ? .missed(missed) : nil
    }
}
