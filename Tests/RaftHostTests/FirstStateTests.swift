import Disk
import Glibc
import LogCapture
import Model
import NIOCore
import Raft
import RaftLog
import Testing

@testable import RaftHost

/// The file of the state with which a log begins is damaged.
@Suite struct FirstStateTests {
    /// Trims the leader's log and damages its first state; returns what the file held.
    private func damage(
        _ leader: HostCluster.Host,
        _ cluster: HostCluster
    ) throws -> (path: String, bytes: [UInt8]) {
        let replica = try #require(cluster.replica(leader))
        replica.propose(batch("first"), .committed) { _ in }
        replica.propose(.endSegment(time: 1)) { _ in }
        replica.propose(batch("second"), .committed) { _ in }
        _ = cluster.run(ticks: 5) { false }
        leader.machines[1001]?.firstOffset = 1
        leader.machines[1001]?.hasBlankState = true
        replica.forgetRecords()
        #expect(cluster.run { replica.log.firstIndex > 1 })
        let path = try #require(leader.files.paths.first { $0.hasSuffix(".state") })
        let bytes = try #require(leader.files.contents(of: path))
        leader.files.flipBit(of: path, at: 80)
        return (path, bytes)
    }

    private func started(hosts: Int32) throws -> (HostCluster, HostCluster.Host) {
        let cluster = HostCluster(hosts: hosts)
        cluster.keepsRecords = true
        try cluster.startGroup()
        return (cluster, try #require(cluster.waitForLeader()))
    }

    @Test func `a trim that cannot read its state is tried again`() throws {
        let (cluster, host) = try started(hosts: 1)
        let replica = try #require(cluster.replica(host))
        replica.propose(batch("first"), .committed) { _ in }
        replica.propose(.endSegment(time: 1)) { _ in }
        _ = cluster.run(ticks: 5) { false }
        host.machines[1001]?.firstOffset = 1
        host.files.failRead(path: ".state", code: ENOMEM)
        replica.forgetRecords()
        #expect(cluster.run(ticks: 700) { replica.log.firstIndex > 1 })
    }

    @Test func `what scrubbing finds is fetched from another replica`() throws {
        let (cluster, leader) = try started(hosts: 3)
        let (path, bytes) = try damage(leader, cluster)
        leader.manager?.startScrubbing(every: .zero)
        leader.manager?.scrub(1001)
        #expect(cluster.run { leader.files.contents(of: path) == bytes })
        #expect(cluster.run { cluster.replica(leader)?.isFirstStateDamaged == false })
    }

    @Test func `a question for a state waits while others are being read for`() throws {
        let (cluster, leader) = try started(hosts: 3)
        let (path, bytes) = try damage(leader, cluster)
        let asked = cluster.hosts.filter { $0 !== leader }.compactMap { cluster.replica($0) }
        for source in asked { source.manager.repairsUnderWay += Repairs.readsMax }
        leader.manager?.startScrubbing(every: .zero)
        leader.manager?.scrub(1001)
        try #require(cluster.run { asked.allSatisfy { $0.repairs.postponedQuestion != nil } })
        // No further question arrives.
        cluster.loses = { RepairMessage.isOne($0) && $0.type == .appendResponse }
        for source in asked { source.manager.repairsUnderWay -= Repairs.readsMax }
        #expect(cluster.run { leader.files.contents(of: path) == bytes })
    }

    @Test(arguments: [true, false])
    func `a replica that lags gets no blank state`(isElsewhere: Bool) throws {
        let (cluster, leader) = try started(hosts: 3)
        let others = cluster.hosts.filter { $0 !== leader }
        cluster.kill(others[0])
        let (path, _) = try damage(leader, cluster)
        if !isElsewhere { try others[1].files.remove(path) }
        try cluster.start(others[0])
        #expect(cluster.run(ticks: 300) { others[0].machines[1001]?.texts.last == "second" })
        #expect(!leader.log.texts.contains { $0.contains("blank state") })
        #expect(cluster.replica(leader)?.isFirstStateDamaged == !isElsewhere)
    }

    @Test func `a leader hands over if any error keeps it from reading its state`() throws {
        let (cluster, leader) = try started(hosts: 3)
        let away = try #require(cluster.hosts.first { $0 !== leader })
        cluster.kill(away)
        let (path, _) = try damage(leader, cluster)
        leader.files.failRead(path: path, times: .max, code: EBADMSG)
        try cluster.start(away)
        #expect(cluster.run(ticks: 300) { away.machines[1001]?.texts.last == "second" })
        #expect(!leader.log.texts.contains { $0.contains("blank state") })
    }

    @Test func `an only copy saves what it knows, and is damaged until the file is back`() throws {
        let (cluster, host) = try started(hosts: 1)
        let (path, _) = try damage(host, cluster)
        let replica = try #require(cluster.replica(host))
        host.manager?.startScrubbing(every: .zero)
        host.manager?.scrub(1001)
        #expect(cluster.run { replica.isFirstStateDamaged })
        #expect(!cluster.run(ticks: 20) { !replica.isFirstStateDamaged })
        #expect(host.files.paths.contains { $0.hasSuffix(".recent") })
        host.files.flipBit(of: path, at: 80)
        #expect(cluster.run { !replica.isFirstStateDamaged })
    }

    @Test func `an only copy does not start while the disk refuses to read its state`() throws {
        let (cluster, host) = try started(hosts: 1)
        let (path, _) = try damage(host, cluster)
        host.files.flipBit(of: path, at: 80)
        cluster.kill(host)
        host.files.breakSector(of: path, at: 0)
        #expect(throws: RaftHostError.self) { try cluster.start(host) }
        cluster.kill(host)
        // The bad sector moves behind the end of the file.
        host.files.breakSector(of: path, at: 1 << 30)
        try cluster.start(host)
        #expect(cluster.run { host.machines[1001]?.texts == ["second"] })
    }

    @Test func `the only voter goes on when it has no state for a new copy`() throws {
        let cluster = HostCluster(hosts: 2)
        cluster.keepsRecords = true
        try cluster.startGroup(on: 1)
        let (host, newcomer) = (try #require(cluster.waitForLeader()), cluster.hosts[1])
        let (path, _) = try damage(host, cluster)
        host.machines[1001]?.hasBlankState = false
        let replica = try #require(cluster.replica(host))
        cluster.startReplica(on: newcomer, members: cluster.hosts, join: true)
        let change = ConfChange(changes: [ConfChangeSingle(.addLearnerNode, newcomer.node)])
        replica.proposeConfChange(change) { _ in }
        #expect(cluster.run { replica.isFirstStateDamaged })
        #expect(!cluster.run(ticks: 50) { replica.isSuspect })
        host.files.flipBit(of: path, at: 80)
        #expect(cluster.run(ticks: 300) { newcomer.machines[1001]?.texts.last == "second" })
    }

    @Test func `a new copy waits for a state that the disk refuses to read`() throws {
        let cluster = HostCluster(hosts: 2)
        cluster.keepsRecords = true
        try cluster.startGroup(on: 1)
        let (host, newcomer) = (try #require(cluster.waitForLeader()), cluster.hosts[1])
        let (path, _) = try damage(host, cluster)
        host.files.flipBit(of: path, at: 80)
        host.files.breakSector(of: path, at: 0)
        cluster.startReplica(on: newcomer, members: cluster.hosts, join: true)
        let change = ConfChange(changes: [ConfChangeSingle(.addLearnerNode, newcomer.node)])
        cluster.replica(host)?.proposeConfChange(change) { _ in }
        func isFilled() -> Bool { newcomer.machines[1001]?.texts.last == "second" }
        #expect(!cluster.run(until: isFilled))
        host.files.breakSector(of: path, at: 1 << 30)
        #expect(cluster.run(ticks: 300, until: isFilled))
        #expect(!host.log.texts.contains { $0.contains("blank state") })
    }
}
