import Metadata
import Model
import Testing

private let group: RaftGroupID = 1001

private func disk(_ number: UInt64) -> DirectoryID { DirectoryID(uuid(number)) }

private func node(_ broker: Int32, _ incarnation: UInt32 = 1) -> NodeID {
    NodeID(owner: broker, incarnation: incarnation)
}

/// Broker 1 has the directories 1, 11 and 12 at first; brokers 2 and 3 have one each.
private struct Disks {
    var cluster = Cluster.withBrokers(3)
    private var session: UInt64 = 100

    init() { register(more: [11, 12]) }

    mutating func register(_ first: UInt64 = 1, more: [UInt64], missing: [UInt64] = []) {
        session += 1
        var registration = registration(1, session: session, directory: first)
        registration.logReached = 5
        registration.moreDirectories =
            more.isEmpty ? nil : more.map { DirectoryLog(directoryID: disk($0), reached: 7) }
        registration.missingDirectories = missing.isEmpty ? nil : missing.map(disk)
        cluster.apply(.registerBroker(registration))
    }

    /// A topic whose only partition has a replica on each broker, all started.
    mutating func createPartition() throws {
        try cluster.createTopic("t", 1, [[1, 2, 3]])
        cluster.apply(.replicasStarted((1...3).map { .init(group: group, node: node($0)) }))
    }

