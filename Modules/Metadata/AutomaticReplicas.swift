public import Model

/// The reassignments that give topics more copies when there are more brokers.
public struct MissingCopies: Equatable, Sendable {
    /// The next reassignments.
    public internal(set) var moves: [PartitionReassignment] = []
    /// The first topic that has to wait, because too few brokers have capacity.
    public internal(set) var topicWithoutRoom: TopicName?
}

// Topics whose number of copies depends on the number of brokers.
extension ClusterMetadata {
    /// How many copies a new topic gets if its request names no number: 3 with at least 3 brokers,
    /// else 1.
    ///
    /// With fewer than 2 brokers online it is 1: a partition with 3 copies would have no majority.
    public var automaticReplicas: Int {
        let staying = brokers.filter { !isLeaving($0.id) }
        return staying.count >= Self.automaticReplicasMax
            && staying.count(where: \.isOnline) > Self.automaticReplicasMax / 2
            ? Self.automaticReplicasMax : 1
    }

    private static let automaticReplicasMax = 3

    /// Whether enough brokers are online and stay, so that topics get the copies they lack.
    private var addsCopies: Bool {
        onlineBrokers.count { !isLeaving($0.id) } >= Self.automaticReplicasMax
    }

    /// Whether a partition could take more copies now, if its topic wants them.
    private func mayGrow(_ info: PartitionInfo) -> Bool {
        info.reassignment == nil && info.replicas.count < Self.automaticReplicasMax
            && info.replicas.allSatisfy { isAt($0) && !isLeaving($0.broker) }
    }

    /// Whether a partition gets more copies as soon as it is its turn and brokers have room.
    func awaitsCopies(_ info: PartitionInfo, of topic: TopicInfo) -> Bool {
        mayGrow(info) && topic.configs.hasAutomaticReplicas && addsCopies
    }

    /// The next reassignments that give topics the copies they lack.
    ///
    /// The cluster's own topics come first, and may exceed `replicasMax`. A partition has to wait
    /// if it is being reassigned, or if the broker of one of its copies is offline or being
    /// decommissioned.
    ///
    /// - Parameter limit: how many partitions may be moving at the same time, including others.
    /// - Parameter replicasMax: how many replicas a broker may hold afterwards.
    /// - Parameter full: brokers that get nothing, since their disks are full. New copies get their
    ///   votes together, so one that cannot be filled would hold up the other.
    public func missingCopies(
        atMost limit: Int,
        replicasMax: Int = .max,
        avoiding full: [BrokerID] = []
    ) -> MissingCopies {
        var missing = MissingCopies()
        let room = limit - advancingReassignmentCount
        guard room > 0, addsCopies else { return missing }
        let growing = topics.filter { topic in
            topic.configs.hasAutomaticReplicas
                && topic.partitions.contains { $0.desired.count < Self.automaticReplicasMax }
        }
        guard !growing.isEmpty else { return missing }
        var online = loads().filter(\.isOnline)
        // Like one that leaves, a full broker keeps its copies and gets no more.
        for place in online.indices where full.contains(online[place].broker) {
            online[place].isLeaving = true
        }
        let takers = online.filter { !$0.isLeaving }.map(\.broker)
        var assigner = PartitionAssigner(online)
        for topic in growing.filter(\.name.isInternal) + growing.filter({ !$0.name.isInternal }) {
            assigner.replicasMax = topic.name.isInternal ? .max : replicasMax
            for info in topic.partitions where missing.moves.count < room {
                guard mayGrow(info) else { continue }
                let held = info.replicas.map(\.broker)
                let others = takers.count { !held.contains($0) }
                // To wait for a disk is no lack of capacity.
                guard held.count + others >= Self.automaticReplicasMax else { continue }
                if let brokers = assigner.extend(held, to: Self.automaticReplicasMax) {
                    missing.moves.append(PartitionReassignment(group: info.group, brokers: brokers))
                } else if missing.topicWithoutRoom == nil {
                    missing.topicWithoutRoom = topic.name
                }
            }
        }
        return missing
    }
}
