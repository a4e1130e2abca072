import Model
import Raft
import RaftHost
import RaftLog
import Telemetry
import Testing

/// Proposals that need no commit, while uncommitted entries fill the memory.
@Suite struct UncommittedMemoryTests {
    private let cluster: HostCluster
    private let leader: HostCluster.Host
    private let replica: Replica
    private let machine: RecordingStateMachine

    /// Starts a group whose followers get no entries; two large ones make its cache overfull.
    init() throws {
        let cluster = HostCluster()
        self.cluster = cluster
        cluster.configure = { _, log in
            log.tailCacheBytes = 1 << 10
            log.walFileBytes = 4 << 20
        }
        try cluster.startGroup()
        let host = try #require(cluster.waitForLeader())
        leader = host
        replica = try #require(cluster.replica(host))
        machine = try #require(host.machines[1001])
        cluster.loses = { $0.type == .append }
    }

    private func proposeLarge(_ acknowledgement: Acknowledgement = .durable) {
        let large = batch(String(repeating: "x", count: 600_000))
        replica.propose(large, acknowledgement, ProposalTicket(place: 0, generation: 1))
        cluster.settle()
    }

    private var doneCount: Int {
        machine.ended.count { if case .done = $0.outcome { true } else { false } }
    }

    @Test func `a proposal waits for its commit only while the memory is full`() {
        proposeLarge()
        #expect(doneCount == 1)
        proposeLarge()
        #expect(!cluster.run(ticks: 20) { machine.ended.count == 2 })
        #expect(!replica.refusesForMemory())
        cluster.loses = { _ in false }
        #expect(cluster.run { doneCount == 2 && replica.applied == replica.log.lastIndex })
        cluster.loses = { $0.type == .append }
        proposeLarge()
        #expect(doneCount == 3)
    }

    @Test func `a late proposal is answered, and its group refuses more until the commit`() {
        proposeLarge()
        proposeLarge()
        #expect(!cluster.run(ticks: 190) { doneCount == 2 })
        #expect(cluster.run(ticks: 30) { doneCount == 2 })
        #expect(replica.refusesForMemory())
        cluster.loses = { _ in false }
        #expect(cluster.run { !replica.refusesForMemory() })
    }

    @Test func `a late commit makes a group refuse only while the memory is full`() {
        proposeLarge(.committed)
        #expect(!cluster.run(ticks: 220) { replica.refusesForMemory() })
        proposeLarge(.committed)
        #expect(replica.refusesForMemory())
        #expect(leader.registry.value(.raftProposalsRefused, ["reason": "limit"]) == 1)
        #expect(machine.ended.isEmpty)
    }

    @Test func `a proposal is late from 20 seconds on, until its commit`() {
        proposeLarge(.committed)
        #expect(!cluster.run(ticks: 190) { replica.hasLateProposal })
        #expect(cluster.run(ticks: 30) { replica.hasLateProposal })
        cluster.loses = { _ in false }
        #expect(cluster.run { doneCount == 1 && !replica.hasLateProposal })
    }

    @Test func `another group goes on beside one that fills the memory`() throws {
        cluster.startReplica(1002, on: leader, members: [leader])
        try #require(cluster.waitForLeader(1002) != nil)
        let other = try #require(cluster.replica(leader, 1002))
        proposeLarge()
        proposeLarge()
        #expect(cluster.run(ticks: 220) { replica.refusesForMemory() })
        #expect(!other.refusesForMemory())
        var isDone = false
        other.propose(batch("a"), .durable) { if case .done = $0 { isDone = true } }
        cluster.settle()
        #expect(isDone)
    }
}
