import Disk
import Model
import Raft
import RaftLog
import Testing

@testable import RaftHost

/// Replicas that wait at a damaged entry, and so do not learn who the members are by now.
extension DamagedReplicaTests {
    /// Four hosts, three of which have a group with 30 batches; the last one waits to be added.
    private func clusterWithNewcomer() throws -> (HostCluster, leader: HostCluster.Host) {
        let cluster = HostCluster(hosts: 4)
        cluster.configure = { host, log in
            host.messageBytesMax = 4 << 10
            log.tailCacheBytes = 4 << 10
        }
        try cluster.startGroup(on: 3)
        let leader = try #require(cluster.waitForLeader())
        try produce(30, cluster, leader)
        cluster.startReplica(on: cluster.hosts[3], members: cluster.hosts, join: true)
        return (cluster, leader)
    }

    /// Ends a host's process and damages its oldest batches, for which a checkpoint vouches.
    private func killAndDamage(_ host: HostCluster.Host, _ cluster: HostCluster) throws {
        cluster.kill(host)
        try cluster.start(host)
        cluster.settle()
        cluster.kill(host)
        try damage(host, ".log")
    }

    @Test func `a new replica that knows no members gets a damaged entry from its leader`() throws {
        let (cluster, leader) = try clusterWithNewcomer()
        let newcomer = cluster.hosts[3]
        // Its log ends before the change that names the members.
        cluster.loses = { $0.to == newcomer.node && $0.type == .append && 20...29 ~= $0.index }
        let change = ConfChange(changes: [ConfChangeSingle(.addLearnerNode, newcomer.node)])
        cluster.replica(leader)?.proposeConfChange(change) { _ in }
        try #require(cluster.run { newcomer.machines[1001]?.texts.count ?? 0 > 15 })
        try killAndDamage(newcomer, cluster)
        try cluster.start(newcomer)
        let replica = try #require(cluster.replica(newcomer))
        try #require(replica.isDamaged && replica.members.isEmpty)
        cluster.loses = { _ in false }
        expectWhole(cluster, 30)
    }

    @Test(arguments: [3, 5] as [Int32])
    func `two replicas that lack the same entry are let go if a majority is left`(
        count: Int32
    ) throws {
        let cluster = HostCluster(hosts: count)
        try cluster.startGroup()
        let leader = try #require(cluster.waitForLeader())
        try produce(30, cluster, leader)
        let damaged = cluster.hosts.filter { $0 !== leader }.prefix(2)
        for host in damaged { try killAndDamage(host, cluster) }
        for replica in cluster.hosts.compactMap({ cluster.replica($0) }) {
            replica.directory.hideEntries(of: replica.log, through: 6) { _ in }
            cluster.settle()
            replica.log.adoptBeginning()
        }
        for host in damaged { try cluster.start(host) }
        let replicas = damaged.compactMap { cluster.replica($0) }
        _ = cluster.run(ticks: 1_200) { replicas.allSatisfy(\.isSuspect) }
        #expect(replicas.count(where: \.isSuspect) == (count == 5 ? 2 : 0))
        try produce(1, cluster, try #require(cluster.waitForLeader()))
    }

    @Test func `a replica stops waiting for a former member once the group can do without it`()
        throws
    {
        let (cluster, host) = try clusterWithNewcomer()
        let leader = try #require(cluster.replica(host))
        let others = cluster.hosts.filter { $0 !== host }
        let (damaged, former, newcomer) = (others[0], others[1], others[2])
        try killAndDamage(damaged, cluster)
        let exchange = ConfChange(changes: [
            ConfChangeSingle(.addNode, newcomer.node), ConfChangeSingle(.removeNode, former.node),
        ])
        leader.proposeConfChange(exchange) { _ in }
        try #require(cluster.run { !leader.members.contains(former.node) })
        try #require(cluster.run { cluster.replica(newcomer)?.applied == leader.applied })
        leader.directory.hideEntries(of: leader.log, through: 6) { _ in }
        cluster.settle()
        leader.log.adoptBeginning()

        // Without the newcomer, the damaged replica is needed for a majority.
        for gone in [former, newcomer] { cluster.kill(gone) }
        try cluster.start(damaged)
        let replica = try #require(cluster.replica(damaged))
        try #require(replica.isDamaged && replica.members.contains(former.node))
        #expect(!cluster.run(ticks: 600) { replica.isSuspect })
        try produce(30, cluster, host)

        // It is still needed while the newcomer is far behind, or has a full disk.
        cluster.loses = { $0.to == newcomer.node && $0.type == .append }
        try cluster.start(newcomer)
        #expect(!cluster.run(ticks: 600) { replica.isSuspect })
        leader.manager.peerDisk(newcomer.owner, isFull: true)
        cluster.loses = { _ in false }
        #expect(!cluster.run(ticks: 600) { replica.isSuspect })

        leader.manager.peerDisk(newcomer.owner, isFull: false)
        #expect(cluster.run(ticks: 600) { replica.isSuspect })
        try produce(1, cluster, host)
    }
}
