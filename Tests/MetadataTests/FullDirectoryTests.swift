import Metadata
import Model
import Testing

private func disk(_ number: UInt64) -> DirectoryID { DirectoryID(uuid(number)) }

/// Broker 1 has the directories 1, 11 and 12 and is alone in its rack; 2 and 3 have one each.
@Suite struct FullDirectoryTests {
    private func first(session: UInt64 = 1, more: [UInt64] = [11, 12]) -> MetadataCommand {
        var broker = registration(1, session: session)
        broker.rack = "a"
        broker.moreDirectories = more.map { DirectoryLog(directoryID: disk($0), reached: 1) }
        return .registerBroker(broker)
    }

    private func started() -> Cluster {
        var cluster = Cluster.withBrokers(3)
        cluster.apply(first())
        return cluster
    }

    private func full(_ numbers: [UInt64], in cluster: Cluster) throws -> MetadataCommand {
        let broker = try #require(cluster.metadata.broker(1))
        return .directoriesFull(
            FullDirectories(run: BrokerRun(broker), directories: numbers.map(disk))
        )
    }

    private func directories(of topic: TopicInfo) -> [DirectoryID] {
        topic.partitions.map { $0.replicas[0].directoryID }
    }

    @Test func `a full directory gets new replicas only if all are full`() throws {
        var cluster = started()
        let some = try full([1], in: cluster)
        #expect(some.level == 11)
        cluster.apply(some)
        let spared = try cluster.createTopic("a", 1, [[1], [1], [1]])
        #expect(directories(of: spared) == [disk(11), disk(12), disk(11)])
        #expect(try ClusterMetadata(json: cluster.metadata.json) == cluster.metadata)
        let all = try full([1, 11, 12], in: cluster)
        cluster.apply(all)
        let forced = try cluster.createTopic("b", 2, [[1]])
        #expect(directories(of: forced) == [disk(1)])
    }

    @Test func `a move spares a full directory`() throws {
        var cluster = started()
        let group = try cluster.createTopic("a", 1, [[2]]).partitions[0].group
        let command = try full([1], in: cluster)
        cluster.apply(command)
        cluster.apply(.reassignPartition(PartitionReassignment(group: group, brokers: [1])))
        let info = try #require(cluster.metadata.partition(group)?.info)
        #expect(info.desired[0].directoryID == disk(11))
    }

    @Test func `a replacement after a restart spares a directory that was full before`() throws {
        var cluster = started()
        let earlier = try full([1], in: cluster)
        cluster.apply(earlier)
        let lost = try cluster.createTopic("a", 1, [[1, 2, 3]]).partitions[0]
        cluster.apply(first(session: 2, more: [12]))
        let replica = ReplicaReference(group: lost.group, node: lost.replicas[0].node)
        cluster.apply(.replaceReplicas([replica]))
        let info = try #require(cluster.metadata.partition(lost.group)?.info)
        #expect(info.desired[0].directoryID == disk(12))
        let effects = cluster.apply(earlier)
        #expect(effects == [.refused(.staleBrokerRun(1))])
    }
}
