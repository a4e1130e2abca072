import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model
import NIOCore
import NIOEmbedded
import Raft
import RaftHost
import RaftLog
import Testing

@testable import BrokerServer

/// Which copies a leader of three replicas waits for, and which it counts as in sync.
@Suite struct CopiesTests {
    private let leader: ManualLeader
    private var manual: ManualBroker { leader.manual }
    private var partition: Partition { leader.partition }
    private var followers: [NodeID] { leader.followers }

    init() throws { leader = try ManualLeader() }

    @Test func `a follower that answers and lacks what is 30 seconds old is not in sync`() throws {
        let request = ServingTests.produceRequest("t", 0, testBatch(["a"]))
        manual.receive(TestClient.frame(.produce, 9, request), on: try manual.connect())
        manual.settle()
        leader.agree(followers[0], .appendResponse)
        for _ in 0..<3 { partition.lookAtFollowers() }
        #expect(partition.inSyncNodes.count == 3 && manual.broker.lookAtPartitions().isWell)
        partition.lookAtFollowers()
        #expect(leader.replica.answeringVoters == 3)
        #expect(!partition.inSyncNodes.contains(followers[1]))
        #expect(manual.broker.lookAtPartitions().underReplicated == 1)
        leader.agree(followers[1], .appendResponse)
        #expect(partition.inSyncNodes.count == 3 && manual.broker.lookAtPartitions().isWell)
    }

