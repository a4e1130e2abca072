import Model
import NIOCore
import Synchronization
import Telemetry

/// What `/metrics` shows of single topics, partitions and consumer groups.
///
/// Each shard notes what it knows every ten seconds; a scrape joins the notes.
///
/// - Thread: any.
final class TopicMetrics: Sendable {
    /// What one shard knows.
    struct Notes: Sendable {
        /// The bytes of the partition replicas, by topic.
        var logBytes: [String: UInt64] = [:]
        /// The offsets after the last committed records of partitions that are led here.
        var ends: [(topic: String, partition: Int32, offset: Int64)] = []
        /// What consumer groups have committed that are coordinated here.
        var committed: [(group: String, topic: String, partition: Int32, offset: Int64)] = []
        /// The transactions that nobody ends.
        var hanging: [HangingTransaction] = []
        /// How many dead letters have no topic to go to.
        var waitingLetters: [DeadLetterRoute: Int64] = [:]
    }

    /// The longest name of a group that is shown: clients choose them, and each may have 32 KiB.
    static let groupBytesMax = 250

    private let notes = Mutex<[Int: Notes]>([:])

    /// Takes what a shard knows now.
    func take(_ notes: Notes, of shard: Int) { self.notes.withLock { $0[shard] = notes } }

    private var all: [Notes] {
        notes.withLock { $0.sorted { $0.key < $1.key }.map(\.value) }
    }

    /// The transactions that nobody ends, in partitions that any shard leads.
    var hangingTransactions: [HangingTransaction] { all.flatMap(\.hanging) }

    /// How many dead letters have no topic to go to, in partitions that any shard leads.
    var waitingDeadLetters: [DeadLetterRoute: Int64] {
        all.reduce(into: [:]) { $0.merge($1.waitingLetters, uniquingKeysWith: +) }
    }

    /// Shows the notes of all shards in a registry.
    func register(in registry: MetricsRegistry) {
        registry.observe(.logBytes) { [self] in
            var sums: [String: UInt64] = [:]
            for notes in all { sums.merge(notes.logBytes) { $0 &+ $1 } }
            return sums.sorted { $0.key < $1.key }.map {
                MetricSample(["topic": $0.key], Double($0.value))
            }
        }
        registry.observe(.partitionEndOffset) { [self] in
            all.flatMap(\.ends).map {
                MetricSample(
                    ["topic": $0.topic, "partition": "\($0.partition)"],
                    Double($0.offset)
                )
            }
        }
        registry.observe(.groupCommittedOffset) { [self] in
            all.flatMap(\.committed).map {
                MetricSample(
                    ["group": $0.group, "topic": $0.topic, "partition": "\($0.partition)"],
                    Double($0.offset)
                )
            }
        }
        registry.observe(.partitionTransactionHanging) { [self] in
            hangingTransactions.map {
                MetricSample(
                    ["topic": $0.topic, "partition": "\($0.partition)"],
                    Double($0.age.nanoseconds / 1_000_000_000)
                )
            }
        }
    }
}

extension Shard {
    /// Notes for `/metrics` what is known here of topics, partitions and groups.
    func noteTopics() {
        var notes = TopicMetrics.Notes()
        for partition in table.all {
            notes.logBytes[partition.topic, default: 0] &+= partition.storedBytes
            // One more than is shown lets the registry say that there are too many.
            guard notes.ends.count <= MetricsRegistry.seriesMax, partition.holdsClientRecords,
                partition.isConfirmedLeader
            else { continue }
            notes.ends.append(
                (partition.topic, partition.id, partition.highWatermark.rawValue)
            )
        }
        notes.hanging = hangingTransactions()
        notes.waitingLetters = waitingDeadLetters()
        notes.committed = coordinator.committedOffsets(max: MetricsRegistry.seriesMax + 1)
        shared.limits.topicMetrics.take(notes, of: others.number)
    }
}

extension ConsumerGroupCoordinator {
    /// What the groups that are coordinated here have committed; of too many some.
    fileprivate func committedOffsets(
        max: Int
    ) -> [(group: String, topic: String, partition: Int32, offset: Int64)] {
        var found: [(group: String, topic: String, partition: Int32, offset: Int64)] = []
        for part in sortedPartitions {
            guard case .active = part.phase else { continue }
            for (id, group) in part.store.groups where id.utf8.count <= TopicMetrics.groupBytesMax {
                for (topic, partitions) in group.offsets {
                    // Clients take a negative offset to mean that there is none.
                    for (partition, committed) in partitions where committed.offset >= 0 {
                        guard found.count < max else { return found }
                        found.append((id, topic, partition, committed.offset))
                    }
                }
            }
        }
        return found
    }
}
