import InterBrokerProtocol
import KafkaProtocol
import Model
import Testing

@testable import BrokerServer

/// What `martlet cluster can-stop` learns of the votes during a move.
@Suite struct SteadyVotersTests {
    private let nodes: [NodeID] = (1...4).map { NodeID(owner: $0, incarnation: 1) }

    /// Four copies that call themselves voters; the second one may say who votes.
    private func copies(steady: [NodeID]?) -> [PartitionCopy] {
        nodes.map { node in
            var state = RecoverReplicaResponse(
                term: 1,
                lastTerm: 1,
                lastIndex: 9,
                endOffset: 9,
                highWatermark: 9,
                hasLeader: true,
                isVoter: true
            )
            if node.owner == 2 { state.steadyVoters = steady }
            return PartitionCopy(node: node, state: state)
        }
    }

    /// The leader that is named, and then the observers.
    private func told(_ copies: [PartitionCopy]) -> [Int32] {
        let partition = QuorumHandlers.describe("t", 0, copies).topics[0].partitions[0]
        return [partition.leaderId] + partition.observers.map(\.replicaId)
    }

    @Test func `a leader that vouches for the voters decides who is an observer`() {
        var copies = copies(steady: Array(nodes[..<3]))
        copies[2].state?.isVoter = false
        #expect(told(copies) == [2, 4])
    }

    @Test func `no leader is named without its word, after its term, or if a voter is left out`() {
        #expect(told(copies(steady: nil)) == [-1])
        #expect(told(Array(copies(steady: nodes)[..<3])) == [-1])
        var later = copies(steady: Array(nodes[..<3]))
        later[0].state?.term = 2
        #expect(told(later) == [-1])
    }
}
