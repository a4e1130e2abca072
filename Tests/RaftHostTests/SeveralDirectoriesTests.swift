import Disk
import LogCapture
import Model
import Raft
import RaftHost
import RaftLog
import Telemetry
import Testing

/// Hosts with two data directories, each on a disk of its own: group 1001 lies in the first one,
/// and group 1002 in the second one.
@Suite struct SeveralDirectoriesTests {
    private static let (one, other): (RaftGroupID, RaftGroupID) = (1001, 1002)

    private func started(tailCacheBytes: Int? = nil) throws -> HostCluster {
        let cluster = HostCluster(hosts: 3)
        if let tailCacheBytes { cluster.configure = { $1.tailCacheBytes = tailCacheBytes } }
        for host in cluster.hosts { try host.addDisk() }
        try cluster.startGroup(Self.one)
        for host in cluster.hosts {
            let second = try #require(host.manager?.directories.last)
            cluster.startReplica(
                Self.other,
                on: host,
                members: cluster.hosts,
                in: second.directoryID
            )
        }
        cluster.settle()
        return cluster
    }

    private func watchDisks(_ cluster: HostCluster) throws {
        for host in cluster.hosts {
            let manager = try #require(host.manager)
            for directory in manager.directories {
                let files = try #require(directory.path == "/data" ? host.files : host.second)
                manager.watchDisk(
                    DiskLimits(),
                    of: directory.directoryID,
                    reserve: DiskReserve(in: directory.path, bytes: 0, files),
                    on: host.reader
                )
            }
        }
    }

    /// Proposes a record to a group's leader, and returns once it is committed.
    private func write(_ text: String, to group: RaftGroupID, in cluster: HostCluster) throws {
        let leader = try #require(cluster.waitForLeader(group))
        var outcome: ProposalOutcome?
        cluster.replica(leader, group)?.propose(batch(text), .committed) { outcome = $0 }
        #expect(cluster.run { outcome != nil })
        guard case .done = outcome else {
            Issue.record("\(group): \(String(describing: outcome))")
            return
        }
    }

    @Test func `the look at a disk brings back a lost directory_id, and says so`() throws {
        let cluster = try started()
        try watchDisks(cluster)
        let host = cluster.hosts[0]
        let second = try #require(host.manager?.directories.last)
        let files = try #require(host.second)
        let path = "\(second.path)/directory_id"
        try files.remove(path)
        #expect(cluster.run(ticks: 400) { host.log.texts.contains { $0.hasPrefix(path) } })
        #expect(try LogDirectory.id(at: second.path, files) == second.directoryID)
    }

    @Test func `each group has its log in its own directory, also after a loss of power`() throws {
        let cluster = try started()
        for number in 0..<5 {
            for group in [Self.one, Self.other] {
                try write("\(group) \(number)", to: group, in: cluster)
            }
        }
        for host in cluster.hosts {
            let directories = try #require(host.manager?.directories)
            #expect(directories.map { $0.holds(Self.one) } == [true, false])
            #expect(directories.map { $0.holds(Self.other) } == [false, true])
            cluster.kill(host)
        }
        for host in cluster.hosts { try cluster.start(host) }
        for group in [Self.one, Self.other] {
            try write("\(group) 5", to: group, in: cluster)
            let expected = (0...5).map { "\(group) \($0)" }
            for host in cluster.hosts {
                #expect(cluster.run { host.machines[group]?.texts == expected })
                #expect(host.failure == nil)
            }
        }
    }

    @Test func `a full disk refuses records of the partitions there, and of no others`() throws {
        let cluster = try started()
        try watchDisks(cluster)
        let leader = try #require(cluster.waitForLeader(Self.other))
        func takes(_ group: RaftGroupID) -> Bool {
            cluster.leaders(group).first.flatMap { cluster.replica($0, group) }?.takesClientRecords
                ?? false
        }
        let followers = cluster.hosts.filter { $0 !== leader }
        for host in followers {
            host.second?.setCapacity(host.second?.usedBytes)
        }
        // The leader has room itself: it hears that a majority has none.
        #expect(cluster.run { !takes(Self.other) })
        #expect(takes(Self.one))
        try write("goes on", to: Self.one, in: cluster)
        let manager = try #require(followers[0].manager)
        #expect(manager.diskState == .full && manager.crowdedDirectories == ["/second"])
        #expect(followers[0].log.texts.contains { $0.hasPrefix("The disk of /second is full") })
        #expect(followers[0].registry.value(.diskState, ["directory": "/second"]) == 2)
        #expect(followers[0].registry.value(.diskState, ["directory": "/data"]) == 0)
        for host in followers { host.second?.setCapacity(nil) }
        #expect(cluster.run { takes(Self.other) })
        try write("again", to: Self.other, in: cluster)
    }

