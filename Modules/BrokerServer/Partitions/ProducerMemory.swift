import Logging
import Model
import NIOCore
import RaftHost
import RaftLog
import Synchronization
import Telemetry

/// Keeps what all partitions of a broker remember of their producers within one limit.
///
/// A producer counts once in each partition. From three quarters of the limit on the broker is
/// crowded, and silent producers expire early. Beyond the limit the fullest partitions forget
/// active ones, too; so a flood in one topic spares the others until they are as full. Replicas
/// need not agree on this: only a leader judges batches, before they enter the log.
/// - Thread: the shard's event loop; each shard has its own, and all count together.
/// - Source: Redpanda's `max_concurrent_producer_ids`.
final class ProducerMemory {
    /// A partition with no more producers than this forgets no active one, even beyond the limit.
    ///
    /// Some hundred honest producers on thousands of partitions exceed the limit, too. A message
    /// that is stored twice would hurt them more than the memory does.
    static let sparedCount = 1_000

    private unowned let shard: Shard
    /// This shard's part of `SharedLimits.producers`.
    private var counted = 0
    private var gauge: GaugePart
    /// Before this time the journal is not told again.
    private var nextLine = NIODeadline.distantPast
    /// Whether the broker had more than three quarters of its limit at the last look.
    private(set) var isCrowded = false

    init(_ shard: Shard) {
        self.shard = shard
        self.gauge = GaugePart(shard.metrics.producersRemembered)
    }

    /// Looks once a second, and with every tick while the broker is crowded.
    func tick(_ ticks: UInt64) {
        if isCrowded || ticks % 10 == 0 { look() }
        if ticks % 10 == 0 { limitRejections() }
    }

    /// Empties the largest tables of rejected batches while all of them have too much.
    ///
    /// They have a limit of their own, so that batches which are never stored push out no producer.
    private func limitRejections() {
        var excess = -limitOfShard
        for partition in shard.table.all { excess += partition.recentRejections.capacity }
        guard excess > 0 else { return }
        let largestFirst = shard.table.all.sorted {
            $0.recentRejections.capacity > $1.recentRejections.capacity
        }
        for partition in largestFirst where excess > 0 {
            excess -= partition.recentRejections.capacity
            partition.recentRejections.forgetAll()
        }
    }

    /// This shard's part of the limit.
    private var limitOfShard: Int {
        shard.options.producersOfBrokerMax / shard.manager.directory.shards.count
    }

    /// Counts the producers, and forgets those that are too many.
    func look() {
        let limit = shard.options.producersOfBrokerMax
        let all = recount()
        isCrowded = all > limit / 4 * 3
        guard isCrowded else { return }
        if shard.others.number == 0, NIODeadline.now() >= nextLine {
            nextLine = NIODeadline.now() + TimeAmount.hours(1)
            if let fullest = shard.table.all.max(by: { $0.producerLoad < $1.producerLoad }) {
                BrokerLogLines.manyProducers(all, limit: limit, fullest, shard.logger)
            }
        }
        // A shard may have more than its part while the others leave room.
        let excess = min(all - limit, counted - limitOfShard)
        guard excess > 0 else { return }
        forget(excess)
        _ = recount()
    }

    /// Tells the other shards how many there are here; returns how many the broker has.
    private func recount() -> Int {
        var own = 0
        for partition in shard.table.all {
            own += partition.producerLoad
            guard partition.producers.forgottenCount > 0 else { continue }
            shard.metrics.producersForgotten.add(partition.producers.forgottenCount)
            partition.producers.forgottenCount = 0
        }
        let change = own - counted
        counted = own
        gauge.set(own)
        return shard.shared.limits.producers.add(change, ordering: .relaxed).newValue
    }

    /// Forgets at least so many in the fullest partitions, unless all are spared.
    ///
    /// A level sinks step by step, and each partition above it forgets some.
    private func forget(_ count: Int) {
        let partitions = shard.table.all
        var left = count
        var level = partitions.map { $0.producerLoad }.max() ?? 0
        while level > Self.sparedCount {
            level = max(level - level / 16, Self.sparedCount)
            for partition in partitions where partition.producerLoad > level {
                let before = partition.producerLoad
                partition.producers.forgetOldest(oneIn: 4)
                left -= before - partition.producerLoad
                if left <= 0 { return }
            }
        }
    }
}

extension Partition {
    /// What it remembers of producers, in producers; those with an open transaction have to stay.
    fileprivate var producerLoad: Int { producers.count - producers.transactions.open.count }
}

extension BrokerLogLines {
    fileprivate static func manyProducers(
        _ count: Int,
        limit: Int,
        _ fullest: Partition,
        _ logger: Logger
    ) {
        logger.notice(
            """
            the partitions remember \(count) idempotent producers, and client_memory_bytes allows \
            \(limit): some are forgotten early. One of the fullest is \
            \(fullest.topic)-\(fullest.id). Look for a client that makes a new producer for each \
            message, or raise that setting
            """
        )
    }
}
