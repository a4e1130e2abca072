import Metadata
import Model
import Raft

/// A group as its leader sees it while its replicas are reassigned.
struct ReassigningGroup {
    /// The leading replica.
    var own: NodeID
    /// The members as far as changes of them were applied.
    var members: ConfState
    /// The newest target that the group has accepted; 0 for none.
    var accepted: MetadataVersion
    /// Whether an entry that was proposed after these members came into force is committed.
    ///
    /// A majority of the members knows that the new configuration is committed, so they can elect a
    /// leader without the removed members.
    var isSettled: Bool
    /// The log's end at most a second ago; a member that has reached it has caught up.
    ///
    /// - Source: Raft thesis 4.2.1: a last round of replication shorter than an election timeout.
    var mark: LogIndex
    /// How far a member's log is known to match, and whether the member answers.
    var progress: (NodeID) -> (match: LogIndex, isActive: Bool)?
    /// Whether a replica's broker runs and has its data directory.
    var isAt: (ReplicaInfo) -> Bool
    /// Whether a member's disk has room for clients' records.
    var hasRoom: (NodeID) -> Bool
    /// Whether a member waits for others to give it back what is damaged.
    var needsRepair: (NodeID) -> Bool
    /// Whether it has asked for damaged entries; the above also holds for one that is only slow.
    var asksForEntries: (NodeID) -> Bool = { _ in false }
    /// Whether a member, even a damaged one, may have entries that the leader has lost.
    var mayRepairLeader: (NodeID) -> Bool
    /// Whether the leader's copy was scrubbed for this target.
    var isVerified: Bool
    /// Whether the leader's copy has lost entries, so that no learner is filled beyond them.
    var lacksEntries = false

    /// What the next change of members depends on.
    var membership: MembershipView {
        MembershipView(own: own, members: members, mark: mark, progress: progress)
    }

    /// The voters, if no step can change them until a broker is back; else nil.
    ///
    /// New replicas get their votes together, and the old ones leave with that change. So one new
    /// replica that is away holds up all. Only a voter in the way of its successor leaves earlier.
    func steadyVoters(_ info: PartitionInfo) -> [NodeID]? {
        guard info.reassignment?.version == accepted, members.votersOutgoing.isEmpty,
            info.brokers.count == info.replicas.count
        else { return nil }
        let waits = info.desired.contains { replica in
            !members.voters.contains(replica.node) && !isAt(replica)
                && !membership.isActive(replica.node)
        }
        return waits ? members.voters : nil
    }
}

/// What a group takes while it fills a learner; there are only a few places of each kind.
enum FillingPlace: Equatable {
    /// One of those that all learners share.
    case common
    /// The learner's disk is full. It holds up only further learners on the same broker, which
    /// would be sent entries in vain, too.
    case withoutRoom(on: BrokerID)

    /// Whether a group may begin to add its learners while these places are taken.
    static func admits(
        _ learners: [NodeID],
        beside taken: some Collection<FillingPlace?>,
        countMax: Int
    ) -> Bool {
        let needed =
            learners.map { FillingPlace.withoutRoom(on: $0.broker) } + [FillingPlace.common]
        return needed.allSatisfy { place in taken.count(where: { $0 == place }) < countMax }
    }
}

/// What the leader of a partition does next so that its members become those the metadata want.
///
/// The steps follow from the group and the metadata alone, so that a new leader simply goes on.
enum ReassignmentStep: Equatable {
    /// Nothing: the group has accepted a newer target than this broker's metadata hold.
    case waitForMetadata
    /// Nothing: the replicas that stay are damaged, and one that is to leave may repair them.
    case waitForRepair
    /// Scrub the leader's copy: it is to be the only one.
    case verify
    /// Nothing, until something changes.
    case wait(MembershipDelay)
    /// Let the group accept the target, by its version; again when it has removed replicas.
    case accept(MetadataVersion)
    /// Change the members; jointly if more than one changes.
    case change([ConfChangeSingle])
    /// Hand the leadership to a replica that stays.
    case transfer(NodeID)
    /// Nothing any more: the members are those that were wanted.
    case finished
}

extension ReassignmentStep {
    /// Whether the step adds a learner.
    var beginsFilling: Bool {
        guard case .change(let changes) = self else { return false }
        return changes.contains { $0.type == .addLearnerNode }
    }

    /// The place that a group takes with this step; nil if it fills no learner.
    ///
    /// One whose broker is away is filled when it is back, and holds nobody up until then.
    /// Nor does one whose leader has lost entries: it may wait until an operator deletes them.
    func place(in group: ReassigningGroup) -> FillingPlace? {
        if beginsFilling { return .common }
        guard case .wait(.catchingUp(let node)) = self, group.membership.isActive(node) else {
            return nil
        }
        if group.lacksEntries { return nil }
        return group.hasRoom(node) ? .common : .withoutRoom(on: node.broker)
    }

