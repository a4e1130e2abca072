import Metadata

/// What the settings of a share group and of a topic say about deliveries.
struct ShareRules: Sendable {
    /// How long a member has a record for itself.
    var lockMilliseconds: Int32
    /// How many records of a partition may be locked at a time.
    var locksMax: Int64
    /// How often a record is delivered at most.
    var deliveriesMax: Int16
    /// Whether records of open and of aborted transactions are left out.
    var readsCommitted: Bool
    /// Where a group begins that has not read the partition before.
    var reset: ShareOffsetReset
    /// How long a record waits after a delivery that came to nothing.
    var backoff: RetryBackoff
    /// Where records go that are given up; nil if they are only skipped.
    var deadLetterTopic: String?
    /// Whether such a topic may have been set while this broker was away.
    var mayBeOld = false
    /// `unfinishedMax`, or less while the broker lacks memory.
    var unfinishedLimit = ShareRules.unfinishedMax

    /// With so many records that are not done, a group gets no new ones of the partition.
    ///
    /// That limits the size of its state while records wait for their next try.
    static let unfinishedMax: Int64 = 20_000

    /// While the broker lacks memory, all groups of a partition together may have so many.
    static let narrowUnfinishedMax = 4_000

    /// While more released records wait for their last try, they do not get it one by one.
    ///
    /// This is what clients take with one poll. More come from an outage rather than from one bad
    /// record, and one by one they could hold up the partition for hours.
    static let loneReleasedMax: Int64 = 500

    /// Before their last try, records come in parts: those that are due, divided by this.
    ///
    /// A larger number saves more good records among many bad ones, but is slower after an outage.
    static let partDivisor: Int64 = 32

    /// So many records may always come together, by the tries that they have left.
    static let partSizesMin: [(triesLeft: Int16, records: Int64)] = [(3, 64), (2, 8)]

    init(_ group: GroupSettings, topic: TopicConfigs? = nil) {
        lockMilliseconds = group.shareRecordLockDurationMs
        locksMax = Int64(group.sharePartitionMaxRecordLocks)
        deliveriesMax =
            topic?.retryMax.map { Int16(clamping: $0 + 1) } ?? group.shareDeliveryCountLimit
        readsCommitted = group.shareReadsCommitted
        reset = group.shareAutoOffsetReset
        backoff = topic?.retryBackoff ?? RetryBackoff()
        deadLetterTopic = topic?.deadLetterTopic
    }

    /// Leaves a group an equal part of `narrowUnfinishedMax`, as one of so many in its partition.
    ///
    /// Nothing is refused or given up: records that wait still get their tries.
    mutating func narrow(groups: Int) {
        unfinishedLimit = Int64(max(1, Self.narrowUnfinishedMax / max(1, groups)))
        locksMax = min(locksMax, unfinishedLimit)
    }
}

/// A moment on both clocks, in milliseconds.
struct ShareTime: Sendable {
    /// Locks end by this one, which never jumps.
    var uptime: Int64
    /// Records wait for their next try by this one, which another leader can go on with.
    var unix: Int64
}
