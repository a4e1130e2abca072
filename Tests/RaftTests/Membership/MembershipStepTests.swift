import Model
import Testing

@testable import Raft

/// Which members a group gets, one step after the other.
@Suite struct MembershipStepTests {
    private static let nodes: [NodeID] = [1, 2, 3, 4, 5]

    private func group(
        own: NodeID = 1,
        _ voters: [NodeID],
        learners: [NodeID] = [],
        silent: [NodeID] = [],
        behind: [NodeID] = []
    ) -> MembershipView {
        MembershipView(
            own: own,
            members: ConfState(voters: voters, learners: learners),
            mark: 100,
            progress: { (behind.contains($0) ? 99 : 100, !silent.contains($0)) }
        )
    }

    private func next(_ target: MembershipTarget, _ group: MembershipView) -> MembershipStep? {
        MembershipStep.next(towards: target, in: group)
    }

    @Test func `those of one exchange wait for each other, others do not`() {
        let group = group([1, 2, 3], learners: [4, 5], behind: [5])
        let together = MembershipTarget(
            voters: [1, 4, 5],
            exchanges: [.init(joining: [4, 5], leaving: [2, 3])]
        )
        #expect(next(together, group) == .wait(.catchingUp(5)))
        let apart = MembershipTarget(
            voters: [1, 4, 5],
            exchanges: [.init(joining: [4], leaving: [2]), .init(joining: [5], leaving: [3])]
        )
        #expect(next(apart, group) == .change([.init(.addNode, 4), .init(.removeNode, 2)]))
    }

