import Metadata
import Model
import Testing

/// How many copies a topic has whose creator named no number.
@Suite struct AutomaticReplicasTests {
    private static let automatic = TopicConfigs([ConfigEntry("martlet.replication.factor", "auto")])

    /// Creates a topic of broker 1 alone.
    private func create(
        _ text: String,
        _ number: UInt64,
        partitions: Int = 1,
        configs: TopicConfigs = automatic,
        in cluster: inout Cluster
    ) throws {
        let creation = TopicCreation(
            name: try name(text),
            topicID: TopicID(uuid(number)),
            assignments: Array(repeating: [1], count: partitions),
            configs: configs
        )
        cluster.apply(.createTopic(creation))
    }

    @Test func `3 where there are 3 brokers or more, else 1`() throws {
        #expect(
            (1...5).map { Cluster.withBrokers($0).metadata.automaticReplicas } == [1, 1, 3, 3, 3]
        )
        var cluster = Cluster.withBrokers(3)
        try cluster.lose(1)
        #expect(cluster.metadata.automaticReplicas == 3, "the third copy starts later")
        try cluster.lose(2)
        #expect(cluster.metadata.automaticReplicas == 1, "three could not be written to")
    }

    @Test func `a damaged only copy does not keep other topics from growing`() throws {
        var cluster = Cluster.withBrokers(3)
        let damaged = try cluster.createTopic("damaged", 1, [[1]]).partitions[0]
        let copy = ReplicaReference(group: damaged.group, node: damaged.replicas[0].node)
        cluster.apply(.replaceReplicas([copy]))
        try create("a", 2, in: &cluster)
        #expect(cluster.metadata.missingCopies(atMost: 1).moves.count == 1)
    }

    @Test func `topics grow when the third broker joins, the cluster's own first`() throws {
        var cluster = Cluster.withBrokers(2)
        try create("a", 1, partitions: 2, in: &cluster)
        try create("by-hand", 2, configs: .defaults, in: &cluster)
        try create("__consumer_offsets", 3, partitions: 3, in: &cluster)
        #expect(cluster.metadata.missingCopies(atMost: 10).moves.isEmpty)
        cluster.apply(.registerBroker(registration(3)))
        let moves = cluster.metadata.missingCopies(atMost: 10).moves
        let names = moves.compactMap { cluster.metadata.partition($0.group)?.topicPartition }
        #expect(
            names.map(\.topic.text) == [String](repeating: "__consumer_offsets", count: 3) + [
                "a", "a",
            ]
        )
        #expect(moves.allSatisfy { Set($0.brokers ?? []) == [1, 2, 3] })
        #expect(cluster.metadata.missingCopies(atMost: 2).moves == Array(moves.prefix(2)))
    }

    @Test func `what moves already counts, and waits for its end`() throws {
        var cluster = Cluster.withBrokers(3)
        try create("a", 1, partitions: 3, in: &cluster)
        let moves = cluster.metadata.missingCopies(atMost: 2).moves
        #expect(moves.count == 2)
        for move in moves { cluster.apply(.reassignPartition(move)) }
        #expect(cluster.metadata.missingCopies(atMost: 2).moves.isEmpty)
        #expect(cluster.metadata.missingCopies(atMost: 9).moves.count == 1)
    }

    @Test func `what waits for more copies is not balanced, but can leave its broker`() throws {
        var cluster = Cluster.withBrokers(2)
        try create("a", 1, partitions: 6, in: &cluster)
        var ofTwo = cluster.metadata.balancer()
        let early = ofTwo.balance()
        #expect(early.moves.count == 3, "with two brokers nothing grows")
        cluster.apply(.registerBroker(registration(3)))
        var ofThree = cluster.metadata.balancer()
        let late = ofThree.balance()
        #expect(late == BalancePlan())
        var withoutFirst = cluster.metadata.balancer(besides: 1)
        let away = withoutFirst.evacuate()
        #expect(away.moves.count == 6)
    }

    @Test func `no broker gets more than it may hold, but for the cluster's own topics`() throws {
        var cluster = Cluster.withBrokers(3)
        try create("a", 1, partitions: 4, in: &cluster)
        try create("__consumer_offsets", 2, partitions: 3, in: &cluster)
        // Broker 1 holds all 7; the others get 3 of the cluster's own, and 2 more.
        let missing = cluster.metadata.missingCopies(atMost: 10, replicasMax: 5)
        #expect(missing.moves.count == 5)
        #expect(try missing.topicWithoutRoom == name("a"))
        for move in missing.moves { cluster.apply(.reassignPartition(move)) }
        #expect(cluster.metadata.loads().map(\.replicas) == [7, 5, 5])
        #expect(cluster.metadata.missingCopies(atMost: 10, replicasMax: 5).moves.isEmpty)
        let all = cluster.metadata.missingCopies(atMost: 10)
        #expect(all.moves.count == 2 && all.topicWithoutRoom == nil)
    }

    @Test func `nothing grows while a broker or the only copy is away`() throws {
        var cluster = Cluster.withBrokers(4)
        try create("a", 1, in: &cluster)
        try cluster.lose(4)
        #expect(cluster.metadata.missingCopies(atMost: 9).moves.count == 1)
        try cluster.lose(3)
        #expect(cluster.metadata.missingCopies(atMost: 9).moves.isEmpty)
        cluster.apply(.registerBroker(registration(3, session: 2)))
        cluster.apply(.registerBroker(registration(4, session: 2)))
        try cluster.lose(1)
        #expect(cluster.metadata.missingCopies(atMost: 9).moves.isEmpty)
    }

    @Test func `a full broker keeps its copy, and gets no new one`() throws {
        var cluster = Cluster.withBrokers(4)
        try create("a", 1, in: &cluster)
        let moves = cluster.metadata.missingCopies(atMost: 9, avoiding: [1, 2]).moves
        #expect(moves.first?.brokers?.sorted() == [1, 3, 4])
        let waiting = cluster.metadata.missingCopies(atMost: 9, avoiding: [2, 3])
        #expect(waiting.moves.isEmpty && waiting.topicWithoutRoom == nil)
    }
}
