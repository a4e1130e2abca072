import Disk
import Glibc
import LogCapture
import Model
import Raft
import RaftLog
import Testing

@testable import RaftHost

/// Groups whose log begins with a snapshot, as the controllers' does.
@Suite struct SnapshotTests {
    /// Four hosts; the first three have a group whose first entries are gone.
    private func started(snapshotTicks: Int = 20) throws -> (HostCluster, leader: Replica) {
        let cluster = HostCluster(hosts: 4)
        cluster.configure = { host, _ in host.snapshotTicksMax = snapshotTicks }
        cluster.snapshotEntries = 5
        try cluster.startGroup(on: 3)
        let leader = try #require(cluster.waitForLeader().flatMap { cluster.replica($0) })
        // Segments are small in number, and go as a whole: it takes a while until one does.
        var number = 0
        let isCut = cluster.run(ticks: 2_000) {
            for _ in 0..<20 {
                number += 1
                leader.propose(batch(String(repeating: "\(number) ", count: 200)), .committed) {
                    _ in
                }
            }
            return leader.log.firstIndex > 1
        }
        try #require(isCut)
        return (cluster, leader)
    }

    private func change(_ step: ConfChangeSingle, _ leader: Replica, _ cluster: HostCluster) {
        var isDone = false
        leader.proposeConfChange(ConfChange(changes: [step])) { _ in isDone = true }
        #expect(cluster.run { isDone })
    }

    @Test func `whoever is added after the last snapshot gets one that names it`() throws {
        let (cluster, leader) = try started()
        let newcomer = cluster.hosts[3]
        cluster.startReplica(on: newcomer, members: cluster.hosts, join: true)
        change(.init(.addLearnerNode, newcomer.node), leader, cluster)
        #expect(cluster.run { leader.progress(of: newcomer.node)?.match == leader.commit })
        let machine = try #require(newcomer.machines[1001])
        #expect(machine.restored > 0)
        #expect(machine.configurations.last?.learners == [newcomer.node])
    }

    @Test func `a snapshot that got lost is sent again`() throws {
        let (cluster, leader) = try started()
        let newcomer = cluster.hosts[3]
        cluster.startReplica(on: newcomer, members: cluster.hosts, join: true)
        cluster.loses = { $0.type == .snapshot }
        change(.init(.addLearnerNode, newcomer.node), leader, cluster)
        #expect(!cluster.run(ticks: 30) { newcomer.machines[1001]?.restored ?? 0 > 0 })
        cluster.loses = { _ in false }
        #expect(cluster.run { leader.progress(of: newcomer.node)?.match == leader.commit })
    }

    @Test func `a snapshot is sent again when a full disk has room, but not each time`() throws {
        let (cluster, leader) = try started(snapshotTicks: 300)
        let newcomer = cluster.hosts[3]
        cluster.startReplica(on: newcomer, members: cluster.hosts, join: true)
        cluster.loses = { $0.type == .snapshot }
        change(.init(.addLearnerNode, newcomer.node), leader, cluster)
        func sent() -> Int { cluster.appends.count { $0.message.type == .snapshot } }
        #expect(cluster.run { sent() > 0 })
        for isFirst in [true, false] {
            let before = sent()
            leader.manager.peerDisk(newcomer.owner, isFull: true)
            #expect(!cluster.run(ticks: 40) { sent() > before })
            leader.manager.peerDisk(newcomer.owner, isFull: false)
            let isSent = cluster.run(ticks: 40) { sent() > before }
            #expect(isSent == isFirst)
        }
    }

    @Test func `a group that ends leaves the places of its snapshots to others`() throws {
        let (cluster, leader) = try started()
        let newcomer = cluster.hosts[3]
        cluster.startReplica(on: newcomer, members: cluster.hosts, join: true)
        cluster.loses = { $0.type == .snapshot }
        change(.init(.addLearnerNode, newcomer.node), leader, cluster)
        let manager = leader.manager
        #expect(cluster.run { manager.snapshotsUnderWay == 1 })
        // A receiver that stays silent does not keep the log from being cleaned.
        #expect(leader.log.isBeginningHeld)
        #expect(cluster.run { manager.snapshotsUnderWay == 1 && !leader.log.isBeginningHeld })
        manager.stopRaftGroup(1001, purge: true) { _ in }
        #expect(manager.snapshotsUnderWay == 0)
        #expect(manager.maySendState)
    }

    @Test func `a follower goes on although the log has moved on from its snapshot`() throws {
        let (cluster, leader) = try started()
        let newcomer = cluster.hosts[3]
        cluster.startReplica(on: newcomer, members: cluster.hosts, join: true)
        // Its answers come late, when the leader's log no longer reaches back to the snapshot.
        cluster.loses = { $0.from == newcomer.node && $0.type == .appendResponse && !$0.reject }
        change(.init(.addLearnerNode, newcomer.node), leader, cluster)
        #expect(cluster.run { newcomer.machines[1001]?.restored ?? 0 > 0 })
        let restored = newcomer.machines[1001]?.restored ?? 0
        let hasMoved = cluster.run(ticks: 2_000) {
            for number in 0..<20 {
                let text = String(repeating: "\(number) ", count: 200)
                leader.propose(batch(text), .committed) { _ in }
            }
            return leader.log.firstIndex > restored + 1
        }
        #expect(hasMoved)
        cluster.loses = { _ in false }
        #expect(
            cluster.run(ticks: 200) { leader.progress(of: newcomer.node)?.match == leader.commit }
        )
    }

    @Test func `a snapshot that found no room is made again after a while, not in every turn`()
        throws
    {
        let cluster = HostCluster(hosts: 1)
        cluster.snapshotEntries = 5
        try cluster.startGroup()
        let host = try #require(cluster.waitForLeader())
        let machine = try #require(host.machines[1001])
        let before = machine.snapshotCount
        host.files.fail(.write, path: ".snapshot", code: ENOSPC)
        /// Whether more snapshots than so many are taken while a record comes in every tick.
        func takes(moreThan count: Int, ticks: Int) -> Bool {
            cluster.run(ticks: ticks) {
                cluster.replica(host)?.propose(batch("x"), .committed) { _ in }
                return machine.snapshotCount > before + count
            }
        }
        #expect(takes(moreThan: 0, ticks: 10))
        #expect(!takes(moreThan: 1, ticks: 50))
        #expect(takes(moreThan: 2, ticks: 100))
        #expect(host.files.paths.contains { $0.hasSuffix(".snapshot") })
        #expect(host.failure == nil)
        #expect(host.log.texts.contains { $0.contains("cannot save a snapshot") })
        #expect(!host.log.texts.contains { $0.contains("cannot read its log") })
    }

    @Test func `a busy group saves its state once a second, and before it rests`() throws {
        let cluster = HostCluster()
        cluster.keepsRecords = true
        cluster.configure = { host, log in
            host.stateEntries = 10
            log.segmentBytesMax = 1 << 20
        }
        try cluster.startGroup()
        let leader = try #require(cluster.waitForLeader())
        let machine = try #require(leader.machines[1001])
        let text = String(repeating: "x", count: 4 << 10)
        for _ in 0..<30 {
            cluster.replica(leader)?.propose(batch(text), .committed) { _ in }
            cluster.settle()
        }
        #expect(machine.texts.count == 30)
        #expect(machine.stateCount == 1)
        #expect(!cluster.run(ticks: 9) { machine.stateCount > 1 })
        #expect(cluster.run(ticks: 2) { machine.stateCount == 2 })
        #expect(!cluster.run(ticks: 30) { machine.stateCount > 2 })
    }
}
