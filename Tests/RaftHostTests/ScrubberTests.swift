import Disk
import LogCapture
import Model
import NIOCore
import NIOEmbedded
import RaftHost
import RaftLog
import Telemetry
import Testing

/// What lies on disk is read now and then, and what is damaged there comes back from others.
@Suite struct ScrubberTests {
    /// Hosts with one group in which so many batches are acknowledged.
    private func cluster(hosts: Int32 = 3, _ count: Int = 30) throws -> HostCluster {
        let cluster = HostCluster(hosts: hosts)
        try cluster.startGroup()
        let leader = try #require(cluster.waitForLeader())
        var done = 0
        for _ in 0..<count {
            let text = String(repeating: "x", count: 1000)
            cluster.replica(leader)?.propose(batch(text), .committed) {
                if case .done = $0 { done += 1 }
            }
        }
        #expect(cluster.run { done == count })
        // Followers hear of the last commit.
        #expect(
            cluster.run { cluster.hosts.allSatisfy { $0.machines[1001]?.texts.count == count } }
        )
        return cluster
    }

    private func path(_ host: HostCluster.Host) throws -> String {
        try #require(host.files.paths.first { $0.hasSuffix(".log") && !$0.contains("/wal/") })
    }

    private func findings(_ host: HostCluster.Host, _ result: String) -> Double {
        host.registry.value(.scrubFindings, ["result": result]) ?? 0
    }

    @Test func `a damaged byte is found within a period and comes back, whoever leads`() throws {
        let cluster = try cluster()
        for host in cluster.hosts {
            let path = try path(host)
            let before = host.files.contents(of: path)
            host.files.flipBit(of: path, at: 5000 * 8)
            host.manager?.startScrubbing(every: .seconds(10))
            #expect(cluster.run(ticks: 300) { host.files.contents(of: path) == before })
            #expect(findings(host, "damaged") >= 1)
            #expect(cluster.run { cluster.replica(host)?.isDamaged == false })
            #expect(cluster.replica(host)?.isSuspect == false)
            #expect(host.log.lines.filter { $0.text.contains("is damaged in") }.count == 1)
        }
    }

    @Test func `what a missing file held comes back without a pass`() throws {
        let cluster = try cluster(300)
        let host = cluster.hosts[0]
        // The first start makes it independent of the write-ahead log.
        for _ in 0..<2 {
            cluster.kill(host)
            try cluster.start(host)
            cluster.settle()
        }
        let path = try path(host)
        let before = try #require(host.files.contents(of: path))
        cluster.kill(host)
        try host.files.remove(path)
        try cluster.start(host)
        host.manager?.startScrubbing(every: .seconds(0))
        /// What is in the file; space may be reserved behind that.
        func batches(_ bytes: [UInt8]?) -> [UInt8] {
            Array((bytes ?? []).reversed().drop { $0 == 0 }.reversed())
        }
        #expect(
            cluster.run(ticks: 100) { batches(host.files.contents(of: path)) == batches(before) },
            "\(batches(host.files.contents(of: path)).count) bytes of \(batches(before).count)"
        )
        #expect(cluster.run { cluster.replica(host)?.isDamaged == false })
        #expect(cluster.replica(host)?.isSuspect == false)
        // The journal names the first ones, and counts the others.
        let lines = host.log.lines.filter { $0.text.contains("damaged") }.map(\.text)
        #expect(lines.filter { $0.contains("is damaged in") }.count == 10)
        #expect(
            cluster.run(ticks: 700) {
                host.log.lines.contains { $0.text.contains("more entries of Raft group 1001") }
            }
        )
    }

    @Test func `a pass begins once in a period`() throws {
        let cluster = try cluster()
        let host = cluster.hosts[0]
        let manager = try #require(host.manager)
        let first = manager.ticks
        manager.startScrubbing(every: .seconds(60))
        #expect(cluster.run(ticks: 620) { host.registry.value(.scrubLastPass) ?? 0 > 1e9 })
        let path = try path(host)
        host.files.flipBit(of: path, at: 5000 * 8)
        #expect(cluster.run(ticks: 1300) { findings(host, "damaged") == 1 })
        #expect(manager.ticks >= first + 600)
    }

    @Test func `a pass ends in time although the logs have grown since it began`() throws {
        let cluster = try cluster(hosts: 1, 0)
        try cluster.startGroup(1002)
        let host = cluster.hosts[0]
        #expect(cluster.run { cluster.replica(host, 1002)?.commit ?? 0 > 0 })
        host.manager?.startScrubbing(every: .seconds(10))
        #expect(!cluster.run(ticks: 3) { host.registry.value(.scrubLastPass) ?? 0 > 1e9 })
        var done = 0
        for group in [1001, 1002] as [RaftGroupID] {
            for _ in 0..<10 {
                let text = String(repeating: "x", count: 1000)
                cluster.replica(host, group)?.propose(batch(text), .committed) {
                    if case .done = $0 { done += 1 }
                }
            }
        }
        #expect(cluster.run { done == 20 })
        #expect(cluster.run(ticks: 120) { host.registry.value(.scrubLastPass) ?? 0 > 1e9 })
    }

    @Test func `whoever asks learns how far it is and what was found`() throws {
        let cluster = try cluster()
        let host = cluster.hosts[1]
        let manager = try #require(host.manager)
        manager.startScrubbing(every: .zero)
        let rows = try path(host).replacing(".log", with: ".entries")
        let before = host.files.contents(of: rows)
        host.files.flipBit(of: rows, at: (128 + 5 * 64) * 8)
        #expect(!cluster.run(ticks: 50) { findings(host, "mended") > 0 }, "nobody has asked")
        #expect(manager.scrubProgress(of: 1001) == nil)
        manager.scrub(1001)
        manager.scrub(1001)
        #expect(manager.scrubProgress(of: 1001)?.isUnderWay == true)
        #expect(cluster.run { manager.scrubProgress(of: 1001)?.isUnderWay == false })
        let progress = try #require(manager.scrubProgress(of: 1001))
        #expect(progress.bytesTotal > 30_000)
        // But for the entry that was looked at twice.
        #expect((progress.bytesTotal - 2000...progress.bytesTotal).contains(progress.bytesRead))
        #expect(progress.findingCount == 1)
        #expect(progress.findings.first?.contains("entry 6") == true)
        #expect(host.files.contents(of: rows) == before)
        #expect(findings(host, "mended") == 1)
        let line = host.log.lines.first { $0.text.contains("its row was wrong") }
        #expect(line?.metadata["MARTLET_TOPIC"] == "test")
        // The next question begins anew.
        manager.scrub(1001)
        #expect(cluster.run { manager.scrubProgress(of: 1001)?.isUnderWay == false })
        #expect(manager.scrubProgress(of: 1001)?.findingCount == 0)
        manager.scrub(4711)
        #expect(manager.scrubProgress(of: 4711) == nil)
    }

    @Test func `damage to the only copy is named once and read around`() throws {
        let cluster = try cluster(hosts: 1)
        let host = cluster.hosts[0]
        host.files.flipBit(of: try path(host), at: 5000 * 8)
        host.manager?.startScrubbing(every: .seconds(5))
        #expect(cluster.run(ticks: 500) { findings(host, "damaged") >= 3 })
        let named = host.log.lines.filter { $0.text.contains("there is no other copy") }
        #expect(named.count == 1)
        #expect(cluster.replica(host)?.isSuspect == false)
        #expect(cluster.replica(host)?.lacksEntries == true)
        #expect(cluster.replica(host)?.leadership.isLeader == true)
    }

    @Test func `a replica that stops ends its part, and others have theirs`() throws {
        let cluster = try cluster()
        try cluster.startGroup(1002)
        let host = cluster.hosts[0]
        let manager = try #require(host.manager)
        manager.startScrubbing(every: .zero)
        manager.scrub(1001)
        manager.scrub(1002)
        cluster.loop.advanceTime(by: .milliseconds(100))
        // Its slice is on its way.
        manager.stopRaftGroup(1001, purge: true) { _ in }
        #expect(cluster.run { manager.scrubProgress(of: 1002)?.isUnderWay == false })
        #expect(manager.scrubProgress(of: 1001) == nil)
    }

    @Test func `an only copy is whole again when its entry is found to be right`() throws {
        let cluster = try cluster(hosts: 1)
        let host = cluster.hosts[0]
        let path = try path(host)
        host.files.flipBit(of: path, at: 5000 * 8)
        host.manager?.startScrubbing(every: .seconds(10))
        #expect(cluster.run(ticks: 300) { cluster.replica(host)?.lacksEntries == true })
        host.files.flipBit(of: path, at: 5000 * 8)
        #expect(cluster.run(ticks: 600) { cluster.replica(host)?.lacksEntries == false })
    }

    @Test func `a batch that the writer gives up is named without any scrub`() throws {
        let cluster = HostCluster(hosts: 1)
        cluster.configure = { _, log in log.referencedBytesMin = 2000 }
        try cluster.startGroup()
        let host = try #require(cluster.waitForLeader())
        let replica = try #require(cluster.replica(host))
        host.manager?.allowReferences()
        func write() {
            replica.propose(batch(String(repeating: "x", count: 3000)), .committed) { _ in }
            cluster.settle()
        }
        write()
        write()
        // The third batch is written into this segment, but its row cannot follow it there.
        let rows = try #require(host.files.paths.first { $0.hasSuffix(".entries") })
        host.files.breakSector(of: rows, at: 0)
        host.files.loseWrite(path: try path(host), waits: false)
        write()
        #expect(cluster.run { replica.lacksEntries })
        let texts = host.log.texts
        #expect(texts.contains { $0.contains("offsets 2 to 2) is damaged") }, "\(texts)")
    }
}
