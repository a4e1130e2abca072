import KafkaProtocol
import Metadata
import Model
import NIOCore
import NIOEmbedded
import Raft
import RaftHost
import Testing

@testable import BrokerServer

/// What a shard knows of the partitions that another one leads.
@Suite struct PartitionsElsewhereTests {
    @Test func `no shard names fewer copies in sync than a client has just been told`() throws {
        let leader = try ManualLeader(isElected: false)
        for type in [MessageType.preVoteResponse, .voteResponse, .appendResponse] {
            leader.agree(leader.followers[0], type)
        }
        let (broker, group, other) = (leader.manual.broker, leader.replica.id, try ManualBroker())
        let shards = [leader.manual, other].map { NIOLoopBound($0.broker, eventLoop: $0.loop) }
        broker.others.join(shards, ShardMap(count: 2), as: 0)
        defer { broker.others.leave() }
        func countElsewhere() -> Int? {
            leader.manual.settle()
            other.settle()
            return other.broker.elsewhere[group]?.inSync?.count
        }
        broker.shard.announce(group)
        #expect(countElsewhere() == 2)
        // No time passes, so the regular look for changes does not come.
        leader.agree(leader.followers[1], .appendResponse)
        let info = try #require(broker.metadata.partition(of: group))
        let known = BrokersAtListener(
            metadata: broker.metadata,
            listener: ListenerAddress.usualName
        )
        #expect(MetadataHandler.describe(info, broker, known).isrNodes.count == 3)
        #expect(countElsewhere() == 3)
    }
}
