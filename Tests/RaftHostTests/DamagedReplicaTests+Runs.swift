import Disk
import Glibc
import LogCapture
import Model
import Raft
import RaftLog
import Telemetry
import Testing

@testable import RaftHost

extension DamagedReplicaTests {
    /// - Parameter isCrowded: whether reads for others take all places, until they are dropped.
    @Test(arguments: [false, true])
    func `a replica applies from disk when one append both cuts and commits`(
        isCrowded: Bool
    ) throws {
        let (cluster, former) = try cluster(30)
        // All have ten more batches, but their leader does not hear that. Only it has the last one.
        cluster.losesPacket = { _, to, _ in to == former.owner }
        let text = String(repeating: "x", count: 1000)
        for _ in 0..<10 { cluster.replica(former)?.propose(batch(text), .committed) { _ in } }
        cluster.settle()
        cluster.losesPacket = { from, _, _ in from == former.owner }
        cluster.replica(former)?.propose(batch("cut"), .committed) { _ in }
        cluster.settle()
        cluster.kill(former)
        try #require(cluster.waitForLeader() != nil)
        cluster.losesPacket = { _, _, _ in false }
        // Only repairs reach it. While it waits for them, the ten batches leave its memory.
        cluster.loses = { $0.type == .append && $0.to == former.node && $0.commit > 0 }
        try killAll(cluster)
        try damage(former, ".log")
        for host in cluster.hosts { try cluster.start(host) }
        let replica = try #require(cluster.replica(former))
        try #require(cluster.run { !replica.isDamaged && replica.applied == replica.commit })
        try #require(cluster.waitForLeader() != nil)
        try #require(!replica.log.isInMemory(replica.applied + 1))

        cluster.loses = { _ in false }
        if isCrowded {
            replica.log.releaseFetched()
            for number in UInt64(1)...20 { _ = try? replica.log.entry(at: LogIndex(number)) }
            var reads: [ColdRead] = []
            while let (from, to, bytes) = replica.log.takeWantedRange() {
                reads.append(ColdRead(replica: replica, from: from, to: to, bytes: bytes))
            }
            #expect(!cluster.run(ticks: 590) { replica.lookForStall() })
            #expect(cluster.run(ticks: 200) { replica.lookForStall() })
            for read in reads { former.manager?.catchUps.add(read) }
        }
        #expect(cluster.run { former.machines[1001]?.texts.count == 40 })
        #expect(!replica.lookForStall())
    }

    @Test func `a replica is let go if all others lack the beginning of its lost run`() throws {
        let (cluster, damaged) = try cluster(30)
        try killAll(cluster)
        try remove([".entries", ".log"], of: damaged)
        let others = cluster.hosts.filter { $0 !== damaged }
        for host in others { try cluster.start(host) }
        for host in others {
            let replica = try #require(cluster.replica(host))
            try #require(cluster.run { replica.applied > 6 })
            replica.directory.hideEntries(of: replica.log, through: 6) { _ in }
            cluster.settle()
            replica.log.adoptBeginning()
        }
        try cluster.start(damaged)
        #expect(cluster.run(ticks: 900) { cluster.replica(damaged)?.isSuspect == true })
    }

    @Test func `the high watermark after a start is the state's if its row is lost`() throws {
        let cluster = HostCluster()
        cluster.snapshotEntries = 10
        try cluster.startGroup()
        let leader = try #require(cluster.waitForLeader())
        let host = try #require(cluster.hosts.first { $0 !== leader })
        while host.machines[1001]?.snapshotCount == 0 { try produce(1, cluster, leader) }
        let before = try #require(cluster.replica(host))
        let (applied, mark) = (before.applied, before.highWatermark)
        // It gets another entry, but does not hear that it is committed.
        cluster.losesPacket = { _, to, _ in to == leader.owner }
        cluster.replica(leader)?.propose(batch("open"), .committed) { _ in }
        cluster.settle()
        try killAll(cluster)
        try remove([".entries", ".log"], of: host)
        try cluster.start(host)
        let replica = try #require(cluster.replica(host))
        try #require(replica.applied == applied)
        #expect(replica.highWatermark == mark)
    }

