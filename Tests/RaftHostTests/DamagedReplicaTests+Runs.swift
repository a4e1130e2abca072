import RaftHost
import Telemetry
import Testing

extension DamagedReplicaTests {
    /// With one entry for each tick this would take longer than `expectWhole` waits.
    @Test func `a file of damaged batches comes back in runs`() throws {
        let (cluster, leader) = try cluster(1_500, segmentBytes: 4 << 20)
        expectWhole(cluster, 1_500)
        try killAll(cluster)
        try damage(leader, ".log", at: 0, count: .max)
        for host in cluster.hosts { try cluster.start(host) }
        expectWhole(cluster, 1_500)
        #expect(leader.registry.value(.raftEntriesRepaired) ?? 0 >= 1_400)
        // It does not count as sound between two runs, nor right after the last one.
        #expect(cluster.replica(leader)?.lacksEntries == true)
        #expect(cluster.run(ticks: 30) { cluster.replica(leader)?.lacksEntries == false })
    }
}
