import Metadata
import Model
import RaftHost

/// Who leads each partition, as far as this broker knows: from the controllers, and from its own
/// replicas where they know better.
///
/// - Thread: the event loop of its shard.
struct LeaderDirectory {
    /// This broker.
    let brokerID: BrokerID
    let metadata: MetadataCache
    let shard: Shard
    let elsewhere: PartitionsElsewhere

    /// The leader of a group: as its own replica sees it where that is newer, or as reported.
    ///
    /// Nil while the replica here knows that the reported leader has gone, or has just started and
    /// cannot know. A replica that has followed nobody for long may itself be cut off: then the
    /// report counts, unless it says that this broker leads.
    func leader(of group: RaftGroupID) -> (node: NodeID, term: Term)? {
        let reported = reportedLeader(of: group)
        let others = reported?.node.broker == brokerID ? nil : reported
        let partition = shard.table.partition(of: group)
        let summary = partition == nil ? elsewhere[group] : nil
        if partition?.awaitsFirstLeader ?? summary?.awaitsFirstLeader ?? false { return nil }
        guard let own = partition?.leadership ?? summary?.leadership,
            own.term >= reported?.term ?? 0
        else { return others }
        if partition?.isElecting ?? summary?.isElecting ?? false { return nil }
        // A leader that nobody confirmed yet may lead a term that nobody joins.
        guard own.leader != .none, !own.isLeader || own.isConfirmed else { return others }
        return (own.leader, own.term)
    }

    /// The leader of every partition that has a known one.
    var all: [RaftGroupID: NodeID] {
        var leaders: [RaftGroupID: NodeID] = [:]
        for topic in metadata.cluster.topics {
            for info in topic.partitions { leaders[info.group] = leader(of: info.group)?.node }
        }
        return leaders
    }

    /// The leader that the controllers have named, or a newer one that `LeaderPoll` has found.
    private func reportedLeader(of group: RaftGroupID) -> (node: NodeID, term: Term)? {
        let reported = metadata.leader(of: group)
        guard !metadata.polled.isEmpty, let info = metadata.partition(of: group),
            let polled = metadata.polled.leader(of: info), polled.term > reported?.term ?? 0
        else { return reported }
        return (polled.node, polled.term)
    }

    /// The other brokers with a replica of a group: most of them reach its leader.
    func relays(of group: RaftGroupID) -> [BrokerID] {
        let brokers = metadata.partition(of: group)?.brokers ?? []
        return brokers.filter { $0 != brokerID && metadata.isOnline($0) }
    }

    /// The other broker whose replica this shard's replica of a group follows, if any.
    ///
    /// What is passed on to there cannot go in circles: if that broker leads no more and follows
    /// another one, it does so in a later term.
    func followed(in group: RaftGroupID) -> BrokerID? {
        guard let own = shard.table.partition(of: group)?.leadership, own.leader != .none,
            own.leader.broker != brokerID
        else { return nil }
        return own.leader.broker
    }

    /// The replica that leads a partition, if known.
    func leader(of topic: String, _ partition: Int32) -> NodeID? {
        guard let info = metadata.partition(topic, partition) else { return nil }
        return leader(of: info.group)?.node
    }

    /// Whether a partition is not known to have come as far as a leader epoch.
    ///
    /// False while most of its copies are away: it may be recovered then, and have lost records.
    func hasNotReached(_ epoch: Int32, _ partition: PartitionInfo) -> Bool {
        guard let leader = leader(of: partition.group) ?? metadata.lastLeader(of: partition.group)
        else {
            return epoch > partition.origin?.term.leaderEpoch ?? 0
                && metadata.canHaveLeader(partition)
        }
        return epoch > leader.term.leaderEpoch
    }

    /// Whether the leader of every partition of a topic is known, from a number on.
    func areKnown(of topic: String, from first: Int = 0) -> Bool {
        guard let info = metadata.topic(named: topic), !info.partitions.isEmpty else {
            return false
        }
        return info.partitions.dropFirst(first).allSatisfy { leader(of: $0.group) != nil }
    }

    /// Whether the next leader of any partition of this shard is about to be known.
    var isElecting: Bool { shard.table.all.contains { $0.isElecting } }

    /// Whether a topic's next leaders are about to be known.
    func isElecting(_ topic: String) -> Bool {
        let isElecting = shard.table.topic(named: topic)?.partitions.contains {
            $0?.isElecting == true || $0?.awaitsFirstLeader == true
        }
        return isElecting == true || elsewhere.isElecting(topic)
    }

    /// A broker that coordinates consumer groups or transactions.
    struct Coordinator {
        let id: BrokerID
        let address: Address
    }

    /// The leader of the partition that a consumer group or a transactional id belongs to, if known
    /// and if clients can reach it.
    ///
    /// - Parameter topic: `__consumer_offsets` or `__transaction_state`.
    func coordinator(
        of key: String,
        in topic: TopicName,
        _ brokers: BrokersAtListener
    ) -> Coordinator? {
        guard let leader = coordinator(of: key, in: topic),
            let address = brokers.address(of: leader)
        else { return nil }
        return Coordinator(id: leader, address: address)
    }

    /// The same for another broker, which reaches all.
    func coordinator(of key: String, in topic: TopicName) -> BrokerID? {
        group(of: key, in: topic).flatMap { leader(of: $0)?.node.broker }
    }

    /// The Raft group of the partition that a consumer group or a transactional id belongs to.
    func group(of key: String, in topic: TopicName) -> RaftGroupID? {
        guard let count = metadata.partitionCount(of: topic.text), count > 0 else { return nil }
        return metadata.partition(topic.text, coordinatorPartition(for: key, of: count))?.group
    }
}