    @Test func `many groups that ask in the same tick are all answered soon`() throws {
        let cluster = HostCluster()
        let groups = (UInt64(1001)...1040).map { RaftGroupID($0) }
        for group in groups { try cluster.startGroup(group) }
        var done = 0
        for group in groups {
            let leader = try #require(cluster.waitForLeader(group))
            cluster.replica(leader, group)?.propose(batch("some text"), .committed) {
                if case .done = $0 { done += 1 }
            }
        }
        #expect(cluster.run { done == groups.count })
        try killAll(cluster)
        let damaged = cluster.hosts[0]
        for path in damaged.files.paths where path.hasSuffix(".log") && !path.contains("/wal/") {
            #expect(damaged.files.flipBit(of: path, at: 70 * 8))
        }
        for host in cluster.hosts { try cluster.start(host) }
        #expect(cluster.run(ticks: 60) { damaged.registry.value(.raftEntriesRepaired) ?? 0 >= 40 })
    }

    /// With one entry for each tick this would take longer than `expectWhole` waits.
    @Test func `a file of damaged batches comes back in runs`() throws {
        let (cluster, leader) = try cluster(1_500, segmentBytes: 4 << 20)
        expectWhole(cluster, 1_500)
        try killAll(cluster)
        try damage(leader, ".log", at: 0, count: .max)
        for host in cluster.hosts { try cluster.start(host) }
        expectWhole(cluster, 1_500)
        #expect(leader.registry.value(.raftEntriesRepaired) ?? 0 >= 1_400)
        // It does not count as sound between two runs, nor right after the last one.
        #expect(cluster.replica(leader)?.lacksEntries == true)
        #expect(cluster.run(ticks: 30) { cluster.replica(leader)?.lacksEntries == false })
    }

    @Test func `the state at a segment's end is not saved again for deleted damage`() throws {
        let cluster = HostCluster(hosts: 1)
        (cluster.keepsRecords, cluster.toleratesLoss) = (true, true)
        try cluster.startGroup()
        let host = try #require(cluster.waitForLeader())
        for count in [8, 2] { try produce(count, cluster, host) }
        try killAll(cluster)
        try damage(host, ".log", at: 2500, count: 10)
        try cluster.start(host)
        try #require(cluster.waitForLeader() != nil)
        let replica = try #require(cluster.replica(host))
        let machine = try #require(host.machines[1001])
        var isEnded = false
        replica.propose(.endSegment(time: 1)) { _ in isEnded = true }
        #expect(cluster.run { isEnded })
        #expect(replica.lacksEntries)
        let stateCount = machine.stateCount
        machine.hasBlankState = true
        machine.firstOffset = 3
        // What fails is tried again.
        host.files.failRead(path: ".entries", code: ENOMEM)
        replica.forgetRecords()
        #expect(cluster.run(ticks: 700) { !replica.lacksEntries })
        #expect(machine.stateCount == stateCount)
    }

    /// Three replicas that have left the same damaged entry behind.
    private func clusterWithDeletedDamage() throws -> HostCluster {
        let cluster = HostCluster()
        (cluster.keepsRecords, cluster.readsHeadersOnly) = (true, true)
        try cluster.startGroup()
        let first = try #require(cluster.waitForLeader())
        for count in [8, 2] { try produce(count, cluster, first) }
        try killAll(cluster)
        for host in cluster.hosts {
            try damage(host, ".log", at: 2500, count: 10)
            try cluster.start(host)
        }
        try #require(cluster.waitForLeader() != nil)
        for host in cluster.hosts {
            #expect(!canRead(2, cluster, host))
            host.machines[1001]?.hasBlankState = true
            host.machines[1001]?.firstOffset = 3
        }
        for host in cluster.hosts {
            #expect(cluster.run(ticks: 300) { cluster.replica(host)?.lacksEntries == false })
        }
        return cluster
    }

