import DequeModule
import Metadata
import Model

/// When a replica cleans a compacted partition's log, and up to where.
///
/// Each replica judges for itself, by ``Shard/retentionTime`` and by what its own cleanings have
/// left.
struct CompactionRules: Equatable, Sendable {
    /// The share of the bytes that must not be cleaned yet; 0 to 1.
    private let dirtyRatioMin: Double
    /// How long a record is left alone; milliseconds.
    private let lagMin: Int64
    /// After how long one is cleaned in any case; milliseconds.
    private let lagMax: Int64
    /// How long a record that deletes its key stays, once it was cleaned; milliseconds.
    let deleteRetention: Int64

    /// Follows what is configured for a topic; nil if it is not compacted.
    init?(_ configs: TopicConfigs) {
        // Asked of all partitions whenever the metadata change: most have no settings.
        guard !configs.entries.isEmpty, configs.isCompacted else { return nil }
        dirtyRatioMin = configs.minCleanableDirtyRatio
        lagMin = configs.minCompactionLagMs
        lagMax = configs.maxCompactionLagMs
        deleteRetention = configs.deleteRetentionMs
    }

    /// The offset up to which a log is to be cleaned now; nil if it is not worth it.
    ///
    /// Only segments that have ended are cleaned.
    ///
    /// - Parameters:
    ///   - cleaned: the first offset that was not cleaned before.
    ///   - learnt: the first offset whose key was not known then.
    ///   - goal: where a cleaning was to end that had no memory for all keys. What lies before it,
    ///     or between `learnt` and `cleaned`, is cleaned however little it is: of an idle log it
    ///     would else stay for ever.
    ///   - stable: the last stable offset: nobody knows yet which records behind it count.
    ///   - bytesLeft: what cleaning has left of the records before that offset.
    ///   - now: Unix milliseconds.
    func end(
        of log: LogHistory,
        cleaned: Offset,
        learnt: Offset,
        goal: Offset,
        stable: Offset = Offset(.max),
        bytesLeft: UInt64,
        now: Int64
    ) -> Offset? {
        // Asked of all partitions once a second: mostly nothing is new.
        let first = min(learnt, cleaned)
        guard let last = log.ended.last, last.end > first else { return nil }
        var (end, dirtyBytes, isOverdue) = (Offset?.none, UInt64(0), learnt < cleaned)
        // Nobody knows when the first segment began, so any `lagMax` that is set may be over.
        var began: Int64 = 0
        for segment in log.ended {
            if segment.end > first {
                // Where age does not matter, a clock that is behind stops no cleaning.
                let isOld = lagMin <= 0 || now &- segment.newest(at: now) >= lagMin
                guard isOld, segment.end <= stable else { break }
                end = segment.end
            }
            if segment.end > cleaned {
                dirtyBytes &+= segment.bytes
                isOverdue = isOverdue || segment.end <= goal || now &- began >= lagMax
            }
            began = segment.time
        }
        guard let end else { return nil }
        let ratio = Double(dirtyBytes) / Double(max(dirtyBytes &+ bytesLeft, 1))
        return isOverdue || ratio > dirtyRatioMin ? end : nil
    }
}
