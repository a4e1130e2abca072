/// A partition that would lose its quorum if a broker stopped, or has lost it.
public struct QuorumAtRisk: Equatable, Sendable {
    /// The partition.
    public let partition: PartitionName
    /// The brokers with its other copies that are away or behind.
    public let missing: [Int32]
    /// The brokers with its copies whose disks are full; they are not among ``missing``.
    public var full: [Int32] = []
    /// The brokers whose copies are in sync, but damaged.
    public var damaged: [Int32] = []
}

extension ClusterDescription {
    /// The partitions that have a quorum, lose it with this broker, and will not once all their
    /// copies are up to date again.
    ///
    /// Partitions without a missing copy hold nobody up, nor do those of one copy or those that
    /// have no quorum already. A copy on a broker with a full disk does not help: it may be in
    /// sync, but takes no further records. The same holds while the writes of a broker hang.
    ///
    /// Not every copy need have a vote: after a recovery and during a move, fewer than half of them
    /// may be the quorum. So a partition that has a leader needs its last two copies in sync.
    ///
    /// - Parameters:
    ///   - moves: those under way; the copies from before a move must keep a quorum, too.
    ///   - steadyVoters: for partitions whose votes are known, the brokers that have one. If these
    ///     are three or more, the other copies do not count. With fewer, waiting for those helps.
    ///   - directories: those of brokers that have both full disks and others. Where these do not
    ///     tell of a copy, it counts as on a full one.
    ///   - damaged: for each partition, the brokers whose copies are damaged. Such a copy may
    ///     still vote, but it is no substitute for a whole one.
    public func partitionsAtRisk(
        withoutBroker broker: Int32,
        moves: [ReassignmentDescription] = [],
        steadyVoters: [PartitionName: [Int32]] = [:],
        directories: [DirectoryDescription] = [],
        damaged: [PartitionName: [Int32]] = [:]
    ) -> [QuorumAtRisk] {
        let adding = Dictionary(moves.map { ($0.partition, $0.adding) }) { $1 }
        let fullCopies = fullCopies(among: directories)
        let hanging = brokers.filter { $0.condition?.hasHangingWrites == true }.map(\.id)
        return topics.flatMap { topic in
            topic.partitions.compactMap { partition -> QuorumAtRisk? in
                let name = PartitionName(topic.name, partition.id)
                let full = fullCopies(name)
                var partition = partition
                if let steady = steadyVoters[name], steady.count > 2,
                    steady.allSatisfy(partition.replicas.contains)
                {
                    partition.replicas = partition.replicas.filter(steady.contains)
                    partition.inSync = partition.inSync.filter(steady.contains)
                }
                let live = partition.inSync.filter {
                    !partition.offline.contains($0) && !hanging.contains($0)
                }
                // A copy that lags is not in sync, but its vote may be what keeps the leader.
                let running = partition.replicas.filter { !partition.offline.contains($0) }
                let roomy = live.filter { !full.contains($0) }
                let harmed = damaged[name] ?? []
                let whole = live.filter { !harmed.contains($0) }
                let voters = partition.leader < 0 ? [live] : [live, running, roomy, whole]
                let added = adding[name] ?? []
                let former = partition.replicas.filter { !added.contains($0) }
                let isAtRisk = voters.contains {
                    Self.losesQuorum(members: partition.replicas, live: $0, without: broker)
                        || Self.losesQuorum(members: former, live: $0, without: broker)
                }
                let counted = whole.contains(broker) ? whole : live
                let isAmongLast =
                    partition.leader >= 0 && partition.replicas.count > 2 && counted.count <= 2
                    && counted.contains(broker)
                guard isAtRisk || isAmongLast else { return nil }
                return QuorumAtRisk(
                    partition: name,
                    missing: partition.replicas.filter { !live.contains($0) && !full.contains($0) },
                    full: partition.replicas.filter(full.contains),
                    damaged: live.filter(harmed.contains)
                )
            }
        }
    }

    /// The partitions that have just as many copies in sync as `acks=all` needs, with this broker.
    ///
    /// Where no copy is missing or full, all are needed, and there is no better time for a stop.
    ///
    /// - Parameters:
    ///   - copiesMin: ``minInsyncReplicas`` by topic; up to 2, a quorum asks for no less.
    ///   - directories: those of brokers that have both full disks and others.
    public func partitionsLosingAcksAll(
        withoutBroker broker: Int32,
        copiesMin: [String: Int],
        directories: [DirectoryDescription] = []
    ) -> [QuorumAtRisk] {
        let fullCopies = fullCopies(among: directories)
        let hanging = brokers.filter { $0.condition?.hasHangingWrites == true }.map(\.id)
        return topics.flatMap { topic -> [QuorumAtRisk] in
            guard let needed = copiesMin[topic.name], needed > 2, !topic.isInternal else {
                return []
            }
            return topic.partitions.compactMap { partition -> QuorumAtRisk? in
                let name = PartitionName(topic.name, partition.id)
                let full = fullCopies(name)
                let useless: [Int32] = partition.offline + hanging + full
                let live = partition.inSync.filter { !useless.contains($0) }
                guard live.count == needed, live.contains(broker) else { return nil }
                return QuorumAtRisk(
                    partition: name,
                    missing: partition.replicas.filter { !live.contains($0) && !full.contains($0) },
                    full: partition.replicas.filter(full.contains)
                )
            }
        }
    }

