import Disk
import Model
import Raft
import RaftHost
import RaftLog
import Testing

/// Records can be forgotten on disks without a free byte and without a reserve.
@Suite struct WayOutTests {
    private static let long = batch(String(repeating: "x", count: 100_000))

    /// Hosts with little room, and a group that has one segment.
    private func started(hosts: Int32) throws -> (HostCluster, HostCluster.Host, Replica) {
        let cluster = HostCluster(hosts: hosts)
        cluster.keepsRecords = true
        cluster.configure = { $1.segmentBytesMax = 1 << 30 }
        try cluster.startGroup()
        let leader = try #require(cluster.waitForLeader())
        for host in cluster.hosts {
            host.files.setCapacity(100 << 20)
            watchDisk(of: host)
        }
        let replica = try #require(cluster.replica(leader))
        replica.propose(Self.long, .committed) { _ in }
        #expect(cluster.run { cluster.hosts.allSatisfy { $0.machines[1001]?.texts.count == 1 } })
        return (cluster, leader, replica)
    }

    private func watchDisk(of host: HostCluster.Host) {
        let reserve = DiskReserve(in: "/data", bytes: 0, host.files)
        host.manager?.watchDisk(DiskLimits(), reserve: reserve, on: host.reader)
    }

    private func fill(_ host: HostCluster.Host) { host.files.setCapacity(host.files.usedBytes) }

    /// Sends batches at once, as a partition does; `end` hears of each whether it was taken.
    private func produce(_ count: Int, _ replica: Replica, end: @escaping (Int, Bool) -> Void) {
        for number in 0..<count {
            let go = { (hasRoom: Bool) in
                guard hasRoom, replica.takesClientRecords else { return end(number, false) }
                replica.propose(Self.long, .committed) { _ in end(number, true) }
            }
            if replica.takeRoom(for: Self.long.count) {
                go(true)
            } else {
                replica.waitForRoom(for: Self.long.count, then: go)
            }
        }
    }

    /// Forgets all records and ends the segment; whether the commands were committed.
    private func trimAll(_ replica: Replica, _ cluster: HostCluster) -> Bool {
        cluster.settle()
        let end = replica.log.nextOffset
        for host in cluster.hosts { host.machines[1001]?.firstOffset = end }
        var isDone = false
        replica.propose(.trim(end)) { _ in }
        replica.propose(.endSegment(time: 1)) { if case .done = $0 { isDone = true } }
        return cluster.run { isDone }
    }

    private func hasRecords(_ host: HostCluster.Host) -> Bool {
        host.files.paths.contains { $0.hasSuffix(".log") }
    }

    @Test func `more than the write-ahead log holds is taken in order while there is room`() throws
    {
        let (cluster, _, replica) = try started(hosts: 1)
        var taken: [Int] = []
        produce(30, replica) { if $1 { taken.append($0) } }
        // No tick is needed for that.
        cluster.settle()
        #expect(taken == Array(0..<30))
    }

    @Test(arguments: [1, 3] as [Int32])
    func `a burst that meets a full disk leaves the way out open`(hosts: Int32) throws {
        let (cluster, _, replica) = try started(hosts: hosts)
        for host in cluster.hosts { fill(host) }
        var answers: [Int: Bool] = [:]
        produce(30, replica) { answers[$0] = $1 }
        #expect(cluster.run { answers.count == 30 })
        // None is taken behind one that was refused.
        let taken = (0..<30).filter { answers[$0] == true }
        #expect(taken.count < 30)
        #expect(taken == Array(0..<taken.count))
        _ = cluster.run(ticks: 10) { false }
        #expect(trimAll(replica, cluster))
        #expect(cluster.run { !cluster.hosts.contains(where: hasRecords) })
        #expect(cluster.hosts.allSatisfy { $0.failure == nil })
    }

    @Test func `followers on full disks take what cannot be committed without them`() throws {
        let (cluster, leader, replica) = try started(hosts: 3)
        for host in cluster.hosts where host !== leader { fill(host) }
        #expect(cluster.run { !replica.takesClientRecords })
        replica.propose(Self.long, .committed) { _ in }
        #expect(trimAll(replica, cluster))
        #expect(cluster.run { !cluster.hosts.contains(where: hasRecords) })
    }

