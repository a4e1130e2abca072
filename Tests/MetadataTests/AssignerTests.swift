import Metadata
import Model
import Testing

private func loads(_ count: Int) -> [PartitionAssigner.Load] {
    (1...count).map { PartitionAssigner.Load(broker: BrokerID(Int32($0))) }
}

/// How many replicas and preferred leaders each broker has.
private func counts(
    _ assignments: [[BrokerID]],
    brokers: Int
) -> (replicas: [Int], leaders: [Int]) {
    var replicas = [Int](repeating: 0, count: brokers)
    var leaders = replicas
    for assignment in assignments {
        for broker in assignment { replicas[Int(broker.rawValue) - 1] += 1 }
        if let leader = assignment.first { leaders[Int(leader.rawValue) - 1] += 1 }
    }
    return (replicas, leaders)
}

private func spread(_ counts: [Int]) -> Int { (counts.max() ?? 0) - (counts.min() ?? 0) }

@Suite struct AssignerTests {
    @Test(arguments: 1...9)
    func `replicas and leaders differ by at most one on equal brokers`(brokers: Int) throws {
        for factor in 1...min(brokers, 5) {
            for partitions in 1...60 {
                let assignments = try PartitionAssigner.assign(
                    partitions: partitions,
                    replicationFactor: factor,
                    over: loads(brokers)
                )
                #expect(assignments.count == partitions)
                #expect(assignments.allSatisfy { Set($0).count == factor })
                let counts = counts(assignments, brokers: brokers)
                let place = "\(brokers) brokers, factor \(factor), \(partitions) partitions"
                #expect(spread(counts.replicas) <= 1, "\(place): \(counts.replicas)")
                #expect(spread(counts.leaders) <= 1, "\(place): \(counts.leaders)")
            }
        }
    }

    @Test(arguments: 1...20)
    func `many topics one after the other stay balanced`(seed: UInt64) throws {
        var random = Drawn(state: seed)
        let brokers = Int32.random(in: 3...7, using: &random)
        var cluster = Cluster.withBrokers(brokers)
        var all: [[BrokerID]] = []
        for number in 1...40 {
            let assignments = try PartitionAssigner.assign(
                partitions: Int.random(in: 1...9, using: &random),
                replicationFactor: Int.random(in: 1...3, using: &random),
                over: cluster.metadata.loads()
            )
            try cluster.createTopic("topic-\(number)", UInt64(number), assignments)
            all += assignments
        }
        let counts = counts(all, brokers: Int(brokers))
        #expect(spread(counts.replicas) <= 2, "\(counts.replicas)")
        #expect(spread(counts.leaders) <= 3, "\(counts.leaders)")
    }

    @Test(arguments: [3, 4, 6] as [Int32], [1, 36])
    func `what a broker leads is spread over its directories`(brokers: Int32, size: Int) throws {
        var cluster = Cluster()
        for id in 1...brokers {
            var broker = registration(id)
            broker.logReached = 5
            broker.moreDirectories = [100, 200].map { (base: UInt64) in
                DirectoryLog(directoryID: DirectoryID(uuid(base + UInt64(id))), reached: 7)
            }
            cluster.apply(.registerBroker(broker))
        }
        var leaders: [DirectoryID: Int] = [:]
        for number in 1...(72 / size) {
            var assigner = PartitionAssigner(cluster.metadata)
            let assignments = try assigner.assign(partitions: size, replicationFactor: 3)
            let topic = try cluster.createTopic("topic-\(number)", UInt64(number), assignments)
            for info in topic.partitions { leaders[info.desired[0].directoryID, default: 0] += 1 }
        }
        for broker in cluster.metadata.brokers {
            let led = broker.directories.map { leaders[$0, default: 0] }
            #expect(led.count == 3 && spread(led) <= 2, "broker \(broker.id): \(led)")
            #expect(led.reduce(0, +) == 72 / Int(brokers))
        }
    }

    @Test func `the loss of a broker moves its leaders to several others`() throws {
        let assignments = try PartitionAssigner.assign(
            partitions: 24,
            replicationFactor: 2,
            over: loads(4)
        )
        let followers = Set(assignments.filter { $0[0] == 1 }.map { $0[1] })
        #expect(followers.count >= 2, "\(assignments)")
    }

