import Disk
import Metadata
import Model
import Raft
import RaftHost
import RaftLog
import Telemetry

/// Judges how this broker is: its partitions, its disk and its controllers.
///
/// Each shard looks at its own partitions, and hears from the others how theirs are.
///
/// - Thread: the shard's event loop.
final class HealthMonitor {
    let shard: Shard
    let metadata: MetadataCache
    private let controllers: (any ControllerAccess)?
    private let metrics: BrokerMetrics
    /// What the last look here has found.
    private(set) var condition = ShardCondition()
    /// What the other shards have said last, by their numbers.
    private var others: [Int: ShardCondition] = [:]
    /// How the whole broker is.
    private(set) var health = ClusterHealth()
    /// The troubles of the whole broker at the last look.
    private(set) var troubles: [Trouble] = []

    init(
        shard: Shard,
        metadata: MetadataCache,
        controllers: (any ControllerAccess)?,
        metrics: BrokerMetrics
    ) {
        self.shard = shard
        self.metadata = metadata
        self.controllers = controllers
        self.metrics = metrics
    }

    /// Learns how another shard is.
    func take(_ condition: ShardCondition, of shard: Int) {
        others[shard] = condition
        metadata.heardElsewhere = others.values.reduce(into: []) { $0.formUnion($1.heard) }
        join()
    }

    private func join() {
        var health = condition.health
        for other in others.values {
            health.add(other.health)
            // Near a limit one shard may refuse records while another one still takes them.
            if other.health.disk.rawValue > health.disk.rawValue {
                health.disk = other.health.disk
                health.crowdedDirectories = other.health.crowdedDirectories
            }
        }
        self.health = health
        metrics.underReplicated.set(health.underReplicated)
        metrics.withoutLeader.set(health.withoutLeader)
        for (kind, gauge) in metrics.troubles {
            let isThere =
                switch kind {
                case .damagedData: health.damaged > 0
                case .missingDirectory: !health.missingDirectories.isEmpty
                default: troubles.contains { $0.kind == kind }
                }
            gauge.set(isThere ? 1 : 0)
        }
    }

    /// Takes the troubles as they are now; the first shard tells which began and which ended.
    private func takeTroubles() {
        // Not in `lookForTroubles`: until that first runs, the broker would seem healthy.
        if let lost = shard.table.all.first(where: { $0.replica?.hasLostState == true }) {
            shard.shared.limits.troubles.note(.lostState(topic: lost.topic, partition: lost.id))
        }
        if let lost = shard.manager.directories.first(where: \.mayHaveLostEntries) {
            shard.shared.limits.troubles.note(.lostRecords(directory: lost.path))
        }
        for one in shard.table.all where one.replica?.lookForStall() == true {
            shard.shared.limits.troubles.note(.stalledCopy(topic: one.topic, partition: one.id))
        }
        if let late = shard.table.all.first(where: { $0.replica?.hasLateProposal == true }) {
            shard.shared.limits.troubles.note(.lateWrites(topic: late.topic, partition: late.id))
        }
        // A restart may follow a reload at once.
        if shard.options.hasRefusedSettings() {
            shard.shared.limits.troubles.note(.refusedSettings)
        } else {
            shard.shared.limits.troubles.end(.refusedSettings)
        }
        let before = troubles
        troubles = shard.shared.limits.troubles.current()
        guard shard.others.number == 0 else { return }
        for one in troubles where !before.contains(where: { $0.kind == one.kind }) {
            BrokerLogLines.troubleBegan(one, shard.logger)
        }
        for one in before where !troubles.contains(where: { $0.kind == one.kind }) {
            BrokerLogLines.troubleEnded(one, shard.logger)
        }
    }

    /// Judges anew; done once a second.
    ///
    /// While replicas move, as many replicas as before the move are enough.
    ///
    /// - Parameter isMember: whether the broker belongs to a cluster.
    func look(isMember: Bool) -> ClusterHealth {
        shard.noteAssignments()
        let heard = leadingBrokers()
        metadata.heard = heard
        var health = ClusterHealth()
        health.isMember = isMember
        health.controllers = controllers?.standing ?? .led
        health.lacksMetadata = isMember && metadata.version == 0 && health.controllers != .led
        health.disk =
            switch shard.manager.diskState {
            case .ample: .roomy
            case .low: .nearlyFull
            case .full: .full
            }
        if health.disk != .roomy { health.crowdedDirectories = shard.manager.crowdedDirectories }
        health.missingDirectories = shard.options.missingDirectories
        takeTroubles()
        health.troubles = troubles.map(\.what)
        health.hasHangingDisk =
            troubles.contains { $0.kind == .hangingWrites }
            || shard.stuckReaders.values.contains(where: \.isStuck)
        for partition in shard.table.all {
            if let replica = partition.replica { health.add(judge(partition, replica)) }
        }
        for _ in 0..<awaitingDirectories() { health.add(ClusterHealth.Partition(hasLeader: false)) }
        condition = ShardCondition(
            health: health,
            leaders: shard.manager.leaderCount,
            refusing: shard.table.all.count(where: lacksRoomElsewhere),
            heard: heard
        )
        join()
        return self.health
    }

