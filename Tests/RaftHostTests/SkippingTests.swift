import Disk
import LogCapture
import Model
import Raft
import RaftLog
import Testing

@testable import RaftHost

/// Replicas that wait at a damaged entry of which the others have only a snapshot.
@Suite struct SkippingTests {
    private let logs = CleanedLogTests()

    /// Ends the processes of two hosts, damages their first batch, and takes their states away.
    private func damage(_ hosts: [HostCluster.Host], _ cluster: HostCluster) throws {
        for host in hosts {
            cluster.kill(host)
            try cluster.start(host)
            cluster.settle()
            cluster.kill(host)
            for path in host.files.paths where path.hasSuffix(".state") || path.hasSuffix(".snap") {
                try host.files.remove(path)
            }
            let path = try #require(host.files.paths.sorted().first { $0.hasSuffix(".log") })
            #expect(host.files.flipBit(of: path, at: 8 * 65))
        }
    }

    /// Three voters; two wait at an entry that the leader has cleaned away.
    private func stuck() throws -> (HostCluster, leader: HostCluster.Host, [HostCluster.Host]) {
        let (cluster, leader) = try logs.started()
        try logs.addSegment(cluster, leader)
        let damaged = cluster.hosts.prefix(3).filter { $0 !== leader }
        try damage(damaged, cluster)
        for host in damaged {
            try cluster.start(host)
            try #require(cluster.replica(host)?.highWatermark == 0)
        }
        return (cluster, leader, damaged)
    }

    private func areWhole(_ hosts: [HostCluster.Host], _ cluster: HostCluster) -> Bool {
        hosts.allSatisfy { cluster.replica($0).map { !$0.isDamaged && !$0.isSuspect } == true }
    }

    private static let left = Array(stride(from: 0 as Int64, to: 40, by: 3)) + Array(40..<50)

