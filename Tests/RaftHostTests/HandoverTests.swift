import LogCapture
import Model
import Raft
import RaftLog
import Testing

@testable import RaftHost

/// Leadership that somebody wants to have elsewhere.
@Suite struct HandoverTests {
    /// A group on three of four hosts, and its leader.
    private func started() throws -> (HostCluster, HostCluster.Host, [HostCluster.Host]) {
        let cluster = HostCluster(hosts: 4)
        try cluster.startGroup(on: 3)
        let leader = try #require(cluster.waitForLeader())
        let others = cluster.hosts.prefix(3).filter { $0 !== leader }
        let follow = { others.allSatisfy { cluster.replica($0)?.leadership.leader == leader.node } }
        #expect(cluster.run(until: follow))
        return (cluster, leader, Array(others))
    }

    @Test func `a daemon without a replica may ask the leader to hand over`() throws {
        let (cluster, leader, others) = try started()
        let term = try #require(cluster.replica(leader)?.term)
        let stranger = cluster.hosts[3]
        func ask(for node: NodeID) {
            stranger.manager?.askForTransfer(of: 1001, by: leader.node, in: term, to: node)
        }
        // Nobody leads who is no member.
        ask(for: stranger.node)
        _ = cluster.run(ticks: 20) { false }
        #expect(cluster.leaders().first === leader)
        ask(for: others[1].node)
        #expect(cluster.run { cluster.replica(others[1])?.leadership.isConfirmed == true })
        // The journal tells it from an election that nobody wanted.
        let lost = leader.log.last("No longer leading Raft group 1001 ")
        #expect(lost?.metadata["MARTLET_REASON"] == "handover")
    }

    @Test func `a daemon that stops spreads its leaderships over the others`() throws {
        let cluster = HostCluster()
        let groups = (0..<12).map { RaftGroupID(1001 + UInt64($0)) }
        for group in groups { try cluster.startGroup(group) }
        #expect(cluster.run { groups.allSatisfy { cluster.leaders($0).count == 1 } })
        let one = cluster.hosts[0]
        func isLed(_ group: RaftGroupID, by host: HostCluster.Host) -> Bool {
            cluster.replica(host, group)?.leadership.isConfirmed == true
        }
        for group in groups {
            let leader = try #require(cluster.leaders(group).first)
            if leader !== one { leader.manager?.transferLeadership(of: group, to: one.node) }
        }
        #expect(cluster.run { groups.allSatisfy { isLed($0, by: one) } })
        _ = cluster.run(ticks: 5) { false }
        #expect(one.manager?.transferLeaderships() == 12)
        let others = cluster.hosts.filter { $0 !== one }
        let areLed = { groups.allSatisfy { group in others.contains { isLed(group, by: $0) } } }
        #expect(cluster.run(until: areLed))
        #expect(others.map { other in groups.count { isLed($0, by: other) } } == [6, 6])
    }

    @Test func `a daemon that stops also counts the leaders of groups that it lacks`() throws {
        let cluster = HostCluster()
        let groups = (0..<12).map { RaftGroupID(1001 + UInt64($0)) }
        for group in groups { try cluster.startGroup(group) }
        #expect(cluster.run { groups.allSatisfy { cluster.leaders($0).count == 1 } })
        let one = cluster.hosts[0]
        func isLed(_ group: RaftGroupID, by host: HostCluster.Host) -> Bool {
            cluster.replica(host, group)?.leadership.isConfirmed == true
        }
        for group in groups {
            let leader = try #require(cluster.leaders(group).first)
            if leader !== one { leader.manager?.transferLeadership(of: group, to: one.node) }
        }
        #expect(cluster.run { groups.allSatisfy { isLed($0, by: one) } })
        _ = cluster.run(ticks: 5) { false }
        let others = cluster.hosts.filter { $0 !== one }
        var reported: [RaftGroupID: NodeID] = [:]
        for number in 0..<6 { reported[RaftGroupID(2001 + UInt64(number))] = others[0].node }
        // What is reported of the groups here is out of date.
        for group in groups { reported[group] = others[1].node }
        #expect(one.manager?.transferLeaderships(knowing: reported) == 12)
        let areLed = { groups.allSatisfy { group in others.contains { isLed(group, by: $0) } } }
        #expect(cluster.run(until: areLed))
        #expect(others.map { other in groups.count { isLed($0, by: other) } } == [3, 9])
    }

