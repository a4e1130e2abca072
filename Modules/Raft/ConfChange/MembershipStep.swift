public import Model

/// The members of a group as their leader sees them.
public struct MembershipView {
    /// The leading replica.
    public var own: NodeID
    /// The members as far as changes of them were applied.
    public var members: ConfState
    /// The log's end a while ago, at most a second: who has reached it has caught up.
    ///
    /// - Source: Raft thesis 4.2.1: a last round of replication shorter than an election timeout.
    public var mark: LogIndex
    /// How far a member's log is known to match, and whether the member answers; nil if unknown.
    public var progress: (NodeID) -> (match: LogIndex, isActive: Bool)?

    /// Describes a group.
    public init(
        own: NodeID,
        members: ConfState,
        mark: LogIndex,
        progress: @escaping (NodeID) -> (match: LogIndex, isActive: Bool)?
    ) {
        self.own = own
        self.members = members
        self.mark = mark
        self.progress = progress
    }

    /// Voters of both configurations, and learners.
    public var all: [NodeID] { members.voters + members.votersOutgoing + members.learners }

    /// Whether a replica answers.
    public func isActive(_ node: NodeID) -> Bool { node == own || progress(node)?.isActive == true }

    /// Whether a replica answers and has every entry up to `mark`.
    public func hasCaughtUp(_ node: NodeID) -> Bool {
        guard node != own else { return true }
        guard let (match, isActive) = progress(node) else { return false }
        return isActive && match >= mark
    }

    /// Whether these voters could commit without waiting for one that does not answer.
    public func isMajorityActive(of voters: [NodeID]) -> Bool {
        voters.count { isActive($0) } > voters.count / 2
    }
}

/// The members that a group is to have.
public struct MembershipTarget {
    /// Replicas that join and leave in the same change, once all that join have caught up.
    public struct Exchange: Equatable, Sendable {
        /// Replicas that are to vote.
        public var joining: [NodeID]
        /// Voters and learners that are to be removed.
        public var leaving: [NodeID]

        /// Describes an exchange.
        public init(joining: [NodeID], leaving: [NodeID]) {
            self.joining = joining
            self.leaving = leaving
        }
    }

    /// Who is to vote in the end; the first one is the preferred leader.
    public var voters: [NodeID]
    /// What has to change for that.
    ///
    /// Members that stand in no exchange stay as they are.
    public var exchanges: [Exchange]
    /// Replicas that are to join and do not run yet: they cannot be added.
    public var notStarted: [NodeID]
    /// Voters that have to be removed before their successors can start.
    public var removedFirst: [NodeID]

    /// Describes a target.
    public init(
        voters: [NodeID],
        exchanges: [Exchange],
        notStarted: [NodeID] = [],
        removedFirst: [NodeID] = []
    ) {
        self.voters = voters
        self.exchanges = exchanges
        self.notStarted = notStarted
        self.removedFirst = removedFirst
    }
}

/// What the leader of a group does next so that the group gets the members that it is to have.
///
/// The steps follow from the group and its target alone, so that a new leader simply goes on.
public enum MembershipStep: Equatable, Sendable {
    /// Nothing, until something changes.
    case wait(MembershipDelay)
    /// Change the members; jointly if more than one changes.
    case change([ConfChangeSingle])
    /// Hand the leadership to another voter.
    case transfer(NodeID)
}

/// Why a change of members does not go on at the moment.
public enum MembershipDelay: Equatable, Sendable {
    /// A joint configuration is being left.
    case leavingJoint
    /// A replica that is to join does not run yet.
    case notStarted(NodeID)
    /// A replica that is to vote or to lead has not all entries yet, or does not answer.
    case catchingUp(NodeID)
    /// Too many of the voters that would be left do not answer.
    case noMajority
}

