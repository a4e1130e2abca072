import KafkaClient
import Model
import RecordBatch
import Synchronization
import ToolSupport

// Logs do not tell which records of different partitions are of one transaction, and where
// transactions overlap, no ends keep them all whole. So a run looks for a moment without any.
extension BackupRun {
    /// How long a run looks for that moment, and how long an open transaction has to end.
    private static let transactionPatience = Duration.seconds(5)

    typealias Commits = Result<GroupCommits, KafkaClientError>

    /// What groups had committed, and where partitions ended just after that.
    struct Moment {
        var commits: Commits
        var ends: [PartitionName: LogMark]
        /// Partitions in which a transaction may have been under way; empty only if none was.
        var busy: [PartitionName]
        /// The ends at the first look; a transaction from before them is not waited for again.
        var overdue: [PartitionName: LogMark] = [:]
    }

    /// A moment whose ends divide no transaction; the last one tried if none comes in time.
    func quietMoment(
        in partitions: [PartitionName],
        knownGroups groups: Set<String>
    ) async throws -> Moment {
        var asked = try await askGroups(known: groups)
        var first = try await look(at: partitions, after: asked.commits)
        guard !first.busy.isEmpty else { return first }
        var moment = first
        let deadline = ContinuousClock.now + Self.transactionPatience
        while !moment.busy.isEmpty, .now < deadline {
            try await Task.sleep(for: .milliseconds(10))
            // With older offsets, a restored program would do more work twice.
            if .now >= asked.next { asked = try await askGroups(known: groups) }
            moment = try await look(at: partitions, after: asked.commits)
        }
        if !moment.busy.isEmpty { (moment.overdue, first.overdue) = (first.ends, first.ends) }
        // Later offsets may stand for results in a new partition, which this run does not copy.
        return try await hasNewPartitions() ? first : moment
    }

    /// What groups have committed, and when to ask again.
    ///
    /// Asking many groups is slow; the pause leaves half of the time for looking at partitions.
    private func askGroups(
        known: Set<String>
    ) async throws -> (commits: Commits, next: ContinuousClock.Instant) {
        let start = ContinuousClock.now
        let commits = try await client.commitsAndEnds(of: [], knownGroups: known).commits
        let end = ContinuousClock.now
        return (commits, end + start.duration(to: end))
    }

    /// Whether partitions or topics that fit were made since this pass began.
    func hasNewPartitions() async throws -> Bool {
        let wanted = state.withLock { $0.wanted }
        let counts = Dictionary(wanted.map { ($0.name, $0.partitions.count) }) { $1 }
        return try await client.describe(topics: nil).topics.contains { topic in
            counts[topic.name].map { topic.partitions.count > $0 } ?? isNew(topic)
        }
    }

    /// Whether a topic fits what the run was asked for, and no earlier pass has had its name.
    func isNew(_ topic: TopicDescription) -> Bool {
        state.withLock {
            !topic.isInternal && $0.ids[topic.name] == nil
                && $0.choice?.contains(topic.name) == true
        }
    }

    /// Asks for all stable offsets, and only then for the ends.
    ///
    /// A transaction with a record before a stable offset had ended by then, so all its records
    /// lie before the ends. Only one with a record between the two can be divided.
    private func look(at partitions: [PartitionName], after commits: Commits) async throws -> Moment
    {
        let stable = await client.lastStableOffsets(of: partitions)
        let ends = try await client.ends(of: partitions)
        var between: [PartitionName: Range<Int64>] = [:]
        var busy: [PartitionName] = []
        for (name, end) in ends where stable[name] != end.offset {
            if let first = stable[name], first < end.offset {
                between[name] = first..<end.offset
            } else {
                busy.append(name)
            }
        }
        busy += await withTransactions(between)
        return Moment(commits: commits, ends: ends, busy: busy)
    }

    /// Partitions whose ranges may have records of transactions; empty only if none has.
    private func withTransactions(_ ranges: [PartitionName: Range<Int64>]) async -> [PartitionName]
    {
        let stable = await client.lastStableOffsets(of: Array(ranges.keys))
        let open = ranges.filter { stable[$0.key] ?? 0 < $0.value.upperBound }
        guard open.isEmpty else { return Array(open.keys) }
        struct Found: Error { let partition: PartitionName }
        do {
            try await client.read(ranges, isCommittedOnly: true) { batch in
                if batch.hasRecords, batch.header.attributes.contains(.transactional) {
                    throw Found(partition: batch.partition)
                }
            }
            return []
        } catch let found as Found {
            return [found.partition]
        } catch {
            return Array(ranges.keys)
        }
    }

    /// Up to where partitions are copied: their present ends, unless a transaction stays open.
    func ends(
        at moment: Moment,
        of partitions: [PartitionName],
        from starts: [PartitionName: Int64]
    ) async throws -> [PartitionName: Int64] {
        var ends = moment.ends.mapValues(\.offset)
        guard !moment.busy.isEmpty else { return ends }
        let deadline = ContinuousClock.now + Self.transactionPatience
        var open = await client.lastStableOffsets(of: partitions).filter { $1 < ends[$0] ?? 0 }
        while open.contains(where: { $1 >= moment.overdue[$0]?.offset ?? 0 }), .now < deadline {
            try await Task.sleep(for: .milliseconds(100))
            open.merge(await client.lastStableOffsets(of: Array(open.keys))) { $1 }
            open = open.filter { $1 < ends[$0] ?? 0 }
        }
        for name in partitions {
            guard let stable = open[name] else { continue }
            let end = max(stable, starts[name] ?? 0)
            ends[name] = end
            Terminal.say(
                "martlet backup: \(name) is copied up to offset \(end), because a transaction is "
                    + "open there; see `martlet txn list`. The next backup adds the rest"
            )
        }
        return ends
    }

    /// Warns if the last pass has found no moment between transactions.
    func tellOfDividedTransactions() {
        guard let topic = state.withLock({ $0.busyTopics.min() }) else { return }
        Terminal.say(
            """
            martlet backup: warning: no moment was found without an open transaction, as in \
            '\(topic)', so the backup may have only a part of some that were committed. Run it \
            again, best while their programs pause: a run without this warning makes them whole
            """
        )
    }
}