    @Test func `a daemon that stops asks again after a transfer has failed`() throws {
        let (cluster, leader, others) = try started()
        let manager = try #require(leader.manager)
        cluster.loses = { $0.type == .timeoutNow }
        #expect(manager.transferLeaderships() == 1)
        #expect(manager.transferRemainingLeaderships() == 0, "the first one is under way")
        _ = cluster.run(ticks: 12) { false }
        #expect(cluster.leaders().first === leader)
        cluster.loses = { _ in false }
        #expect(manager.transferRemainingLeaderships() == 1)
        #expect(cluster.run { others.contains { $0 === cluster.leaders().first } })
        #expect(manager.transferRemainingLeaderships() == 0)
    }

    @Test func `nobody who lags is handed the leadership, and writes go on meanwhile`() throws {
        let (cluster, leader, others) = try started()
        let replica = try #require(cluster.replica(leader))
        let late = others[0]
        cluster.loses = { $0.type == .append && $0.to == late.node }
        func isWritten(_ text: String) -> Bool {
            var isDone = false
            replica.propose(batch(text), .committed) { if case .done = $0 { isDone = true } }
            return cluster.run(ticks: 5) { isDone }
        }
        #expect(isWritten("before"))
        for host in [leader, others[1]] {
            host.manager?.askForTransfer(
                of: 1001,
                by: leader.node,
                in: replica.term,
                to: late.node
            )
            #expect(isWritten("after"), "nobody waits for the successor")
        }
        _ = cluster.run(ticks: 20) { false }
        #expect(cluster.leaders().first === leader)
        // It has caught up: too late for those who asked, and in time for the next one.
        cluster.loses = { _ in false }
        #expect(cluster.run { late.machines[1001]?.texts.count == 3 })
        _ = cluster.run(ticks: 20) { false }
        #expect(cluster.leaders().first === leader)
        leader.manager?.askForTransfer(of: 1001, by: leader.node, in: replica.term, to: late.node)
        #expect(cluster.run { cluster.replica(late)?.leadership.isConfirmed == true })
    }

    @Test func `who could lead answers, keeps up, has room and is whole`() throws {
        let (cluster, leader, others) = try started()
        let manager = try #require(leader.manager)
        let replica = try #require(cluster.replica(leader))
        let (first, second) = (others[0].node, others[1].node)
        #expect(manager.couldLead(first, replica, from: replica.commit))
        #expect(!manager.couldLead(first, replica, from: replica.commit + 1), "it is behind")
        #expect(!manager.couldLead(cluster.hosts[3].node, replica, from: 0), "it is no member")
        manager.peerDisk(first.owner, isFull: true)
        #expect(!manager.couldLead(first, replica, from: 0))
        manager.peerDisk(first.owner, isFull: false)
        #expect(manager.couldLead(first, replica, from: 0))
        // It asks for an entry that it cannot read.
        var question = Message(type: .appendResponse, to: leader.node, from: first, term: 1)
        question.index = 1
        question.rejectHint = 1
        question.reject = true
        question.context = RepairMessage.context
        manager.receive([ReceivedMessage(group: 1001, message: question, chain: nil)])
        #expect(!manager.couldLead(first, replica, from: 0))
        #expect(cluster.run(ticks: 600) { manager.couldLead(first, replica, from: 0) })
        // The same for the records of a compacted log, before its entries.
        var records = question
        records.context = BaseMessage.context
        records.index = 0
        manager.receive([ReceivedMessage(group: 1001, message: records, chain: nil)])
        #expect(!manager.couldLead(first, replica, from: 0))
        cluster.kill(others[1])
        #expect(cluster.run { !manager.couldLead(second, replica, from: 0) })
    }

    @Test func `an empty entry shows whose disk is slow`() throws {
        let (cluster, leader, others) = try started()
        let manager = try #require(leader.manager)
        let replica = try #require(cluster.replica(leader))
        others[0].isDiskStuck = true
        let trial = manager.appendEmptyEntry(to: replica)
        #expect(cluster.run { manager.couldLead(others[1].node, replica, from: trial) })
        #expect(!manager.couldLead(others[0].node, replica, from: trial))
    }

