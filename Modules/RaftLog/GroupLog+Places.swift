import Model
import Raft
import Synchronization

/// Where a log begins and ends, and what is known of its entries without reading them.
extension GroupLog {
    /// The offset that the next record takes.
    public var nextOffset: Offset { end.nextOffset }
    /// The first offset that can be read; the record there may be gone by cleaning.
    public var logStartOffset: Offset { base?.firstOffset ?? start.nextOffset }
    /// The first offset of the log's entries: what is read before it was cleaned.
    public var entriesStartOffset: Offset { start.nextOffset }
    /// Whether records before the log's entries were cleaned and some are left.
    public var hasCleanedRecords: Bool { base != nil }
    /// Why none of these can be read, in a sentence; nil if they can, or there are none.
    public var baseDamage: String? { base?.damage }
    /// Whether the log's beginning stays as it is, because other replicas copy what is before it.
    public var isBeginningHeld: Bool {
        get { store.bases.isHeld.load(ordering: .relaxed) }
        set { store.bases.isHeld.store(newValue, ordering: .relaxed) }
    }
    /// How many bytes cleaning has left of the records before the log's entries.
    public var cleanedBytes: UInt64 { base?.bytes ?? 0 }
    /// Up to where only the latest record of each key is left.
    ///
    /// Before the log's entries it ends only if there was no memory for the keys that follow.
    public var learntEndOffset: Offset { base?.learntEnd ?? start.nextOffset }
    /// The terms of the log with their first entries, in order: Kafka's leader epochs.
    public var epochs: [TermRun] { terms.runs }

    /// Whether nobody else has, or has had, a say in this group.
    public var isSoleVoter: Bool { confState.isAlone(identity.node) }

    /// The running hash up to and with an entry; nil when its row is not in memory.
    public func chain(at index: LogIndex) -> UInt64? {
        if index == end.index { return end.chain }
        if index == start.index { return start.chain }
        guard let row = tail.row(at: index), row.isKnown else { return nil }
        return row.chain
    }

    /// An entry's row; nil when it is not in memory.
    public func row(at index: LogIndex) -> EntryRow? { tail.row(at: index) }
}
