import RaftHost
import Testing

@Suite struct StartProgressTests {
    @Test func `a start tells of its progress while it reads one long log`() throws {
        let cluster = HostCluster(hosts: 1)
        try cluster.startGroup()
        let host = try #require(cluster.waitForLeader())
        for number in 0..<250 {
            cluster.replica(host)?.propose(batch("\(number)"), .committed) { _ in }
            cluster.settle()
        }
        cluster.kill(host)
        var count = 0
        try cluster.start(host) { count += 1 }
        #expect(count == 2)
    }
}
