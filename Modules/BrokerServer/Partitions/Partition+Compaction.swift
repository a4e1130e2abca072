import Compaction
import DequeModule
public import Model
import NIOCore
import Raft
import RaftHost
import RaftLog

/// What a replica remembers of its cleanings.
struct CleaningNotes {
    /// Since when a cleaning is due; Unix milliseconds.
    var dueSince: Int64?
    /// Before this time it is not tried again; Unix milliseconds.
    var notBefore: Int64 = 0
    /// Up to where it was due when the last one had no memory for all keys.
    var goal: Offset = 0
    /// How many came to nothing since the last one that did not.
    var attempts = 0
    /// How many of these have ended with an error.
    var failures = 0
    /// The first entry that had to stay at the last of these, for messages that wait there.
    var neededEntry: LogIndex?
    /// The latest segments of nothing but notes that have ended since: their offset and bytes.
    var noteSegments: (offset: Offset, bytes: UInt64) = (-1, 0)
    /// The end and the size of the cleaned records that were measured last, or are being measured.
    var measured: LogHistory.CleanedPart = (-1, 0)
    /// How these bytes spread over the segments that there were; empty while that is not known.
    var parts: [LogHistory.CleanedPart] = []
}

/// How a replica keeps only the latest record of each key.
extension Partition {
    /// After this time a leader waits no longer for replicas that lag behind; milliseconds.
    private static let patienceForOthers: Int64 = 600_000

    /// Whether a cleaning is due that has failed three times in a row.
    var failsToClean: Bool {
        cleaning.failures >= 3 && cleaning.dueSince != nil && compaction != nil
    }

    /// The size of this replica, for all who show it: `history` knows nothing of cleanings.
    var storedBytes: UInt64 {
        guard let log = replica?.log, log.hasCleanedRecords else { return history.bytes }
        return log.cleanedBytes &+ history.bytes &- history.bytes(before: log.entriesStartOffset)
    }

    /// The log's history for retention by size, with what cleaning has left of each segment.
    ///
    /// Only the disk knows that. It is asked once after each cleaning, if the size makes a
    /// difference; until it has answered, the cleaned records count for nothing.
    func measuredHistory() -> LogHistory {
        guard let replica, replica.log.hasCleanedRecords else { return history }
        let whole = (end: replica.log.entriesStartOffset, bytes: replica.log.cleanedBytes)
        if cleaning.measured != whole {
            (cleaning.measured, cleaning.parts) = ((-1, 0), [])
            if retention.isReached(by: storedBytes) { measure(whole, of: replica) }
        }
        return history.cleaned(before: whole.end, leaving: cleaning.parts)
    }

    private func measure(_ whole: LogHistory.CleanedPart, of replica: Replica) {
        guard history.start < whole.end, let loop = observer?.eventLoop else { return }
        cleaning.measured = whole
        let ends = history.ended.map(\.end).filter { $0 < whole.end } + [whole.end]
        let bound = NIOLoopBound(self, eventLoop: loop)
        replica.directory.measureCleaned(replica.log, before: [history.start] + ends) { result in
            let sums = (try? result.get()) ?? []
            let sizes = zip(sums, sums.dropFirst()).map { $1 - min($0, $1) }
            loop.execute {
                let partition = bound.value
                guard partition.replica != nil, partition.cleaning.measured == whole else { return }
                if case .failure(let error) = result {
                    // Readers and the next cleaning report damage; else the next look tries again.
                    if case .baseDamaged = error { return }
                    partition.cleaning.measured = (-1, 0)
                    return
                }
                partition.cleaning.parts = zip(ends, sizes).map { (end: $0, bytes: $1) }
                // By the next look a busy log may have been cleaned again.
                partition.observer?.logIsTooLong(of: partition)
            }
        }
    }

    /// Learns that the open segment ends; called before the history does.
    func noteEndForCleaning() {
        guard history.openCount == 0 else { return }
        let (offset, bytes) = cleaning.noteSegments
        let before = offset == history.open.end ? bytes : 0
        cleaning.noteSegments = (history.open.end, before &+ history.open.bytes)
    }

    /// Forgets old aborted transactions of which cleaning has left no record; called once a second.
    func forgetCleanedTransactions(keeping kept: Int = TransactionHistory.abortedKept) {
        guard producers.transactions.aborted.count > kept, let end = replica?.cleanedEndOffset,
            producers.forgetAborted(before: end, keeping: kept)
        else { return }
        if end != abortedGone.end { abortedGone = (end, .now()) }
    }

    /// Whether the open segment has to end, so that its many aborted transactions can be cleaned.
    var isOpenSegmentCrowded: Bool {
        compaction != nil
            && producers.transactions.isCrowded(from: history.ended.last?.end ?? history.start)
    }

    /// Aborted transactions before this offset may be forgotten, so their records must stay gone.
    public var cleanedEndNeeded: Offset { producers.transactions.forgottenEnd }