    @Test func `members that stand in no exchange stay`() {
        #expect(
            next(MembershipTarget(voters: [], exchanges: []), group([1, 2], learners: [3])) == nil
        )
    }

    @Test func `a replica that does not run holds up no other one that is to join`() {
        var target = MembershipTarget(
            voters: [1, 2, 3],
            exchanges: [.init(joining: [2, 3], leaving: [])],
            notStarted: [2]
        )
        #expect(next(target, group([1])) == .change([.init(.addLearnerNode, 3)]))
        #expect(next(target, group([1], learners: [3])) == .wait(.notStarted(2)))
        target.notStarted = []
        #expect(next(target, group([1], learners: [3])) == .change([.init(.addLearnerNode, 2)]))
    }

    @Test func `a voter in the way of its successor is removed first, if the others can commit`() {
        let target = MembershipTarget(
            voters: [1, 4, 3],
            exchanges: [.init(joining: [4], leaving: [2])],
            notStarted: [4],
            removedFirst: [2]
        )
        #expect(next(target, group([1, 2, 3])) == .change([.init(.removeNode, 2)]))
        #expect(next(target, group([1, 2, 3], silent: [3])) == .wait(.noMajority))
        #expect(next(target, group(own: 2, [1, 2, 3])) == .transfer(1))
        #expect(next(target, group(own: 2, [2])) == .wait(.noMajority))
        #expect(next(target, group([1, 3])) == .wait(.notStarted(4)))
    }

    @Test func `of two voters in the way the silent one is removed first`() {
        let target = MembershipTarget(
            voters: [1, 4, 5],
            exchanges: [.init(joining: [4, 5], leaving: [2, 3])],
            notStarted: [4, 5],
            removedFirst: [2, 3]
        )
        #expect(next(target, group([1, 2, 3], silent: [3])) == .change([.init(.removeNode, 3)]))
        #expect(next(target, group([1, 2, 3], silent: [2])) == .change([.init(.removeNode, 2)]))
        #expect(next(target, group([1, 2, 3], silent: [2, 3])) == .wait(.noMajority))
        #expect(next(target, group([1, 2, 3], behind: [3])) == .wait(.catchingUp(3)))
    }

    @Test func `a voter in the way that is needed goes when a lost one has a successor`() {
        let target = MembershipTarget(
            voters: [1, 4, 5],
            exchanges: [.init(joining: [4, 5], leaving: [2, 3])],
            notStarted: [4],
            removedFirst: [2]
        )
        let first = next(target, group([1, 2, 3], silent: [3]))
        #expect(first == .change([.init(.addLearnerNode, 5)]))
        let filling = group([1, 2, 3], learners: [5], silent: [3], behind: [5])
        #expect(next(target, filling) == .wait(.catchingUp(5)))
        let filled = group([1, 2, 3], learners: [5], silent: [3])
        #expect(next(target, filled) == .change([.init(.addNode, 5)]))
        #expect(next(target, group([1, 2, 3, 5], silent: [3])) == .change([.init(.removeNode, 2)]))
    }

    @Test func `a voter in the way stays while only one of three would be left`() {
        var target = MembershipTarget(
            voters: [1, 5, 4],
            exchanges: [.init(joining: [5, 4], leaving: [2])],
            notStarted: [5, 4],
            removedFirst: [2]
        )
        #expect(next(target, group([1, 2])) == .wait(.notStarted(5)))
        // A removal would wait in the log, and take effect as soon as it is back.
        #expect(next(target, group([1, 2], silent: [2])) == .wait(.notStarted(5)))
        target.notStarted = [4]
        #expect(next(target, group([1, 2])) == .change([.init(.addLearnerNode, 5)]))
        #expect(next(target, group([1, 2], learners: [5])) == .change([.init(.addNode, 5)]))
        #expect(next(target, group([1, 2, 5])) == .change([.init(.removeNode, 2)]))
    }

    @Test func `the last voter in the way gets a second one, and hands over to it`() {
        let target = MembershipTarget(
            voters: [4, 5],
            exchanges: [.init(joining: [4, 5], leaving: [1])],
            notStarted: [4],
            removedFirst: [1]
        )
        #expect(next(target, group([1])) == .change([.init(.addLearnerNode, 5)]))
        #expect(next(target, group([1], learners: [5], behind: [5])) == .wait(.catchingUp(5)))
        #expect(next(target, group([1], learners: [5])) == .change([.init(.addNode, 5)]))
        #expect(next(target, group([1, 5])) == .transfer(5))
        #expect(next(target, group(own: 5, [1, 5])) == .change([.init(.removeNode, 1)]))
    }

    @Test func `a leader that is to leave hands over to the preferred leader, if that can lead`() {
        let target = MembershipTarget(
            voters: [3, 2],
            exchanges: [.init(joining: [], leaving: [1])]
        )
        #expect(next(target, group([1, 2, 3])) == .transfer(3))
        #expect(next(target, group([1, 2, 3], behind: [3])) == .transfer(2))
        #expect(next(target, group([1, 2, 3], behind: [2, 3])) == .wait(.catchingUp(3)))
        #expect(next(target, group(own: 3, [1, 2, 3])) == .change([.init(.removeNode, 1)]))
    }

    @Test func `a joint configuration is left before anything else`() {
        var group = group([1, 2])
        group.members.votersOutgoing = [1, 3]
        let target = MembershipTarget(voters: [1], exchanges: [.init(joining: [], leaving: [2])])
        #expect(next(target, group) == .wait(.leavingJoint))
    }

    private static func subsets(_ nodes: [NodeID]) -> [[NodeID]] {
        (0..<1 << nodes.count).map { bits in
            nodes.indices.filter { bits & 1 << $0 != 0 }.map { nodes[$0] }
        }
    }

    /// The members after a change, as the core counts them; joint ones are left.
    private func members(_ members: ConfState, after changes: [ConfChangeSingle]) throws
        -> ConfState
    {
        let empty = ProgressTracker(inflightCountMax: 1, inflightBytesMax: 1)
        var changer = ConfChanger(empty, lastIndex: 1)
        try changer.restore(members)
        try changer.apply(ConfChange(changes: changes))
        if changer.config.voters.isJoint { try changer.leaveJoint() }
        return changer.config.confState
    }

    @Test(arguments: [true, false])
    func `every group of up to five gets every target, whoever leads`(isTogether: Bool) throws {
        for voters in Self.subsets(Self.nodes) where !voters.isEmpty {
            for wanted in Self.subsets(Self.nodes) where !wanted.isEmpty {
                for leader in voters {
                    var group = group(own: leader, voters)
                    for _ in 0..<20 {
                        let members = group.members.voters
                        let joining = wanted.filter { !members.contains($0) }
                        let leaving = group.all.filter { !wanted.contains($0) }
                        let target = MembershipTarget(
                            voters: wanted,
                            exchanges: isTogether
                                ? [.init(joining: joining, leaving: leaving)]
                                : joining.map { .init(joining: [$0], leaving: []) }
                                    + leaving.map { .init(joining: [], leaving: [$0]) }
                        )
                        guard let step = next(target, group) else { break }
                        switch step {
                        case .change(let changes):
                            #expect(!changes.contains { $0.node == group.own })
                            group.members = try self.members(group.members, after: changes)
                        case .transfer(let node): group.own = node
                        case .wait: Issue.record("\(step) at \(group.members) for \(wanted)")
                        }
                    }
                    #expect(group.members == ConfState(voters: wanted))
                }
            }
        }
    }
}
