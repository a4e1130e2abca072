import Model
import Testing

@testable import RaftHost
@testable import RaftLog

/// What the journal advises when the only copy has lost entries.
@Suite struct LostEntryAdviceTests {
    @Test(arguments: [true, false])
    func `records that only lack their rows are saved before the trim`(lacksRows: Bool) throws {
        let cluster = HostCluster(hosts: 1)
        try cluster.startGroup()
        let host = try #require(cluster.waitForLeader())
        let replica = try #require(cluster.replica(host))
        let entry = DamagedEntry(
            index: 2,
            last: 5,
            baseOffset: 0,
            nextOffset: 4,
            path: "1.entries",
            reason: lacksRows ? DamagedEntry.lostRows : "its payload's checksum is wrong"
        )
        let advice = LogLines.wayOut(of: entry, in: replica)
        let dump = "martlet log dump \(replica.directory.path) --group 1001 --values"
        #expect(advice.contains(dump) == lacksRows)
        #expect(advice.hasSuffix("--before 4") && advice.hasPrefix("To delete") == !lacksRows)
    }
}
