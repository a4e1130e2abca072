import Model
import Testing

@testable import KafkaClient

@Suite struct StopCheckTests {
    private func cluster(_ partitions: [(replicas: [Int32], inSync: [Int32])]) -> ClusterDescription
    {
        let described = partitions.enumerated().map { number, partition in
            PartitionDescription(
                id: Int32(number),
                leader: partition.inSync.first ?? -1,
                leaderEpoch: 1,
                replicas: partition.replicas,
                inSync: partition.inSync,
                offline: []
            )
        }
        let topic = TopicDescription(
            name: "orders",
            id: UniqueID(high: 0, low: 1),
            isInternal: false,
            partitions: described
        )
        return ClusterDescription(clusterID: "c", controllerID: 1, brokers: [], topics: [topic])
    }

    private func atRisk(_ replicas: [Int32], _ inSync: [Int32], without broker: Int32) -> Bool {
        !cluster([(replicas, inSync)]).partitionsAtRisk(withoutBroker: broker).isEmpty
    }

    @Test func `a partition with all its copies lets one of them go`() {
        #expect(!atRisk([1, 2, 3], [1, 2, 3], without: 1))
    }

    @Test func `a broker whose peer certificate has expired does not count`() {
        let three = cluster([([1, 2, 3], [1, 2, 3])])
        let five = cluster([([1, 2, 3, 4, 5], [1, 2, 3, 4, 5])])
        var two = DaemonCertificates(isController: false, id: 2)
        two.certificates = [.init(purpose: "peer", name: "", issuer: "", serial: "", notAfter: 10)]
        #expect(three.cutOff(withoutBroker: 1, [two], now: 9).isEmpty)
        #expect(three.cutOff(withoutBroker: 1, [two], now: 11) == [2])
        #expect(three.cutOff(withoutBroker: 2, [two], now: 11).isEmpty)
        #expect(five.cutOff(withoutBroker: 1, [two], now: 11).isEmpty)
    }

    @Test func `an under-replicated one does not, and names who is missing`() {
        let risks = cluster([
            ([1, 2, 3], [1, 3]), ([2, 3, 4], [2, 3, 4]), ([3, 2, 1], [3, 1]),
        ])
        .partitionsAtRisk(withoutBroker: 1)
        #expect(risks.map(\.partition.description) == ["orders-0", "orders-2"])
        #expect(risks.map(\.missing) == [[2], [2]])
    }

    @Test func `a damaged copy is no substitute for a whole one`() {
        func risks(_ damaged: [Int32], inSync: [Int32] = [1, 2, 3]) -> [[Int32]] {
            let copies = [PartitionName("orders", 0): damaged]
            return cluster([([1, 2, 3], inSync)])
                .partitionsAtRisk(withoutBroker: 1, damaged: copies).map(\.damaged)
        }
        #expect(risks([2]) == [[2]])
        #expect(risks([2, 3]) == [[2, 3]])
        // A damaged copy may stop, unless its vote is needed.
        #expect(risks([1, 2]).isEmpty)
        #expect(risks([1, 2, 3]).isEmpty)
        #expect(risks([1], inSync: [1, 2]) == [[1]])
    }

    @Test func `a topic may need more copies than a quorum`() {
        let five: [Int32] = [1, 2, 3, 4, 5]
        let risks = cluster([(five, five), (five, [1, 2, 3, 4]), (five, [2, 3, 4, 5])])
            .partitionsLosingAcksAll(withoutBroker: 1, copiesMin: ["orders": 4])
        #expect(risks.map(\.missing) == [[5]])
    }

    @Test func `who has no copy, or one that does not count, may go`() {
        #expect(!atRisk([1, 2, 3], [1, 3], without: 4))
        #expect(!atRisk([1, 2, 3], [1, 3], without: 2))
    }

    @Test func `one copy or two hold nobody up, and are counted`() {
        #expect(!atRisk([1], [1], without: 1))
        #expect(!atRisk([1, 2], [1, 2], without: 1))
        #expect(!atRisk([1, 2], [1], without: 1))
        let thin = cluster([([1], [1]), ([1, 2], [1, 2]), ([1, 2, 3], [1, 2, 3]), ([2], [2])])
        #expect(thin.thinPartitions(ofBroker: 1) == 2)
    }