    var broker: BrokerInfo { get throws { try #require(cluster.metadata.broker(1)) } }

    var info: PartitionInfo {
        get throws { try #require(cluster.metadata.partition(group)?.info) }
    }

    func directory(of node: NodeID) throws -> DirectoryID? { try info.replica(node)?.directoryID }

    @discardableResult
    mutating func replace(_ lost: NodeID) -> [Effect] {
        cluster.apply(.replaceReplicas([ReplicaReference(group: group, node: lost)]))
    }

    @discardableResult
    mutating func settle(_ voters: [NodeID]) throws -> [Effect] {
        let version = try #require(try info.reassignment).version
        return cluster.apply(
            .membersChanged(GroupMembers(group: group, version: version, voters: voters))
        )
    }
}

@Suite struct DirectoryTests {
    @Test func `new replicas go to the directory of their broker that has the fewest`() throws {
        var disks = Disks()
        let topic = try disks.cluster.createTopic("a", 1, [[1], [1], [1], [1], [2]])
        #expect(
            topic.partitions.map { $0.replicas[0].directoryID }
                == [1, 11, 12, 1, 2].map(disk)
        )
        // The next command counts what is there, in whatever topic.
        let next = try disks.cluster.createTopic("b", 2, [[1], [1]])
        #expect(next.partitions.map { $0.replicas[0].directoryID } == [11, 12].map(disk))
        disks.cluster.apply(.deleteTopic(topic.topicID))
        let last = try disks.cluster.createTopic("c", 3, [[1]])
        #expect(last.partitions[0].replicas[0].directoryID == disk(1))
        let metadata = disks.cluster.metadata
        #expect(try ClusterMetadata(json: metadata.json) == metadata)
    }

    @Test func `a missing directory is needed if partitions have no leader without it`() throws {
        var disks = Disks()
        try disks.cluster.createTopic("a", 1, [[1], [1], [1, 2, 3]])
        disks.register(more: [12], missing: [11])
        #expect(disks.cluster.metadata.needs(disk(11), of: 1), "its partition has no other copy")
        disks.register(more: [11], missing: [12])
        #expect(!disks.cluster.metadata.needs(disk(12), of: 1), "two others lead without it")
        disks.register(more: [11, 12])
        #expect(!disks.cluster.metadata.needs(disk(11), of: 1), "it is there")
    }

    @Test func `a command that names several directories needs their feature level`() {
        var several = registration(1)
        several.logReached = 5
        #expect(MetadataCommand.registerBroker(several).level == FeatureLevel.logAges)
        several.moreDirectories = [DirectoryLog(directoryID: disk(11), reached: 7)]
        #expect(MetadataCommand.registerBroker(several).level == FeatureLevel.dataDirectories)
        several.moreDirectories = nil
        several.missingDirectories = [disk(11)]
        #expect(MetadataCommand.registerBroker(several).level == FeatureLevel.dataDirectories)
        let run = BrokerRun(broker: 1, registrationEpoch: 4)
        let progress = MetadataCommand.logReached(
            LogProgress(run: run, reached: 9, directoryID: disk(11))
        )
        #expect(progress.level == FeatureLevel.dataDirectories)
        #expect(
            progress.jsonText.hasPrefix(#"{"body":{"directory_id":""#)
                && progress.jsonText.contains(#""since":"0.6.0""#)
        )
    }

    @Test func `how far its log has come is kept for each directory, open or not`() throws {
        var disks = Disks()
        let run = BrokerRun(broker: 1, registrationEpoch: try disks.broker.registrationEpoch)
        func note(_ reached: UInt64, _ number: UInt64?) {
            disks.cluster.apply(
                .logReached(
                    LogProgress(run: run, reached: reached, directoryID: number.map(disk))
                )
            )
        }
        note(40, 11)
        note(30, 11)
        note(20, nil)
        note(99, 55)
        #expect(try disks.broker.logReached(of: disk(11)) == 40)
        #expect(try disks.broker.logReached(of: disk(12)) == 7)
        #expect(try disks.broker.logReached(of: disk(1)) == 20)
        #expect(try disks.broker.logReached(of: disk(55)) == nil)
        disks.register(more: [12], missing: [11])
        #expect(try disks.broker.logReached(of: disk(11)) == 40)
        #expect(try disks.broker.directories == [disk(1), disk(12)])
        #expect(try disks.broker.misses(disk(11)) && !disks.broker.has(disk(11)))
        disks.register(more: [11, 12])
        #expect(try disks.broker.formerLogs == nil)
    }

    @Test func `a lost replica gets a successor in another directory of its broker`() throws {
        var disks = Disks()
        try disks.createPartition()
        disks.register(77, more: [11, 12])
        disks.replace(node(1))
        #expect(try disks.directory(of: node(1, 2)) == disk(77))
        let former = try #require(try disks.info.replica(node(1)))
        #expect(!disks.cluster.metadata.isAt(former))
        try disks.settle([node(1, 2), node(2), node(3)])
        #expect(disks.cluster.metadata.tombstones.isEmpty, "there is nothing to delete")
        // A damaged one leaves its directory to its successor, however full that is.
        disks.cluster.apply(.replicasStarted([.init(group: group, node: node(1, 2))]))
        try disks.cluster.createTopic("u", 2, [[1], [1], [1]])
        disks.replace(node(1, 2))
        #expect(try disks.directory(of: node(1, 3)) == disk(77))
    }

    @Test func `a disk that comes back before its replica is replaced ends the refilling`() throws {
        var disks = Disks()
        try disks.createPartition()
        disks.register(11, more: [12], missing: [1])
        disks.replace(node(1))
        let successor = try #require(try disks.info.replica(node(1, 2)))
        #expect(successor.directoryID == disk(11))
        #expect(try disks.info.predecessor(of: successor, on: disks.broker) == nil)
        disks.register(11, more: [12, 1])
        #expect(try disks.info.predecessor(of: successor, on: disks.broker) == node(1))
        disks.replace(node(1, 2))
        #expect(try disks.info.desired.map(\.node) == [node(1), node(2), node(3)])
        let gone = try disks.settle([node(1), node(2), node(3)])
        #expect(gone.contains(.reassignmentFinished(group)))
        #expect(try disks.info.replicas.map(\.node) == [node(1), node(2), node(3)])
        #expect(disks.cluster.metadata.tombstone(group)?.unconfirmed == [node(1, 2)])
    }

    @Test func `a successor that votes stays when the disk comes back`() throws {
        var disks = Disks()
        try disks.createPartition()
        disks.register(11, more: [12], missing: [1])
        disks.replace(node(1))
        disks.register(11, more: [12, 1])
        let (info, broker) = (try disks.info, try disks.broker)
        let successor = try #require(info.replica(node(1, 2)))
        var leaders = LeaderTable()
        #expect(leaders.givesWay(successor, in: info, on: broker))
        let votes = LaggingCopies(revision: 1, nodes: [], voters: [node(1), node(1, 2), node(3)])
        leaders.take(LeaderReport(group: group, term: 2, node: node(3), lagging: votes))
        #expect(!leaders.givesWay(successor, in: info, on: broker))
    }

    @Test func `a successor that has started stays until a leader has reported`() throws {
        var disks = Disks()
        try disks.createPartition()
        disks.register(11, more: [12], missing: [1])
        disks.replace(node(1))
        disks.cluster.apply(.replicasStarted([.init(group: group, node: node(1, 2))]))
        disks.register(11, more: [12, 1])
        let (info, broker) = (try disks.info, try disks.broker)
        let successor = try #require(info.replica(node(1, 2)))
        var leaders = LeaderTable()
        #expect(!leaders.givesWay(successor, in: info, on: broker))
        leaders.take(LeaderReport(group: group, term: 2, node: node(3)))
        #expect(leaders.givesWay(successor, in: info, on: broker))
    }

    @Test func `a move leaves a replica on its missing disk`() throws {
        var disks = Disks()
        try disks.createPartition()
        disks.register(11, more: [12], missing: [1])
        disks.cluster.apply(.reassignPartition(.init(group: group, brokers: [2, 1])))
        #expect(try disks.info.desired.map(\.node) == [node(2), node(1)])
        disks.register(11, more: [12])
        disks.cluster.apply(.reassignPartition(.init(group: group, brokers: [1, 2])))
        #expect(try disks.info.desired.map(\.node) == [node(1, 2), node(2)], "it is given up")
    }
}
