import Disk
import LogCapture
import Model
import Raft
import RaftLog
import Testing

@testable import RaftHost

/// The first state and the records before the log may come from different replicas.
extension CleanedLogTests {
    /// Starts a host again without the records that its cleaning has left.
    private func loseBase(_ cluster: HostCluster, _ host: HostCluster.Host) throws -> Replica {
        let path = try #require(
            host.files.paths.first { $0.contains(".base/") && $0.hasSuffix("log") }
        )
        try host.files.remove(path)
        cluster.kill(host)
        try cluster.start(host)
        return try #require(cluster.replica(host))
    }

    private func newestState(of host: HostCluster.Host) throws -> String {
        let paths = host.files.paths.filter { $0.hasSuffix(".state") }
        return try #require(paths.max())
    }

    @Test func `a first state is taken only when all that it has forgotten is gone`() throws {
        let (cluster, host) = try started()
        let replica = try loseBase(cluster, host)
        // The others have cleaned nothing.
        try #require(cluster.run(ticks: 500) { !replica.lacksEntries })
        #expect(replica.log.learntEndOffset < 20)
        host.machines[1001]?.cleanedEndOfStates = 20
        let path = try newestState(of: host)
        host.files.flipBit(of: path, at: 80)
        replica.noteFirstStateDamage("a bit is wrong")
        #expect(!cluster.run { !replica.isFirstStateDamaged })
        #expect(host.log.texts.count { $0.contains("before offset 20 could be read") } == 1)
        #expect(try clean(cluster, host) != nil)
        #expect(cluster.run(ticks: 300) { !replica.isFirstStateDamaged })
    }

    @Test func `what only the first state has forgotten does not come back`() throws {
        let (cluster, host) = try started()
        let replica = try loseBase(cluster, host)
        host.machines[1001]?.cleanedEndOfStates = 20
        #expect(!cluster.run(ticks: 500) { !replica.lacksEntries })
        #expect(host.log.texts.count { $0.contains("before offset 20 could come back") } == 1)
        for other in cluster.hosts.prefix(3) where other !== host {
            #expect(try clean(cluster, other) != nil)
        }
        #expect(cluster.run(ticks: 1_000) { !replica.lacksEntries })
    }

    /// Has memory for the keys of five records.
    final class ShortOfMemory: LogCleaner {
        func scan(_ row: EntryRow, _ batch: [UInt8]) -> Bool { row.baseOffset < 5 }

        func clean(_ row: EntryRow, _ batch: [UInt8]) -> CleanedBatch { .whole }
    }

    @Test func `a leader goes on when records that are not cleaned rule out a blank state`() throws
    {
        let cluster = HostCluster(hosts: 3)
        cluster.keepsRecords = true
        try cluster.startGroup()
        let leader = try #require(cluster.waitForLeader())
        let replica = try #require(cluster.replica(leader))
        let others = cluster.hosts.filter { $0 !== leader }
        cluster.kill(others[0])
        try addSegment(cluster, leader)
        leader.manager?.directory.clean(1001, upTo: replica.applied, by: ShortOfMemory()) { _ in }
        cluster.settle()
        replica.log.adoptBeginning()
        try #require(replica.log.learntEndOffset < replica.log.entriesStartOffset)
        let path = try newestState(of: leader)
        leader.files.flipBit(of: path, at: 80)
        cluster.kill(others[1])
        try cluster.start(others[0])
        #expect(cluster.run(ticks: 300) { replica.isFirstStateDamaged })
        #expect(!cluster.run(ticks: 200) { replica.isSuspect })
        leader.files.flipBit(of: path, at: 80)
        #expect(cluster.run(ticks: 300) { cluster.replica(others[0])?.highWatermark == 10 })
    }
}
