import Model
import Raft
import RaftLog
import Testing

@testable import RaftHost

/// What the groups of a shard together send ahead to a daemon.
@Suite struct PeerWindowsTests {
    /// Counts one tick in which groups have so many bytes unanswered at daemon 2, and gives the
    /// window after it.
    private func tick(_ windows: inout PeerWindows, _ groups: [Int]) -> Int {
        for bytes in groups { _ = windows.count(bytes, at: 2) }
        windows.endTick()
        return windows.count(0, at: 2)
    }

    @Test func `windows shrink at once above the budget, and grow in steps below half of it`() {
        var windows = PeerWindows(budget: 1_000)
        #expect(tick(&windows, [999, 1]) == .max)
        #expect(tick(&windows, [900, 300, 300, 300, 0]) == 250)
        #expect(windows.count(0, at: 3) == .max)
        #expect(tick(&windows, [501]) == 250)
        #expect((0..<3).map { _ in tick(&windows, [500]) } == [500, 1_000, .max])
    }

    @Test func `a busy group gets what the quiet ones do not need`() {
        var windows = PeerWindows(budget: 1_000)
        let quiet = Array(repeating: 1, count: 100)
        #expect(tick(&windows, [1_000] + quiet) == 900)
        #expect(tick(&windows, [900] + quiet) == 900)
        #expect(tick(&windows, [900, 500, 100] + quiet) == 400)
    }

    @Test func `reads share the budget of a daemon only while it is limited`() {
        var windows = PeerWindows(budget: 1_000)
        #expect(windows.share(at: 2, among: 10) == Int.max)
        #expect(tick(&windows, [900, 900]) == 500)
        #expect(windows.share(at: 2, among: 1) == 500)
        #expect(windows.share(at: 2, among: 10) == 100)
        #expect(windows.share(at: 3, among: 10) == Int.max)
    }

    @Test func `a window is never closed`() {
        var windows = PeerWindows(budget: 0)
        #expect(tick(&windows, [5, 5, 5]) == 1)
    }

    @Test func `a daemon with a slow disk is sent little, and catches up afterwards`() throws {
        let (budget, entryBytes) = (100_000, 1_000)
        let cluster = HostCluster()
        cluster.configure = { options, _ in options.peerInflightBytesMax = budget }
        let groups = (1001...1012).map { RaftGroupID(rawValue: $0) }
        for group in groups { try cluster.startGroup(group) }
        for group in groups { try #require(cluster.waitForLeader(group) != nil) }
        // The host that leads least; its own groups take no part.
        let slow = try #require(
            cluster.hosts.min { $0.manager?.leaderCount ?? 0 < $1.manager?.leaderCount ?? 0 }
        )
        let leaders = groups.compactMap { group in
            cluster.leaders(group).first { $0 !== slow }.flatMap { cluster.replica($0, group) }
        }
        try #require(leaders.count >= 8)
        slow.isDiskStuck = true
        let payload = String(repeating: "x", count: entryBytes)
        for _ in 0..<60 {
            for leader in leaders { leader.propose(batch(payload), .committed) { _ in } }
            _ = cluster.run(ticks: 1) { false }
        }
        let sent = cluster.appends.filter { $0.message.to == slow.node }
            .reduce(0) { $0 + $1.message.entries.count * entryBytes }
        // Two daemons lead, and each notices its sum two ticks late. All entries are twice as much.
        #expect(sent <= 2 * budget + 3 * leaders.count * entryBytes)
        #expect(leaders.allSatisfy { $0.commit == $0.log.lastIndex })

        slow.isDiskStuck = false
        #expect(
            cluster.run { leaders.allSatisfy { $0.progress(of: slow.node)?.match == $0.commit } }
        )
    }
}
