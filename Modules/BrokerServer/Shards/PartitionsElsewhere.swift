import Model
import Raft
import RaftHost
import RaftLog

/// What the other shards of a broker say of a partition that one of them hosts.
struct PartitionSummary: Equatable, Sendable {
    let identity: GroupIdentity
    let leadership: Leadership
    /// Whether the next leader is about to be known.
    let isElecting: Bool
    /// As in `Partition`.
    let awaitsFirstLeader: Bool
    /// The replicas that keep up, if this broker's one leads.
    let inSync: [NodeID]?

    init(_ partition: Partition) {
        identity = partition.identity
        leadership = partition.leadership
        awaitsFirstLeader = partition.awaitsFirstLeader
        isElecting = partition.isElecting || awaitsFirstLeader
        inSync = partition.inSyncNodesIfLeader
    }
}

/// The partitions that the other shards of a broker host, as they have said last.
///
/// - Thread: the event loop of the shard that hears this.
final class PartitionsElsewhere {
    /// The groups of a topic by partition number, 0 where there is none.
    ///
    /// If two topics have the same name, these are the partitions of the newer one.
    private final class Topic {
        let name: String
        var groups: [RaftGroupID] = []

        init(name: String) { self.name = name }

        subscript(_ partition: Int32) -> RaftGroupID? {
            get {
                guard groups.indices.contains(Int(partition)) else { return nil }
                let group = groups[Int(partition)]
                return group == 0 ? nil : group
            }
            set {
                while groups.count <= Int(partition) { groups.append(0) }
                groups[Int(partition)] = newValue ?? 0
            }
        }
    }

    private var byGroup: [RaftGroupID: PartitionSummary] = [:]
    private var byName: [String: Topic] = [:]
    /// The topic that was asked for last: most requests are for the same one.
    private var recent: Topic?

    /// What is known of a group; nil if no other shard hosts it.
    subscript(group: RaftGroupID) -> PartitionSummary? { byGroup[group] }

    /// The group of a partition.
    func group(_ topic: String, _ partition: Int32) -> RaftGroupID? {
        if let recent, recent.name == topic { return recent[partition] }
        guard let found = byName[topic] else { return nil }
        recent = found
        return found[partition]
    }

    /// Whether the next leader of a partition of a topic is about to be known.
    func isElecting(_ topic: String) -> Bool {
        byName[topic]?.groups.contains { byGroup[$0]?.isElecting ?? false } ?? false
    }

    /// Takes what a shard says of a group; nil if it does not host it any more.
    func take(_ group: RaftGroupID, _ summary: PartitionSummary?) {
        let former = byGroup[group]
        byGroup[group] = summary
        guard let identity = (summary ?? former)?.identity else { return }
        let (topic, number) = (identity.topicName, identity.partition.rawValue)
        if summary != nil {
            let known = byName[topic] ?? Topic(name: topic)
            byName[topic] = known
            known[number] = max(known[number] ?? 0, group)
        } else if let known = byName[topic], known[number] == group {
            known[number] = nil
            guard known.groups.allSatisfy({ $0 == 0 }) else { return }
            byName[topic] = nil
            recent = nil
        }
    }

    /// Where another broker's peer listener was when a group was started that it belongs to.
    func peerAddress(of broker: BrokerID) -> String? {
        for summary in byGroup.values {
            for member in summary.identity.members where member.node.broker == broker {
                return member.address
            }
        }
        return nil
    }
}

extension Shard {
    /// Lets the other shards know of a partition, unless they know all this.
    func announce(_ group: RaftGroupID) {
        guard !others.areNone else { return }
        let partition = table.partition(of: group)
        let summary = partition.map { PartitionSummary($0) }
        guard summary != announced[group] else { return }
        announced[group] = summary
        // A new leader is confirmed before all followers have answered it. The others must not
        // count as behind until the next look.
        if let replica = partition?.replica {
            replica.watchedMembers = replica.configuration.voters.filter {
                summary?.inSync?.contains($0) == false
            }
        }
        others.tellAll { broker in
            broker.elsewhere.take(group, summary)
            broker.metadata.replicaChanged()
        }
    }

    /// The replicas that keep up, for an answer to a client; nil unless this shard leads the group.
    ///
    /// The other shards are told as well, at the end of this turn: the client's next request may
    /// reach one of them.
    func inSyncNodesForClient(of group: RaftGroupID) -> [NodeID]? {
        guard let nodes = table.partition(of: group)?.inSyncNodesIfLeader else { return nil }
        if !others.areNone, nodes != announced[group]?.inSync { announce(group) }
        return nodes
    }

    /// Looks for changes that cause no event, such as a leader that has fallen silent.
    ///
    /// It is called ten times a second, and looks at each partition twice a second.
    ///
    /// Most partitions are idle; comparing one number shows that they have not changed.
    func announceNews(_ ticks: UInt64) {
        guard !others.areNone else { return }
        let partitions = table.all
        for place in stride(from: Int(ticks % 5), to: partitions.count, by: 5) {
            let partition = partitions[place]
            let rest = partition.restNumber
            if let rest, rest == partition.announcedRest { continue }
            announce(partition.identity.group)
            partition.announcedRest = rest
        }
    }
}
