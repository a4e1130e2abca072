import Metadata
import Model
import Testing

/// The table of states in which a cluster can be, and what is said of each.
@Suite struct ClusterHealthTests {
    /// One row of the table.
    struct State: Sendable, CustomTestStringConvertible {
        var name: String
        var facts: @Sendable (inout ClusterHealth) -> Void
        var isServing = true
        var isGoverned = true
        var word = "degraded"
        var underReplicated = 0
        var withoutLeader = 0
        var remarks: [String] = []

        var testDescription: String { name }
    }

    private static let sound = ClusterHealth.Partition(hasLeader: true)

    static let states: [State] = [
        State(name: "all well", facts: { _ in }, word: "healthy"),
        State(
            name: "one replica behind",
            facts: { $0.add(ClusterHealth.Partition(hasLeader: true, lacksCopies: true)) },
            underReplicated: 1
        ),
        State(
            name: "quorum lost",
            facts: { $0.add(ClusterHealth.Partition(hasLeader: false)) },
            isServing: false,
            word: "partly down",
            underReplicated: 1,
            withoutLeader: 1
        ),
        State(
            name: "no controller",
            facts: { $0.controllers = .leaderless },
            isGoverned: false,
            remarks: ["no controller leads"]
        ),
        State(
            name: "controller unreachable from here only",
            facts: { $0.controllers = .unreachable },
            isGoverned: false,
            remarks: ["no controller answers here"]
        ),
        State(
            name: "refused by the controllers",
            facts: { $0.controllers = .refusing("broker ID in use") },
            isServing: false,
            isGoverned: false,
            word: "partly down",
            remarks: ["the controllers refuse this daemon: broker ID in use"]
        ),
        State(
            name: "disk nearly full",
            facts: { $0.disk = .nearlyFull },
            remarks: ["the disk is nearly full"]
        ),
        State(
            name: "disk full",
            facts: { $0.disk = .full },
            isServing: false,
            word: "partly down",
            remarks: ["the disk is full: records are refused"]
        ),
        State(
            name: "one of several disks full, and another one missing",
            facts: { health in
                health.disk = .full
                health.crowdedDirectories = ["/b"]
                health.missingDirectories = ["/c"]
            },
            isServing: false,
            word: "partly down",
            remarks: [
                "the data directory /c is missing", "the disk of /b is full: records are refused",
            ]
        ),
        State(
            name: "disk of a controller full",
            facts: { health in
                health.disk = .full
                health.keepsRecords = false
            },
            isServing: false,
            isGoverned: false,
            word: "partly down",
            remarks: ["the disk is full"]
        ),
        State(
            name: "damaged data, served by others",
            facts: { $0.add(ClusterHealth.Partition(hasLeader: true, isDamaged: true)) },
            remarks: ["damaged data in 1 copy"]
        ),
        State(
            name: "damaged data, and no other copy",
            facts: { $0.add(ClusterHealth.Partition(hasLeader: false, isDamaged: true)) },
            isServing: false,
            word: "partly down",
            underReplicated: 1,
            withoutLeader: 1,
            remarks: ["damaged data in 1 copy"]
        ),
        State(
            name: "too many full disks for a partition",
            facts: { $0.add(ClusterHealth.Partition(hasLeader: true, lacksRoom: true)) },
            isServing: false,
            word: "partly down",
            remarks: ["disks are full: the records of 1 partition are refused"]
        ),
        State(
            name: "min.insync.replicas above the copies",
            facts: { $0.add(ClusterHealth.Partition(hasLeader: true, refusesAcksAll: true)) },
            remarks: [
                "1 partition is not writable with acks=all: "
                    + "min.insync.replicas is above the number of copies"
            ]
        ),
        State(
            name: "a broker with a full disk or damaged data",
            facts: { $0.brokersInNeed = 1 },
            remarks: ["1 broker needs attention"]
        ),
        State(
            name: "one of three controllers away",
            facts: { $0.controllersAway = 1 },
            remarks: ["1 controller is away"]
        ),
    ]

