import KafkaProtocol
import Model
import NIOCore
import NIOEmbedded
import Raft
import RaftHost
import RaftLog
import Testing

@testable import BrokerServer

/// When a leader of three replicas answers, if the topic wants more copies than a majority.
@Suite struct CopiesTests {
    @Test func `a batch that comes again before its commit waits for as many copies`() throws {
        let manual = try ManualBroker()
        let manager = manual.broker.manager
        for id: Int32 in [2, 3] { manual.broker.played.register(id) }
        manual.broker.played.place("t", on: [1, 2, 3])
        manual.settle()
        let partition = try #require(manual.broker.shard.table.partition("t", 0))
        let replica = try #require(partition.replica)
        let followers = replica.configuration.voters.filter { $0 != replica.nodeID }

        /// Lets a follower agree: to an election, or to all entries so far.
        func agree(_ follower: NodeID, _ type: MessageType) {
            let answer = Message(
                type: type,
                to: replica.nodeID,
                from: follower,
                term: type == .preVoteResponse ? replica.term + 1 : replica.term,
                index: replica.log.lastIndex
            )
            manager.receive([ReceivedMessage(group: replica.id, message: answer, chain: nil)])
            manual.settle()
        }
        manager.campaign(replica.id)
        manual.settle()
        for type in [MessageType.preVoteResponse, .voteResponse, .appendResponse] {
            for follower in followers { agree(follower, type) }
        }
        try #require(partition.isConfirmedLeader)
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