    @Test func `two of three take the leader's records, and can go on without it`() throws {
        let (cluster, leader, damaged) = try stuck()
        #expect(cluster.run(ticks: 300) { areWhole(damaged, cluster) })
        for host in damaged {
            #expect(try logs.offsets(cluster, host) == Self.left)
            #expect(host.machines[1001]?.texts.count == 10)
            let oldest = { (path: String) in path.hasSuffix("01.log") && !path.contains(".base/") }
            #expect(cluster.run { !host.files.paths.contains(where: oldest) })
        }
        cluster.kill(leader)
        for host in damaged {
            cluster.kill(host, .everythingUnsynced)
            try cluster.start(host)
        }
        try logs.addSegment(cluster, try #require(cluster.waitForLeader()))
        #expect(areWhole(damaged, cluster))
        for host in damaged {
            #expect(try logs.offsets(cluster, host) == Self.left + Array(50..<60))
        }
    }

    @Test func `the source's log is not cleaned while its records are copied, only then`() throws {
        let (cluster, leader, damaged) = try stuck()
        let replica = try #require(cluster.replica(damaged[0]))
        // The first piece is lost, so the copy takes a second.
        cluster.loses = { BaseMessage.isOne($0) && $0.type == .append }
        try #require(cluster.run(ticks: 300) { replica.baseFetch?.copy != nil })
        #expect(try logs.clean(cluster, leader) == nil)
        cluster.loses = { _ in false }
        #expect(cluster.run(ticks: 300) { areWhole(damaged, cluster) })
        #expect(cluster.run { cluster.replica(leader)?.log.isBeginningHeld == false })
        #expect(try logs.clean(cluster, leader) != nil)
    }

    /// Loses all snapshots from now on, and gives the first one that was meant for a host.
    private func catchSnapshot(for host: HostCluster.Host, _ cluster: HostCluster) throws -> Message
    {
        var caught: Message?
        cluster.loses = { message in
            if message.type == .snapshot, message.to == host.node { caught = message }
            return message.type == .snapshot
        }
        _ = cluster.run(ticks: 300) { caught != nil }
        return try #require(caught)
    }

    @Test func `a snapshot with a wrong offset silences the replica, and ends no process`() throws {
        let (cluster, _, damaged) = try stuck()
        let replica = try #require(cluster.replica(damaged[0]))
        var message = try catchSnapshot(for: damaged[0], cluster)
        let data = try #require(message.snapshot?.data)
        let right = try #require(SnapshotState(data))
        let wrong = SnapshotState(
            chain: right.chain,
            nextOffset: Offset(right.nextOffset.rawValue + 1),
            confIndex: right.confIndex,
            baseStart: right.baseStart,
            state: right.state
        )
        message.snapshot?.data = wrong.payload
        replica.manager.receive([ReceivedMessage(group: 1001, message: message, chain: nil)])
        #expect(cluster.run { replica.isSuspect })
    }

    @Test func `a snapshot whose state is refused is not stored`() throws {
        let (cluster, _, damaged) = try stuck()
        let host = damaged[0]
        let replica = try #require(cluster.replica(host))
        let machine = try #require(host.machines[1001])
        machine.refusesStates = true
        try #require(cluster.run(ticks: 300) { replica.isSuspect })
        cluster.settle()
        cluster.kill(host)
        try cluster.start(host)
        #expect(cluster.replica(host)?.log.firstIndex == 1)
        #expect(cluster.run(ticks: 300) { areWhole(damaged, cluster) })
        #expect(try logs.offsets(cluster, host) == Self.left)
    }

    @Test func `a snapshot leaves its place to other groups when its last piece is sent`() throws {
        let (cluster, leader, damaged) = try stuck()
        #expect(cluster.run(ticks: 300) { areWhole(damaged, cluster) })
        #expect(leader.manager?.snapshotsUnderWay == 0)
    }

    @Test func `who has asked while all places were taken need not ask again`() throws {
        let (cluster, leader, damaged) = try stuck()
        let source = try #require(cluster.replica(leader))
        let (manager, places) = (source.manager, RaftHostOptions().snapshotsMax)
        manager.snapshotsUnderWay += places
        for host in damaged { manager.snapshotsByOwner[host.owner] = 1 }
        try #require(cluster.run(ticks: 300) { source.repairs.snapshotAskers.count == 2 })
        cluster.loses = { RepairMessage.isOne($0) && $0.type == .appendResponse }
        manager.snapshotsUnderWay -= places
        #expect(cluster.run { areWhole(damaged, cluster) })
    }

    @Test func `a replica keeps its vote while its sources send to other groups`() throws {
        let (cluster, leader) = try logs.started()
        let others = cluster.hosts.prefix(3).filter { $0 !== leader }
        try #require(try logs.clean(cluster, others[1]) != nil)
        try logs.addSegment(cluster, leader)
        try damage([others[0]], cluster)
        cluster.loses = { $0.type == .snapshot }
        try cluster.start(others[0])
        let replica = try #require(cluster.replica(others[0]))
        for _ in 0..<9 {
            replica.manager.lastPieces[leader.owner] = replica.manager.ticks
            _ = cluster.run(ticks: 100) { false }
        }
        #expect(replica.isDamaged && !replica.isSuspect)
        #expect(cluster.run(ticks: 600) { replica.isSuspect })
    }

    @Test func `a late snapshot of another replica does not end the copy under way`() throws {
        let (cluster, leader, damaged) = try stuck()
        let replica = try #require(cluster.replica(damaged[0]))
        var message = try catchSnapshot(for: damaged[0], cluster)
        for source in [leader, damaged[1]] {
            message.from = source.node
            replica.manager.receive([ReceivedMessage(group: 1001, message: message, chain: nil)])
        }
        #expect(replica.baseFetch?.source == leader.node)
    }

    @Test func `a loss of power before the snapshot is durable loses no entry`() throws {
        let (cluster, _, damaged) = try stuck()
        let host = damaged[0]
        let replica = try #require(cluster.replica(host))
        cluster.loses = { _ in
            if replica.baseFetch?.copy != nil { host.isDiskStuck = true }
            return false
        }
        try #require(cluster.run(ticks: 300) { !replica.isDamaged })
        let last = replica.durable
        cluster.kill(host, .everythingUnsynced)
        (cluster.loses, host.isDiskStuck) = ({ _ in false }, false)
        try cluster.start(host)
        #expect(cluster.replica(host)?.isDamaged == true)
        #expect(cluster.replica(host)?.log.lastIndex ?? 0 >= last)
        #expect(cluster.run(ticks: 300) { areWhole(damaged, cluster) })
        #expect(try logs.offsets(cluster, host) == Self.left)
    }

    @Test(arguments: [false, true])
    func `the longest log takes a follower's snapshot when the leader is lost`(
        afterQuestionsInVain: Bool
    ) throws {
        let (cluster, leader) = try logs.started()
        let others = cluster.hosts.prefix(3).filter { $0 !== leader }
        let (longest, behind) = (others[0], others[1])
        try #require(try logs.clean(cluster, behind) != nil)
        cluster.kill(behind)
        try logs.addSegment(cluster, leader)
        try damage([longest], cluster)
        cluster.loses = { $0.type == .snapshot }
        try cluster.start(longest)
        let replica = try #require(cluster.replica(longest))
        if afterQuestionsInVain {
            let isOver = { replica.repairs.snapshotRequests.areInVain(at: replica.applied) }
            try #require(cluster.run(ticks: 900, until: isOver))
        }
        cluster.kill(leader)
        cluster.loses = { _ in false }
        try cluster.start(behind)
        try #require(replica.highWatermark == 0)
        #expect(cluster.run(ticks: 600) { cluster.leaders().count == 1 })
        for host in others { #expect(try logs.offsets(cluster, host) == Self.left) }
    }

    @Test func `a replica that cannot apply votes for another when its leader is silent`() throws {
        let (cluster, leader) = try logs.started()
        let others = cluster.hosts.prefix(3).filter { $0 !== leader }
        cluster.loses = { RepairMessage.isOne($0) }
        try damage([others[0]], cluster)
        try cluster.start(others[0])
        let replica = try #require(cluster.replica(others[0]))
        try #require(cluster.run { replica.core.leader == leader.node })
        try #require(replica.isDamaged)
        // Then the leader's lease never ends by itself.
        replica.node.randomizedElectionTicks = RaftHostOptions().electionTicks
        cluster.kill(leader)
        #expect(cluster.run { cluster.leaders().first === others[1] })
    }

    @Test func `a new leader hears at once that a replica is damaged`() throws {
        let (cluster, leader) = try logs.started()
        let others = cluster.hosts.prefix(3).filter { $0 !== leader }
        cluster.loses = { RepairMessage.isOne($0) }
        try damage([others[0]], cluster)
        try cluster.start(others[0])
        let damaged = try #require(cluster.replica(others[0]))
        try #require(cluster.run { damaged.isDamaged && damaged.core.leader == leader.node })
        for place in damaged.repairs.entries.indices {
            damaged.repairs.entries[place].ticksLeft = .max
        }
        cluster.loses = { RepairMessage.isOne($0) && $0.type != .appendResponse }
        leader.manager?.transferLeadership(of: 1001, to: others[1].node)
        let successor = try #require(cluster.replica(others[1]))
        try #require(cluster.run { successor.progress(of: damaged.nodeID)?.match ?? 0 > 0 })
        #expect(others[1].manager?.asksForEntries(damaged.nodeID, successor) == true)
    }

    @Test func `a damaged learner asks a new leader again if its question was lost`() throws {
        let (cluster, leader) = try logs.started(isCleaned: false)
        let next = try #require(cluster.hosts.first { $0 !== leader })
        let newcomer = try logs.join(cluster, leader)
        try #require(logs.hasAll(cluster, newcomer, of: leader))
        cluster.loses = { RepairMessage.isOne($0) }
        try damage([newcomer], cluster)
        try cluster.start(newcomer)
        let learner = try #require(cluster.replica(newcomer))
        try #require(cluster.run { learner.isDamaged && learner.core.leader == leader.node })
        for place in learner.repairs.entries.indices {
            learner.repairs.entries[place].ticksLeft = .max
        }
        cluster.losesPacket = { from, _, _ in from == newcomer.owner }
        leader.manager?.transferLeadership(of: 1001, to: next.node)
        try #require(cluster.run { learner.leadership.leader == next.node })
        cluster.settle()
        let successor = try #require(cluster.replica(next))
        try #require(!successor.manager.asksForEntries(learner.nodeID, successor))
        cluster.losesPacket = { _, _, _ in false }
        cluster.loses = { RepairMessage.isOne($0) && $0.type != .appendResponse }
        try #require(cluster.run { successor.progress(of: learner.nodeID)?.match ?? 0 > 0 })
        #expect(successor.manager.asksForEntries(learner.nodeID, successor))
    }

    @Test func `a replica that only declines to lead lacks no entries`() throws {
        let (cluster, host) = try logs.started()
        let (manager, leader) = (try #require(host.manager), try #require(cluster.replica(host)))
        let other = try #require(
            cluster.hosts.first { $0 !== host }.flatMap { cluster.replica($0) }
        )
        for isDamaged in [false, true] {
            let message =
                isDamaged
                ? RepairMessage.question(2...2, from: other, to: host.node)
                : RepairMessage.emptyQuestion(from: other, to: host.node)
            manager.receive([ReceivedMessage(group: 1001, message: message, chain: nil)])
            #expect(manager.needsRepair(other.nodeID, leader))
            #expect(manager.asksForEntries(other.nodeID, leader) == isDamaged)
        }
    }

    @Test func `a replica learns of members that have changed before the snapshot`() throws {
        let (cluster, host, damaged) = try stuck()
        cluster.loses = { $0.type == .snapshot && $0.to != cluster.hosts[3].node }
        try #require(cluster.run(ticks: 300) { cluster.leaders().first === host })
        let newcomer = try logs.join(cluster, host)
        try #require(logs.hasAll(cluster, newcomer, of: host))
        try logs.addSegment(cluster, host)
        try #require(try logs.clean(cluster, host) != nil)
        cluster.loses = { _ in false }
        try #require(cluster.run(ticks: 900) { areWhole(damaged, cluster) })
        #expect(cluster.replica(damaged[0])?.members.contains(newcomer.node) == true)
        cluster.kill(damaged[0], .everythingUnsynced)
        try cluster.start(damaged[0])
        #expect(cluster.replica(damaged[0])?.members.contains(newcomer.node) == true)
    }

    @Test func `a controller's log begins behind the snapshot, in the middle of a segment`() throws
    {
        let cluster = HostCluster()
        cluster.snapshotEntries = 7
        try cluster.startGroup()
        let host = try #require(cluster.waitForLeader())
        let leader = try #require(cluster.replica(host))
        let damaged = cluster.hosts.filter { $0 !== host }
        // Only the leader takes snapshots.
        for other in damaged { cluster.replica(other)?.nextSnapshotTick = .max }
        while leader.log.firstIndex == 1 { try DamagedReplicaTests().produce(1, cluster, host) }
        cluster.snapshotEntries = 1_000
        try damage(damaged, cluster)
        for other in damaged { try cluster.start(other) }
        try #require(!areWhole(damaged, cluster))
        #expect(cluster.run(ticks: 300) { areWhole(damaged, cluster) })
        let first = leader.snapshotIndex + 1
        try DamagedReplicaTests().produce(3, cluster, try #require(cluster.waitForLeader()))
        for other in damaged {
            cluster.kill(other, .everythingUnsynced)
            try cluster.start(other)
            let replica = try #require(cluster.replica(other))
            #expect(replica.log.firstIndex == first && !replica.isDamaged)
            #expect(cluster.run { replica.applied == leader.applied })
        }
    }
}
