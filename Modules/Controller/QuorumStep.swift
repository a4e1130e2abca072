import Metadata
public import Model
public import Raft

/// The controllers' group as its leader sees it.
public struct QuorumView: Equatable, Sendable {
    /// Another replica, as the leader sees it.
    public struct Peer: Equatable, Sendable {
        /// The replica.
        public var node: NodeID
        /// The last entry that the replica is known to have.
        public var match: LogIndex
        /// Whether the replica was heard recently.
        public var isActive: Bool
        /// The session that was last heard; nil if unknown, as for the leader itself.
        public var session: SessionID?

        /// Describes a replica.
        public init(node: NodeID, match: LogIndex, isActive: Bool, session: SessionID? = nil) {
            self.node = node
            self.match = match
            self.isActive = isActive
            self.session = session
        }
    }

    /// The replica that leads.
    public var own: NodeID
    /// The members, as far as changes were applied.
    public var members: ConfState
    /// The end of the leader's log.
    public var lastIndex: LogIndex
    /// The last entry that is committed.
    public var committed: LogIndex
    /// The last entry that the leader has stored and applied.
    public var applied: LogIndex
    /// All members, including the leader.
    public var peers: [Peer]

    /// Describes the group.
    public init(
        own: NodeID,
        members: ConfState,
        lastIndex: LogIndex,
        committed: LogIndex,
        applied: LogIndex,
        peers: [Peer]
    ) {
        self.own = own
        self.members = members
        self.lastIndex = lastIndex
        self.committed = committed
        self.applied = applied
        self.peers = peers
    }

    func peer(_ node: NodeID) -> Peer? { peers.first { $0.node == node } }

    func isActive(_ node: NodeID) -> Bool { membership(mark: lastIndex).isActive(node) }

    /// The group as `MembershipStep` needs it.
    func membership(mark: LogIndex) -> MembershipView {
        MembershipView(own: own, members: members, mark: mark) { node in
            peer(node).map { ($0.match, $0.isActive) }
        }
    }
}

/// What the leader of the controllers does next so that the group gets the members in the metadata.
///
/// The steps follow from the group and the metadata alone, so that a new leader simply continues.
enum QuorumStep: Equatable {
    /// Commit the present members to the metadata; a majority of them then knows the change.
    case record(ControllerMembers)
    /// Change the members, or wait.
    case members(MembershipStep)
}

extension QuorumStep {
    /// The next step; nil if the group has the members that the metadata want.
    ///
    /// A change of members counts as done only when it is committed in the metadata. A replica that
    /// has lost its data keeps its vote until its successor on the same controller has caught up.
    /// Replicas of other controllers are not waited for.
    ///
    /// - Parameter mark: the end of the log at an earlier moment, at most a second ago; a replica
    ///   that has reached it has caught up.
    static func next(
        for replicas: [ControllerReplica],
        in quorum: QuorumView,
        mark: LogIndex
    ) -> QuorumStep? {
        let members = quorum.members
        guard members.votersOutgoing.isEmpty else { return .members(.wait(.leavingJoint)) }
        let joining = replicas.filter { $0.state == .joining }
        let leaving = replicas.filter { $0.state == .leaving }
        let group = quorum.membership(mark: mark)
        if joining.contains(where: { members.voters.contains($0.node) })
            || leaving.contains(where: { !group.all.contains($0.node) })
        {
            return .record(ControllerMembers(voters: members.voters, learners: members.learners))
        }
        let target = MembershipTarget(
            voters: replicas.filter { $0.state != .leaving }.map(\.node),
            exchanges: Set((joining + leaving).map(\.id)).sorted().map { id in
                .init(
                    joining: joining.filter { $0.id == id }.map(\.node),
                    leaving: leaving.filter { $0.id == id }.map(\.node)
                )
            }
        )
        return MembershipStep.next(towards: target, in: group).map { .members($0) }
    }

    /// Why a controller must not be removed now, as a sentence; nil if it may be.
    ///
    /// The remaining controllers must be able to commit.
    ///
    /// - Parameter hanging: the controllers whose writes hang.
    static func refusal(
        toRemove id: ControllerID,
        _ replicas: [ControllerReplica],
        _ quorum: QuorumView,
        hanging: Set<Int32> = []
    ) -> String? {
        let gone = replicas.filter { $0.id == id || $0.state == .leaving }.map(\.node)
        guard quorum.members.voters.contains(where: { $0.owner == id.rawValue }) else { return nil }
        let left = quorum.members.voters.filter { !gone.contains($0) }
        guard !left.isEmpty else {
            return "controller \(id) is the last one: without it there is no metadata"
        }
        let group = quorum.membership(mark: quorum.lastIndex)
        let silent = left.filter { !group.isActive($0) || hanging.contains($0.owner) }
        let answering = left.count - silent.count
        guard answering <= left.count / 2 else { return nil }
        let verb = silent.contains { group.isActive($0) } ? "store changes" : "answer"
        return """
            without controller \(id) only \(answering) of \(left.count) controllers would \
            \(verb), and \(left.count / 2 + 1) are needed: first bring back, remove or replace \
            \(silent.map { "controller \($0.owner)" }.joined(separator: ", "))
            """
    }
}