    @Test func `a disk that was full is spared while another has far more room`() throws {
        let cluster = try started()
        try watchDisks(cluster)
        let host = cluster.hosts[0]
        let manager = try #require(host.manager)
        let files = try #require(host.second)
        let (first, second) = (manager.directories[0], manager.directories[1])
        func fillAndFree() {
            files.setCapacity(files.usedBytes)
            #expect(cluster.run { manager.diskState == .full })
            #expect(manager.sparedDirectories == [second.directoryID])
            files.setCapacity(files.usedBytes + (1 << 30))
            #expect(cluster.run { manager.diskState == .ample })
            #expect(manager.sparedDirectories == [second.directoryID])
        }
        #expect(manager.sparedDirectories.isEmpty)
        fillAndFree()
        files.setCapacity(nil)
        #expect(cluster.run { manager.sparedDirectories.isEmpty })
        // It is never spared in favour of a disk that is full now.
        fillAndFree()
        host.files.setCapacity(host.files.usedBytes)
        #expect(cluster.run { manager.sparedDirectories == [first.directoryID] })
    }

    @Test func `a leader on a full disk hands over, and those on its other disk stay`() throws {
        let cluster = try started()
        try watchDisks(cluster)
        let leader = try #require(cluster.waitForLeader(Self.other))
        let former = try #require(cluster.waitForLeader(Self.one))
        if former !== leader {
            former.manager?.transferLeadership(of: Self.one, to: leader.node)
        }
        #expect(cluster.run { cluster.leaders(Self.one).first === leader })
        leader.second?.setCapacity(leader.second?.usedBytes)
        #expect(cluster.run { cluster.leaders(Self.other).first.map { $0 !== leader } ?? false })
        #expect(cluster.leaders(Self.one).first === leader)
    }

    @Test func `of two replicas of a group only the one that is named is deleted`() throws {
        let cluster = HostCluster(hosts: 1)
        let host = cluster.hosts[0]
        try host.addDisk()
        try cluster.startGroup(Self.one)
        let manager = try #require(host.manager)
        let second = manager.directories[1]
        // What the second disk has of former times.
        let node = NodeID(owner: 1, incarnation: 7)
        let identity = GroupIdentity(
            group: Self.one,
            topicID: TopicID(UniqueID(high: 1, low: 1001)),
            topicName: "test",
            partition: 0,
            node: node,
            members: [GroupIdentity.Member(node: node, address: "h1:1")]
        )
        second.create(identity) { _ in }
        cluster.settle()
        #expect(manager.holds(Self.one, node) && manager.holds(Self.one, host.node))
        manager.stopRaftGroup(Self.one, node, purge: true) { _ in }
        cluster.settle()
        #expect(!manager.holds(Self.one, node) && manager.isRunning(Self.one))
        try write("goes on", to: Self.one, in: cluster)
        manager.stopRaftGroup(Self.one, host.node, purge: true) { _ in }
        cluster.settle()
        #expect(!manager.holds(Self.one, host.node) && !manager.isRunning(Self.one))
    }

    /// The oldest file with this ending in the second data directory that is no part of the
    /// write-ahead log.
    private func path(_ ending: String, on host: HostCluster.Host) throws -> String {
        let paths = try #require(host.second).paths
        return try #require(paths.first { $0.hasSuffix(ending) && !$0.contains("/wal/") })
    }

    @Test func `what is left of a run of lost entries is remembered beside their log`() throws {
        // Only what is not in memory any more is read from disk.
        let cluster = try started(tailCacheBytes: 4 << 10)
        for _ in 0..<30 {
            try write(String(repeating: "x", count: 1000), to: Self.other, in: cluster)
        }
        // A checkpoint vouches for what the segments hold.
        for host in cluster.hosts { cluster.kill(host) }
        for host in cluster.hosts {
            try cluster.start(host)
            cluster.settle()
            cluster.kill(host)
        }
        let (victim, helper) = (cluster.hosts[0], cluster.hosts[1])
        for ending in [".entries", ".log"] {
            try victim.second?.remove(try path(ending, on: victim))
        }
        // This one has only the first of them.
        let damaged = try path(".log", on: helper)
        var bytes = try #require(helper.second?.contents(of: damaged))
        for place in 6000..<6010 { bytes[place] ^= 0xff }
        #expect(helper.second?.replaceContents(of: damaged, with: bytes) == true)
        for host in [victim, helper] { try cluster.start(host) }
        let repaired = { victim.registry.value(.raftEntriesRepaired) ?? 0 }
        #expect(cluster.run(ticks: 300) { repaired() >= 4 })
        #expect(cluster.replica(victim, Self.other)?.isDamaged == true)
        #expect(victim.second?.paths.contains { $0.hasSuffix("/damaged") } == true)
    }
}
