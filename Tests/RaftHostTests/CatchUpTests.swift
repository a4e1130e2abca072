import Disk
import Model
import NIOEmbedded
import Raft
import RaftLog
import Telemetry
import Testing

@testable import RaftHost

/// Replicas that lag so far behind that their entries have left the leader's memory.
@Suite struct CatchUpTests {
    /// A group with a follower that is down and lacks `batches` of about 1 KiB each.
    private struct Lag {
        let cluster: HostCluster
        let leader: HostCluster.Host
        let other: HostCluster.Host
        let late: HostCluster.Host

        init(
            batches: Int,
            bytesPerTick: Int = 1 << 20,
            sparesProducers: Bool = false
        ) throws {
            cluster = HostCluster()
            cluster.configure = { host, log in
                host.sparesProducers = sparesProducers
                host.catchUpBytesPerSecond = 10 * bytesPerTick
                host.messageBytesMax = 4 << 10
                log.tailCacheBytes = 1 << 10
            }
            try cluster.startGroup()
            leader = try #require(cluster.waitForLeader())
            let followers = cluster.hosts.filter { [leader] in $0 !== leader }
            (other, late) = (followers[0], followers[1])
            cluster.kill(late)
            var count = 0
            for number in 0..<batches {
                let text = "\(number) " + String(repeating: "x", count: 1 << 10)
                cluster.replica(leader)?.propose(batch(text), .committed) { _ in count += 1 }
                cluster.settle()
            }
            #expect(cluster.run { count == batches })
            cluster.appends = []
        }

        /// What the leader counts.
        func metric(_ name: MetricName) -> Int { Int(leader.registry.value(name) ?? 0) }

        /// What the late host has taken.
        var count: Int { late.machines[1001]?.texts.count ?? 0 }

        /// The entries' bytes that went to the late host on a lane so far.
        func bytes(on lane: RaftLane) -> Int {
            cluster.appends.filter { $0.lane == lane && $0.message.to == late.node }
                .reduce(0) { $0 + $1.message.entries.reduce(0) { $0 + $1.payload.count } }
        }

        /// How many entries each append had that went to the late host so far, if it had any.
        var entryCounts: [Int] {
            let appends = cluster.appends.filter { $0.message.to == late.node }
            return appends.map { $0.message.entries.count }.filter { $0 > 0 }
        }

        /// Starts the late host with a disk that writes nothing, so that it answers no probe.
        func startStuck() throws {
            leader.manager?.peerUnreachable(1001, late.node)
            try cluster.start(late)
            late.isDiskStuck = true
        }
    }

    @Test func `old entries go on a lane of their own, and what is fresh goes live again`() throws {
        let lag = try Lag(batches: 100)
        try lag.cluster.start(lag.late)
        #expect(lag.cluster.run { lag.count == 100 })
        #expect(lag.bytes(on: .catchUp) > 95 << 10)
        #expect(lag.bytes(on: .live) < 5 << 10)
        lag.cluster.appends = []
        for number in 0..<10 {
            lag.cluster.replica(lag.leader)?.propose(batch("\(number)"), .committed) { _ in }
            lag.cluster.settle()
        }
        #expect(lag.cluster.run { lag.count == 110 })
        #expect(lag.bytes(on: .catchUp) == 0)
        // One probe finds where the logs part; nothing is refused because it was overtaken.
        #expect(lag.metric(.raftAppendsRejected) <= 1)
        #expect(lag.metric(.raftCatchUpBytes) > 95 << 10)
    }

    @Test func `a replica that is written to without a pause changes lanes all the same`() throws {
        let lag = try Lag(batches: 50)
        try lag.cluster.start(lag.late)
        var number = 0
        let isBack = lag.cluster.run(ticks: 300) {
            for _ in 0..<3 {
                number += 1
                lag.cluster.replica(lag.leader)?.propose(batch("\(number)"), .committed) { _ in }
            }
            return lag.count > 50
                && lag.cluster.appends.last { $0.message.to == lag.late.node }?.lane == .live
        }
        #expect(isBack)
        #expect(lag.cluster.run { lag.count == 50 + number })
    }