    /// How many partitions can have no leader, and have their copy here in a missing directory.
    ///
    /// No shard runs them, so the first one counts them all.
    private func awaitingDirectories() -> Int {
        let cluster = metadata.cluster
        guard shard.others.number == 0, !shard.options.missingDirectories.isEmpty,
            let broker = cluster.broker(shard.options.brokerID), broker.isOnline
        else { return 0 }
        return cluster.partitions(on: broker.id).count { partition in
            partition.info.replicas(on: broker.id).allSatisfy { broker.misses($0.directoryID) }
                && !metadata.canHaveLeader(partition.info)
        }
    }

    private func judge(_ partition: Partition, _ replica: Replica) -> ClusterHealth.Partition {
        let isDamaged = replica.lacksEntries || replica.failsToRead || replica.isFirstStateDamaged
        guard !replica.isSuspect, replica.configuration.voters.contains(replica.nodeID) else {
            // A damaged replica has no leader, and neither has a new one at first. The controllers
            // know whether other replicas serve the partition.
            let leader = metadata.leader(of: partition.identity.group)?.node
            // A leader that has died cannot report that it leads no more.
            let isLed = leader.map { $0 != partition.identity.node && metadata.isOnline($0.broker) }
            return ClusterHealth.Partition(
                hasLeader: isLed == true,
                isDamaged: isDamaged || replica.isSuspect
            )
        }
        guard partition.leadership.isLeader else {
            return ClusterHealth.Partition(
                hasLeader: partition.leadership.leader != .none,
                isDamaged: isDamaged
            )
        }
        let wanted = partition.replicasWanted ?? replica.configuration.voters.count
        let lags = partition.recentCommits.showsLag && partition.inSyncNodes.count < wanted
        return ClusterHealth.Partition(
            // A leader that has lost its majority serves nobody, but steps down only after a while.
            hasLeader: replica.isAnsweredByQuorum && !replica.lookForStall(),
            lacksCopies: lags || replica.answeringVoters < wanted,
            isDamaged: isDamaged,
            refusesAcksAll: partition.copiesMin > wanted
        )
    }

    /// Whether a leader refuses clients' records because the disks of other brokers are full.
    ///
    /// That is said, but does not make this broker unhealthy: it may be the last one with room.
    private func lacksRoomElsewhere(_ partition: Partition) -> Bool {
        guard partition.isConfirmedLeader, let replica = partition.replica else { return false }
        return !replica.takesClientRecords && replica.hasRoom(on: replica.nodeID)
            && partition.holdsClientRecords
    }

    /// Which brokers lead partitions with a replica here, though the controllers do not hear them.
    private func leadingBrokers() -> Set<BrokerID> {
        var heard: Set<BrokerID> = []
        for partition in shard.table.all {
            let leadership = partition.leadership
            guard leadership.leader != .none, !leadership.isLeader,
                !metadata.isHeardByControllers(leadership.leader.broker), !partition.isElecting
            else { continue }
            heard.insert(leadership.leader.broker)
        }
        return heard
    }

    /// What systemd shows: `serving: 12 partitions, leader of 4, 0 under-replicated`, and what is
    /// wrong if anything is.
    var statusLine: String {
        let count = health.partitions
        let served = count - health.withoutLeader
        let partitions = count == 1 ? "1 partition" : "\(count) partitions"
        let serving =
            health.withoutLeader == 0
            ? "serving: \(partitions)" : "serving only \(served) of \(partitions)"
        let leaders = others.values.reduce(shard.manager.leaderCount) { $0 + $1.leaders }
        let line = "\(serving), leader of \(leaders), \(health.shortages)"
        var remarks = health.remarks
        let refusing = others.values.reduce(condition.refusing) { $0 + $1.refusing }
        if refusing > 0 {
            let which = refusing == 1 ? "1 partition" : "\(refusing) partitions"
            remarks.append("too few copies have room: the records of \(which) are refused")
        }
        return ([line] + remarks).joined(separator: "; ")
    }
}
