import Model
import Raft
import RaftHost
import RaftLog
import Testing

/// A trim behind the last lost record is the way out for an only copy.
extension DamagedReplicaTests {
    @Test func `a new copy is filled behind deleted records whose rows are lost, too`() throws {
        let cluster = HostCluster(hosts: 2)
        (cluster.keepsRecords, cluster.toleratesLoss) = (true, true)
        try cluster.startGroup(on: 1)
        let (host, newcomer) = (cluster.hosts[0], cluster.hosts[1])
        try #require(cluster.waitForLeader() != nil)
        try produce(10, cluster, host)
        let first = try #require(cluster.replica(host)?.log.row(at: 4))
        let end = first.baseOffset + 3
        try killAll(cluster)
        // The entries 4 to 6. A file of rows has a header of 128 bytes.
        try damage(host, ".entries", at: 128 + 3 * 64, count: 3 * 64)
        let position = Int(first.baseOffset.rawValue) * first.length
        try damage(host, ".log", at: position, count: 3 * first.length)
        for one in cluster.hosts { try cluster.start(one) }
        try #require(cluster.waitForLeader() != nil)

        let leader = try #require(cluster.replica(host))
        let machine = try #require(host.machines[1001])
        cluster.startReplica(on: newcomer, members: cluster.hosts, join: true)
        let change = ConfChange(changes: [ConfChangeSingle(.addLearnerNode, newcomer.node)])
        leader.proposeConfChange(change) { _ in }
        let copy = try #require(cluster.replica(newcomer))
        #expect(!cluster.run(ticks: 50) { copy.applied == leader.applied })
        machine.hasBlankState = true
        machine.firstOffset = end
        leader.forgetRecords()
        #expect(cluster.run(ticks: 300) { copy.applied == leader.applied })
        #expect(copy.log.logStartOffset == end)

        // The leader's next process goes on with the very same log.
        cluster.kill(host)
        try cluster.start(host)
        try #require(cluster.waitForLeader() != nil)
        try produce(1, cluster, host)
        let next = try #require(cluster.replica(host))
        #expect(cluster.run { copy.applied == next.applied })
        #expect(copy.log.chain(at: next.applied) == next.log.chain(at: next.applied))
        #expect(!copy.isSuspect && copy.highWatermark == 11)
    }
}