    @Test func `a follower on a full disk takes offsets, but none that it cannot store`() throws {
        let (cluster, leader, replica) = try started(hosts: 3)
        let followers = cluster.hosts.filter { $0 !== leader }
        let short = try #require(cluster.replica(followers[0]))
        for host in cluster.hosts { host.machines[1001]?.holdsClientRecords = false }
        fill(followers[0])
        replica.propose(Self.long, .committed) { _ in }
        #expect(cluster.run { !short.takesOwnRecords })
        func commit() -> Bool {
            var isDone = false
            replica.propose(batch("offset"), .committed) { _ in isDone = true }
            return cluster.run(ticks: 30) { isDone }
        }
        #expect(commit())
        cluster.kill(followers[1])
        var count = 0
        while count < 2_000, commit() { count += 1 }
        // Each takes a frame of the write-ahead log.
        #expect(count > 300 && count < 2_000)
        #expect(short.applied == short.log.lastIndex)
    }

    @Test func `a follower on a full disk that has missed a trim takes the leader's state`() throws
    {
        let (cluster, leader, replica) = try started(hosts: 3)
        let late = try #require(cluster.hosts.first { $0 !== leader })
        cluster.loses = { $0.to == late.node && [.append, .snapshot].contains($0.type) }
        #expect(trimAll(replica, cluster))
        #expect(cluster.run { !hasRecords(leader) })
        fill(late)
        cluster.loses = { _ in false }
        #expect(cluster.run { !hasRecords(late) })
        #expect(cluster.replica(late)?.applied == replica.applied)
        #expect(late.failure == nil)
    }

    @Test(arguments: [false, true])
    func `a leader whose batches wait for a disk that hangs hands over to better disks`(
        areOthersBetter: Bool
    ) throws {
        let (cluster, leader, replica) = try started(hosts: 3)
        for host in cluster.hosts { host.isDiskStuck = host === leader || !areOthersBetter }
        var outcome: ProposalOutcome?
        let last = replica.log.lastIndex
        replica.waitForRoom(for: Self.long.count) { _ in
            replica.propose(Self.long, .committed) { outcome = $0 }
        }
        #expect(cluster.run(ticks: 50) { outcome != nil } == areOthersBetter)
        #expect(replica.leadership.isLeader != areOthersBetter)
        guard !areOthersBetter else { return }
        #expect(replica.log.lastIndex == last + 1)
        for host in cluster.hosts { host.isDiskStuck = false }
        #expect(cluster.run { leader.machines[1001]?.texts.count == 2 })
    }

    @Test func `a log on a full disk says in time that it is nearly full`() throws {
        let (cluster, host, replica) = try started(hosts: 1)
        fill(host)
        replica.propose(Self.long, .committed) { _ in }
        #expect(cluster.run { !replica.takesOwnRecords })
        #expect(!replica.isLogNearlyFull)
        func add() {
            replica.propose(batch("small"), .committed) { _ in }
            cluster.settle()
        }
        for _ in 0..<500 where !replica.isLogSoonFull { add() }
        for _ in 0..<30 { add() }
        #expect(replica.isLogSoonFull && !replica.isLogNearlyFull)
        for _ in 0..<500 where !replica.isLogNearlyFull { add() }
        for _ in 0..<50 { add() }
        #expect(replica.isLogNearlyFull && replica.applied == replica.log.lastIndex)
    }

    @Test func `a state that the last process has not saved is saved by the next`() throws {
        let (cluster, host, replica) = try started(hosts: 1)
        replica.propose(.endSegment(time: 1)) { _ in }
        cluster.settle()
        replica.propose(batch("later"), .committed) { _ in }
        cluster.settle()
        cluster.kill(host)
        for path in host.files.paths where path.hasSuffix(".state") { try host.files.remove(path) }
        try cluster.start(host)
        #expect(cluster.run { host.files.paths.contains { $0.hasSuffix(".state") } })
    }

    @Test func `a stop while writes wait for room is no failure`() throws {
        let (cluster, host, replica) = try started(hosts: 1)
        fill(host)
        for _ in 0..<30 { replica.propose(Self.long, .committed) { _ in } }
        cluster.settle()
        #expect(replica.applied < replica.log.lastIndex)
        host.manager?.shutdown()
        host.manager?.directory.close { _ in }
        cluster.settle()
        #expect(host.failure == nil)
    }
}
