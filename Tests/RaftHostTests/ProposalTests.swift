import AllocationCounter
import Model
import Raft
import RaftHost
import RaftLog
import TestBuild
import Testing

/// Proposals that a state machine makes by ticket.
@Suite struct ProposalTests {
    private func ticket(_ place: Int) -> ProposalTicket {
        ProposalTicket(place: UInt32(place), generation: 1)
    }

    @Test func `a state machine hears how its proposals ended, in their order`() throws {
        let cluster = HostCluster()
        try cluster.startGroup()
        let leader = try #require(cluster.waitForLeader())
        let replica = try #require(cluster.replica(leader))
        let machine = try #require(leader.machines[1001])
        replica.propose(batch("a"), .committed, ticket(1))
        var isDone = false
        replica.propose(batch("b"), .committed) { _ in isDone = machine.ended.count == 1 }
        replica.propose(batch("c"), .copied(3), ticket(2))
        #expect(machine.ended.isEmpty)
        #expect(cluster.run { machine.ended.count == 2 })
        #expect(isDone, "functions are called in their turn")
        #expect(machine.ended.map(\.ticket) == [ticket(1), ticket(2)])
        let offsets = machine.ended.map { ended -> Offset? in
            if case .done(let offset, _, _) = ended.outcome { offset } else { nil }
        }
        #expect(offsets == [0, 2])
    }

    @Test func `a state machine hears of a lost leadership and of a replica that does not lead`()
        throws
    {
        let cluster = HostCluster()
        try cluster.startGroup()
        let leader = try #require(cluster.waitForLeader())
        let machine = try #require(leader.machines[1001])
        cluster.loses = { $0.type == .append }
        cluster.replica(leader)?.propose(batch("a"), .committed, ticket(1))
        cluster.settle()
        #expect(machine.ended.isEmpty)
        leader.manager?.shutdown()
        #expect(machine.ended.map(\.ticket) == [ticket(1)])
        guard case .notLeader = machine.ended.first?.outcome else {
            Issue.record("\(String(describing: machine.ended.first))")
            return
        }
        let follower = try #require(cluster.hosts.first { $0 !== leader })
        cluster.replica(follower)?.propose(batch("b"), .committed, ticket(2))
        #expect(follower.machines[1001]?.ended.map(\.ticket) == [ticket(2)])
    }

    @Test func `the proposals of one turn travel together`() throws {
        let cluster = HostCluster()
        try cluster.startGroup()
        let leader = try #require(cluster.waitForLeader())
        let machine = try #require(leader.machines[1001])
        cluster.settle()
        cluster.appends = []
        for place in 0..<10 {
            cluster.replica(leader)?.propose(batch("\(place)"), .committed, ticket(place))
        }
        #expect(cluster.run { machine.ended.count == 10 })
        let counts = cluster.appends.map(\.message.entries.count).filter { $0 > 0 }
        #expect(counts == [10, 10], "one message to each follower")
    }

    @Test func `only a replica that clients read keeps its batches in the page cache`() throws {
        let cluster = HostCluster()
        try cluster.startGroup()
        let leader = try #require(cluster.waitForLeader())
        cluster.settle()
        for host in cluster.hosts {
            #expect(cluster.replica(host)?.log.hasReaders == (host === leader))
        }
        let follower = try #require(
            cluster.hosts.first { $0 !== leader }.flatMap { cluster.replica($0) }
        )
        follower.readBatches(from: 0, below: 0, bytesMax: 1, { _ in }, completion: { _ in })
        #expect(follower.log.hasReaders)
        cluster.settle()
    }

    @Test(.enabled(if: TestBuild.isBrokerOptimised))
    func `a steady proposal asks for no heap memory, nor does its answer`() throws {
        let cluster = HostCluster(hosts: 1)
        try cluster.startGroup()
        let leader = try #require(cluster.waitForLeader())
        let replica = try #require(cluster.replica(leader))
        let machine = try #require(leader.machines[1001])
        let bytes = batch("a").buffer()
        var proposing: UInt = 0
        for round in 0..<200 {
            // Queues grow to their size in the first rounds.
            if round == 100 { (proposing, machine.allocationsBetweenEnds) = (0, 0) }
            for place in 0..<10 {
                let payload = try #require(BatchPayload(batch: bytes, stamp: replica.nextStamp))
                let before = allocation_count()
                replica.propose(payload, .committed, ticket(place))
                // The first one of a turn asks the event loop for the turn's end, for all groups.
                if place > 0 { proposing += allocation_count() - before }
            }
            machine.beginTurn()
            cluster.settle()
        }
        #expect(machine.endedCount == 2_000)
        #expect(proposing == 0)
        #expect(machine.allocationsBetweenEnds == 0)
    }
}
