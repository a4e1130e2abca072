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
}