    @Test(arguments: states)
    func `every state is judged rightly`(state: State) {
        var health = ClusterHealth()
        health.add(Self.sound)
        state.facts(&health)
        #expect(health.isServing == state.isServing)
        #expect(health.isGoverned == state.isGoverned)
        #expect(health.isWell == (state.word == "healthy"))
        #expect(health.word == state.word)
        #expect(health.underReplicated == state.underReplicated)
        #expect(health.withoutLeader == state.withoutLeader)
        #expect(health.remarks == state.remarks)
    }

    @Test func `where nothing is served the cluster is down`() {
        var health = ClusterHealth()
        for _ in 0..<33 { health.add(ClusterHealth.Partition(hasLeader: false)) }
        #expect(health.word == "down")
        #expect(health.shortages == "33 under-replicated, 33 without a leader")
    }

    @Test func `a daemon that belongs to no cluster serves nobody`() {
        var health = ClusterHealth()
        #expect(health.isWell)
        health.isMember = false
        #expect(!health.isServing)
        #expect(!health.isGoverned)
        #expect(health.remarks == ["belongs to no cluster yet"])
    }

    // MARK: From the metadata

    @Test func `metadata tell by the brokers that live what can be served`() throws {
        var cluster = Cluster.withBrokers(3)
        try cluster.createTopic("orders", 1, [[1, 2, 3], [2, 3, 1]])
        try cluster.createTopic("single", 2, [[1]])
        #expect(cluster.metadata.health.isWell)
        try cluster.lose(3)
        #expect(cluster.metadata.health.shortages == "2 under-replicated")
        try cluster.lose(2)
        #expect(cluster.metadata.health.shortages == "2 under-replicated, 2 without a leader")
        try cluster.lose(1)
        #expect(cluster.metadata.health.word == "down")
    }

    @Test func `a topic that wants more copies than it has refuses acks=all`() throws {
        var cluster = Cluster.withBrokers(2)
        for (number, least) in ["1", "2", "3"].enumerated() {
            cluster.apply(
                .createTopic(
                    TopicCreation(
                        name: try name("orders\(least)"),
                        topicID: TopicID(uuid(UInt64(number + 1))),
                        assignments: [[1, 2], [2, 1]],
                        configs: TopicConfigs([ConfigEntry("min.insync.replicas", least)])
                    )
                )
            )
        }
        #expect(cluster.metadata.health.refusingAcksAll == 2)
        #expect(cluster.metadata.health.isServing && !cluster.metadata.health.isWell)
    }

    @Test func `an internal topic never counts as refusing acks=all`() {
        var cluster = Cluster.withBrokers(1)
        let creation = TopicCreation(
            name: .consumerOffsets,
            topicID: TopicID(uuid(1)),
            assignments: [[1]],
            configs: TopicConfigs([ConfigEntry("min.insync.replicas", "2")])
        )
        cluster.apply(.createTopic(creation))
        #expect(cluster.metadata.partitionCount == 1)
        #expect(cluster.metadata.health.refusingAcksAll == 0)
    }

    @Test func `what all brokers want of acks=all counts, too`() throws {
        var cluster = Cluster.withBrokers(1)
        try cluster.createTopic("single", 1, [[1]])
        let least = TopicConfigs([ConfigEntry("min.insync.replicas", "2")])
        cluster.apply(.changeBrokerConfigs(ConfigDelta(set: least)))
        #expect(cluster.metadata.health.refusingAcksAll == 1)
    }

    @Test func `a copy that was away during a reassignment votes afterwards`() throws {
        var cluster = Cluster.withBrokers(4)
        let group = try cluster.createTopic("orders", 1, [[1, 2, 3]]).partitions[0].group
        cluster.apply(.reassignPartition(PartitionReassignment(group: group, brokers: [4, 2, 3])))
        let move = try #require(cluster.metadata.partition(group)?.info.reassignment)
        let copies = move.target.map { ReplicaReference(group: group, node: $0) }
        cluster.apply(.replicasStarted(copies.filter { $0.node.broker != 3 }))
        cluster.apply(
            .membersChanged(GroupMembers(group: group, version: move.version, voters: move.target))
        )
        cluster.apply(.replicasStarted(copies))
        try cluster.lose(2)
        #expect(cluster.metadata.health.withoutLeader == 0)
        try cluster.lose(3)
        #expect(cluster.metadata.health.withoutLeader == 1)
    }