    @Test func `no more is read in a tick than the budget allows`() throws {
        let lag = try Lag(batches: 200, bytesPerTick: 10 << 10)
        try lag.cluster.start(lag.late)
        var before = 0
        var ticks = 0
        let isDone = lag.cluster.run(ticks: 200) {
            let now = lag.metric(.raftCatchUpBytes)
            #expect(now - before <= 10 << 10 + 4 << 10, "tick \(ticks)")
            before = now
            ticks += 1
            return lag.count == 200
        }
        #expect(isDone)
        #expect(ticks > 200 / 14)
    }

    @Test func `while clients write, only a part of the budget is used`() throws {
        let lag = try Lag(batches: 200, bytesPerTick: 10 << 10, sparesProducers: true)
        func write() {
            for _ in 0..<5 {
                lag.cluster.replica(lag.leader)?.propose(batch("new"), .committed) { _ in }
            }
        }
        _ = lag.cluster.run(ticks: 2 * CommitPace.periodTicks) {
            write()
            return false
        }
        let before = lag.metric(.raftCatchUpBytes)
        try lag.cluster.start(lag.late)
        _ = lag.cluster.run(ticks: CommitPace.periodTicks) {
            write()
            return false
        }
        // The whole budget would be 100 KiB.
        let bytes = lag.metric(.raftCatchUpBytes) - before
        #expect(bytes > 0 && bytes < 50 << 10, "\(bytes) bytes")
        #expect(lag.cluster.run(ticks: 1_000) { lag.count >= 200 })
    }

    @Test func `a group that has no majority else is not held up`() throws {
        let lag = try Lag(batches: 200, bytesPerTick: 1 << 10)
        lag.cluster.kill(lag.other)
        var isDone = false
        lag.cluster.replica(lag.leader)?.propose(batch("last"), .committed) { outcome in
            if case .done = outcome { isDone = true }
        }
        try lag.cluster.start(lag.late)
        // By the budget it would take 200 ticks.
        #expect(lag.cluster.run(ticks: 30) { isDone })
    }

    @Test func `what was sent beyond the budget holds nobody up later`() throws {
        let lag = try Lag(batches: 200, bytesPerTick: 1 << 10)
        let leader = try #require(lag.cluster.replica(lag.leader))
        lag.cluster.kill(lag.other)
        for _ in 0..<5 {
            leader.propose(batch(String(repeating: "x", count: 1 << 10)), .committed) { _ in }
        }
        try lag.cluster.start(lag.late)
        #expect(lag.cluster.run(ticks: 40) { lag.count == 205 })
        #expect(leader.isFarBehind(lag.other.node))
        try lag.cluster.start(lag.other)
        // To pay for the late one would take 200 ticks.
        #expect(lag.cluster.run(ticks: 40) { !leader.isFarBehind(lag.other.node) })
    }

    @Test func `nothing is read for a lane that is full`() throws {
        let lag = try Lag(batches: 50)
        lag.cluster.fullCatchUps = [lag.late.owner]
        try lag.cluster.start(lag.late)
        #expect(!lag.cluster.run(ticks: 20) { lag.count > 0 })
        #expect(lag.bytes(on: .catchUp) == 0)
        #expect(lag.metric(.raftCatchUpsWaiting) == 1)
        lag.cluster.fullCatchUps = []
        #expect(lag.cluster.run { lag.count == 50 })
        _ = lag.cluster.run(ticks: 1) { false }
        #expect(lag.metric(.raftCatchUpsWaiting) == 0)
    }