    @Test func `a leader hands over if any error keeps it from filling another replica`() throws {
        let (cluster, former) = try cluster(1)
        let away = try #require(cluster.hosts.first { $0 !== former })
        cluster.kill(away)
        try produce(30, cluster, former)
        former.files.failRead(path: ".log", times: .max, code: EBADMSG)
        try cluster.start(away)
        #expect(cluster.run(ticks: 300) { away.machines[1001]?.texts.count == 31 })
        #expect(cluster.replica(former)?.failsToRead == true)
    }

    @Test func `an only copy shows that its reads fail, until they succeed`() throws {
        let cluster = HostCluster(hosts: 1)
        try cluster.startGroup()
        let host = try #require(cluster.waitForLeader())
        try produce(3, cluster, host)
        let replica = try #require(cluster.replica(host))
        try #require(canRead(0, cluster, host))
        host.files.failRead(path: ".log", times: 2, code: EBADMSG)
        replica.readFailed(.disk(DiskError(.read, "a file", EBADMSG)), at: 0)
        #expect(cluster.run(ticks: 100) { replica.failsToRead })
        #expect(cluster.run(ticks: 100) { !replica.failsToRead })
    }

    @Test func `deleted damage does not count as a failing read`() throws {
        let cluster = try clusterWithDeletedDamage()
        for host in cluster.hosts {
            #expect(cluster.run { cluster.replica(host)?.failsToRead == false })
        }
    }

    /// - Parameter isSaving: whether a newer state is due, whose commit never reaches the disk.
    @Test(arguments: [false, true])
    func `a start after a crash begins behind deleted damage`(isSaving: Bool) throws {
        let cluster = try clusterWithDeletedDamage()
        if isSaving {
            let leader = try #require(cluster.waitForLeader())
            try produce(1, cluster, leader)
            let replica = try #require(cluster.replica(leader))
            let row = try #require(replica.appliedRow)
            leader.isDiskStuck = true
            replica.saveState(after: row)
            cluster.settle()
        }
        for host in cluster.hosts { cluster.kill(host) }
        for host in cluster.hosts {
            try cluster.start(host)
            let machine = try #require(host.machines[1001])
            #expect(machine.restored > 10)
        }
    }

    /// - Parameter isDeleted: whether the damaged record is deleted, as far as the start knows.
    @Test(arguments: [true, false])
    func `a start tells of known damage only if its records are wanted`(isDeleted: Bool) throws {
        let cluster = try clusterWithDeletedDamage()
        for host in cluster.hosts { cluster.kill(host) }
        cluster.prepare = { machine in
            machine.hasBlankState = true
            machine.firstOffset = isDeleted ? 3 : 2
        }
        for host in cluster.hosts {
            let count = host.log.texts.count
            try cluster.start(host)
            let isNamed = host.log.texts.dropFirst(count).contains { $0.contains("is damaged in") }
            #expect(isNamed == !isDeleted)
            #expect(cluster.replica(host)?.lacksEntries == !isDeleted)
        }
        guard isDeleted else { return }
        for host in cluster.hosts {
            #expect(cluster.run { cluster.replica(host)?.log.entriesStartOffset == 3 })
        }
    }

    @Test func `an only copy notices new damage after very much was deleted`() throws {
        let cluster = HostCluster(hosts: 1)
        cluster.keepsRecords = true
        cluster.configure = { _, log in log.segmentBytesMax = 4 << 20 }
        try cluster.startGroup()
        let host = try #require(cluster.waitForLeader())
        let count = Repairs.entriesMax
        for _ in 0...count / 32 { try produce(32, cluster, host) }
        try killAll(cluster)
        try cluster.start(host)
        try #require(cluster.waitForLeader() != nil)
        try damage(host, ".log", at: 0, count: .max)
        let replica = try #require(cluster.replica(host))
        for offset in 0..<count { _ = canRead(offset, cluster, host) }
        try #require(replica.repairs.told.count == count)
        let machine = try #require(host.machines[1001])
        machine.hasBlankState = true
        machine.firstOffset = Offset(Int64(count))
        replica.forgetRecords()
        try #require(cluster.run { !replica.lacksEntries })
        #expect(!canRead(count + 1, cluster, host))
        #expect(replica.lacksEntries)
    }
}