extension MembershipStep {
    /// The next step; nil if the group has the members that it is to have.
    ///
    /// 1. A joint configuration is left first; RaftHost does that, whoever began it.
    /// 2. Learners that are to leave are removed.
    /// 3. Voters that stand in the way of their successors are removed. Silent ones go first: the
    ///    others may be needed for a majority until then, and stay until a majority of the rest
    ///    has caught up. If the rest has no majority, a new replica gets its vote first. The same
    ///    holds if the rest is a single voter, and the target has three or more.
    /// 4. Each replica that is to join is added as a learner, and gets the entries.
    /// 5. When those of an exchange have caught up, one change gives them their votes and removes
    ///    the voters that are to leave.
    /// 6. A leader that is to leave keeps its vote, and hands the leadership over. The next leader
    ///    removes it.
    ///
    /// - Source: Raft thesis 4.2.1 and 4.2.2.
    public static func next(
        towards target: MembershipTarget,
        in group: MembershipView
    ) -> MembershipStep? {
        let members = group.members
        guard members.votersOutgoing.isEmpty else { return .wait(.leavingJoint) }
        let leaving = target.exchanges.flatMap(\.leaving)
        if let learner = members.learners.first(where: { leaving.contains($0) }) {
            return .change([ConfChangeSingle(.removeNode, learner)])
        }
        let inTheWay = members.voters.filter { target.removedFirst.contains($0) }
        if let voter = inTheWay.first(where: { !group.isActive($0) }) ?? inTheWay.first {
            let rest = members.voters.filter { $0 != voter }
            guard group.isMajorityActive(of: rest) else {
                // Nothing can change without a majority of the present voters.
                let mayChange = group.isMajorityActive(of: members.voters)
                return mayChange ? addAnotherVoter(target, group) : .wait(.noMajority)
            }
            // A group that is to outlast the loss of a replica never depends on a single one.
            if rest.count == 1, target.voters.count > 2 {
                let step = addAnotherVoter(target, group)
                guard step == .wait(.noMajority), let node = target.notStarted.first else {
                    return step
                }
                return .wait(.notStarted(node))
            }
            // One that has only answered a heartbeat may yet find that its log is of no use.
            let behind = rest.filter { !group.hasCaughtUp($0) }
            if group.isActive(voter), behind.count * 2 >= rest.count {
                return .wait(.catchingUp(behind[0]))
            }
            guard voter != group.own else { return handOver(target, group) }
            return .change([ConfChangeSingle(.removeNode, voter)])
        }
        let missing = target.exchanges.flatMap(\.joining).filter { !group.all.contains($0) }
        if let node = missing.first(where: { !target.notStarted.contains($0) }) {
            return .change([ConfChangeSingle(.addLearnerNode, node)])
        }
        if let node = missing.first { return .wait(.notStarted(node)) }
        return exchange(target, group)
    }

    /// Gives a new replica its vote early, so that a needed voter can make way for its successor.
    private static func addAnotherVoter(
        _ target: MembershipTarget,
        _ group: MembershipView
    ) -> MembershipStep {
        let running = target.exchanges.flatMap(\.joining).filter { !target.notStarted.contains($0) }
        if let node = running.first(where: { !group.all.contains($0) }) {
            return .change([ConfChangeSingle(.addLearnerNode, node)])
        }
        let learners = running.filter { group.members.learners.contains($0) }
        if let node = learners.first(where: group.hasCaughtUp) {
            return .change([ConfChangeSingle(.addNode, node)])
        }
        return .wait(learners.first.map { .catchingUp($0) } ?? .noMajority)
    }

    /// Steps 5 and 6.
    private static func exchange(
        _ target: MembershipTarget,
        _ group: MembershipView
    ) -> MembershipStep? {
        let voters = group.members.voters
        let ready = target.exchanges.filter { $0.joining.allSatisfy(group.hasCaughtUp) }
        let joining = ready.flatMap(\.joining).filter { !voters.contains($0) }
        let leaving = voters.filter { node in ready.contains { $0.leaving.contains(node) } }
        let changes =
            joining.map { ConfChangeSingle(.addNode, $0) }
            + leaving.filter { $0 != group.own }.map { ConfChangeSingle(.removeNode, $0) }
        if !changes.isEmpty {
            let rest = voters.filter { !leaving.contains($0) } + joining
            return group.isMajorityActive(of: rest) ? .change(changes) : .wait(.noMajority)
        }
        if leaving.contains(group.own) { return handOver(target, group) }
        let behind = target.exchanges.flatMap(\.joining).first { !group.hasCaughtUp($0) }
        return behind.map { .wait(.catchingUp($0)) }
    }

    /// Hands over to the first voter that could lead at once: the preferred leader, if it can.
    private static func handOver(
        _ target: MembershipTarget,
        _ group: MembershipView
    ) -> MembershipStep {
        let voters = group.members.voters
        let staying = target.voters.filter { voters.contains($0) }
        let others = (staying + voters.filter { !staying.contains($0) }).filter { $0 != group.own }
        guard let node = others.first(where: group.hasCaughtUp) else {
            return .wait(.catchingUp(others.first ?? group.own))
        }
        return .transfer(node)
    }
}
