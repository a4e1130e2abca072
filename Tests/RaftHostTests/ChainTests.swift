import Model
import NIOEmbedded
import Raft
import RaftHost
import RaftLog
import Testing

/// Each append carries its sender's chain, and a follower with another one falls silent.
@Suite struct ChainTests {
    @Test func `a leader whose entries are replaced in the turn of an append silences nobody`()
        throws
    {
        let cluster = HostCluster(hosts: 5)
        try cluster.startGroup()
        let former = try #require(cluster.waitForLeader())
        let (manager, leader) = (
            try #require(former.manager), try #require(cluster.replica(former))
        )
        let near = try #require(cluster.hosts.first { $0 !== former })
        let far = cluster.hosts.filter { $0 !== former && $0 !== near }
        // The leader reaches one follower only, and what is sent to the leader waits.
        var waiting: [ReceivedMessage] = []
        cluster.losesPacket = { from, to, packet in
            if to == former.owner, case .message(let received) = packet {
                if [.append, .appendResponse].contains(received.message.type) {
                    waiting.append(received)
                }
                return true
            }
            return far.contains { $0.owner == from } != far.contains { $0.owner == to }
        }
        leader.propose(batch("replaced"), .committed) { _ in }
        cluster.settle()
        for host in far { host.manager?.peerDisconnected(former.owner) }
        #expect(cluster.run { cluster.leaders().count == 2 })
        // The follower's answer has the next entry sent; then the new leader's entry comes.
        leader.propose(batch("next"), .committed) { _ in }
        manager.receive(waiting)
        cluster.settle()
        #expect(cluster.replica(near)?.isSuspect == false)
        cluster.losesPacket = { _, _, _ in false }
        let successor = try #require(cluster.leaders().first.flatMap { cluster.replica($0) })
        successor.propose(batch("after"), .committed) { _ in }
        #expect(cluster.run { cluster.hosts.allSatisfy { $0.machines[1001]?.texts == ["after"] } })
    }
}
