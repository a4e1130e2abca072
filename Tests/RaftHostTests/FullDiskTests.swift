import Disk
import LogCapture
import Model
import NIOCore
import Raft
import RaftHost
import RaftLog
import Testing

/// Leaders and followers on disks that are full, and more copies than a majority.
@Suite struct FullDiskTests {
    /// Three hosts that look at their disks, and one group.
    private func started(_ group: RaftGroupID = 1001) throws -> (
        HostCluster, leader: HostCluster.Host
    ) {
        let cluster = HostCluster(hosts: 3)
        try cluster.startGroup(group)
        for host in cluster.hosts {
            let reserve = DiskReserve(in: "/data", bytes: 0, host.files)
            host.manager?.watchDisk(DiskLimits(), reserve: reserve, on: host.reader)
        }
        return (cluster, try #require(cluster.waitForLeader(group)))
    }

    private func fill(_ host: HostCluster.Host) { host.files.setCapacity(host.files.usedBytes) }

    private func propose(
        _ text: String,
        to host: HostCluster.Host,
        in cluster: HostCluster,
        _ acknowledgement: Acknowledgement = .committed
    ) throws -> ProposalOutcome? {
        var outcome: ProposalOutcome?
        let replica = try #require(cluster.replica(host))
        replica.propose(batch(text), acknowledgement) { outcome = $0 }
        _ = cluster.run(ticks: 40) { outcome != nil }
        return outcome
    }

    private func isDone(_ outcome: ProposalOutcome?) -> Bool {
        if case .done = outcome { return true }
        return false
    }

    @Test func `a leader on a full disk hands over to a replica with room, and catches up later`()
        throws
    {
        let (cluster, old) = try started()
        fill(old)
        #expect(cluster.run { cluster.leaders().first.map { $0 !== old } ?? false })
        #expect(old.manager?.diskState == .full)
        #expect(old.log.texts.contains { $0.hasPrefix("The disk is full") })
        let new = try #require(cluster.leaders().first)
        #expect(cluster.replica(new)?.takesClientRecords == true)
        for number in 1...20 {
            let outcome = try propose("\(number)", to: new, in: cluster)
            #expect(isDone(outcome))
        }
        #expect(old.machines[1001]?.texts.isEmpty == true)
        // Nobody hands a leadership to where clients could not write.
        new.manager?.transferLeadership(of: 1001, to: old.node)
        _ = cluster.run(ticks: 10) { false }
        #expect(cluster.leaders().first === new)
        // What it drops is not sent again with each heartbeat.
        cluster.appends = []
        _ = cluster.run(ticks: 30) { false }
        let repeated = cluster.appends.filter { !$0.message.entries.isEmpty }
        #expect(repeated.count <= 2)
        // The pause grows: 10, 20, 40 and 80 seconds.
        cluster.appends = []
        _ = cluster.run(ticks: 1_600) { false }
        #expect((1...4).contains(cluster.appends.count { !$0.message.entries.isEmpty }))
        old.files.setCapacity(nil)
        #expect(cluster.run { old.machines[1001]?.texts.count == 20 })
        #expect(old.manager?.diskState == .ample)
        #expect(old.failure == nil)
    }

    @Test func `the leader of the metadata leaves a full disk, too`() throws {
        let (cluster, old) = try started(.metadata)
        for host in cluster.hosts { host.machines[.metadata]?.holdsClientRecords = false }
        fill(old)
        #expect(cluster.run { cluster.leaders(.metadata).first.map { $0 !== old } ?? false })
    }

    @Test func `a leader refuses records while most of its followers have no room`() throws {
        let (cluster, leader) = try started()
        let followers = cluster.hosts.filter { $0 !== leader }
        let replica = try #require(cluster.replica(leader))
        fill(followers[0])
        _ = cluster.run(ticks: 20) { false }
        #expect(replica.takesClientRecords)
        fill(followers[1])
        #expect(cluster.run(ticks: 20) { !replica.takesClientRecords })
        #expect(cluster.leaders().first === leader)
        // Members, terms and votes go on.
        cluster.kill(leader)
        #expect(cluster.run { cluster.leaders().count == 1 })
        for host in followers { host.files.setCapacity(nil) }
        #expect(
            cluster.run {
                cluster.leaders().first.map {
                    cluster.replica($0)?.takesClientRecords == true
                } ?? false
            }
        )
        let next = try #require(cluster.leaders().first)
        let after = try propose("after", to: next, in: cluster)
        #expect(isDone(after))
    }

    @Test func `a leader knows that a proposal waits for followers without room`() throws {
        let (cluster, leader) = try started()
        let replica = try #require(cluster.replica(leader))
        let followers = cluster.hosts.filter { $0 !== leader }
        replica.propose(batch("with room"), .committed) { _ in }
        #expect(!replica.waitsForRoom(since: .distantFuture))
        for host in followers { fill(host) }
        #expect(cluster.run(ticks: 20) { !replica.takesClientRecords })
        #expect(!replica.waitsForRoom(since: .distantFuture))
        replica.propose(batch("without"), .committed) { _ in }
        #expect(replica.waitsForRoom(since: .distantFuture))
        #expect(!replica.waitsForRoom(since: .distantPast))
        for host in followers { host.files.setCapacity(nil) }
        #expect(cluster.run { !replica.waitsForRoom(since: .distantFuture) })
    }

