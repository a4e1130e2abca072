import Disk
import LogCapture
import Model
import Raft
import RaftHost
import RaftLog
import Testing

/// Two of three replicas come out of a backup.
@Suite struct OlderCopyTests {
    private func write(_ text: String, count: Int = 1, _ cluster: HostCluster) throws {
        let leader = try #require(cluster.waitForLeader())
        for _ in 0..<count { cluster.replica(leader)?.propose(batch(text), .committed) { _ in } }
        _ = cluster.run(ticks: 5) { false }
    }

    /// The first two hosts run with "old".
    ///
    /// The third is stopped, and has three times "new", too.
    private func restored() throws -> HostCluster {
        let cluster = HostCluster()
        cluster.keepsRecords = true
        try cluster.startGroup()
        try write("old", cluster)
        for host in cluster.hosts { cluster.kill(host) }
        let backups = cluster.hosts.prefix(2).map { $0.files.copy() }
        for host in cluster.hosts { try cluster.start(host) }
        try write("new", count: 3, cluster)
        // A commit index alone is not written. With a new term it is.
        let leader = try #require(cluster.waitForLeader())
        let next = try #require(cluster.hosts.first { $0 !== leader })
        leader.manager?.transferLeadership(of: 1001, to: next.node)
        try #require(cluster.run { cluster.leaders().first === next })
        for host in cluster.hosts { cluster.kill(host) }
        for (host, backup) in zip(cluster.hosts, backups) {
            host.files = backup
            try cluster.start(host)
            cluster.replica(host)?.skipTerms(through: 200_001_000)
        }
        return cluster
    }

    @Test(arguments: [0, 3, 9])
    func `a newer copy that was outvoted falls silent`(written: Int) throws {
        let cluster = try restored()
        try write("other", count: written, cluster)
        let newer = cluster.hosts[2]
        try cluster.start(newer)
        try #require(newer.machines[1001]?.texts.count == 4)
        #expect(cluster.run { cluster.replica(newer)?.isSuspect == true })
        #expect(newer.log.texts.contains { $0.contains("has gone on from older copies") })
        #expect(cluster.hosts.prefix(2).allSatisfy { cluster.replica($0)?.isSuspect == false })
    }

    @Test func `copies that were given up do not depose the one that went on alone`() throws {
        let cluster = try restored()
        try write("other", count: 9, cluster)
        let last = cluster.hosts[2]
        cluster.losesPacket = { from, to, _ in from == last.owner || to == last.owner }
        try cluster.start(last)
        try #require(last.manager).continueAlone(1001, after: 200_000_000)
        let replica = try #require(cluster.replica(last))
        #expect(cluster.run { replica.leadership.isConfirmed })
        cluster.losesPacket = { _, _, _ in false }
        #expect(!cluster.run(ticks: 30) { replica.isSuspect || !replica.leadership.isLeader })
        #expect(replica.term < 200_001_000)
        for host in cluster.hosts.prefix(2) { cluster.kill(host) }
        #expect(cluster.run { replica.leadership.isConfirmed })
        #expect(last.machines[1001]?.texts == ["old", "new", "new", "new"])
    }

    @Test(arguments: [MessageType.preVote, .heartbeat, .append])
    func `no voter of a recovered group tells its term to a former member`(type: MessageType) throws
    {
        let cluster = try restored()
        try write("other", cluster)
        let former = NodeID(owner: cluster.hosts[2].owner, incarnation: 7)
        try cluster.start(cluster.hosts[2])
        var answers = 0
        cluster.loses = { message in
            if message.to == former { answers += 1 }
            return false
        }
        func send(in term: Term, to host: HostCluster.Host) {
            let message = Message(type: type, to: host.node, from: former, term: term)
            host.manager?.receive([ReceivedMessage(group: 1001, message: message, chain: nil)])
            cluster.settle()
        }
        for host in cluster.hosts.prefix(2) { send(in: 5, to: host) }
        #expect(answers == 0)
        // A later leader may have joined while this replica was away.
        guard type != .preVote else { return }
        send(in: 200_002_000, to: cluster.hosts[0])
        #expect(cluster.replica(cluster.hosts[0])?.term == 200_002_000)
    }

    @Test func `an only voter that was never recovered steps down for a later leader`() throws {
        let cluster = HostCluster()
        cluster.keepsRecords = true
        try cluster.startGroup(on: 1)
        let host = try #require(cluster.waitForLeader())
        let replica = try #require(cluster.replica(host))
        let other = cluster.hosts[1].node
        let news = Message(type: .heartbeat, to: host.node, from: other, term: replica.term + 1)
        host.manager?.receive([ReceivedMessage(group: 1001, message: news, chain: nil)])
        cluster.settle()
        #expect(replica.leadership.leader == other)
    }

    @Test(arguments: [true, false])
    func `older copies wait for a newer one as long as they hear it`(stays: Bool) throws {
        let cluster = try restored()
        let newer = cluster.hosts[2]
        cluster.loses = { $0.type == .voteResponse && $0.to == newer.node }
        try cluster.start(newer)
        // So long that its waits between the elections have grown to their limit.
        #expect(!cluster.run(ticks: 900) { !cluster.leaders().isEmpty })
        cluster.loses = { _ in false }
        if !stays { cluster.kill(newer) }
        try #require(cluster.run(ticks: 500) { !cluster.leaders().isEmpty })
        #expect((cluster.leaders().first === newer) == stays)
    }

    @Test func `a newer copy that is there is elected, in a term that nobody has used`() throws {
        let cluster = try restored()
        let newer = cluster.hosts[2]
        try cluster.start(newer)
        #expect(cluster.waitForLeader() === newer)
        #expect(cluster.replica(newer)?.leadership.term == 200_001_001)
        #expect(cluster.run { cluster.hosts.allSatisfy { $0.machines[1001]?.texts.count == 4 } })
    }
}
