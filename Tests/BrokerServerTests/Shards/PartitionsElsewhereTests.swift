import KafkaProtocol
import Metadata
import Model
import NIOCore
import NIOEmbedded
import Raft
import RaftHost
import Testing

@testable import BrokerServer

/// What a shard knows of a partition that another one leads.
///
/// One of two followers has answered. No time passes, so the regular look does not come.
@Suite struct PartitionsElsewhereTests {
    private let leader: ManualLeader
    private let other: ManualBroker
    private var broker: Broker { leader.manual.broker }

    init() throws {
        leader = try ManualLeader(isElected: false)
        other = try ManualBroker()
        for type in [MessageType.preVoteResponse, .voteResponse, .appendResponse] {
            leader.agree(leader.followers[0], type)
        }
        let shards = [leader.manual, other].map { NIOLoopBound($0.broker, eventLoop: $0.loop) }
        broker.others.join(shards, ShardMap(count: 2), as: 0)
        broker.shard.announce(leader.replica.id)
        #expect(inSyncCountElsewhere() == 2)
    }

    private func inSyncCountElsewhere() -> Int? {
        leader.manual.settle()
        other.settle()
        return other.broker.elsewhere[leader.replica.id]?.inSync?.count
    }

    @Test func `a follower is in sync on all shards as soon as it has answered`() {
        defer { broker.others.leave() }
        leader.agree(leader.followers[1], .appendResponse)
        #expect(inSyncCountElsewhere() == 3)
        #expect(leader.replica.watchedMembers.isEmpty)
    }

    @Test func `what a client is told of the copies, the other shards are told as well`() throws {
        defer { broker.others.leave() }
        // As if the follower had only answered a heartbeat.
        leader.replica.watchedMembers = []
        leader.agree(leader.followers[1], .appendResponse)
        #expect(inSyncCountElsewhere() == 2)
        let info = try #require(broker.metadata.partition(of: leader.replica.id))
        let known = BrokersAtListener(
            metadata: broker.metadata,
            listener: ListenerAddress.usualName
        )
        #expect(MetadataHandler.describe(info, broker, known).isrNodes.count == 3)
        #expect(inSyncCountElsewhere() == 3)
    }
}
