import Model
import Raft
import Testing

@testable import RaftHost

/// A daemon whose own link is slower than those of the others.
@Suite struct SlowLinkTests {
    /// Two peers after some seconds; `sent` and `received` are MiB a second for each.
    private func traffic(_ second: Int, sent: Int = 2, received: Int = 12, backedUp: Int32 = 2)
        -> [Int32: PeerTraffic]
    {
        var peers: [Int32: PeerTraffic] = [:]
        for owner: Int32 in 1...2 {
            var peer = PeerTraffic()
            peer.sent = (second * sent) << 20
            peer.received = (second * received) << 20
            peer.isBackedUp = owner <= backedUp
            peers[owner] = peer
        }
        return peers
    }

    private func verdicts(_ peers: (Int) -> [Int32: PeerTraffic]) -> [LinkWatch.Verdict] {
        var watch = LinkWatch()
        return (0..<400).map { watch.look(at: peers($0)) }
    }

    @Test func `a slow link is left until it is empty, and tried again later`() {
        let drained = verdicts { traffic($0, backedUp: $0 <= 20 ? 2 : 0) }
        #expect(drained.firstIndex(of: .leaving) == 3)
        #expect(drained.firstIndex(of: .waiting) == 30)
        #expect(drained.lastIndex(of: .waiting) == 302)
        let endless = verdicts { traffic($0) }
        #expect(endless.firstIndex(of: .waiting) == 63)
    }

    @Test func `a link is not slow because it is full`() {
        let cases: [String: [LinkWatch.Verdict]] = [
            "all are full": verdicts { traffic($0, sent: 12) },
            "a hot partition": verdicts { traffic($0, received: 0) },
            "a slow follower": verdicts { traffic($0, backedUp: 1) },
            "stopped peers": verdicts { traffic($0, sent: 0) },
            "bursts": verdicts { traffic($0, backedUp: $0 % 4 == 0 ? 0 : 2) },
        ]
        for (name, found) in cases { #expect(Set(found) == [.sound], "\(name)") }
    }

    @Test func `its leader hands over, and the next one neither back nor on`() throws {
        let cluster = HostCluster()
        try cluster.startGroup(on: 3)
        let first = try #require(cluster.waitForLeader())
        func slow(_ host: HostCluster.Host) {
            var second = 0
            let slowOwner = host.owner
            cluster.traffic = { owner in
                guard owner == slowOwner else { return [:] }
                second += 1
                return traffic(second)
            }
            _ = cluster.run(ticks: 70) { false }
        }
        slow(first)
        let next = try #require(cluster.leaders().first)
        #expect(next !== first)
        let replica = try #require(cluster.replica(next))
        #expect(next.manager?.couldLead(first.node, replica, from: 0) == false)
        slow(next)
        #expect(cluster.leaders().first === next)
    }
}
