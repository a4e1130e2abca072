import Model

// Reassignments, replacements of lost replicas, and the members that groups have committed.
extension ClusterMetadata {
    mutating func reassign(_ move: PartitionReassignment) -> [Effect] {
        guard let place = place(of: move.group) else {
            return [.refused(.unknownGroup(move.group))]
        }
        var info = topics[place.topic].partitions[place.partition]
        guard let ids = move.brokers ?? info.reassignment?.original else {
            return [.refused(.notReassigned(move.group))]
        }
        if let refusal = refusal(of: [ids]) { return [.refused(refusal)] }
        let before = info.desired.map(\.node)
        var chooser = DirectoryChooser(self)
        let target = ids.map { id in
            guard let broker = broker(id) else { preconditionFailure("unknown broker \(id)") }
            return info.place(on: broker, &chooser)
        }
        guard target != before else { return [] }
        info.setTarget(target, before: before, version)
        set(info, at: place)
        return [.reassignmentChanged(info.group)]
    }

    mutating func replace(_ references: [ReplicaReference]) -> [Effect] {
        var effects: [Effect] = []
        var chooser = DirectoryChooser(self)
        for reference in references {
            guard let place = place(of: reference.group) else { continue }
            var info = topics[place.topic].partitions[place.partition]
            let before = info.desired.map(\.node)
            guard before.contains(reference.node), let lost = info.replica(reference.node),
                let broker = broker(lost.broker)
            else { continue }
            let new = info.replacement(for: lost, on: broker, &chooser)
            let target = before.map { $0 == lost.node ? new : $0 }
            info.setTarget(target, before: before, version)
            set(info, at: place)
            effects.append(.replicaReplaced(reference, by: new))
        }
        return effects
    }

    mutating func settle(_ members: GroupMembers) -> [Effect] {
        guard let place = place(of: members.group) else { return [] }
        var info = topics[place.topic].partitions[place.partition]
        let (removed, isFinished) = info.settle(members)
        guard !removed.isEmpty || isFinished else { return [] }
        set(info, at: place)
        // Data in a directory that is gone need not be deleted.
        let kept = removed.filter { broker($0.broker)?.has($0.directoryID) == true }
        addTombstone(kept.map(\.node), of: info, topics[place.topic])
        var effects: [Effect] = []
        if !removed.isEmpty {
            effects.append(
                .replicasRemoved(
                    removed.map { ReplicaReference(group: info.group, node: $0.node) }
                )
            )
        }
        if isFinished { effects.append(.reassignmentFinished(info.group)) }
        return effects
    }

    /// Puts new founders in the place of all replicas.
    ///
    /// The group keeps its id. The old replicas cannot talk to the new ones, whose node ids they do
    /// not know, and are deleted like all that were removed.
    mutating func empty(_ emptying: PartitionEmptying) -> [Effect] {
        guard let place = place(of: emptying.group) else {
            return [.refused(.unknownGroup(emptying.group))]
        }
        var info = topics[place.topic].partitions[place.partition]
        let lost = info.replicas
        guard lost.map(\.node) == emptying.lost else {
            return [.refused(.replicasDiffer(info.group))]
        }
        for run in emptying.runs where broker(run.broker).map({ BrokerRun($0) }) != run {
            return [.refused(.staleBrokerRun(run.broker))]
        }
        if let refusal = refusal(of: [emptying.brokers]) { return [.refused(refusal)] }
        var chooser = DirectoryChooser(self)
        let incarnation = info.nextIncarnation
        info.replicas = emptying.brokers.compactMap { broker($0) }.map { broker in
            ReplicaInfo(
                node: NodeID(broker: broker.id, incarnation: incarnation),
                directoryID: chooser.next(on: broker)
            )
        }
        info.nextIncarnation += 1
        info.reassignment = nil
        info.origin = emptying.origin
        set(info, at: place)
        let kept = lost.filter { broker($0.broker)?.has($0.directoryID) == true }
        addTombstone(kept.map(\.node), of: info, topics[place.topic])
        return [.partitionEmptied(info.group)]
    }

    /// How many reassignments can go on at the moment.
    ///
    /// The others wait for a broker or for lost data, perhaps for ever. They copy nothing, so they
    /// do not count where the number of moves is limited. Nor do moves to a broker that leaves:
    /// they wait for another target.
    public var advancingReassignmentCount: Int { advancingReassignments.count }

    /// The partitions that ``advancingReassignmentCount`` counts.
    public var advancingReassignments: [PartitionInfo] {
        reassignments.map(\.info).filter { info in
            let replacesOnlyCopy = info.brokers.count == 1 && !info.adding.isEmpty
            return !replacesOnlyCopy && info.adding.allSatisfy { isAt($0) && !isLeaving($0.broker) }
                && info.canHaveLeader { isAt($0) } && hasTargetMajority(info)
                && !mayHaveLostMajority(info)
        }
    }

    /// Whether a voter is away during a move to fewer copies, or after its cancellation.
    ///
    /// Other voters may have left the group just before. It has no leader then, so nobody tells the
    /// controllers. They never begin such moves themselves, so their limit on moves still holds.
    func mayHaveLostMajority(_ info: PartitionInfo) -> Bool {
        let voters = info.presumedVoters
        return (info.desired.count < voters.count || info.adding.isEmpty)
            && !voters.allSatisfy { isAt($0) }
    }

    /// Whether a majority of the brokers in a move's target is online; until then it cannot end.
    func hasTargetMajority(_ info: PartitionInfo) -> Bool {
        let target = info.desired
        return target.count { broker($0.broker)?.isOnline == true } > target.count / 2
    }

    /// Remembers that the data of these replicas have to be deleted.
    mutating func addTombstone(_ nodes: [NodeID], of info: PartitionInfo, _ topic: TopicInfo) {
        guard !nodes.isEmpty else { return }
        let position = tombstones.firstPosition { $0.group >= info.group }
        if position == tombstones.count || tombstones[position].group != info.group {
            let tombstone = Tombstone(
                group: info.group,
                topicID: topic.topicID,
                topic: topic.name,
                partition: info.partition,
                unconfirmed: []
            )
            tombstones.insert(tombstone, at: position)
        }
        let known = tombstones[position].unconfirmed
        tombstones[position].unconfirmed += nodes.filter { !known.contains($0) }
        tombstones[position].unconfirmed.sort()
    }

    private struct Place {
        let topic: Int
        let partition: Int
    }

    private func place(of group: RaftGroupID) -> Place? {
        guard let name = partitionsByGroup[group], let topic = position(of: name.topic) else {
            return nil
        }
        return Place(topic: topic, partition: Int(name.partition.rawValue))
    }

    private mutating func set(_ info: PartitionInfo, at place: Place) {
        precondition(info.inconsistency == nil, "group \(info.group): \(info.inconsistency ?? "")")
        topics[place.topic].partitions[place.partition] = info
        note(info)
    }
}