    /// The same for a saved state; 0 if it is none, since no replica goes on with that.
    public func cleanedEnd(neededBy state: [UInt8]) -> Offset {
        PartitionState(state, producersMax: .max)?.producers.transactions.forgottenEnd ?? 0
    }

    /// What a blank state at an offset has to know of transactions; nil if it cannot hold that.
    ///
    /// - Parameter first: the first offset that can be read.
    func blankTransactions(at end: Offset, from first: Offset) -> TransactionHistory? {
        let cleanedEnd = max(first, replica?.log.learntEndOffset ?? end)
        return producers.transactions.ended(before: end, cleanedEnd: cleanedEnd)
    }

    /// Where a log without new records is cleaned again, since it has more notes than records.
    private func endBehindNotes(in replica: Replica) -> Offset? {
        let (offset, bytes) = cleaning.noteSegments
        let log = replica.log
        // Records whose keys were not learnt may be too young, or belong to an open transaction.
        guard log.learntEndOffset >= offset else { return nil }
        return log.hasCleanedRecords && offset == log.entriesStartOffset && bytes > log.cleanedBytes
            ? offset : nil
    }

    private func shortenCleaningPause(now: Int64) {
        // The clock may have been set back.
        cleaning.notBefore = min(cleaning.notBefore, now + LogUpkeep.pauseMax)
        // The messages that were in the way have left. In a long pause the disk could fill.
        if cleaning.attempts > 1, cleaning.failures == 0, cleaning.neededEntry != firstNeededEntry {
            (cleaning.attempts, cleaning.notBefore) = (0, 0)
        }
    }

    /// A cleaning that is due now; nil if none is.
    ///
    /// - Parameters:
    ///   - keysMax: for how many keys there is memory.
    ///   - now: this machine's time, by which pauses end; Unix milliseconds.
    ///   - agreed: the time by which records grow old, if that is another one.
    func cleaningDue(
        keysMax: Int,
        now: Int64,
        agreed: Int64? = nil
    ) -> (plan: BatchCleaner.Plan, upTo: LogIndex)? {
        shortenCleaningPause(now: now)
        guard let compaction, let replica, !replica.isSuspect, now >= cleaning.notBefore else {
            return nil
        }
        // A replica copies the cleaned beginning of this log. When it is done, it has the whole
        // waiting time to fetch the entries behind it.
        guard !replica.log.isBeginningHeld else {
            cleaning.dueSince = nil
            return nil
        }
        let time = agreed ?? now
        // Aborted transactions may fill their list long before their bytes are worth a cleaning.
        let isCrowded = producers.transactions.isCrowded(from: replica.log.learntEndOffset)
        guard
            let end = compaction.end(
                of: history,
                cleaned: replica.log.entriesStartOffset,
                learnt: replica.log.learntEndOffset,
                goal: isCrowded ? highWatermark : cleaning.goal,
                stable: lastStableOffset,
                bytesLeft: replica.log.cleanedBytes,
                now: time
            ) ?? endBehindNotes(in: replica)
        else {
            cleaning.dueSince = nil
            return nil
        }
        let since = min(cleaning.dueSince ?? now, now)
        cleaning.dueSince = since
        let waits = now - since < Self.patienceForOthers
        let last = min(
            waits ? replica.lastEntryOfOthers : replica.applied,
            replica.lastDispensableEntry
        )
        // What is left of the records before the log may have to be cleaned again without others.
        let isLearnt = replica.log.learntEndOffset >= replica.log.entriesStartOffset
        guard last >= replica.log.firstIndex || !isLearnt else { return nil }
        // The time until which a deletion stays is stored: a clock that is behind must not cut it.
        let behind = (observer?.stamp(for: time) ?? time) - time
        let plan = BatchCleaner.Plan(
            start: history.start,
            end: end,
            // If the start of the log was copied from another replica, its keys have to be read as
            // well.
            keysMax: keysMax,
            deleteRetention: min(compaction.deleteRetention, .max - behind) + behind,
            now: time,
            aborted: abortedTransactions(from: history.start, to: end).map {
                BatchCleaner.Plan.Aborted($0.producerID, $0.firstOffset...$0.lastOffset)
            }
        )
        return (plan, last)
    }
}

extension Replica {
    /// The last applied entry that all answering replicas have.
    ///
    /// A leader keeps the entries after it: without them, whoever lags a little behind would have
    /// to get everything that cleaning has left. Those that lack entries already forgotten get that
    /// anyway, and do not count.
    fileprivate var lastEntryOfOthers: LogIndex {
        var last = applied
        for node in configuration.voters + configuration.learners {
            guard let progress = progress(of: node), progress.isActive,
                progress.match + 1 >= log.firstIndex
            else { continue }
            last = min(last, progress.match)
        }
        return last
    }
}