    @Test func `a partition that gets more replicas keeps those that it has`() {
        var one = [1, 2, 3].map { PartitionAssigner.Load(broker: BrokerID(Int32($0))) }
        one[0].replicas = 6
        one[0].leaders = 6
        var assigner = PartitionAssigner(one)
        let grown = (0..<6).compactMap { _ in assigner.extend([1], to: 3) }
        #expect(grown.count == 6)
        #expect(grown.allSatisfy { Set($0) == [1, 2, 3] })
        #expect(counts(grown, brokers: 3).leaders == [2, 2, 2])
        let (unknown, tooMany) = (assigner.extend([9], to: 3), assigner.extend([1], to: 4))
        #expect(unknown == nil && tooMany == nil)
    }

    @Test func `the same question has the same answer, whatever the order of brokers`() throws {
        let forward = try PartitionAssigner.assign(
            partitions: 7,
            replicationFactor: 3,
            over: loads(5)
        )
        let backward = try PartitionAssigner.assign(
            partitions: 7,
            replicationFactor: 3,
            over: loads(5).reversed()
        )
        #expect(forward == backward)
        #expect(forward[0] == [1, 2, 3])
    }

    @Test func `too few brokers are named with both numbers`() {
        #expect(throws: AssignmentError.insufficientBrokers(need: 3, have: 2)) {
            try PartitionAssigner.assign(partitions: 1, replicationFactor: 3, over: loads(2))
        }
        #expect(
            AssignmentError.insufficientBrokers(need: 3, have: 2).description
                == "insufficient brokers: need 3, have 2"
        )
        #expect(throws: AssignmentError.invalidCount("replication factor", 0)) {
            try PartitionAssigner.assign(partitions: 1, replicationFactor: 0, over: loads(2))
        }
    }

    @Test func `who holds what, and who is away, is known from the metadata`() throws {
        var cluster = Cluster.withBrokers(3)
        try cluster.createTopic("t", 1, [[1, 2, 3]])
        try cluster.lose(1)
        #expect(
            cluster.metadata.loads() == [
                PartitionAssigner.Load(broker: 1, replicas: 1, leaders: 1, isOnline: false),
                PartitionAssigner.Load(broker: 2, replicas: 1),
                PartitionAssigner.Load(broker: 3, replicas: 1),
            ]
        )
    }

    @Test func `a broker that is away gets copies only where the others are too few`() throws {
        var loads = loads(4)
        loads[0].isOnline = false
        let enough = try PartitionAssigner.assign(
            partitions: 12,
            replicationFactor: 3,
            over: loads
        )
        #expect(enough.allSatisfy { Set($0) == [2, 3, 4] })
        loads[1].isOnline = false
        let few = try PartitionAssigner.assign(partitions: 12, replicationFactor: 3, over: loads)
        #expect(few.allSatisfy { $0.contains(3) && $0.contains(4) }, "those that live have all")
        #expect(few.allSatisfy { $0[0] == 3 || $0[0] == 4 }, "and lead")
        #expect(counts(few, brokers: 4).replicas == [6, 6, 12, 12])
        #expect(counts(few, brokers: 4).leaders == [0, 0, 6, 6])
    }
    @Test(arguments: [[2, 2, 2], [1, 1, 1], [3, 1, 1], [2, 2], [4, 1]])
    func `copies are in as many racks as possible, evenly within each`(sizes: [Int]) throws {
        var loads: [PartitionAssigner.Load] = []
        for (rack, size) in sizes.enumerated() {
            for _ in 0..<size {
                let id = BrokerID(Int32(loads.count) + 1)
                loads.append(PartitionAssigner.Load(broker: id, rack: "rack-\(rack)"))
            }
        }
        for factor in 1...min(3, loads.count) {
            let all = try PartitionAssigner.assign(
                partitions: 60,
                replicationFactor: factor,
                over: loads
            )
            for ids in all {
                let racks = Set(ids.map { loads[Int($0.rawValue) - 1].rack })
                #expect(racks.count == min(factor, sizes.count))
            }
            let counts = counts(all, brokers: loads.count).replicas
            for rack in sizes.indices {
                let held = loads.indices.filter { loads[$0].rack == "rack-\(rack)" }
                    .map { counts[$0] }
                #expect(spread(held) <= 1, "\(counts)")
            }
        }
    }

    @Test func `a partition that gets more replicas gets them in other racks`() {
        let racks = ["a", "a", "b", "c"]
        var assigner = PartitionAssigner(
            racks.enumerated().map { number, rack in
                PartitionAssigner.Load(broker: BrokerID(Int32(number) + 1), rack: rack)
            }
        )
        let grown = assigner.extend([1], to: 3)
        #expect(Set(grown ?? []) == [1, 3, 4])
    }
}
