import DequeModule
import Synchronization
import Telemetry

/// Limits the sum of what all partitions of a broker hold and cannot forget.
///
/// Beyond a limit, leaders let less in. Copies that follow count, but have to take everything.
/// - Thread: the shard's event loop; each shard has its own, and all count together.
final class PartitionMemory {
    /// How much of one thing some partitions hold.
    struct Amount: Sendable {
        var sum = 0
        /// What the fullest of them holds.
        var most = 0

        fileprivate mutating func add(_ count: Int) { add(Amount(sum: count, most: count)) }

        fileprivate mutating func add(_ other: Amount) {
            sum += other.sum
            most = max(most, other.most)
        }
    }

    /// What some partitions hold.
    struct Load: Sendable {
        var partitions = 0
        var openTransactions = Amount()
        /// As in `Partition.countedAborts`.
        var abortedTransactions = Amount()
        /// As in `ShareTable.load`.
        var shareRuns = Amount()

        fileprivate mutating func add(_ other: Load) {
            partitions += other.partitions
            openTransactions.add(other.openTransactions)
            abortedTransactions.add(other.abortedTransactions)
            shareRuns.add(other.shareRuns)
        }
    }

    private unowned let shard: Shard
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
    var hasTooManyShareRuns: Bool { all.shareRuns.sum > shareRunsMax }

    /// Counts anew, and names partitions that hold too much; once a second.
    func look() {
        var own = Load()
        var remembered = 0
        for partition in shard.table.all {
            own.partitions += 1
            own.openTransactions.add(partition.producers.transactions.open.count)
            own.abortedTransactions.add(partition.countedAborts)
            remembered += partition.producers.transactions.aborted.count
            // Only tables that have changed are counted again: there may be very many idle groups.
            if partition.shareLoad == nil { partition.shareLoad = partition.shares.load }
            own.shareRuns.add(partition.shareLoad ?? 0)
        }
        abortsGauge.set(remembered)
        let (number, counted) = (shard.others.number, own)
        let loads = shard.shared.limits.partitionLoads.withLock { loads -> [Load] in
            loads[number] = counted
            return Array(loads.values)
        }
        all = Load()
        for load in loads { all.add(load) }
        // Aborted ones mostly grow for weeks, so the operator hears of them long before clients do.
        let aborting = fullest(all.abortedTransactions, abortedMax / 2) { $0.countedAborts }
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
        return isTooMuch(partition.countedAborts, of: all.abortedTransactions, limit: abortedMax)
    }

    /// Whether a partition that holds `own` has to refuse more.
    ///
    /// Beyond the limit the fullest stop first, so that one client does not stop the others. But
    /// these could be many: a quarter further, all stop that have more than an equal part. So the
    /// sum stays within 2.25 times the limit.
    private func isTooMuch(_ own: Int, of amount: Amount, limit: Int) -> Bool {
        if amount.sum > limit + limit / 4 { return own > equalPart(of: limit) }
        return amount.sum > limit && isAmongFullest(own, of: amount, limit: limit)
    }

    private func equalPart(of limit: Int) -> Int { limit / max(1, all.partitions) }

    /// Whether `own` is more than an equal part, and more than half of what the fullest holds.
    private func isAmongFullest(_ own: Int, of amount: Amount, limit: Int) -> Bool {
        own > max(equalPart(of: limit), amount.most / 2)
    }

    /// The fullest partition here, if the broker is beyond a limit and that is one of its fullest.
    ///
    /// The operator is told to delete its records, so no shard may name an innocent one.
    private func fullest(_ amount: Amount, _ limit: Int, _ count: (Partition) -> Int) -> Partition?
    {
        guard amount.sum > limit else { return nil }
        guard let found = shard.table.all.max(by: { count($0) < count($1) }) else { return nil }
        return isAmongFullest(count(found), of: amount, limit: limit) ? found : nil
    }
}

extension Partition {
    /// How many of its aborted transactions count towards the broker's limit.
    ///
    /// A compacted log keeps `abortedKept` of them for ever, and no refusal makes them fewer. It
    /// has more only while cleaning is behind.
    fileprivate var countedAborts: Int {
        let kept = compaction == nil ? 0 : TransactionHistory.abortedKept
        return max(0, producers.transactions.aborted.count - kept)
    }
}