    @Test func `a leader reports that a follower lags, and that it has caught up`() throws {
        let request = ServingTests.produceRequest("t", 0, testBatch(["a"]))
        manual.receive(TestClient.frame(.produce, 9, request), on: try manual.connect())
        manual.settle()
        leader.agree(followers[0], .appendResponse)
        func look() -> [LaggingCopies] {
            manual.broker.shard.lookAtFollowers()
            return manual.broker.reports.take().leaders.compactMap(\.lagging)
        }
        for _ in 0..<3 { #expect(look().isEmpty) }
        #expect(look() == [LaggingCopies(revision: 1, nodes: [followers[1]])])
        #expect(look().isEmpty, "nothing has changed")
        leader.agree(followers[1], .appendResponse)
        #expect(look() == [LaggingCopies(revision: 2, nodes: [])])
    }

    @Test func `a follower that was away is in sync only when it has caught up`() throws {
        let request = ServingTests.produceRequest("t", 0, testBatch(["a"]))
        manual.receive(TestClient.frame(.produce, 9, request), on: try manual.connect())
        manual.settle()
        leader.agree(followers[0], .appendResponse)
        func look() -> [LaggingCopies] {
            manual.broker.shard.tick(10, isLed: false)
            return manual.broker.reports.take().leaders.compactMap(\.lagging)
        }
        #expect(look().isEmpty, "a follower that answers may be a little behind")
        for _ in 0..<1000 where leader.replica.answeringVoters == 3 {
            manual.broker.manager.tick()
            leader.agree(followers[0], .appendResponse)
        }
        #expect(look() == [LaggingCopies(revision: 1, nodes: [followers[1]])])

        leader.agree(followers[1], .heartbeatResponse)
        #expect(leader.replica.answeringVoters == 3)
        #expect(look().isEmpty)
        #expect(!partition.inSyncNodes.contains(followers[1]))
        #expect(partition.inSyncCount(leader.replica) == 2, "for min.insync.replicas")
        #expect(manual.broker.lookAtPartitions().underReplicated == 1)

        leader.agree(followers[1], .appendResponse)
        #expect(partition.inSyncNodes.count == 3)
        #expect(look() == [LaggingCopies(revision: 2, nodes: [])])
    }

    @Test(arguments: [true, false])
    func `a new leader leaves out only the copy that lagged before`(hasLagged: Bool) throws {
        let new = try ManualLeader(isElected: false)
        let (broker, former, slow) = (new.manual.broker, new.followers[0], new.followers[1])
        let lagging: [NodeID] = hasLagged ? [slow] : []
        var report = LeaderReport(group: new.replica.id, term: new.replica.term, node: former)
        report.lagging = LaggingCopies(revision: 7, nodes: lagging)
        let version = broker.metadata.version
        broker.take(
            MetadataChangedRequest(version: version, fromVersion: version, leaders: [report])
        )
        for type in [MessageType.preVoteResponse, .voteResponse, .appendResponse] {
            new.agree(former, type)
        }
        new.agree(slow, .heartbeatResponse)
        let first = try #require(broker.reports.take().leaders.first)
        #expect((first.lagging?.nodes ?? []) == lagging)
        broker.shard.tick(10, isLed: false)
        #expect(new.partition.inSyncCount(new.replica) == 3 - lagging.count)

        new.agree(slow, .appendResponse)
        #expect(new.partition.inSyncNodes.count == 3)
    }

    @Test func `a leader that hands over does not say that copies are missing`() throws {
        manual.broker.shard.manager.transferLeadership(of: leader.replica.id, to: followers[0])
        let client = try manual.connect()
        let request = ServingTests.produceRequest("t", 0, testBatch(["a"]))
        manual.receive(TestClient.frame(.produce, 9, request), on: client)
        manual.settle()
        let errors = try manual.produced(on: client).flatMap(\.responses)
            .flatMap(\.partitionResponses).map(\.errorCode)
        #expect(errors == [KafkaError.notLeaderOrFollower.rawValue])
    }

    @Test func `records are deleted by the next leader while this one hands over`() throws {
        let request = ServingTests.produceRequest("t", 0, testBatch(["a"]))
        manual.receive(TestClient.frame(.produce, 9, request), on: try manual.connect())
        manual.settle()
        leader.agree(followers[0], .appendResponse)
        manual.broker.shard.manager.transferLeadership(of: leader.replica.id, to: followers[0])
        var errors: [KafkaError] = []
        partition.deleteRecords(before: -1) { errors.append($0) }
        #expect(errors == [.notLeaderOrFollower])
    }

    @Test func `a batch is not appended while too few copies are in sync`() throws {
        let request = ServingTests.produceRequest("t", 0, testBatch(["a"]))
        func produce() throws -> [Int16] {
            let client = try manual.connect()
            manual.receive(TestClient.frame(.produce, 9, request), on: client)
            manual.settle()
            leader.agree(followers[0], .appendResponse)
            return try manual.produced(on: client).flatMap(\.responses)
                .flatMap(\.partitionResponses).map(\.errorCode)
        }
        #expect(try produce() == [0])
        for _ in 0..<4 { partition.lookAtFollowers() }
        partition.copiesMin = 3
        #expect(try produce() == [KafkaError.notEnoughReplicas.rawValue])
        #expect(partition.highWatermark == 1)
        partition.copiesMin = 2
        #expect(try produce() == [0])
        // When the third copy has caught up, a batch is appended and waits for it.
        leader.agree(followers[1], .appendResponse)
        partition.copiesMin = 3
        #expect(try produce().isEmpty)
        #expect(partition.highWatermark == 3)
    }

    @Test func `a batch waits no longer for a copy that has dropped out`() throws {
        partition.copiesMin = 3
        let request = ServingTests.produceRequest("t", 0, testBatch(["a"]))
        let client = try manual.connect()
        manual.receive(TestClient.frame(.produce, 9, request), on: client)
        manual.settle()
        leader.agree(followers[0], .appendResponse)
        func look() throws -> [Int16] {
            partition.lookAtFollowers()
            manual.settle()
            return try manual.produced(on: client).flatMap(\.responses)
                .flatMap(\.partitionResponses).map(\.errorCode)
        }
        for _ in 0..<3 { #expect(try look().isEmpty) }
        #expect(try look() == [KafkaError.notEnoughReplicasAfterAppend.rawValue])
        #expect(leader.replica.answeringVoters == 3)
    }

    @Test func `a batch that comes again before its commit waits for as many copies`() throws {
        partition.copiesMin = 3

        let request = ServingTests.produceRequest("t", 0, testBatch(["a"], producer: (7, 0, 0)))
        let clients = [try manual.connect(), try manual.connect()]
        for client in clients { manual.receive(TestClient.frame(.produce, 9, request), on: client) }
        manual.settle()
        func errors() throws -> [[Int16]] {
            try clients.map { client in
                try manual.produced(on: client).flatMap(\.responses)
                    .flatMap(\.partitionResponses).map(\.errorCode)
            }
        }
        leader.agree(followers[0], .appendResponse)
        #expect(partition.highWatermark == 1)
        #expect(try errors() == [[], []])
        leader.agree(followers[1], .appendResponse)
        #expect(try errors() == [[0], [0]])
        #expect(partition.highWatermark == 1)
    }
}
