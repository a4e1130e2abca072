import InterBrokerProtocol
import Model
import Testing

@testable import BrokerServer

/// Which records `martlet topic recover` calls complete.
@Suite struct CompleteEndTests {
    private func copy(whole: Offset, isSuspect: Bool = false) -> PartitionCopy {
        var state = RecoverReplicaResponse(
            term: 1,
            lastTerm: 1,
            lastIndex: 90,
            endOffset: 90,
            highWatermark: whole,
            hasLeader: false,
            isVoter: !isSuspect
        )
        if isSuspect { state.isVerified = false }
        return PartitionCopy(node: NodeID(owner: 1, incarnation: 1), state: state)
    }

    @Test func `of two histories nothing is called complete`() {
        var held = copy(whole: 200)
        held.state?.endOffset = 200
        held.state?.isVoter = false
        #expect(QuorumHandlers.completeEnd(of: [held, copy(whole: 90)]) == 200, "a learner")
        let alone = [[held.node]]
        held.state?.voterLists = alone
        #expect(QuorumHandlers.completeEnd(of: [held, copy(whole: 90)]) == 0)
        #expect(QuorumHandlers.completeEnd(of: [held]) == 200)
    }

    @Test func `the hole of a suspect copy counts, though a sound one has these records`() {
        let (sound, holed) = (copy(whole: 30), copy(whole: 20, isSuspect: true))
        #expect(QuorumHandlers.completeEnd(of: [sound, holed]) == 20)
        #expect(QuorumHandlers.completeEnd(of: [sound, copy(whole: 20)]) == 30)
        #expect(QuorumHandlers.completeEnd(of: []) == 0)
    }
}
