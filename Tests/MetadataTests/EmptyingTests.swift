import Metadata
import Model
import Testing

/// A partition that begins again since all its copies are lost.
@Suite struct EmptyingTests {
    private let origin = PartitionOrigin(offset: 500, term: 90)

    private func emptying(_ cluster: inout Cluster) throws -> MetadataCommand {
        let info = try cluster.createTopic("t", 1, [[1, 2], [2, 3]]).partitions[0]
        return .emptyPartition(
            PartitionEmptying(of: info, in: cluster.metadata, brokers: [1, 3], origin: origin)
        )
    }

    @Test func `new founders take the place of all replicas, once`() throws {
        var cluster = Cluster.withBrokers(3)
        let command = try emptying(&cluster)
        let other = cluster.metadata.partition(1002)
        #expect(command.level == 10)
        #expect(cluster.apply(command) == [.partitionEmptied(1001)])
        let info = try #require(cluster.metadata.partition(1001)?.info)
        #expect(info.replicas.map(\.node) == [1, 3].map { NodeID(owner: $0, incarnation: 2) })
        #expect(info.origin == origin && info.replicas.allSatisfy { !$0.joins && !$0.isStarted })
        let lost = [1, 2].map { NodeID(owner: $0, incarnation: 1) }
        #expect(cluster.metadata.tombstone(1001)?.unconfirmed == lost)
        #expect(cluster.metadata.partition(1002) == other)
        #expect(cluster.apply(command) == [.refused(.replicasDiffer(1001))])
    }

    @Test func `nothing is given up if a broker has started again meanwhile`() throws {
        var cluster = Cluster.withBrokers(3)
        let command = try emptying(&cluster)
        cluster.apply(.registerBroker(registration(2, session: 2)))
        #expect(cluster.apply(command) == [.refused(.staleBrokerRun(2))])
        #expect(cluster.metadata.partition(1001)?.info.origin == nil)
    }
}