    @Test func `a leader refuses records while one follower is full and the other one away`() throws
    {
        let (cluster, leader) = try started()
        let followers = cluster.hosts.filter { $0 !== leader }
        let replica = try #require(cluster.replica(leader))
        fill(followers[0])
        #expect(cluster.run { !replica.hasRoom(on: followers[0].node) })
        cluster.cut = [[followers[1].owner, leader.owner]]
        #expect(!cluster.run(ticks: 8) { !replica.takesClientRecords }, "a hiccup")
        #expect(cluster.run(ticks: 15) { !replica.takesClientRecords })
        cluster.cut = []
        #expect(cluster.run(ticks: 3) { replica.takesClientRecords })
    }

    @Test func `a new leader does not take a follower for away that has not answered yet`() throws {
        let (cluster, old) = try started()
        let followers = cluster.hosts.filter { $0 !== old }
        let replica = try #require(cluster.replica(followers[1]))
        fill(followers[0])
        _ = cluster.run(ticks: 30) { false }
        cluster.losesPacket = { from, _, _ in from == old.owner && replica.leadership.isLeader }
        old.manager?.transferLeadership(of: 1001, to: followers[1].node)
        #expect(cluster.run { replica.leadership.isConfirmed })
        #expect(replica.progress(of: old.node)?.isActive == false)
        #expect(replica.takesClientRecords)
        #expect(cluster.run(ticks: 15) { !replica.takesClientRecords })
    }

    @Test func `a follower knows for how long the disk of another one is full`() throws {
        let (cluster, leader) = try started()
        let followers = cluster.hosts.filter { $0 !== leader }
        let replica = try #require(cluster.replica(followers[1]))
        fill(followers[0])
        #expect(cluster.run { !replica.hasRoom(on: followers[0].node) })
        #expect(!cluster.run(ticks: 50) { replica.hasRoom(on: followers[0].node) })
        followers[0].files.setCapacity(nil)
        #expect(cluster.run { followers[0].manager?.diskState == .ample })
        // No frame has passed between the two since then.
        followers[1].manager?.peerDisk(followers[0].owner, isFull: true)
        #expect(cluster.run { replica.hasRoom(on: followers[0].node) })
    }

    @Test func `the leader of the metadata hears in time that followers' logs are nearly full`()
        throws
    {
        let (cluster, leader) = try started(.metadata)
        for host in cluster.hosts { host.machines[.metadata]?.holdsClientRecords = false }
        let followers = cluster.hosts.filter { $0 !== leader }
        let replica = try #require(cluster.replica(leader, .metadata))
        func add(_ bytes: Int) {
            replica.propose(batch(String(repeating: "x", count: bytes)), .committed) { _ in }
            _ = cluster.run(ticks: 1) { false }
        }
        for host in followers { fill(host) }
        #expect(cluster.run { followers.allSatisfy { !replica.hasRoom(on: $0.node) } })
        #expect(!replica.majorityLacksLogRoom, "full disks alone refuse nothing")
        for _ in 0..<200 where !replica.majorityLacksLogRoom { add(20_000) }
        for _ in 0..<20 { add(10) }
        #expect(replica.majorityLacksLogRoom && replica.applied == replica.log.lastIndex)
        followers[0].files.setCapacity(nil)
        #expect(cluster.run { !replica.majorityLacksLogRoom })
    }

    @Test func `the daemons' own records are refused while the log is short of room`() throws {
        let (cluster, leader) = try started()
        let replica = try #require(cluster.replica(leader))
        #expect(replica.takesOwnRecords)
        fill(leader)
        // On its way before anybody knows: it is stored, but not in a segment.
        replica.propose(batch(String(repeating: "x", count: 200_000)), .committed) { _ in }
        #expect(cluster.run(ticks: 40) { !replica.takesOwnRecords })
        leader.files.setCapacity(nil)
        #expect(cluster.run(ticks: 40) { replica.takesOwnRecords })
        #expect(leader.failure == nil)
    }

    @Test func `a leader that refuses the daemons' own records hands over`() throws {
        let (cluster, old) = try started()
        for host in cluster.hosts { host.machines[1001]?.holdsClientRecords = false }
        let replica = try #require(cluster.replica(old))
        fill(old)
        replica.propose(batch(String(repeating: "x", count: 200_000)), .committed) { _ in }
        #expect(cluster.run(ticks: 40) { !replica.takesOwnRecords })
        #expect(cluster.run { cluster.leaders().first.map { $0 !== old } ?? false })
        let new = try #require(cluster.leaders().first)
        #expect(cluster.replica(new)?.takesOwnRecords == true)
    }

