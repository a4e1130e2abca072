import Metadata
import Model
import NIOEmbedded
import Raft
import RaftHost
import RaftLog
import Testing

@testable import BrokerServer

/// A `ManualBroker` that leads the topic `t`; the test plays its two followers.
struct ManualLeader {
    let manual: ManualBroker
    let partition: Partition
    let replica: Replica
    let followers: [NodeID]

    /// Wins an election, unless the test wants to play that itself.
    init(isElected: Bool = true) throws {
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
        guard isElected else { return }
        for type in [MessageType.preVoteResponse, .voteResponse, .appendResponse] {
            for follower in followers { agree(follower, type) }
        }
        try #require(partition.isConfirmedLeader)
    }

    /// Lets a follower agree: to an election, or to all entries so far.
    ///
    /// - Parameter holdsDisk: whether the leader's disk does nothing meanwhile.
    func agree(_ follower: NodeID, _ type: MessageType, holdsDisk: Bool = false) {
        let answer = Message(
            type: type,
            to: replica.nodeID,
            from: follower,
            term: type == .preVoteResponse ? replica.term + 1 : replica.term,
            index: replica.log.lastIndex
        )
        let received = ReceivedMessage(group: replica.id, message: answer, chain: nil)
        manual.broker.manager.receive([received])
        if holdsDisk { manual.loop.run() } else { manual.settle() }
    }
}
