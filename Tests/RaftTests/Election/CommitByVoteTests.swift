import Model
import Raft
import Testing

/// Pre-votes and their answers name a committed entry.
@Suite struct CommitByVoteTests {
    /// A replica in term 3 whose entries have the terms 1, 2 and 2.
    private func replica(of count: UInt64 = 3, commit: LogIndex = 0) -> SoloNode {
        let state = HardState(term: 3, commit: commit)
        return SoloNode(
            of: count,
            terms: [1, 2, 2],
            hardState: state,
            configure: { $0.preVote = true }
        )
    }

    /// A message that names the second entry.
    private func news(_ type: MessageType = .preVote, term: Term = 4, reject: Bool = false)
        -> Message
    {
        Message(type: type, to: 1, from: 2, term: term, commit: 2, reject: reject, rejectHint: 2)
    }

    private func told(_ index: LogIndex, by solo: SoloNode, in message: Message) -> [LogIndex] {
        var message = message
        solo.node.tellCommit(index, in: &message)
        return [message.commit, message.rejectHint]
    }

    @Test func `only pre-votes and their answers name an entry, and only a committed one`() {
        let solo = replica(commit: 2)
        for type in MessageType.allCases {
            let isNamed = type == .preVote || type == .preVoteResponse
            let message = Message(type: type, term: 4)
            #expect(told(1, by: solo, in: message) == (isNamed ? [1, 1] : [0, 0]))
            #expect(told(3, by: solo, in: message) == [0, 0])
        }
    }

    @Test func `a message that does not show the sender's term names nothing`() {
        let solo = replica(commit: 2)
        let answer = MessageType.preVoteResponse
        #expect(told(2, by: solo, in: Message(type: answer, term: 3, reject: true)) == [2, 2])
        #expect(told(2, by: solo, in: Message(type: answer, term: 2, reject: true)) == [0, 0])
        #expect(told(2, by: solo, in: Message(type: answer, term: 3)) == [0, 0])
    }

    @Test func `an only voter names nothing`() {
        let answer = Message(type: .preVoteResponse, term: 3, reject: true)
        #expect(told(2, by: replica(of: 1, commit: 2), in: answer) == [0, 0])
    }

    @Test(arguments: [1, 3, 4, 7] as [Term], [false, true])
    func `who commits a named entry is at least in the sender's term`(term: Term, isRefusal: Bool) {
        let solo = replica()
        let message = news(isRefusal ? .preVoteResponse : .preVote, term: term, reject: isRefusal)
        _ = solo.node.learnCommit(from: message)
        solo.drain()
        #expect(solo.applied.count == 2)
        #expect(solo.storage.hardState.term == max(3, isRefusal ? term : term - 1))
    }

    /// Figure 8 of the Raft paper: the leader of term 3 lacks what term 4 has committed.
    @Test func `a former leader that lacks the named entry is not followed`() throws {
        let solo = replica()
        _ = solo.node.learnCommit(from: news(term: 5))
        var append = Message(type: .append, from: 3, term: 3, logTerm: 1, index: 1)
        append.entries = [Entry(term: 3, index: 2)]
        let answers = try solo.step(append)
        #expect(answers.map(\.term) == [4])
        #expect(answers.map(\.index) == [0])
    }

    @Test func `nothing is learnt of other entries, from strangers or from other messages`() {
        let changes: [(inout Message) -> Void] = [
            { $0.rejectHint = 1 }, { $0.commit = 4 }, { $0.from = 9 }, { $0.type = .vote },
            { $0.term = 0 }, { $0.term = Term(UInt64.max) },
            { ($0.commit, $0.rejectHint) = (0, 0) },
        ]
        for change in changes {
            let solo = replica()
            var message = news(term: 9)
            change(&message)
            _ = solo.node.learnCommit(from: message)
            #expect(solo.node.commit == 0)
            #expect(solo.node.term == 3)
        }
    }

    @Test func `a leader and whoever hears it are not disturbed`() throws {
        let (leader, follower) = (replica(), replica())
        try leader.lead()
        try follower.step(Message(type: .heartbeat, from: 3, term: 3))
        for solo in [leader, follower] {
            _ = solo.node.learnCommit(from: news(term: 9))
            #expect(solo.node.commit == 0)
            #expect(solo.node.leader != NodeID.none)
        }
    }

    @Test func `a campaign among the former members is given up`() throws {
        let solo = replica()
        try solo.node.campaign()
        solo.drain()
        let granted = news(.preVoteResponse)
        let isGivenUp = solo.node.learnCommit(from: granted)
        #expect(isGivenUp)
        #expect(try solo.step(granted).isEmpty)
        #expect(solo.node.role == .follower)
        #expect(solo.node.commit == 2)
    }
}