    @Test func `reads that wait are dropped with the leadership`() throws {
        let lag = try Lag(batches: 50)
        lag.cluster.fullCatchUps = [lag.late.owner]
        try lag.cluster.start(lag.late)
        #expect(
            lag.cluster.run(ticks: 20) {
                lag.metric(.raftCatchUpsWaiting) == 1
            }
        )
        lag.leader.manager?
            .transferLeadership(of: 1001, to: lag.other.node)
        #expect(lag.cluster.run { lag.cluster.leaders().contains { $0 === lag.other } })
        _ = lag.cluster.run(ticks: 2) { false }
        #expect(lag.metric(.raftCatchUpsWaiting) == 0)
        lag.cluster.fullCatchUps = []
        #expect(lag.cluster.run { lag.count == 50 })
    }

    @Test func `many groups that lag share the budget`() throws {
        let cluster = HostCluster()
        cluster.configure = { host, log in
            host.catchUpBytesPerSecond = 10 * (20 << 10)
            host.messageBytesMax = 4 << 10
            log.tailCacheBytes = 1 << 10
        }
        let groups = (0..<5).map { RaftGroupID(1001 + UInt64($0)) }
        for group in groups { try cluster.startGroup(group) }
        #expect(cluster.run { groups.allSatisfy { cluster.leaders($0).count == 1 } })
        let late = cluster.hosts[2]
        cluster.kill(late)
        #expect(cluster.run { groups.allSatisfy { cluster.leaders($0).count == 1 } })
        for group in groups {
            let leader = try #require(cluster.leaders(group).first)
            for number in 0..<40 {
                let text = "\(number) " + String(repeating: "x", count: 1 << 10)
                cluster.replica(leader, group)?.propose(batch(text), .committed) { _ in }
                cluster.settle()
            }
        }
        try cluster.start(late)
        var spread = 0
        let isDone = cluster.run(ticks: 200) {
            let counts = groups.map { late.machines[$0]?.texts.count ?? 0 }
            spread = max(spread, (counts.max() ?? 0) - (counts.min() ?? 0))
            return counts.allSatisfy { $0 == 40 }
        }
        #expect(isDone)
        // They take turns: nobody waits until another one has everything.
        #expect(spread < 40)
    }

    @Test func `reads that wait are looked at once per tick, not for each one that returns`() throws
    {
        let cluster = HostCluster()
        cluster.configure = { host, log in
            host.catchUpBytesPerSecond = 10 * (40 << 10)
            host.messageBytesMax = 8 << 10
            log.tailCacheBytes = 1 << 10
        }
        let groups = (0..<40).map { RaftGroupID(1001 + UInt64($0)) }
        for group in groups { try cluster.startGroup(group) }
        let late = cluster.hosts[2]
        cluster.kill(late)
        #expect(cluster.run(ticks: 200) { groups.allSatisfy { cluster.leaders($0).count == 1 } })
        for _ in 0..<20 {
            for group in groups {
                let leader = try #require(cluster.leaders(group).first)
                let text = String(repeating: "x", count: 1 << 10)
                cluster.replica(leader, group)?.propose(batch(text), .committed) { _ in }
            }
            cluster.settle()
        }
        try cluster.start(late)
        cluster.laneQuestions = 0
        cluster.appends = []
        var ticks = 0
        let isDone = cluster.run(ticks: 400) {
            ticks += 1
            return groups.allSatisfy { late.machines[$0]?.texts.count == 20 }
        }
        #expect(isDone)
        let reads = cluster.appends.count { $0.lane == .catchUp && !$0.message.entries.isEmpty }
        #expect(reads > groups.count)
        // Two leaders may have something for everybody.
        #expect(cluster.laneQuestions <= 3 * reads + 2 * ticks * groups.count)
    }

    @Test func `a replica that answers is far behind until it has the old entries`() throws {
        let lag = try Lag(batches: 100, bytesPerTick: 2 << 10)
        let replica = try #require(lag.cluster.replica(lag.leader))
        try lag.cluster.start(lag.late)
        #expect(lag.cluster.run { lag.count > 0 })
        #expect(replica.progress(of: lag.late.node)?.isActive == true)
        #expect(replica.members.filter(replica.isFarBehind) == [lag.late.node])
        #expect(lag.cluster.run(ticks: 200) { !replica.isFarBehind(lag.late.node) })
    }

    @Test func `a leader keeps no old entries while its next read waits`() throws {
        let lag = try Lag(batches: 100, bytesPerTick: 2 << 10)
        let log = try #require(lag.cluster.replica(lag.leader)).log
        try lag.cluster.start(lag.late)
        #expect(lag.cluster.run { lag.count > 0 })
        #expect(lag.count < 50)
        let keptCount = (1...log.lastIndex.rawValue).map { LogIndex($0) }.count { index in
            !log.isInMemory(index) && (try? log.entry(at: index)) != nil
        }
        #expect(keptCount == 0)
        #expect(lag.cluster.run(ticks: 200) { lag.count == 100 })
    }

    @Test func `a probe has only one old entry`() throws {
        let lag = try Lag(batches: 50)
        try lag.startStuck()
        #expect(lag.cluster.run { !lag.entryCounts.isEmpty })
        #expect(lag.entryCounts.first == 1)
        #expect(lag.metric(.raftCatchUpBytes) < 2 << 10)
        lag.late.isDiskStuck = false
        #expect(lag.cluster.run { lag.count == 50 })
        #expect(lag.entryCounts.max() == 3)
    }

    @Test func `a probe with old entries is repeated once a second`() throws {
        let lag = try Lag(batches: 50)
        try lag.startStuck()
        #expect(lag.cluster.run { !lag.entryCounts.isEmpty })
        _ = lag.cluster.run(ticks: 25) { false }
        #expect(lag.entryCounts.count == 3)
    }

    @Test func `a follower whose disk hangs does not pile up answers to repeats`() throws {
        let lag = try Lag(batches: 50)
        try lag.startStuck()
        let storage = try #require(lag.cluster.replica(lag.late)).storage
        _ = lag.cluster.run(ticks: 2_500) { false }
        #expect(lag.entryCounts.count > 3 * RepeatedAnswers.submissionsMin)
        #expect(storage.submitted.count < 2 * RepeatedAnswers.submissionsMin)
        lag.late.isDiskStuck = false
        #expect(lag.cluster.run { lag.count == 50 })
    }

    @Test func `a probe is full if the group has no majority else`() throws {
        let lag = try Lag(batches: 50)
        let replica = try #require(lag.cluster.replica(lag.leader))
        lag.cluster.fullCatchUps = [lag.late.owner]
        try lag.startStuck()
        lag.cluster.kill(lag.other)
        #expect(lag.cluster.run { replica.needsThoseBehind })
        lag.cluster.fullCatchUps = []
        #expect(lag.cluster.run { !lag.entryCounts.isEmpty })
        #expect(lag.entryCounts.first == 3)
    }

    @Test func `reads that have waited keep to the window of a slow daemon`() throws {
        let cluster = HostCluster()
        cluster.configure = { host, log in
            host.catchUpBytesPerSecond = 10 * (4 << 10)
            host.messageBytesMax = 8 << 10
            host.peerInflightBytesMax = 8 << 10
            log.tailCacheBytes = 1 << 10
        }
        let groups = (0..<24).map { RaftGroupID(1001 + UInt64($0)) }
        for group in groups { try cluster.startGroup(group) }
        let late = cluster.hosts[2]
        cluster.kill(late)
        #expect(cluster.run(ticks: 200) { groups.allSatisfy { cluster.leaders($0).count == 1 } })
        let text = String(repeating: "x", count: 1 << 10)
        for _ in 0..<30 {
            for group in groups {
                let leader = try #require(cluster.leaders(group).first)
                cluster.replica(leader, group)?.propose(batch(text), .committed) { _ in }
            }
            cluster.settle()
        }
        func allHave(_ count: Int) -> Bool {
            groups.allSatisfy { (late.machines[$0]?.texts.count ?? 0) >= count }
        }
        func readBytes() -> Int {
            cluster.hosts.map { Int($0.registry.value(.raftCatchUpBytes) ?? 0) }.reduce(0, +)
        }
        try cluster.start(late)
        #expect(cluster.run(ticks: 300) { allHave(1) })
        late.isDiskStuck = true
        let before = readBytes()
        _ = cluster.run(ticks: 100) { false }
        // Each group has asked for 8 KiB while its window was still wide.
        let bytes = readBytes() - before
        #expect(bytes < groups.count * (5 << 10), "\(bytes) bytes")
        late.isDiskStuck = false
        #expect(cluster.run(ticks: 600) { allHave(30) })
    }
}
