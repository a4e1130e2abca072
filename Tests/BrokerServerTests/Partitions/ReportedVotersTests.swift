import InterBrokerProtocol
import Metadata
import Model
import Raft
import RaftHost
import Testing

@testable import BrokerServer

/// During a move only the leader knows who votes.
@Suite struct ReportedVotersTests {
    @Test func `the leader is known after a move was cancelled too late`() throws {
        let leader = try ManualLeader()
        let (broker, group, own) = (leader.manual.broker, leader.replica.id, leader.replica.nodeID)
        func spreadReports() {
            leader.manual.settle()
            broker.shard.tick(10, isLed: false)
            let (version, reports) = (broker.metadata.version, broker.reports.take().leaders)
            broker.take(
                MetadataChangedRequest(version: version, fromVersion: version, leaders: reports)
            )
        }
        broker.played.commit(.reassignPartition(.init(group: group, brokers: [1])))
        for _ in 0..<10 {
            spreadReports()
            broker.manager.tick()
            for follower in leader.followers { leader.agree(follower, .appendResponse) }
        }
        try #require(leader.replica.configuration.voters == [own])

        broker.played.commit(.reassignPartition(.init(group: group, brokers: nil)))
        for id in leader.followers.map(\.broker) {
            let epoch = try #require(broker.metadata.broker(id)).registrationEpoch
            broker.played.commit(.brokerOffline(BrokerRun(broker: id, registrationEpoch: epoch)))
        }
        spreadReports()
        #expect(broker.metadata.partition(of: group)?.presumedVoters.count == 3)
        #expect(broker.metadata.leader(of: group)?.node == own)
    }

    @Test func `new voters are reported without waiting for the next look`() throws {
        let leader = try ManualLeader()
        let (broker, group, own) = (leader.manual.broker, leader.replica.id, leader.replica.nodeID)
        broker.played.commit(.reassignPartition(.init(group: group, brokers: [1])))
        func isAlone() -> Bool {
            let members = leader.replica.configuration
            return members.voters == [own] && members.votersOutgoing.isEmpty
        }
        for _ in 0..<50 where !isAlone() {
            leader.manual.settle()
            broker.shard.tick(1, isLed: false)
            broker.manager.tick()
            for follower in leader.followers { leader.agree(follower, .appendResponse) }
        }
        try #require(isAlone())
        leader.manual.settle()
        let report = broker.reports.take().leaders.last { $0.group == group }
        #expect(report?.lagging?.voters == [own])
    }

    @Test func `no leader is named while a new voter that it needs is away`() throws {
        let manual = try ManualBroker()
        let broker = manual.broker
        for id: Int32 in [2, 3] { broker.played.register(id) }
        broker.played.place("t", on: [2])
        let group = try #require(broker.metadata.partition("t", 0)).group
        broker.played.commit(.reassignPartition(.init(group: group, brokers: [3])))
        let nodes = try #require(broker.metadata.partition(of: group)).replicas.map(\.node)
        var report = LeaderReport(group: group, term: 9, node: nodes[0])
        report.lagging = LaggingCopies(revision: 1, nodes: [], voters: nodes)
        let version = broker.metadata.version
        broker.take(
            MetadataChangedRequest(version: version, fromVersion: version, leaders: [report])
        )
        #expect(broker.leaders.leader(of: group)?.node == nodes[0])
        let epoch = try #require(broker.metadata.broker(3)).registrationEpoch
        broker.played.commit(.brokerOffline(BrokerRun(broker: 3, registrationEpoch: epoch)))
        #expect(broker.leaders.leader(of: group)?.node == nil)
        manual.settle()
    }
}
