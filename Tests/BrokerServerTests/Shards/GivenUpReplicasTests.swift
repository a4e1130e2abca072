import InterBroker
import InterBrokerProtocol
import Metadata
import Model
import Raft
import RaftHost
import Testing

@testable import BrokerServer

/// A broker hears that a copy which it runs was given up.
@Suite struct GivenUpReplicasTests {
    private let broker: ManualBroker
    private let node = NodeID(owner: 1, incarnation: 1)
    private var shard: Shard { broker.broker.shard }
    private var runs: Bool { shard.manager.replica(1001) != nil }

    init() throws {
        broker = try ManualBroker()
        broker.createTopic("orders")
        try #require(runs)
    }

    /// Lets the word of broker 2 arrive; the version is 0 in that of release 0.10.6.
    private func tell(at version: MetadataVersion, isLed: Bool = false) {
        shard.tick(1, isLed: isLed)
        let daemon = NodeID(owner: 2, incarnation: .max)
        var message = Message(type: .heartbeatResponse, to: node, from: daemon, term: 1)
        message.context = 0x474f_4e45
        message.index = LogIndex(version.rawValue)
        shard.manager.receive([ReceivedMessage(group: 1001, message: message, chain: nil)])
        broker.settle()
    }

    /// The copy serves nobody, but its data are there and the controllers hear of them.
    private func expectIdle() {
        #expect(!runs && shard.table.partition(of: 1001) == nil)
        #expect(shard.manager.holds(1001, node))
        #expect(shard.hostedReplicas() == [HostedReplica(group: 1001, node: node, isSuspect: true)])
    }

    @Test(arguments: [true, false])
    func `it stops the copy, and deletes it only when that is ordered`(namesVersion: Bool) throws {
        defer { broker.close() }
        for _ in 1...2 { tell(at: namesVersion ? shard.metadataVersion + 1 : 0) }
        expectIdle()
        let order = StopPartitionRaftGroupRequest(
            raftGroupID: 1001,
            topicID: try #require(broker.controller.cluster.partition(1001)?.topicID),
            topicName: "orders",
            partitionID: 0,
            purge: true,
            nodeID: node
        )
        shard.stop(order) { _ in }
        broker.settle()
        #expect(shard.hostedReplicas().isEmpty && !shard.manager.holds(1001, node))
    }

    @Test func `it believes no broker while the controllers have a leader`() {
        defer { broker.close() }
        tell(at: shard.metadataVersion + 1, isLed: true)
        #expect(runs)
    }

    @Test func `it believes no broker that has missed a recovery of the controllers`() {
        defer { broker.close() }
        let old = broker.controller.cluster
        let directory = DirectoryID(UniqueID(high: 5, low: 5))
        shard.take(old.recovered(by: 1, at: "new:9190", in: directory).metadata)
        tell(at: old.version + 100)
        #expect(runs)
    }

    /// The command that lets the partition begin again with another replica.
    private func emptying() throws -> MetadataCommand {
        let metadata = broker.controller.cluster
        let info = try #require(metadata.partition(1001)?.info)
        let origin = PartitionOrigin(offset: 5, term: 70)
        return .emptyPartition(
            PartitionEmptying(of: info, in: metadata, brokers: [1], origin: origin)
        )
    }

    @Test func `it believes older metadata if its own agree`() throws {
        defer { broker.close() }
        var metadata = broker.controller.cluster
        let told = metadata.version + 1
        _ = metadata.apply(try emptying(), at: told)
        _ = metadata.apply(.allocateProducerIDs(1_000), at: told + 1)
        // Without `follow`, which would stop the copy by itself.
        shard.take(metadata)
        tell(at: told)
        expectIdle()
    }

    @Test func `it stops the copy of a partition that has begun again`() throws {
        defer { broker.close() }
        #expect(!shard.wasRemoved(node, from: 1001))
        broker.controller.commit(try emptying())
        broker.settle()
        expectIdle()
        #expect(shard.wasRemoved(node, from: 1001))
        #expect(!shard.wasRemoved(NodeID(owner: 2, incarnation: 3), from: 1001))
        #expect(!shard.wasRemoved(node, from: 1002))
    }
}