    @Test func `a quorum that is lost already holds nobody up`() {
        var cluster = self.cluster([([1, 2, 3], [1])])
        cluster.topics[0].partitions[0].leader = -1
        #expect(cluster.partitionsAtRisk(withoutBroker: 1).isEmpty)
    }

    @Test func `the only voter after a recovery is needed, whether the others run or not`() {
        var cluster = self.cluster([([1, 2, 3], [1])])
        #expect(cluster.partitionsAtRisk(withoutBroker: 1).map(\.missing) == [[2, 3]])
        #expect(cluster.partitionsAtRisk(withoutBroker: 2).isEmpty)
        cluster.topics[0].partitions[0].offline = [2, 3]
        #expect(cluster.partitionsAtRisk(withoutBroker: 1).map(\.missing) == [[2, 3]])
    }

    @Test func `copies that a move still fills do not stand in for a voter`() {
        #expect(atRisk([1, 2, 3, 4, 5, 6], [1, 2], without: 2))
        #expect(!atRisk([1, 2, 3, 4, 5, 6], [1, 2, 3], without: 2))
    }

    @Test func `a move does not hide that three of five copies are left`() {
        let moving: [(replicas: [Int32], adding: [Int32], offline: [Int32])] = [
            ([1, 2, 3, 4, 5, 6], [6], [4, 5, 6]), ([1, 2, 3, 4, 5, 6, 7], [6, 7], [4, 5]),
        ]
        for (replicas, adding, offline) in moving {
            var cluster = self.cluster([(replicas, [1, 2, 3])])
            cluster.topics[0].partitions[0].offline = offline
            let move = ReassignmentDescription(
                partition: PartitionName("orders", 0),
                replicas: replicas,
                adding: adding,
                removing: [5]
            )
            #expect(cluster.partitionsAtRisk(withoutBroker: 1, moves: [move]).count == 1)
            #expect(cluster.partitionsAtRisk(withoutBroker: 6, moves: [move]).isEmpty)
        }
    }

    @Test func `a new copy that is away counts unless the leader says that it has no vote`() {
        let name = PartitionName("orders", 0)
        func missing(_ inSync: [Int32], voters: [Int32]?) -> [[Int32]] {
            var cluster = self.cluster([([1, 2, 3, 4], inSync)])
            cluster.topics[0].partitions[0].offline = [4]
            let move = ReassignmentDescription(
                partition: name,
                replicas: [1, 2, 3, 4],
                adding: [4],
                removing: []
            )
            let steady: [PartitionName: [Int32]] = voters.map { [name: $0] } ?? [:]
            return cluster.partitionsAtRisk(withoutBroker: 1, moves: [move], steadyVoters: steady)
                .map(\.missing)
        }
        #expect(missing([1, 2, 3], voters: [1, 2, 3]).isEmpty)
        #expect(missing([1, 2, 3], voters: nil) == [[4]])
        #expect(missing([1, 2, 3], voters: [1, 2, 3, 4]) == [[4]])
        #expect(missing([1, 2, 3], voters: [1, 2, 3, 5]) == [[4]], "the survey is out of date")
        #expect(missing([1, 2], voters: [1, 2, 3]) == [[3]])
        #expect(missing([1, 2], voters: [1, 2]) == [[3, 4]], "waiting helps")
    }

    @Test func `a leader and a copy that lags are both needed while the third is away`() {
        var cluster = self.cluster([([1, 2, 3], [1])])
        cluster.topics[0].partitions[0].offline = [2]
        #expect(cluster.partitionsAtRisk(withoutBroker: 1).count == 1)
        #expect(cluster.partitionsAtRisk(withoutBroker: 3).count == 1)
    }

    @Test func `a copy on a full disk does not help, though it is in sync`() {
        var cluster = self.cluster([([1, 2, 3], [1, 2, 3])])
        var full = BrokerDescription(id: 3, address: Address(host: "h", port: 1))
        full.condition = BrokerCondition(diskState: 2, damagedCopies: 0)
        cluster.brokers = [full]
        let risks = cluster.partitionsAtRisk(withoutBroker: 2)
        #expect(risks.map(\.full) == [[3]] && risks.map(\.missing) == [[]])
        #expect(cluster.partitionsAtRisk(withoutBroker: 3).isEmpty)
    }

