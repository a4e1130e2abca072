import InterBrokerProtocol
import Metadata
import Model
import RaftLog
import Testing

@testable import BrokerServer

/// What a shard sees of the broker that it belongs to.
@Suite(.timeLimit(.minutes(1))) struct ShardTests {
    @Test func `a shard sees the metadata as the broker has them`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let known = try await broker.reference.run { broker in
            #expect(broker.shard.shared.metadata == broker.metadata.cluster)
            return broker.metadata.cluster
        }
        #expect(known.topic(named: "t") != nil)
        // Changes whose predecessors are missing are not taken, and nothing that was known goes.
        let kept = try await broker.reference.run { broker in
            broker.take(
                MetadataChangedRequest(
                    version: known.version + 9,
                    fromVersion: known.version + 8,
                    commands: []
                )
            )
            return broker.shard.shared.metadata
        }
        #expect(kept == known)
        try await broker.stop()
    }

    @Test func `a name leads to the newest topic in whichever order they are found`() throws {
        let manual = try ManualBroker()
        var table = PartitionTable()
        for number in [1, 3, 2] as [UInt64] {
            let identity = GroupIdentity(
                group: RaftGroupID(1_000 + number),
                topicID: TopicID(UniqueID(high: 1, low: number)),
                topicName: "t",
                partition: PartitionID(0),
                node: NodeID(owner: 1, incarnation: 1),
                members: []
            )
            table.insert(manual.broker.shard.makePartition(identity))
        }
        #expect(table.partition("t", 0)?.identity.group == 1_003)
        _ = table.remove(1_003)
        #expect(table.partition("t", 0)?.identity.group == 1_002)
        manual.close()
    }
}
