import InterBrokerProtocol
import Metadata
import Model
import NIOCore
import Raft
import RaftHost
import Testing

@testable import BrokerServer

/// A leader that steps down while all brokers are online is the only one that knows it.
@Suite struct StepDownTests {
    /// Lets the broker look at its partitions, and spreads its reports as the controllers do.
    @discardableResult
    private func spreadReports(_ leader: ManualLeader) -> [LeaderReport] {
        let broker = leader.manual.broker
        leader.manual.settle()
        broker.shard.tick(10, isLed: true)
        let reports = broker.reports.take().leaders
        spread(reports, leader)
        return reports.filter { $0.group == leader.replica.id }
    }

    private func spread(_ reports: [LeaderReport], _ leader: ManualLeader) {
        let version = leader.manual.broker.metadata.version
        leader.manual.broker.take(
            MetadataChangedRequest(version: version, fromVersion: version, leaders: reports)
        )
    }

    @Test func `a step-down is reported once an election would have ended`() throws {
        let leader = try ManualLeader()
        let (broker, group) = (leader.manual.broker, leader.replica.id)
        spreadReports(leader)
        for _ in 0..<1_000 where leader.partition.leadership.isLeader {
            broker.manager.tick()
            leader.manual.settle()
        }
        try #require(leader.partition.leadership.leader == .none)
        leader.partition.leaderlessSince = .now() + .hours(1)
        spreadReports(leader)
        #expect(broker.metadata.leader(of: group)?.node == leader.replica.nodeID)

        leader.partition.leaderlessSince = .now() - .seconds(4)
        #expect(spreadReports(leader).map(\.hasSteppedDown) == [true])
        #expect(broker.metadata.leader(of: group) == nil)
        #expect(spreadReports(leader).isEmpty)

        // Another controller leads.
        broker.shard.reportLeaders()
        #expect(broker.reports.take().leaders.contains { $0.hasSteppedDown == true })
    }

    @Test func `a follower without a leader reports nothing`() throws {
        let leader = try ManualLeader(isElected: false)
        let group = leader.replica.id
        spread([LeaderReport(group: group, term: 9, node: leader.followers[0])], leader)
        try #require(leader.partition.hasLongLackedLeader)
        #expect(spreadReports(leader).isEmpty)
    }

    @Test func `a share group is described at once after a step-down`() throws {
        let leader = try ManualLeader(isElected: false)
        let (broker, group) = (leader.manual.broker, leader.replica.id)
        var report = LeaderReport(group: group, term: 9, node: leader.followers[0])
        report.hasSteppedDown = true
        spread([report], leader)
        let info = try #require(broker.metadata.partition(of: group))
        try #require(broker.metadata.canHaveLeader(info))
        let question = ShareOffsetQuestion(group: group, shareGroup: "g", action: .describe)
        var errors: [KafkaError] = []
        broker.shareOffsets.ask([question]) { errors = $0.map(\.error) }
        #expect(errors == [.leaderNotAvailable])
    }

    @Test func `an older copy that leads again takes its step-down back`() throws {
        let leader = try ManualLeader()
        let (group, own) = (leader.replica.id, leader.replica.nodeID)
        spreadReports(leader)
        var report = LeaderReport(group: group, term: leader.replica.term + 5, node: own)
        report.hasSteppedDown = true
        spread([report], leader)
        #expect(leader.manual.broker.metadata.leader(of: group) == nil)
        spreadReports(leader)
        #expect(leader.manual.broker.metadata.leader(of: group)?.node == own)
    }

    @Test func `a leader that the controllers name ends a step-down of a later term`() throws {
        let leader = try ManualLeader(isElected: false)
        let (group, metadata) = (leader.replica.id, leader.manual.broker.metadata)
        var report = LeaderReport(group: group, term: 9, node: leader.followers[0])
        report.hasSteppedDown = true
        spread([report], leader)
        #expect(metadata.leader(of: group) == nil)
        spread([LeaderReport(group: group, term: 4, node: leader.followers[1])], leader)
        #expect(metadata.leader(of: group)?.node == leader.followers[1])
    }

    @Test func `a step-down is taken back for a successor that does not report`() throws {
        let leader = try ManualLeader()
        let (broker, group) = (leader.manual.broker, leader.replica.id)
        spreadReports(leader)
        var report = try #require(broker.metadata.report(about: group))
        report.hasSteppedDown = true
        spread([report], leader)
        let news = Message(
            type: .heartbeat,
            to: leader.replica.nodeID,
            from: leader.followers[0],
            term: leader.replica.term + 1
        )
        broker.manager.receive([ReceivedMessage(group: group, message: news, chain: nil)])
        #expect(spreadReports(leader).map(\.hasSteppedDown) == [nil])
        #expect(spreadReports(leader).isEmpty)
    }
}
