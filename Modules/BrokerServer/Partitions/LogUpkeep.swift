import Compaction
import Metadata
import Model
import NIOCore
import RaftHost
import RaftLog
import Synchronization

/// Keeps the logs of a shard's partitions from growing for ever: ends segments, forgets records,
/// and cleans the logs of compacted partitions one after the other.
///
/// It also lets the partitions forget their idle producers.
/// - Thread: the shard's event loop.
final class LogUpkeep {
    /// How many logs get a command at each look.
    private static let logCommandsMax = 100
    /// After so many producers a look leaves the other partitions to the next one.
    private static let producersAtOnceMax = 20_000
    /// The pause after a failed cleaning in milliseconds; it doubles with each further failure.
    private static let pauseAfterFailure: Int64 = 60_000
    /// The same after a cleaning that found no saved state with which the log could begin.
    private static let pauseWithoutState: Int64 = 5_000
    /// How often a pause doubles.
    private static let doublingsMax = 6
    /// The longest pause in milliseconds.
    static let pauseMax: Int64 = 600_000

    private unowned let shard: Shard
    /// Which partition's log was looked at last.
    private var tendedPlace = 0
    /// Which partition's log was cleaned last.
    private var cleanedPlace = 0
    /// How many logs behind that one may still be looked at before the next `cleanLogs`.
    private var placesLeft = 0
    /// Whether a log of this shard is being cleaned.
    private(set) var isCleaning = false
    private var expired = ExpiredRecords()

    init(_ shard: Shard) { self.shard = shard }

    private var limits: SharedLimits { shard.shared.limits }

    /// Ends segments and forgets records where it is time; called once a second.
    func tendLogs() {
        if shard.shared.metadata.featureLevel >= FeatureLevel.batchReferences {
            shard.manager.allowReferences()
        }
        let now = shard.unixMilliseconds
        let deletions = expired.take(now: now)
        if !deletions.isEmpty { BrokerLogLines.recordsExpired(deletions, shard.logger) }
        let partitions = shard.table.all
        guard shard.mayTrimLogs, !partitions.isEmpty else { return }
        let time = shard.retentionTime
        // Many logs may be due at once: the next look goes on where this one ends.
        var (looked, commands) = (0, 0)
        while looked < partitions.count, commands < Self.logCommandsMax {
            tendedPlace = (tendedPlace + 1) % partitions.count
            looked += 1
            if partitions[tendedPlace].tend(now: time ?? now, mayExpire: time != nil) {
                commands += 1
            }
        }
    }

    /// Lets so many seconds pass for the partitions' producers, and forgets those that expire.
    func expireProducers(after seconds: Int) {
        var producersSeen = 0
        // Time without a leader does not count: a producer may be waiting to repeat a batch.
        for partition in shard.table.all where partition.leadership.leader != .none {
            partition.producers.expiry.pass(seconds: seconds)
            let expiry = partition.producers.expiry
            let isDue = expiry.isDue || (shard.producerMemory.isCrowded && expiry.isDueEarly)
            guard isDue, producersSeen < Self.producersAtOnceMax else { continue }
            producersSeen += partition.producers.count
            partition.producers.forgetExpired(isEarly: !expiry.isDue)
        }
    }

    /// Notes what retention has deleted, to tell of it later.
    ///
    /// Records of consumer groups are deleted as soon as a saved state contains them. That is
    /// normal and is not logged.
    func noteExpired(_ partition: Partition, _ bytes: UInt64) {
        guard !partition.keepsState else { return }
        let part = ExpiredRecords.Part(
            topic: partition.topic,
            partition: partition.id,
            start: partition.logStartOffset,
            bytes: bytes
        )
        expired.add(part, of: partition.identity.group)
    }

    /// Begins to clean a log that is due; called once a second.
    ///
    /// One at a time, of all shards: each may take all of the memory that there is for keys.
    func cleanLogs() {
        if !isCleaning { placesLeft = shard.table.all.count }
        cleanNextLog()
    }

