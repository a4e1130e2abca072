import Model
import Raft
import Testing

@testable import RaftHost

extension CleanedLogTests {
    @Test func `a large piece is not sent again while it may be on its way`() throws {
        let (cluster, leader) = try started(isCleaned: false)
        let large = batch(String(repeating: "x", count: 250 << 10))
        try #require(cluster.replica(leader)).propose(large, .committed) { _ in }
        try addSegment(cluster, leader)
        // The large batch has the offset 40, and stays.
        #expect(try clean(cluster, leader, leavingEvery: 4) != nil)
        var count = 0
        cluster.loses = { message in
            let bytes = message.entries.first?.payload.copyBytes().count ?? 0
            guard BaseMessage.isOne(message), bytes > 250 << 10 else { return false }
            count += 1
            return count == 1
        }
        let newcomer = try join(cluster, leader)
        #expect(cluster.run { count > 0 })
        #expect(!cluster.run(ticks: 40) { count > 1 })
        #expect(hasAll(cluster, newcomer, of: leader))
        #expect(count == 2)
    }
}
