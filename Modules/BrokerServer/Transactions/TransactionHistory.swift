import DequeModule
import Model

/// The transactions in a partition's log that matter to its readers: those that have not ended, and
/// those whose records do not count.
///
/// - Invariant: a pure function of the committed entries, except for `Open.bytesBefore` and for old
///   aborted transactions of which this replica's cleaning has left no record.
struct TransactionHistory: Equatable, Sendable {
    /// A transaction that has not ended.
    struct Open: Equatable, Sendable {
        let producerID: Int64
        /// The offset of its first record.
        let firstOffset: Offset
        /// The largest timestamp of its first batch; Unix milliseconds.
        let startTime: Int64
        /// `Partition.appliedBytes` before its first batch; 0 if that came before this process.
        let bytesBefore: UInt64
    }

    /// How many transactions of one partition may be open; more are refused.
    ///
    /// In `__consumer_offsets`, which all users need, one user may have so many.
    static let openMax = 5_000

    /// How many aborted ones are remembered.
    ///
    /// Each takes 32 bytes, and nothing else tells readers which records do not count. So a
    /// partition with more takes no new transaction until its log begins later, or is cleaned.
    static let abortedMax = 1_000_000

    /// How many aborted ones are remembered although their records are cleaned away.
    ///
    /// Damaged records are replaced by those of another replica, which may have cleaned less.
    /// Only the length of a saved list tells that some were forgotten (`forgottenEnd`).
    /// So a smaller number needs a feature level: older releases would take such records back.
    ///
    /// A replica whose cleaning is behind by this many has to clean (`isCrowded`). If the others
    /// forgot sooner, they would refuse its records, and their damage could stay for ever.
    static let abortedKept = 100_000

    /// In the order of their first records.
    private(set) var open: [Open]
    /// In the order of their markers.
    private(set) var aborted: Deque<AbortedTransaction>

    init(open: [Open] = [], aborted: Deque<AbortedTransaction> = []) {
        self.open = open
        self.aborted = aborted
    }

    /// Whether the open transactions, and those that are about to begin, leave no room for another.
    ///
    /// There is room for twice `openMax`, and a user gets more only while having less than what is
    /// still free. So one user can take half of it, the next one half of the rest, and so on.
    /// - Parameter own: how many the user has who asks; nil if all count as those of one user.
    func isFull(with beginning: Int, own: Int?) -> Bool {
        // `own` also has transactions that are confirmed and not yet in the log.
        let all = max(open.count + beginning, own ?? 0)
        return all + (own ?? all) >= 2 * Self.openMax
    }

    /// Whether no transaction may begin, since there is no room to remember its abort.
    ///
    /// As with the open ones, a user gets more only while having less than what is still free.
    /// - Parameter own: how many of the aborted ones belong to the user who asks; 0 for no user.
    func hasTooManyAborted(own: Int) -> Bool { aborted.count + own >= Self.abortedMax }

    /// Notes the first batch of a transaction, which lies behind all others.
    mutating func begin(_ transaction: Open) { open.append(transaction) }

    /// Notes the marker of the transaction that has begun at an offset.
    mutating func end(from first: Offset, to last: Offset, isCommit: Bool) {
        let place = open.firstPosition { $0.firstOffset >= first }
        guard place < open.count, open[place].firstOffset == first else { return }
        let transaction = open.remove(at: place)
        open.shrinkIfSparse()
        guard !isCommit else { return }
        aborted.append(
            AbortedTransaction(
                producerID: transaction.producerID,
                // A peer's state may name any beginning, and the two are used as a range.
                firstOffset: min(first, last),
                lastOffset: last,
                lastStableOffset: open.first?.firstOffset ?? last + 1
            )
        )
    }

    /// Forgets the aborted ones that end before the log begins.
    mutating func trim(before start: Offset) {
        let count = aborted.firstIndex { $0.lastOffset >= start } ?? aborted.count
        aborted.removeFirstAndShrink(count)
    }

    /// Forgets the aborted ones that end before an offset, except the latest `kept`.
    ///
    /// - Returns: whether there were any.
    mutating func forgetAborted(before end: Offset, keeping kept: Int) -> Bool {
        let count = min(aborted.count - kept, aborted.firstPosition { $0.lastOffset >= end })
        guard count > 0 else { return false }
        aborted.removeFirstAndShrink(count)
        return true
    }

    /// Before this offset `forgetAborted` may have forgotten some; also before this process began.
    var forgottenEnd: Offset { aborted.count < Self.abortedKept ? 0 : aborted[0].lastOffset }

    /// Whether so many aborted ones end at or behind an offset that it is time to clean there.
    func isCrowded(from start: Offset) -> Bool {
        aborted.count >= Self.abortedKept
            && aborted[aborted.count - Self.abortedKept].lastOffset >= start
    }

    /// The aborted ones that end before an offset, for a blank state there.
    ///
    /// - Parameter cleanedEnd: from where on aborted records may be left.
    /// - Returns: nil if these may be of a transaction that is open at `end` and not committed
    ///   since: a state without producers cannot hold it.
    func ended(before end: Offset, cleanedEnd: Offset) -> TransactionHistory? {
        if cleanedEnd < end {
            if let oldest = open.first, oldest.firstOffset < end { return nil }
            guard self.aborted(from: end, to: end).isEmpty else { return nil }
        }
        let count = aborted.firstPosition { $0.lastOffset >= end }
        return TransactionHistory(aborted: Deque(aborted[..<count]))
    }

    /// The aborted transactions with records between two offsets, in the order of their first ones.
    ///
    /// - Source: Kafka's `TransactionIndex.collectAbortedTxns`.
    func aborted(from start: Offset, to end: Offset) -> [AbortedTransaction] {
        var found: [AbortedTransaction] = []
        for transaction in aborted[aborted.firstPosition { $0.lastOffset >= start }...] {
            if transaction.firstOffset < end { found.append(transaction) }
            // All that ended later began at this last stable offset or behind it.
            if transaction.lastStableOffset >= end { break }
        }
        return found.sorted { $0.firstOffset < $1.firstOffset }
    }
}
