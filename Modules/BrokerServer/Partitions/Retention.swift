import DequeModule
import Metadata
import Model
import RaftLog

/// When segments of a partition end, and when their records are forgotten.
///
/// Only the leader judges, by `Shard.retentionTime`; what it decides is a ``LogCommand``.
struct Retention: Equatable, Sendable {
    /// How large a segment grows; bytes.
    private var segmentBytes = UInt64.max
    /// How old a segment grows; milliseconds.
    private var segmentMilliseconds = Int64.max
    /// How many bytes are kept; nil without limit.
    private var bytes: UInt64?
    /// How long records are kept, in milliseconds; nil for ever.
    private var milliseconds: Int64?
    /// How many records a segment has at most.
    ///
    /// A compacted log is cleaned by whole segments, and each needs memory for all of its keys.
    var recordsMax = Int64.max
    /// Whether a saved state replaces the records before it, so that they can go.
    private var isInState = false
    /// How large the last saved state was; one is saved with every segment.
    var stateBytes: UInt64 = 0

    /// Smaller or younger segments would cost more than they save.
    static let segmentBytesMin: UInt64 = 1 << 20
    private static let segmentMillisecondsMin: Int64 = 60_000
    /// A segment whose records are all deleted ends after this time, so that its files can go.
    private static let worthlessMillisecondsMin: Int64 = 1_000

    /// No segment ends and no record is deleted.
    static let never = Retention()

    /// For partitions whose records are all in their state: as soon as that is saved, the records
    /// before it go.
    static let ofState: Retention = {
        var retention = Retention()
        (retention.segmentBytes, retention.isInState) = (segmentBytesMin / 2, true)
        return retention
    }()

    /// What holds for topics without settings of their own.
    private static let common = Retention(TopicConfigs.defaults, place: 0)

    private init() {}

    /// Follows what is configured for a topic.
    ///
    /// Records go by whole segments. So a segment is no larger than an eighth of what is kept, and
    /// no older than a quarter, whatever is configured for segments. Where bytes are limited, it is
    /// half as large as configured: then a log takes no more than what is kept and one segment,
    /// with what is reserved ahead and what comes while the oldest segment goes.
    ///
    /// - Parameter place: a number of the partition's own, by which the ends of old segments spread
    ///   over `segment.jitter.ms`.
    init(_ configs: TopicConfigs, place: UInt64) {
        segmentBytes = max(UInt64(configs.segmentBytes), Self.segmentBytesMin)
        let jitter = min(configs.segmentJitterMs, configs.segmentMs)
        segmentMilliseconds = configs.segmentMs - jitter / 64 * Int64(place % 64)
        if configs.isDeleted, configs.retentionBytes >= 0 {
            let kept = UInt64(configs.retentionBytes)
            bytes = kept
            segmentBytes = max(min(segmentBytes / 2, kept / 8), Self.segmentBytesMin)
        }
        if configs.isDeleted, configs.retentionMs >= 0 {
            milliseconds = configs.retentionMs
            segmentMilliseconds = min(segmentMilliseconds, configs.retentionMs / 4)
        }
        if configs.isCompacted {
            // Only segments that have ended are cleaned.
            segmentMilliseconds = min(segmentMilliseconds, configs.maxCompactionLagMs)
        }
        segmentMilliseconds = max(segmentMilliseconds, Self.segmentMillisecondsMin)
    }

    /// Follows other settings from now on.
    mutating func follow(_ configs: TopicConfigs, place: UInt64) {
        let stateBytes = stateBytes
        // May be asked of all partitions at once: most have no settings.
        self = configs.entries.isEmpty ? Self.common : Retention(configs, place: place)
        self.stateBytes = stateBytes
    }

    /// Whether the bytes that there are make a difference.
    var limitsBytes: Bool { bytes != nil }

    /// Whether a log of so many bytes is as large as what is kept.
    func isReached(by size: UInt64) -> Bool { bytes.map { size >= $0 } ?? false }

    /// Whether enough bytes are kept even without the oldest segment.
    ///
    /// - Parameter stable: as in `command`.
    func isTooLong(_ log: LogHistory, stable: Offset) -> Bool {
        guard let bytes, let first = log.ended.first, first.end <= stable else { return false }
        return log.bytes &- first.bytes >= bytes
    }

    /// A segment ends when it has so many bytes.
    ///
    /// A state is saved with each segment. So a segment is at least four times as large as the
    /// state, or just as large if only the state is kept.
    var fullSegmentBytes: UInt64 { max(segmentBytes, (isInState ? 1 : 4) * stateBytes) }

    /// What is to be done with a log now; nil if nothing is.
    ///
    /// - Parameters:
    ///   - now: Unix milliseconds.
    ///   - noticed: since when the open segment is known to have records, by this leader's clock.
    ///   - age: how old the first segments are at least, whatever their times say.
    ///   - stable: the last stable offset: a segment with an open transaction stays.
    ///   - hasNotes: whether the open segment may have nothing but notes.
    ///   - isCrowded: whether it has so many aborted transactions that it has to be cleaned.
    func command(
        for log: LogHistory,
        now: Int64,
        noticed: Int64,
        age: SegmentAge = SegmentAge(),
        stable: Offset = Offset(.max),
        hasNotes: Bool = false,
        isCrowded: Bool = false
    ) -> LogCommand? {
        if let offset = offsetToKeep(log, now, age, stable), offset > log.start {
            return .trim(offset)
        }
        guard log.open.bytes > 0 else { return nil }
        if log.open.bytes >= fullSegmentBytes || log.openCount >= recordsMax || isCrowded {
            return .endSegment(time: now)
        }
        // A timestamp that lies in the future does not keep a segment open.
        let began = log.open.time < 0 ? noticed : min(log.open.time, noticed)
        let isOld = now - began >= segmentMilliseconds || isExpired(log.open.maxTimestamp, now)
        // If no bytes are kept, even the newest records go, and they can only once it has ended.
        let isUnwanted = bytes == 0 && log.openCount > 0
        // But it lasts a minute at least, or every record could end a segment.
        let isOver = (isOld || isUnwanted) && now - noticed >= Self.segmentMillisecondsMin
        // Notes alone do not end one every second: each end costs a saved state.
        let isWorthless = log.start >= log.open.end && (!hasNotes || log.open.maxTimestamp >= 0)
        return isOver || (isWorthless && now - noticed >= Self.worthlessMillisecondsMin)
            ? .endSegment(time: now) : nil
    }

    private func isExpired(_ time: Int64, _ now: Int64) -> Bool {
        guard let milliseconds, time >= 0 else { return false }
        return now - time > milliseconds
    }

    /// The first offset that must stay, as far as whole segments go.
    private func offsetToKeep(
        _ log: LogHistory,
        _ now: Int64,
        _ age: SegmentAge,
        _ stable: Offset
    ) -> Offset? {
        if isInState { return log.ended.last { $0.end <= stable }?.end }
        var (offset, left) = (Offset?.none, log.bytes)
        for segment in log.ended {
            let isTooMuch = bytes.map { left &- segment.bytes >= $0 } ?? false
            let isOld =
                isExpired(segment.newest(at: now, leeway: milliseconds ?? 0), now)
                || (segment.end <= age.end && age.milliseconds > milliseconds ?? .max)
            guard isTooMuch || isOld, segment.end <= stable else { break }
            offset = segment.end
            left &-= segment.bytes
        }
        return offset
    }
}