    @Test func `during a move the voters count that the leader has reported`() throws {
        for lost: BrokerID in [1, 2] {
            var cluster = Cluster.withBrokers(2)
            let group = try cluster.createTopic("single", 1, [[1]]).partitions[0].group
            cluster.apply(.reassignPartition(PartitionReassignment(group: group, brokers: [2])))
            let move = try #require(cluster.metadata.partition(group)?.info.reassignment)
            let told = LaggingCopies(revision: 1, nodes: [], voters: move.target)
            var leaders = LeaderTable()
            leaders.take(LeaderReport(group: group, term: 2, node: move.target[0], lagging: told))
            try cluster.lose(lost)
            #expect(cluster.metadata.health(knowing: leaders).withoutLeader == (lost == 2 ? 1 : 0))
        }
    }

    @Test func `a partition has no leader from a step-down until the next report`() throws {
        var cluster = Cluster.withBrokers(3)
        let info = try cluster.createTopic("orders", 1, [[1, 2, 3]]).partitions[0]
        var report = LeaderReport(group: info.group, term: 2, node: info.replicas[0].node)
        var leaders = LeaderTable()
        var later = report
        later.lagging = LaggingCopies(revision: 1, nodes: [info.replicas[2].node])
        leaders.take(later)
        report.hasSteppedDown = true
        leaders.take(report)
        #expect(leaders.leader(of: info.group)?.lagging == later.lagging)
        let health = cluster.metadata.health(knowing: leaders)
        #expect(health.withoutLeader == 1 && health.underReplicated == 1)
        leaders.take(LeaderReport(group: info.group, term: 3, node: info.replicas[1].node))
        // It comes late.
        leaders.take(report)
        #expect(cluster.metadata.health(knowing: leaders).withoutLeader == 0)
    }

    @Test func `a broker with another directory has lost its copies`() throws {
        var cluster = Cluster.withBrokers(1)
        try cluster.createTopic("single", 1, [[1]])
        cluster.apply(.registerBroker(registration(1, session: 2, directory: 99)))
        #expect(cluster.metadata.health.withoutLeader == 1)
    }

    @Test func `a partition lacks a copy until that on a new disk is filled`() throws {
        var cluster = Cluster.withBrokers(3)
        let info = try cluster.createTopic("orders", 1, [[1, 2, 3]]).partitions[0]
        let group = info.group
        cluster.apply(.registerBroker(registration(3, session: 2, directory: 99)))
        let lost = ReplicaReference(group: group, node: info.replicas[2].node)
        cluster.apply(.replaceReplicas([lost]))
        let move = try #require(cluster.metadata.partition(group)?.info.reassignment)
        #expect(cluster.metadata.health.underReplicated == 1)
        cluster.apply(
            .membersChanged(GroupMembers(group: group, version: move.version, voters: move.target))
        )
        #expect(cluster.metadata.health.underReplicated == 0)
    }

    @Test func `copies that are coming do not stand in for those that are lost`() throws {
        var cluster = Cluster.withBrokers(2)
        let topic = try cluster.createTopic("single", 1, [[1]])
        cluster.apply(
            .reassignPartition(
                PartitionReassignment(group: topic.partitions[0].group, brokers: [2])
            )
        )
        try cluster.lose(2)
        #expect(cluster.metadata.health.withoutLeader == 0)
        cluster.apply(.registerBroker(registration(2, session: 2)))
        try cluster.lose(1)
        #expect(cluster.metadata.health.withoutLeader == 1)
    }
}

extension Cluster {
    /// A broker falls silent.
    mutating func lose(_ id: BrokerID) throws {
        guard let broker = metadata.broker(id) else { throw Missing() }
        let run = BrokerRun(broker: id, registrationEpoch: broker.registrationEpoch)
        apply(.brokerOffline(run))
    }
}