    /// Goes on to the logs that `cleanLogs` has not reached; called with the ticks in between.
    ///
    /// So a small log does not take a whole second, and a busy one is not cleaned with every tick.
    func cleanNextLog() {
        let number = shard.others.number
        // A plan sorts the log's aborted transactions: it is not made again while the shard waits.
        guard !isCleaning, !limits.cleaningTurns.withLock({ $0.keepsWaiting(number) }) else {
            return
        }
        guard placesLeft > 0, let due = nextDue() else {
            placesLeft = 0
            return limits.cleaningTurns.withLock { $0.leave(number) }
        }
        guard limits.cleaningTurns.withLock({ $0.begin(number) }) else { return }
        let partitions = shard.table.all
        (isCleaning, cleanedPlace) = (true, (cleanedPlace + due.steps) % partitions.count)
        placesLeft -= due.steps
        clean(partitions[cleanedPlace], due.plan, upTo: due.upTo)
    }

    /// The next log here that is due, and how far it is behind the last one; nil if none is.
    private func nextDue() -> (steps: Int, plan: BatchCleaner.Plan, upTo: LogIndex)? {
        guard shard.shared.metadata.featureLevel >= FeatureLevel.cleanedLogs,
            let time = shard.retentionTime
        else { return nil }
        let now = shard.unixMilliseconds
        let partitions = shard.table.all
        let keysMax = shard.options.cleaningKeysMax
        // Each has its turn, however much is written to the others.
        for step in 0..<min(placesLeft, partitions.count) {
            let place = (cleanedPlace + 1 + step) % partitions.count
            if let due = partitions[place].cleaningDue(keysMax: keysMax, now: now, agreed: time) {
                return (step + 1, due.plan, due.upTo)
            }
        }
        return nil
    }

    private func clean(_ partition: Partition, _ plan: BatchCleaner.Plan, upTo last: LogIndex) {
        let cleaner = BatchCleaner(plan)
        let loop = shard.eventLoop
        // The shard is held, too: it may be let go before the cleaning ends.
        let bound = NIOLoopBound((self, shard, partition), eventLoop: loop)
        let directory = partition.replica?.directory ?? shard.manager.directory
        directory.clean(partition.identity.group, upTo: last, by: cleaner) { result in
            loop.execute {
                let (upkeep, _, partition) = bound.value
                upkeep.isCleaning = false
                upkeep.limits.cleaningTurns.withLock { $0.end() }
                upkeep.finishCleaning(of: partition, plan, cleaner.tally, result)
            }
        }
    }

    private func finishCleaning(
        of partition: Partition,
        _ plan: BatchCleaner.Plan,
        _ tally: BatchCleaner.Tally,
        _ result: Result<CleaningReport?, RaftLogError>
    ) {
        // The partition may have been deleted or moved away meanwhile.
        guard let replica = partition.replica else { return }
        switch result {
        case .success(let report?):
            // An idle log must know where it begins.
            replica.log.adoptBeginning()
            partition.cleaning = CleaningNotes()
            if tally.lacksMemory { partition.cleaning.goal = plan.end }
            shard.metrics.cleaned(report)
            BrokerLogLines.cleaned(partition, tally, report, shard.logger)
        case .success(nil):
            pause(partition, Self.pauseWithoutState)
        case .failure(let error):
            pause(partition, Self.pauseAfterFailure)
            partition.cleaning.failures += 1
            shard.metrics.cleaningFailed()
            BrokerLogLines.cleaningFailed(partition, error, shard.logger)
            switch error {
            // Other replicas may have an intact copy of what is damaged here.
            case .entryDamaged, .baseDamaged: replica.readFailed(error)
            default: break
            }
        }
    }

    /// Leaves a partition alone for a while, the longer the more cleanings came to nothing.
    private func pause(_ partition: Partition, _ milliseconds: Int64) {
        let doublings = min(partition.cleaning.attempts, Self.doublingsMax)
        let pause = min(milliseconds << doublings, Self.pauseMax)
        partition.cleaning.notBefore = shard.unixMilliseconds + pause
        partition.cleaning.attempts += 1
        partition.cleaning.neededEntry = partition.firstNeededEntry
    }
}
