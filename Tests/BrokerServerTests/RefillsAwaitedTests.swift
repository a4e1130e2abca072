import Metadata
import Model
import Raft
import Testing

@testable import BrokerServer

/// Whom a broker waits for before it stops, while a lost copy is filled anew.
@Suite struct RefillsAwaitedTests {
    private let one = NodeID(owner: 1, incarnation: 1)
    private let two = NodeID(owner: 2, incarnation: 1)
    private let new = NodeID(owner: 3, incarnation: 2)

    /// What broker 1 waits for.
    private func awaited(
        voters: [NodeID],
        original: [Int32] = [1, 2, 3],
        target: [NodeID],
        areLive: Bool = true
    ) throws -> [NodeID] {
        let directory = DirectoryID(UniqueID(high: 1, low: 1))
        let replicas = target.map { node in
            """
            {"node":\(node),"directory_id":"\(directory)","started":true,"joins":\(node == new)}
            """
        }
        let text = """
            {"partition":0,"group":1001,"replicas":[\(replicas.joined(separator: ","))],
            "next_incarnation":9,"reassignment":{"version":7,"original":\(original),
            "target":[\(target.map(\.description).joined(separator: ","))]}}
            """
        let members = ConfState(voters: voters, learners: target.filter { !voters.contains($0) })
        return try JSONText.decode(PartitionInfo.self, text)
            .refillsAwaited(whenStopping: one, of: members) { _ in areLive }
    }

    @Test func `one of the two voters that are left waits for the third copy`() throws {
        #expect(try awaited(voters: [one, two], target: [one, two, new]) == [new])
    }

    @Test func `it does not once that votes, or if the quorum is lost already`() throws {
        #expect(try awaited(voters: [one, two, new], target: [one, two, new]).isEmpty)
        #expect(try awaited(voters: [one, two], target: [one, two, new], areLive: false).isEmpty)
    }

    @Test func `nor if the partition had only two copies, or is to have only two`() throws {
        #expect(
            try awaited(voters: [one, two], original: [1, 2], target: [one, two, new]).isEmpty
        )
        #expect(try awaited(voters: [one, two], target: [one, new]).isEmpty)
    }
}