    /// Tells for a partition which brokers would have no room for its records.
    ///
    /// To name too many is not the safe side: a quorum that seems to be lost holds nobody up.
    private func fullCopies(
        among directories: [DirectoryDescription]
    ) -> (PartitionName) -> [Int32] {
        let crowded = brokers.filter { $0.condition?.diskState == 2 }
        var roomy: [Int32: Set<PartitionName>] = [:]
        for broker in crowded {
            guard let paths = broker.condition?.fullDirectories, !paths.isEmpty else { continue }
            let own = directories.filter { $0.broker == broker.id }
            let onFullDisk = own.filter { paths.contains($0.path) }.flatMap(\.copies.keys)
            roomy[broker.id] = Set(own.flatMap(\.copies.keys)).subtracting(onFullDisk)
        }
        return { name in crowded.map(\.id).filter { roomy[$0]?.contains(name) != true } }
    }

    /// The partitions with a copy on a broker that have several copies and no leader.
    ///
    /// They need the copies that are away, and those that are left: this one, too.
    public func leaderlessPartitions(ofBroker broker: Int32) -> [QuorumAtRisk] {
        topics.flatMap { topic in
            topic.partitions.filter {
                $0.leader < 0 && $0.replicas.count > 1 && $0.replicas.contains(broker)
            }.map {
                QuorumAtRisk(partition: PartitionName(topic.name, $0.id), missing: $0.offline)
            }
        }
    }

    /// The brokers with expired peer certificates that a quorum would need without this broker.
    ///
    /// Their open connections go on, but an election and a restarted broker need new ones.
    ///
    /// - Parameter now: seconds since 1970.
    public func cutOff(
        withoutBroker broker: Int32,
        _ daemons: [DaemonCertificates],
        now: Int64
    ) -> [Int32] {
        let expired = daemons.filter { daemon in
            !daemon.isController
                && daemon.certificates.contains { $0.purpose == "peer" && $0.notAfter < now }
        }.map(\.id)
        var needed: Set<Int32> = []
        for partition in topics.flatMap(\.partitions)
        where partition.replicas.count > 2 && partition.replicas.contains(broker) {
            let others = partition.inSync.filter { $0 != broker && !partition.offline.contains($0) }
            let cutOff = others.filter(expired.contains)
            let left = others.count - cutOff.count
            if left <= partition.replicas.count / 2 { needed.formUnion(cutOff) }
        }
        return needed.sorted()
    }

    /// How many partitions nobody can write to while this broker is away, since it has one of two
    /// copies, or the only one.
    public func thinPartitions(ofBroker broker: Int32) -> Int {
        topics.flatMap(\.partitions).count { partition in
            partition.replicas.count <= 2 && partition.replicas.contains(broker)
        }
    }

    static func losesQuorum(members: [Int32], live: [Int32], without node: Int32) -> Bool {
        let live = members.filter { live.contains($0) }
        guard live.contains(node), live.count < members.count else { return false }
        let quorum = members.count / 2 + 1
        return live.count >= quorum && live.count - 1 < quorum
    }
}

extension QuorumDescription {
    /// The controllers that are away, if their quorum would be lost without this one; else none.
    public func missing(withoutController id: Int32) -> [Int32] {
        let voters = controllers.filter(\.isVoter)
        let live = voters.filter(\.isActive).map(\.id)
        let isAtRisk = ClusterDescription.losesQuorum(
            members: voters.map(\.id),
            live: live,
            without: id
        )
        return isAtRisk ? voters.filter { !$0.isActive }.map(\.id) : []
    }

    /// The controllers that are away or lack an entry, if nothing could be committed without this
    /// one; else none.
    ///
    /// A controller whose disk hangs or is full still answers the leader, but stores nothing.
    public func behind(_ entry: Int64, withoutController id: Int32) -> [Int32] {
        var storing = self
        for place in controllers.indices where controllers[place].end < entry {
            storing.controllers[place].isActive = false
        }
        return storing.missing(withoutController: id)
    }

    /// The voters that take no new connections, if a quorum would need them without this one.
    ///
    /// An election needs new connections. A follower that takes none itself is not held back: a
    /// restart may be what mends it.
    public func cutOff(withoutController id: Int32) -> [Int32] {
        let voters = controllers.filter(\.isVoter)
        guard let own = voters.first(where: { $0.id == id }), own.isActive,
            own.takesConnections || id == leader
        else { return [] }
        let others = voters.filter { $0.id != id && $0.isActive }
        guard others.count(where: \.takesConnections) <= voters.count / 2 else { return [] }
        return others.filter { !$0.takesConnections }.map(\.id)
    }
}
