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
    private let manual: ManualBroker
    private let partition: Partition
    private let replica: Replica
    private let followers: [NodeID]

    init() throws {
        let manual = try ManualBroker()
        for id: Int32 in [2, 3] { manual.broker.played.register(id) }
        manual.broker.played.place("t", on: [1, 2, 3])
        manual.settle()
        let partition = try #require(manual.broker.shard.table.partition("t", 0))
        let replica = try #require(partition.replica)
        (self.manual, self.partition, self.replica) = (manual, partition, replica)
        followers = replica.configuration.voters.filter { $0 != replica.nodeID }
        manual.broker.manager.campaign(replica.id)
        manual.settle()
        for type in [MessageType.preVoteResponse, .voteResponse, .appendResponse] {
            for follower in followers { agree(follower, type) }
        }
        try #require(partition.isConfirmedLeader)
    }

    /// Lets a follower agree: to an election, or to all entries so far.
    private func agree(_ follower: NodeID, _ type: MessageType) {
        let answer = Message(
            type: type,
            to: replica.nodeID,
            from: follower,
            term: type == .preVoteResponse ? replica.term + 1 : replica.term,
            index: replica.log.lastIndex
        )
        let received = ReceivedMessage(group: replica.id, message: answer, chain: nil)
        manual.broker.manager.receive([received])
        manual.settle()
    }

    @Test func `a follower that answers and lacks what is 30 seconds old is not in sync`() throws {
        let request = ServingTests.produceRequest("t", 0, testBatch(["a"]))
        manual.receive(TestClient.frame(.produce, 9, request), on: try manual.connect())
        manual.settle()
        agree(followers[0], .appendResponse)
        for _ in 0..<3 { partition.lookAtFollowers() }
        #expect(partition.inSyncNodes.count == 3 && manual.broker.lookAtPartitions().isWell)
        partition.lookAtFollowers()
        #expect(replica.answeringVoters == 3 && !partition.inSyncNodes.contains(followers[1]))
        #expect(manual.broker.lookAtPartitions().underReplicated == 1)
        agree(followers[1], .appendResponse)
        #expect(partition.inSyncNodes.count == 3 && manual.broker.lookAtPartitions().isWell)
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
        agree(followers[0], .appendResponse)
        #expect(partition.highWatermark == 1)
        #expect(try errors() == [[], []])
        agree(followers[1], .appendResponse)
        #expect(try errors() == [[0], [0]])
        #expect(partition.highWatermark == 1)
    }
}
