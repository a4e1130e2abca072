import Disk
import LogCapture
import Model
import Raft
import Testing

@testable import RaftHost
@testable import RaftLog

extension CleanedLogTests {
    @Test func `damage in all copies holds up nothing once its records are deleted`() throws {
        let (cluster, leader) = try started()
        let hosts = cluster.hosts.prefix(3)
        for host in hosts {
            if host !== leader { #expect(try clean(cluster, host) != nil) }
            let path = host.files.paths.first { $0.contains(".base/") && $0.hasSuffix("log") }
            #expect(host.files.flipBit(of: try #require(path), at: 700))
            host.machines[1001]?.firstOffset = 3
        }
        let replicas = hosts.compactMap { cluster.replica($0) }
        for replica in replicas { replica.noteBaseDamage("a changed bit") }
        // The damaged record is not deleted yet, so nobody may go on without it.
        #expect(!cluster.run(ticks: 100) { replicas.contains { !$0.isBaseDamaged } })
        for host in hosts { host.machines[1001]?.firstOffset = 33 }
        #expect(cluster.run(ticks: 2_000) { replicas.allSatisfy { !$0.isBaseDamaged } })
        for host in hosts { #expect(try offsets(cluster, host).suffix(3) == [33, 36, 39]) }
    }

    @Test func `one trim frees an only copy of cleaned records and of damage behind them`() throws {
        let (cluster, leader) = try started(voters: 1)
        let replica = try #require(cluster.replica(leader))
        let machine = try #require(leader.machines[1001])
        replica.propose(batch("lost"), .committed) { _ in }
        try #require(cluster.run { replica.highWatermark == 41 })
        let row = try #require(replica.appliedRow)
        replica.propose(batch("later"), .committed) { _ in }
        try #require(cluster.run { replica.highWatermark == 42 })
        replica.readFailed(.entryDamaged(DamagedEntry(row, path: "0.log", reason: "wrong")))
        try #require(replica.lacksEntries)
        machine.hasBlankState = true
        machine.firstOffset = 41
        replica.forgetRecords()
        #expect(cluster.run { !replica.lacksEntries })
        let newcomer = try join(cluster, leader)
        #expect(hasAll(cluster, newcomer, of: leader))
        #expect(try offsets(cluster, newcomer) == [41])
    }

    @Test func `a read of entries that were just cleaned away logs no error`() throws {
        let (cluster, host) = try started()
        let replica = try #require(cluster.replica(host))
        let answer = Answer<[Entry]>()
        replica.directory.readEntries(1001, from: 1, to: 2, maxBytes: 1) { answer.result = $0 }
        cluster.settle()
        let result = try #require(answer.result)
        replica.readFailed(try #require(throws: RaftLogError.self) { try result.get() })
        #expect(!host.log.texts.contains { $0.contains("cannot read its log") })
    }
}
