import Disk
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

    @Test func `others may repair damaged records until several fetches were in vain`() throws {
        let (cluster, leader) = try started()
        let (replica, manager) = try (#require(cluster.replica(leader)), #require(leader.manager))
        let other = try #require(replica.voters.first { $0 != leader.node })
        #expect(!manager.mayRepair(replica, from: other))
        let path = leader.files.paths.first { $0.contains(".base/") && $0.hasSuffix("log") }
        #expect(leader.files.flipBit(of: try #require(path), at: 700))
        cluster.loses = { BaseMessage.isOne($0) }
        replica.noteBaseDamage("a changed bit")
        #expect(!cluster.run(ticks: 600) { !manager.mayRepair(replica, from: other) })
        #expect(cluster.run(ticks: 2_000) { !manager.mayRepair(replica, from: other) })
        #expect(replica.lacksEntries)
    }
}