    @Test func `a leader whose disk hangs hands over`() throws {
        let (cluster, leader, others) = try started()
        var outcomes: [ProposalOutcome] = []
        leader.isDiskStuck = true
        cluster.replica(leader)?.propose(batch("a"), .committed) { outcomes.append($0) }
        #expect(cluster.run(ticks: 40) { cluster.leaders().contains { $0 !== leader } })
        #expect(outcomes.count == 1, "its producer does not wait for the disk")
        let successor = try #require(others.first { $0 === cluster.leaders().first })
        cluster.replica(successor)?.propose(batch("b"), .committed) { outcomes.append($0) }
        #expect(cluster.run { outcomes.count == 2 })
        #expect(successor.machines[1001]?.texts == ["a", "b"])
        leader.isDiskStuck = false
        #expect(cluster.run { leader.machines[1001]?.texts == ["a", "b"] })
    }

    @Test func `an election waits for votes that are slow to be stored`() throws {
        let (cluster, leader, others) = try started()
        let term = try #require(cluster.replica(leader)?.term)
        for host in cluster.hosts { host.isDiskStuck = true }
        leader.manager?.transferLeadership(of: 1001, to: others[0].node)
        for hosts in [[others[0]], cluster.hosts] {
            _ = cluster.run(ticks: 25) { false }
            for host in hosts { host.isDiskStuck = false }
        }
        #expect(cluster.waitForLeader() === others[0])
        #expect(cluster.replica(others[0])?.term == term + 1)
    }

    @Test func `a replica with a fast disk is elected by one with a slow disk`() throws {
        let (cluster, leader, others) = try started()
        let (fast, slow) = (others[0], others[1])
        // The slow one lacks an entry, so it cannot win.
        cluster.loses = { $0.type == .append && $0.to == slow.node }
        var isDone = false
        cluster.replica(leader)?.propose(batch("a"), .committed) { _ in isDone = true }
        #expect(cluster.run { isDone })
        cluster.kill(leader)
        // It needs 4 s to store each vote.
        var ticksSinceVote = 0
        cluster.loses = { message in
            if message.type == .vote {
                slow.isDiskStuck = true
                ticksSinceVote = 0
            }
            return false
        }
        let isElected = cluster.run(ticks: 600) {
            ticksSinceVote += 1
            if ticksSinceVote > 40 { slow.isDiskStuck = false }
            return cluster.replica(fast)?.leadership.isConfirmed == true
        }
        #expect(isElected)
    }

    @Test(arguments: [40, 150])
    func `one election is enough, however late the vote that it needs`(ticks: Int) throws {
        let (cluster, slow, others) = try started()
        let term = try #require(cluster.replica(slow)?.term)
        cluster.kill(others[1])
        slow.isDiskStuck = true
        slow.manager?.transferLeadership(of: 1001, to: others[0].node)
        _ = cluster.run(ticks: ticks) { false }
        slow.isDiskStuck = false
        #expect(cluster.waitForLeader() === others[0])
        #expect(cluster.replica(others[0])?.term == term + 1)
    }

    @Test func `a leader whose reads hang hands over, but not to another such replica`() throws {
        let (cluster, leader, others) = try started()
        func hang(_ hosts: [HostCluster.Host]) {
            _ = cluster.run(ticks: 70) {
                for manager in hosts.compactMap(\.manager) {
                    manager.leaveHangingReads(in: manager.directory.directoryID)
                }
                return false
            }
        }
        let term = try #require(cluster.replica(leader)?.term)
        hang([others[0]])
        hang([others[0], leader])
        hang(others + [leader])
        #expect(cluster.leaders().first === others[1])
        #expect(cluster.replica(others[1])?.term == term + 1)
    }

    @Test func `a leader stays if its disk is only a little slower, or no slower than others`()
        throws
    {
        let (cluster, leader, others) = try started()
        let replica = try #require(cluster.replica(leader))
        let term = replica.term
        func hold(_ hosts: [HostCluster.Host], ticks: Int) {
            for host in hosts { host.isDiskStuck = true }
            replica.propose(batch("a"), .committed) { _ in }
            _ = cluster.run(ticks: ticks) { false }
            for host in hosts { host.isDiskStuck = false }
            cluster.settle()
        }
        for _ in 0..<3 { hold([leader], ticks: 20) }
        hold([leader, others[0]], ticks: 60)
        #expect(replica.leadership.isConfirmed && replica.term == term)
    }
}
