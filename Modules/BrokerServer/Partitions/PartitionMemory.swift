import DequeModule
import Synchronization
import Telemetry

/// Limits the sum of what all partitions of a broker hold and cannot forget.
///
/// Beyond a limit, leaders let less in. Copies that follow count, but have to take everything.
/// - Thread: the shard's event loop; each shard has its own, and all count together.
final class PartitionMemory {
    /// What some partitions hold.
    struct Load: Sendable {
        var partitions = 0
        var openTransactions = 0
        var abortedTransactions = 0
        /// As in `ShareTable.load`.
        var shareRuns = 0

        fileprivate mutating func add(_ times: Int, _ other: Load) {
            partitions += times * other.partitions
            openTransactions += times * other.openTransactions
            abortedTransactions += times * other.abortedTransactions
            shareRuns += times * other.shareRuns
        }
    }

    private unowned let shard: Shard
    /// This shard's part of `SharedLimits.partitionLoad`.
    private var counted = Load()
    /// What the whole broker had at the last look.
    private var all = Load()
    private var abortsGauge: GaugePart

    init(_ shard: Shard) {
        self.shard = shard
        self.abortsGauge = GaugePart(shard.metrics.abortsRemembered)
    }

    /// An open transaction takes about 512 bytes in each partition, with its producer.
    private var openMax: Int { shard.options.partitionStateBytesMax / 512 }
    private var abortedMax: Int { shard.options.partitionStateBytesMax / 32 }
    /// A leader has each run twice, which takes about 120 bytes.
    private var shareRunsMax: Int { shard.options.partitionStateBytesMax / 256 }

    /// Whether share groups get fewer records: see `ShareRules.narrow`.
    var hasTooManyShareRuns: Bool { all.shareRuns > shareRunsMax }

    /// Counts anew, and names partitions that hold too much; once a second.
    func look() {
        var own = Load()
        for partition in shard.table.all {
            own.partitions += 1
            own.openTransactions += partition.producers.transactions.open.count
            own.abortedTransactions += partition.producers.transactions.aborted.count
            // Very many groups that do nothing must not keep a broker busy.
            if partition.shareLoad == nil { partition.shareLoad = partition.shares.load }
            own.shareRuns += partition.shareLoad ?? 0
        }
        var change = own
        change.add(-1, counted)
        counted = own
        abortsGauge.set(own.abortedTransactions)
        all = shard.shared.limits.partitionLoad.withLock { sum in
            sum.add(1, change)
            return sum
        }
        // Aborted ones mostly grow for weeks, so the operator hears of them long before clients do.
        let aborting = fullest(all.abortedTransactions, abortedMax / 2) {
            $0.producers.transactions.aborted.count
        }
        let opening = fullest(all.openTransactions, openMax) {
            $0.producers.transactions.open.count
        }
        if let full = opening ?? aborting {
            shard.shared.limits.troubles.note(.transactions(topic: full.topic, partition: full.id))
        }
        if let full = fullest(all.shareRuns, shareRunsMax, { $0.shareLoad ?? 0 }) {
            shard.shared.limits.troubles.note(.shareRecords(topic: full.topic, partition: full.id))
        }
    }

    /// Whether no producer's transaction may begin in a partition.
    func refusesTransaction(in partition: Partition) -> Bool {
        let open = partition.producers.transactions.open.count
        if isTooMuch(open, of: all.openTransactions, limit: openMax) { return true }
        // Cleaning limits the aborted ones of a compacted log, and nobody could make them fewer.
        guard partition.compaction == nil else { return false }
        let aborted = partition.producers.transactions.aborted.count
        return isTooMuch(aborted, of: all.abortedTransactions, limit: abortedMax)
    }

    /// Whether the broker is beyond a limit, and a partition has more than an equal part of that.
    ///
    /// So partitions that use little are spared, and the sum stays within twice the limit.
    private func isTooMuch(_ own: Int, of sum: Int, limit: Int) -> Bool {
        sum > limit && own > limit / max(1, all.partitions)
    }

    /// The partition here that has most of something, if that is too much.
    private func fullest(_ sum: Int, _ limit: Int, _ count: (Partition) -> Int) -> Partition? {
        guard sum > limit else { return nil }
        var found: Partition?
        var most = limit / max(1, all.partitions)
        for partition in shard.table.all {
            let own = count(partition)
            if own > most { (found, most) = (partition, own) }
        }
        return found
    }
}