    /// The next step towards the target of a partition; nil if it has none.
    ///
    /// 1. The group accepts the target, so that no leader with older metadata acts against it.
    /// 2. A copy that is to stay alone is verified. Damaged copies that stay are repaired.
    /// 3. The members change, as `MembershipStep` says.
    /// 4. The group accepts the target once more before the data of removed replicas are deleted,
    ///    so that a majority of the remaining ones knows of the removal.
    static func next(for info: PartitionInfo, in group: ReassigningGroup) -> ReassignmentStep? {
        guard let reassignment = info.reassignment else { return nil }
        if group.accepted > reassignment.version { return .waitForMetadata }
        guard group.members.votersOutgoing.isEmpty else { return .wait(.leavingJoint) }
        if group.accepted < reassignment.version || (hasRemoved(info, group) && !group.isSettled) {
            return .accept(reassignment.version)
        }
        if dropsLastWholeCopy(reassignment.target, group) { return .waitForRepair }
        if let step = verification(info, reassignment, group) { return step }
        let target = membershipTarget(info, reassignment.target, group)
        switch MembershipStep.next(towards: target, in: group.membership) {
        case .wait(let delay): return .wait(delay)
        case .change(let changes):
            // A new copy that has stored all entries may still be unable to read them.
            let damaged = changes.first { $0.type == .addNode && group.asksForEntries($0.node) }
            return damaged.map { .wait(.catchingUp($0.node)) } ?? .change(changes)
        case .transfer(let node): return .transfer(node)
        case nil: return group.isSettled ? .finished : .accept(reassignment.version)
        }
    }

    /// Whether all replicas that stay are damaged, and one that is to leave could repair them.
    ///
    /// A replica that joins gets no vote with known damage, so this is false while one joins.
    private static func dropsLastWholeCopy(_ target: [NodeID], _ group: ReassigningGroup) -> Bool {
        let voters = group.members.voters
        guard target.allSatisfy({ voters.contains($0) && group.needsRepair($0) }) else {
            return false
        }
        return group.membership.all.contains { node in
            guard !target.contains(node), group.membership.isActive(node) else { return false }
            // A learner may never have got the entries, so it is waited for only for a time.
            return group.mayRepairLeader(node) || voters.contains(node) && !group.needsRepair(node)
        }
    }

    /// The next step to verify a copy that is to stay alone; nil if none is needed.
    ///
    /// Several copies that stay can repair each other later. A new copy was verified while it was
    /// filled. Nothing waits for a member whose disk is full: it may hold up all writes.
    private static func verification(
        _ info: PartitionInfo,
        _ reassignment: Reassignment,
        _ group: ReassigningGroup
    ) -> ReassignmentStep? {
        guard reassignment.target.count == 1, let only = reassignment.target.first,
            reassignment.original.contains(only.broker), group.members.voters.contains(only),
            !group.isVerified
        else { return nil }
        let membership = group.membership
        // Whoever cancels a move wants the copying to end now.
        if let learner = group.members.learners.first(where: { !membership.hasCaughtUp($0) }) {
            return .change([ConfChangeSingle(.removeNode, learner)])
        }
        let leaving = info.removing.filter { membership.all.contains($0.node) }
        // A new leader has not heard all members yet, and the metadata learn late who is back.
        let running = leaving.filter { group.isAt($0) || membership.isActive($0.node) }
        // If none runs, a removal would wait in the log, and take effect as soon as one is back.
        let sources = running.isEmpty ? leaving : running
        guard sources.contains(where: { group.hasRoom($0.node) }) else { return nil }
        if only == group.own { return .verify }
        return membership.hasCaughtUp(only) ? .transfer(only) : .wait(.catchingUp(only))
    }

    /// What is to change: all replicas in one change.
    private static func membershipTarget(
        _ info: PartitionInfo,
        _ target: [NodeID],
        _ group: ReassigningGroup
    ) -> MembershipTarget {
        let members = group.members
        let notStarted = info.desired.filter { !$0.isStarted }
        let leaving = (members.voters + members.learners).filter { !target.contains($0) }
        return MembershipTarget(
            // Their order says who is to lead, and a full disk would not be given the leadership.
            voters: target.filter(group.hasRoom) + target.filter { !group.hasRoom($0) },
            exchanges: [
                .init(joining: target.filter { !members.voters.contains($0) }, leaving: leaving)
            ],
            notStarted: target.filter { info.replica($0)?.isStarted != true },
            removedFirst: leaving.filter { node in
                guard let replica = info.replica(node) else { return false }
                return notStarted.contains { isInTheWay(replica, of: $0, group) }
            }
        )
    }

    /// Whether a replica has to be removed before its successor can start.
    ///
    /// A damaged one has the directory that its successor needs. One whose own directory has come
    /// back is in the way, too: a broker runs one replica of a group at a time. Usually the
    /// controllers then keep it and drop the successor. They do not if it is still marked as one
    /// that joins, so it has to go.
    private static func isInTheWay(
        _ replica: ReplicaInfo,
        of successor: ReplicaInfo,
        _ group: ReassigningGroup
    ) -> Bool {
        guard replica.broker == successor.broker else { return false }
        return replica.directoryID == successor.directoryID
            || (replica.joins && group.isAt(replica) && group.isAt(successor))
    }

    /// Whether the group has removed replicas that the metadata still hold.
    private static func hasRemoved(_ info: PartitionInfo, _ group: ReassigningGroup) -> Bool {
        info.removing.contains { !group.membership.all.contains($0.node) }
    }

    /// Whether the controllers should be told of a group's members: it has reached its target, or
    /// let replicas go that the metadata still hold.
    static func isNews(_ info: PartitionInfo, _ group: ReassigningGroup) -> Bool {
        guard let reassignment = info.reassignment, group.accepted == reassignment.version,
            group.isSettled, group.members.votersOutgoing.isEmpty
        else { return false }
        return next(for: info, in: group) == .finished || hasRemoved(info, group)
    }
}