    @Test func `states at the ends of old segments are saved as soon as there is room`() throws {
        let cluster = HostCluster(hosts: 1)
        cluster.keepsRecords = true
        try cluster.startGroup()
        let host = try #require(cluster.waitForLeader())
        for _ in 0..<12 {
            let outcome = try propose(String(repeating: "x", count: 9_000), to: host, in: cluster)
            #expect(isDone(outcome))
        }
        // A checkpoint vouches for the segments then.
        host.manager?.directory.close { _ in }
        cluster.settle()
        cluster.kill(host)
        let segments = host.files.paths.count { $0.hasSuffix(".entries") }
        let states = { host.files.paths.count { $0.hasSuffix(".state") } }
        #expect(segments > 2 && states() == 0)
        cluster.endsOldSegments = true
        fill(host)
        try cluster.start(host)
        _ = cluster.run(ticks: 30) { false }
        #expect(states() == 0)
        host.files.setCapacity(nil)
        #expect(cluster.run(ticks: 30) { states() == segments - 1 })
        #expect(host.failure == nil)
    }

    @Test func `a state gets better only with a little more room than it got worse`() {
        let limits = DiskLimits()
        func next(_ state: DiskState, _ free: Double, isShort: Bool = false) -> DiskState {
            state.next(percentFree: free, isShort: isShort, limits)
        }
        #expect(next(.ample, 5) == .ample && next(.ample, 4.9) == .low)
        #expect(next(.low, 2) == .low && next(.low, 1.9) == .full)
        #expect(next(.full, 2.5) == .full && next(.full, 3) == .low && next(.full, 50) == .ample)
        #expect(next(.low, 5.5) == .low && next(.low, 6) == .ample)
        #expect(next(.ample, 50, isShort: true) == .full)
    }

    @Test func `a proposal for three copies waits for the third, and says when it will not come`()
        throws
    {
        let (cluster, leader) = try started()
        let last = try #require(cluster.hosts.last { $0 !== leader })
        let three = try propose("three", to: leader, in: cluster, .copied(3))
        #expect(isDone(three))
        cluster.losesPacket = { _, to, packet in
            if case .message(let received) = packet, received.message.type == .append {
                return to == last.owner
            }
            return false
        }
        var outcome: ProposalOutcome?
        let replica = try #require(cluster.replica(leader))
        replica.propose(batch("late"), .copied(3)) { outcome = $0 }
        // Those behind it that need no third copy do not wait for it.
        let two = try propose("two", to: leader, in: cluster, .committed)
        #expect(isDone(two))
        #expect(outcome == nil)
        cluster.losesPacket = { _, _, _ in false }
        #expect(cluster.run { self.isDone(outcome) })
        cluster.kill(last)
        #expect(try propose("never", to: leader, in: cluster, .copied(3)) == .uncopied)
    }

    @Test func `a disk with little room is seen to be full long before a second is over`() throws {
        let (cluster, leader) = try started()
        // At several moments of a second.
        for _ in 0..<3 {
            leader.files.setCapacity(leader.files.usedBytes + (100 << 20))
            _ = cluster.run(ticks: 13) { false }
            #expect(leader.manager?.diskState == .ample)
            fill(leader)
            #expect(cluster.run(ticks: 2) { leader.manager?.diskState == .full })
        }
    }

    @Test func `a reserve that is set smaller gives its room to a full disk`() throws {
        let cluster = HostCluster(hosts: 1)
        let host = cluster.hosts[0]
        try cluster.start(host)
        let former = DiskReserve(in: "/data", bytes: 2 << 20, host.files)
        former.refill(keeping: 0)
        try #require(former.bytes == 2 << 20)
        fill(host)
        let reserve = DiskReserve(in: "/data", bytes: 4 << 10, host.files)
        host.manager?.watchDisk(DiskLimits(), reserve: reserve, on: host.reader)
        #expect(reserve.bytes == 4 << 10)
    }

    @Test func `a file system that stops telling its room is named once`() throws {
        let (cluster, host) = try started()
        host.files.hideRoom(true)
        let isNamed = cluster.run { host.manager?.directoriesOfUnknownRoom == ["/data"] }
        #expect(isNamed)
        _ = cluster.run(ticks: 30) { false }
        host.files.hideRoom(false)
        let isOver = cluster.run { host.manager?.directoriesOfUnknownRoom.isEmpty == true }
        #expect(isOver)
        let lines = host.log.texts.filter { $0.hasPrefix("The file system of /data") }
        #expect(lines.map { $0.contains("again") } == [false, true])
    }

    @Test func `a daemon without clients does not say that it refuses their records`() throws {
        let cluster = HostCluster(hosts: 1)
        let host = cluster.hosts[0]
        try cluster.start(host)
        var limits = DiskLimits()
        limits.keepsRecords = false
        fill(host)
        let reserve = DiskReserve(in: "/data", bytes: 0, host.files)
        host.manager?.watchDisk(limits, reserve: reserve, on: host.reader)
        let lines = host.log.texts.filter { $0.hasPrefix("The disk is full") }
        #expect(lines.map { $0.contains("records") } == [false])
    }
}
