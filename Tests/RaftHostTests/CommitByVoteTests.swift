import Model
import Raft
import RaftHost
import RaftLog
import Testing

/// The leader dies when only some replicas know that a change of members is committed.
@Suite struct CommitByVoteTests {
    private struct Group {
        let cluster: HostCluster
        let leader: Replica
        /// The other voters, and last a learner.
        let others: [HostCluster.Host]

        init(voters: Int, keepsRecords: Bool) throws {
            cluster = HostCluster(hosts: Int32(voters + 1))
            cluster.keepsRecords = keepsRecords
            try cluster.startGroup(on: voters)
            let host = try #require(cluster.waitForLeader())
            leader = try #require(cluster.replica(host))
            others = cluster.hosts.filter { $0 !== host }
            cluster.startReplica(on: cluster.hosts[voters], members: cluster.hosts, join: true)
            change([.init(.addLearnerNode, cluster.hosts[voters].node)])
            try #require(cluster.run { cluster.replica(others[voters - 1])?.applied == 2 })
        }

        func change(_ steps: [ConfChangeSingle]) {
            leader.proposeConfChange(ConfChange(changes: steps)) { _ in }
            cluster.settle()
        }

        func write(_ text: String) {
            leader.propose(batch(text), .committed) { _ in }
            cluster.settle()
        }

        /// Ends the leader without a word to the others; the heirs must go on by themselves.
        func expectSuccession(by heirs: [HostCluster.Host]) throws {
            cluster.kill(try #require(cluster.leaders().first))
            cluster.loses = { _ in false }
            let elected = cluster.waitForLeader()
            let next = try #require(elected)
            cluster.replica(next)?.propose(batch("after"), .committed) { _ in }
            #expect(cluster.run { heirs.allSatisfy { $0.machines[1001]?.texts.last == "after" } })
            #expect(others.allSatisfy { cluster.replica($0)?.isSuspect == false })
        }
    }

    @Test(arguments: [false, true])
    func `a removed replica with the longest log does not block the election`(
        keepsRecords: Bool
    ) throws {
        let group = try Group(voters: 3, keepsRecords: keepsRecords)
        let (cluster, removed, heirs) = (group.cluster, group.others[0], Array(group.others[1...]))
        group.change([.init(.addNode, heirs[1].node), .init(.removeNode, removed.node)])
        // The end of the joint members is the last that the heirs hear.
        for host in heirs { host.isDiskStuck = true }
        group.change([])
        cluster.loses = { message in heirs.contains { $0.node == message.to } }
        group.write("more")
        for host in heirs { host.isDiskStuck = false }
        cluster.settle()
        let knowing = try #require(cluster.replica(removed))
        try #require(!knowing.members.contains(removed.node))
        for host in heirs {
            let heir = try #require(cluster.replica(host))
            try #require(heir.voters.count == 4 && heir.log.lastIndex < knowing.log.lastIndex)
        }
        try group.expectSuccession(by: heirs)
    }

    @Test(arguments: [false, true])
    func `a learner with the longest log hears that it was promoted`(keepsRecords: Bool) throws {
        let group = try Group(voters: 2, keepsRecords: keepsRecords)
        let (cluster, voter, learner) = (group.cluster, group.others[0], group.others[1])
        voter.isDiskStuck = true
        group.change([.init(.addNode, learner.node)])
        cluster.loses = { $0.to == voter.node }
        group.write("more")
        // Only heartbeats still arrive, and only at the voter.
        cluster.loses = { $0.to == learner.node || $0.type == .append }
        voter.isDiskStuck = false
        let (knowing, promoted) = (
            try #require(cluster.replica(voter)), try #require(cluster.replica(learner))
        )
        try #require(cluster.run { knowing.voters.count == 3 })
        try #require(promoted.voters.count == 2 && promoted.log.lastIndex > knowing.log.lastIndex)
        try group.expectSuccession(by: group.others)
    }
}
