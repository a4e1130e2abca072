import Metadata
import Model
import NIOCore
import Raft
import RaftHost
import RaftLog

/// The partitions that speak against stopping a broker.
struct StopObstacle: Sendable {
    /// The first few, in the order of their groups.
    var first: [(group: RaftGroupID, name: String)] = []
    var count = 0
    /// The brokers that are offline, which is why this broker is needed.
    var away: Set<BrokerID> = []
    /// The same for brokers that are back, and still catch up.
    var behind: Set<BrokerID> = []
    /// The same for brokers whose disks are full.
    var full: Set<BrokerID> = []
    /// Whether members change.
    var isChanging = false

    static let namesMax = 3

    /// Adds the partitions of another shard.
    mutating func add(_ other: StopObstacle) {
        first = Array((first + other.first).sorted { $0.group < $1.group }.prefix(Self.namesMax))
        count += other.count
        away.formUnion(other.away)
        behind.formUnion(other.behind)
        full.formUnion(other.full)
        isChanging = isChanging || other.isChanging
    }

    /// A sentence for an operator; nil if nothing speaks against it.
    var text: String? {
        guard count > 0 else { return nil }
        let names = first.map(\.name) + (count > first.count ? ["..."] : [])
        var reasons: [String] = []
        let states = [(away, "is away"), (behind, "catches up"), (full, "has a full disk")]
        for (brokers, state) in states where !brokers.isEmpty {
            let list = brokers.map(\.rawValue).sorted().map { "\($0)" }.joined(separator: ", ")
            reasons.append("broker \(list) \(state)")
        }
        if isChanging { reasons.append("members change") }
        return """
            without this broker \(count == 1 ? "1 partition" : "\(count) partitions") would \
            lose the quorum while \(reasons.joined(separator: " and ")): \
            \(names.joined(separator: ", "))
            """
    }
}

extension PartitionInfo {
    /// The copies that are filled anew, if until then only `node` and one other copy vote.
    ///
    /// A lost copy gives up its vote first. So the group misses no voter, and looks like one of two
    /// copies, for which there is no better time to stop.
    ///
    /// - Parameter isLive: whether another voter takes part.
    func refillsAwaited(
        whenStopping node: NodeID,
        of members: ConfState,
        isLive: (NodeID) -> Bool
    ) -> [NodeID] {
        let voters = members.voters
        guard let reassignment, reassignment.target.count > 2, voters.count == 2,
            voters.contains(node), voters.allSatisfy({ $0 == node || isLive($0) })
        else { return [] }
        return reassignment.target.filter {
            !voters.contains($0) && reassignment.original.contains($0.broker)
        }
    }
}

extension HealthMonitor {
    /// The reasons not to stop now, for the partitions of this shard.
    ///
    /// A partition is such a reason if it has a quorum now, would lose it without this broker, and
    /// would keep it if its offline replicas were back. The metadata say which replicas are online,
    /// and so does the leader if it is here. It also knows who is far behind: nothing could be
    /// committed until that one had caught up. For clients' records a quorum needs room on its
    /// disks, too. A partition whose members are changing is also a reason if the old members have
    /// no majority without this broker, and so is one whose third copy is filled anew.
    var stopObstacle: StopObstacle {
        shard.eventLoop.preconditionInEventLoop()
        var obstacle = StopObstacle()
        for partition in shard.table.all {
            guard let replica = partition.replica, !replica.isSuspect else { continue }
            let isLive = { (node: NodeID) in self.isLive(node, in: partition, replica) }
            let members = replica.configuration
            var missed = members.votersMissed(
                whenStopping: replica.nodeID,
                isLive: isLive,
                isFarBehind: replica.isFarBehind
            )
            // With a full disk here, this broker is no help to those who write.
            if missed.isEmpty, partition.holdsClientRecords, replica.hasRoom(on: replica.nodeID) {
                missed = members.votersMissed(whenStopping: replica.nodeID) {
                    isLive($0) && replica.hasRoom(on: $0)
                }
            }
            if missed.isEmpty, let info = metadata.partition(of: partition.identity.group) {
                missed = info.refillsAwaited(
                    whenStopping: replica.nodeID,
                    of: members,
                    isLive: isLive
                )
            }
            let changes = members.isNeededToLeaveJoint(replica.nodeID, isLive: isLive)
            guard !missed.isEmpty || changes else { continue }
            obstacle.isChanging = obstacle.isChanging || changes
            obstacle.count += 1
            for node in missed {
                if !isLive(node) {
                    obstacle.away.insert(node.broker)
                } else if replica.hasRoom(on: node) {
                    obstacle.behind.insert(node.broker)
                } else {
                    obstacle.full.insert(node.broker)
                }
            }
            if obstacle.first.count < StopObstacle.namesMax {
                let name = "\(partition.topic)-\(partition.id)"
                obstacle.first.append((partition.identity.group, name))
            }
        }
        return obstacle
    }

    /// Whether a partition here has more than two voters.
    ///
    /// Two lose their majority whichever of them stops.
    var isNeededByOthers: Bool {
        shard.table.all.contains { ($0.replica?.configuration.voters.count ?? 0) > 2 }
    }

    private func isLive(_ node: NodeID, in partition: Partition, _ replica: Replica) -> Bool {
        // Both sources can be late: a leader counts a silent replica as active for a while, and the
        // metadata show a broker as online before its replica answers.
        if let progress = replica.progress(of: node), !progress.isActive { return false }
        let info = metadata.partition(of: partition.identity.group)
        let known = info?.replicas.first { $0.node == node }
        return known.map { metadata.isAt($0) } ?? metadata.isOnline(node.broker)
    }
}