    @Test func `a copy beside a full disk helps, and so is not given up`() {
        var cluster = self.cluster([([1, 2, 3], [1, 2, 3])])
        cluster.brokers = [2, 3].map { (id: Int32) in
            var broker = BrokerDescription(id: id, address: Address(host: "h", port: 1))
            broker.condition = BrokerCondition(diskState: 2)
            broker.condition?.crowdedDirectories = ["/full"]
            return broker
        }
        func copy(on broker: Int32, in path: String) -> DirectoryDescription {
            let copies: [PartitionName: Int64] = [PartitionName("orders", 0): 1]
            return DirectoryDescription(
                broker: broker,
                path: path,
                isMissing: false,
                copies: copies
            )
        }
        let oneFull = [copy(on: 2, in: "/roomy"), copy(on: 3, in: "/full")]
        let noneFull = [copy(on: 2, in: "/roomy"), copy(on: 3, in: "/roomy")]
        for broker: Int32 in [1, 2] {
            let risks = cluster.partitionsAtRisk(withoutBroker: broker, directories: oneFull)
            #expect(risks.map(\.full) == [[3]])
            #expect(cluster.partitionsAtRisk(withoutBroker: broker, directories: noneFull).isEmpty)
        }
        #expect(cluster.partitionsAtRisk(withoutBroker: 3, directories: oneFull).isEmpty)
        let strict = cluster.partitionsLosingAcksAll(
            withoutBroker: 1,
            copiesMin: ["orders": 3],
            directories: noneFull
        )
        #expect(strict.map(\.full) == [[]])
    }

    @Test func `a copy on a broker whose writes hang does not help, though it is in sync`() {
        var cluster = self.cluster([([1, 2, 3], [1, 2, 3])])
        var hanging = BrokerDescription(id: 3, address: Address(host: "h", port: 1))
        hanging.condition = BrokerCondition(diskState: 0, damagedCopies: 0)
        hanging.condition?.hasHangingWrites = true
        cluster.brokers = [hanging]
        #expect(cluster.partitionsAtRisk(withoutBroker: 2).map(\.missing) == [[3]])
        #expect(cluster.partitionsAtRisk(withoutBroker: 3).isEmpty)
    }

    @Test func `five copies bear that one is missing, and not that two are`() {
        #expect(!atRisk([1, 2, 3, 4, 5], [1, 2, 3, 4], without: 1))
        #expect(atRisk([1, 2, 3, 4, 5], [1, 2, 3], without: 1))
    }

    @Test func `of three controllers with one away nobody else may go`() {
        let controllers = [(1, true, true), (2, true, false), (3, true, true), (4, false, true)]
            .map { id, votes, isActive in
                ControllerDescription(id: id, isVoter: votes, isActive: isActive, end: 9)
            }
        var quorum = QuorumDescription(leader: 1, epoch: 1, committed: 9, controllers: controllers)
        #expect(quorum.missing(withoutController: 1) == [2])
        #expect(quorum.missing(withoutController: 3) == [2])
        #expect(quorum.missing(withoutController: 2) == [])
        #expect(quorum.missing(withoutController: 4) == [])
        quorum.controllers[1].isActive = true
        #expect(quorum.missing(withoutController: 1) == [])
    }

    @Test func `a controller that answers and stores nothing does not help`() {
        let controllers = [1, 2, 3].map {
            ControllerDescription(id: $0, isVoter: true, isActive: true, end: 9)
        }
        var quorum = QuorumDescription(leader: 1, epoch: 1, committed: 9, controllers: controllers)
        func hindrances(_ entry: Int64) -> [[Int32]] {
            [1, 2, 3].map { quorum.behind(entry, withoutController: $0) }
        }
        #expect(hindrances(9) == [[], [], []])
        quorum.controllers[1].end = 8
        #expect(hindrances(9) == [[2], [], [2]])
        #expect(hindrances(8) == [[], [], []])
    }

    @Test func `a controller whose certificate is refused does not help in an election`() {
        let controllers = [1, 2, 3].map {
            ControllerDescription(id: $0, isVoter: true, isActive: true, end: 9)
        }
        var quorum = QuorumDescription(leader: 1, epoch: 1, committed: 9, controllers: controllers)
        func hindrances() -> [[Int32]] { [1, 2, 3].map(quorum.cutOff(withoutController:)) }
        #expect(hindrances() == [[], [], []])
        quorum.controllers[1].takesConnections = false
        #expect(hindrances() == [[2], [], [2]])
        for place in [0, 2] { quorum.controllers[place].takesConnections = false }
        #expect(hindrances() == [[2, 3], [], []])
    }
}
