import Disk
import InterBroker
import InterBrokerProtocol
import Metadata
import Model
import RaftHost
import RaftLog
import Testing

@testable import BrokerServer

/// A disk was away, its replica was filled again on another one, and now it is back.
@Suite struct IdleReplicasTests {
    private static let topic = TopicID(UniqueID(high: 1, low: 2))

    private func node(_ incarnation: UInt32) -> NodeID {
        NodeID(owner: 1, incarnation: incarnation)
    }

    /// Starts the replica of group 1001 with this incarnation in the last data directory, or in
    /// another one.
    private func start(
        _ incarnation: UInt32,
        on broker: ManualBroker,
        in directory: LogDirectory? = nil,
        joins: Bool = false
    ) throws {
        let directory = try #require(directory ?? broker.broker.manager.directories.last)
        let request = StartPartitionRaftGroupRequest(
            raftGroupID: 1001,
            topicID: Self.topic,
            topicName: "orders",
            partitionID: 0,
            nodeMembers: ["\(node(incarnation))": "127.0.0.1:9192"],
            join: joins,
            directoryID: directory.directoryID
        )
        var answer: Result<String, Refusal>?
        let id = RequestID(UniqueID(high: 1, low: UInt64(incarnation)))
        broker.broker.shard.start(request, id) { answer = $0 }
        broker.settle()
        #expect(try answer?.get() == "")
        #expect(directory.holds(1001))
    }

    private func purge(_ incarnation: UInt32, on broker: ManualBroker) throws -> String? {
        try stop(incarnation, on: broker, purge: true)
    }

    private func stop(
        _ incarnation: UInt32,
        on broker: ManualBroker,
        purge: Bool
    ) throws -> String? {
        let request = StopPartitionRaftGroupRequest(
            raftGroupID: 1001,
            topicID: Self.topic,
            topicName: "orders",
            partitionID: 0,
            purge: purge,
            nodeID: node(incarnation)
        )
        var answer: Result<String, Refusal>?
        broker.broker.shard.stop(request) { answer = $0 }
        broker.settle()
        return try answer?.get()
    }

    @Test func `only the later replica runs, and the controllers have the earlier one deleted`()
        throws
    {
        let (first, second) = (MemoryFiles(), MemoryFiles())
        let before = try ManualBroker(on: [first, second])
        try start(1, on: before)
        before.close()
        let without = try ManualBroker(on: [first])
        #expect(without.broker.shard.hostedReplicas().isEmpty)
        try start(3, on: without)
        without.close()

        let after = try ManualBroker(on: [first, second])
        let shard = after.broker.shard
        #expect(shard.manager.replica(1001)?.nodeID == node(3))
        // As of a damaged one: nothing is put on it, and it is not taken for the other.
        #expect(
            shard.hostedReplicas() == [
                HostedReplica(group: 1001, node: node(3)),
                HostedReplica(group: 1001, node: node(1), isSuspect: true),
            ]
        )
        #expect(try purge(2, on: after) == "not running")
        let question = RecoverReplicaRequest(group: 1001, node: node(1))
        #expect(shard.recover(question) == .failure(.replicaIdle))
        #expect(try purge(1, on: after) == "")
        #expect(shard.recover(question) == .failure(.replicaNotRunning))
        #expect(shard.hostedReplicas() == [HostedReplica(group: 1001, node: node(3))])
        #expect(shard.manager.directories.map { $0.holds(1001) } == [true, false])
        #expect(shard.table.count == 1)
        #expect(try purge(3, on: after) == "")
        #expect(shard.manager.directories.allSatisfy { !$0.holds(1001) })
        after.close()
    }

    @Test(arguments: [true, false], [true, false])
    func `if the metadata are old or absent, the later replica runs once it has a vote`(
        hasOldMetadata: Bool,
        isFilled: Bool
    ) throws {
        let (first, second) = (MemoryFiles(), MemoryFiles())
        let before = try ManualBroker(on: [first])
        if hasOldMetadata { before.createTopic("orders") } else { try start(1, on: before) }
        let old = hasOldMetadata ? before.controller.cluster : nil
        before.close()
        let without = try ManualBroker(on: [second])
        try start(3, on: without, joins: !isFilled)
        without.close()

        let after = try ManualBroker(on: [first, second], cluster: old)
        #expect(after.broker.manager.replica(1001)?.nodeID == node(isFilled ? 3 : 1))
        after.close()
    }

    @Test(arguments: [true, false])
    func `if the metadata know both, the later replica runs once it has a vote`(
        isFilled: Bool
    ) throws {
        let (first, second) = (MemoryFiles(), MemoryFiles())
        let before = try ManualBroker(on: [first])
        before.createTopic("orders")
        var cluster = before.controller.cluster
        before.close()
        let replaced = ReplicaReference(group: 1001, node: node(1))
        _ = cluster.apply(.replaceReplicas([replaced]), at: cluster.version + 1)
        try #require(cluster.partition(1001)?.info.replica(node(2))?.joins == true)
        let without = try ManualBroker(on: [second])
        try start(2, on: without, joins: !isFilled)
        without.close()

        let after = try ManualBroker(on: [first, second], cluster: cluster)
        #expect(after.broker.manager.replica(1001)?.nodeID == node(isFilled ? 2 : 1))
        after.close()
    }

    @Test func `a replica that was stopped is deleted without the one that runs since`() throws {
        let broker = try ManualBroker(on: [MemoryFiles(), MemoryFiles()])
        let shard = broker.broker.shard
        try start(1, on: broker)
        #expect(try stop(1, on: broker, purge: false) == "")
        try start(3, on: broker, in: shard.manager.directory)
        #expect(try stop(1, on: broker, purge: false) == "not running")
        #expect(try purge(1, on: broker) == "")
        #expect(shard.manager.directories.map { $0.holds(1001) } == [true, false])
        #expect(shard.hostedReplicas() == [HostedReplica(group: 1001, node: node(3))])
        broker.close()
    }
}
