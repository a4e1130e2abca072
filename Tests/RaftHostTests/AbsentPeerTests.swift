import Model
import Raft
import RaftLog
import Testing

@testable import RaftHost

/// A daemon that answers in its groups, though the cluster counts it as away.
@Suite struct AbsentPeerTests {
    private func started() throws -> (HostCluster, HostCluster.Host, [HostCluster.Host]) {
        let cluster = HostCluster()
        try cluster.startGroup(1001)
        let leader = try #require(cluster.waitForLeader())
        let others = cluster.hosts.filter { $0 !== leader }
        let replica = try #require(cluster.replica(leader))
        let manager = try #require(leader.manager)
        let keepUp: () -> Bool = {
            others.allSatisfy { manager.couldLead($0.node, replica, from: replica.log.lastIndex) }
        }
        #expect(cluster.run(until: keepUp))
        return (cluster, leader, others)
    }

    @Test(arguments: [0, 1])
    func `an absent daemon is passed over as a successor`(place: Int) throws {
        let (cluster, leader, others) = try started()
        let manager = try #require(leader.manager)
        let replica = try #require(cluster.replica(leader))
        let present = others[1 - place]
        manager.absentPeers = [others[place].node.owner]
        #expect(manager.ableSuccessor(of: replica) == present.node)
        #expect(manager.successor(of: replica, among: replica.voters) == present.node)
        #expect(manager.transferLeaderships() == 1)
        #expect(cluster.run { cluster.replica(present)?.leadership.isConfirmed == true })
    }

    @Test func `an absent daemon takes over if no other can`() throws {
        let (cluster, leader, others) = try started()
        let manager = try #require(leader.manager)
        let replica = try #require(cluster.replica(leader))
        let absent = others[0]
        manager.absentPeers = [absent.node.owner]
        manager.peerDisk(others[1].node.owner, isFull: true)
        #expect(manager.ableSuccessor(of: replica) == absent.node)
        #expect(manager.successor(of: replica, among: replica.voters) == absent.node)
        #expect(manager.transferLeaderships() == 1)
        #expect(cluster.run { cluster.replica(absent)?.leadership.isConfirmed == true })
    }
}
