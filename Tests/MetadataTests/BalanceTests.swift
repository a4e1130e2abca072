import Metadata
import Model
import Testing

/// A drawn cluster: brokers in racks, and partitions that lie on the first few of them.
private struct DrawnCluster {
    var brokers: [ReplicaBalancer.Broker] = []
    var partitions: [ReplicaBalancer.Partition] = []

    init(seed: Int, racks: Int) {
        var random = Drawn(state: UInt64(seed))
        let count = Int.random(in: 3...9, using: &random)
        for id in 1...count {
            let rack = racks == 0 ? nil : "rack-\(Int.random(in: 0..<racks, using: &random))"
            brokers.append(ReplicaBalancer.Broker(id: BrokerID(Int32(id)), rack: rack))
        }
        let holders = brokers.prefix(Int.random(in: 1...count, using: &random)).map(\.id)
        for number in 0..<UInt64.random(in: 1...60, using: &random) {
            let copies = min(holders.count, Int.random(in: 1...3, using: &random))
            partitions.append(
                ReplicaBalancer.Partition(
                    group: RaftGroupID(1001 + number),
                    topic: TopicID(uuid(number / 7)),
                    brokers: Array(holders.shuffled(using: &random).prefix(copies))
                )
            )
        }
    }

    /// Carries out a plan; returns how many replicas have moved.
    mutating func carryOut(_ plan: BalancePlan) -> Int {
        var copies = 0
        for move in plan.moves + plan.leaderChanges {
            let position = Int(move.group.rawValue - 1001)
            let target = move.brokers ?? []
            copies += target.count { !partitions[position].brokers.contains($0) }
            partitions[position].brokers = target
        }
        return copies
    }

    /// In how many racks these brokers are.
    func racks(_ ids: [BrokerID]) -> Int {
        Set(brokers.filter { ids.contains($0.id) }.map(\.rack)).count
    }

    func holds(_ id: BrokerID) -> Int { partitions.count { $0.brokers.contains(id) } }
    func leads(_ id: BrokerID) -> Int { partitions.count { $0.brokers.first == id } }

    /// Whether each partition has the copies that it had, on different brokers, and no fewer racks
    /// than before or than there are.
    func keeps(_ before: DrawnCluster) -> Bool {
        let possible = racks(brokers.filter { !$0.isLeaving }.map(\.id))
        return zip(before.partitions, partitions).allSatisfy { old, new in
            old.brokers.count == new.brokers.count && Set(new.brokers).count == new.brokers.count
                && racks(new.brokers) >= min(racks(old.brokers), possible)
        }
    }
}

@Suite struct BalanceTests {
    @Test(arguments: 1...200)
    func `without racks brokers differ by one at most, after as few moves as possible`(
        seed: Int
    ) {
        let before = DrawnCluster(seed: seed, racks: 0)
        var after = before
        var balancer = ReplicaBalancer(before.brokers, before.partitions)
        let copies = after.carryOut(balancer.balance())
        #expect(after.keeps(before))
        let (old, new) = (
            before.brokers.map { before.holds($0.id) }, after.brokers.map { after.holds($0.id) }
        )
        #expect((new.max() ?? 0) - (new.min() ?? 0) <= 1)
        let few = old.reduce(0, +) / old.count
        let (tooMany, tooFew) = (
            old.reduce(0) { $0 + max(0, $1 - few - 1) }, old.reduce(0) { $0 + max(0, few - $1) }
        )
        #expect(copies == max(tooMany, tooFew), "\(old) became \(new)")
        var again = ReplicaBalancer(after.brokers, after.partitions)
        #expect(again.balance() == BalancePlan())
    }

    @Test(arguments: 1...200)
    func `each partition gets into as many racks as it has copies`(seed: Int) {
        let before = DrawnCluster(seed: seed, racks: 1 + seed % 4)
        var after = before
        var balancer = ReplicaBalancer(before.brokers, before.partitions)
        _ = after.carryOut(balancer.balance())
        #expect(after.keeps(before))
        let racks = after.racks(after.brokers.map(\.id))
        for partition in after.partitions {
            #expect(after.racks(partition.brokers) == min(partition.brokers.count, racks))
        }
        var again = ReplicaBalancer(after.brokers, after.partitions)
        #expect(again.balance() == BalancePlan())
    }

    @Test(arguments: 1...200)
    func `a plan in small parts comes to the same end as one`(seed: Int) {
        var cluster = DrawnCluster(seed: seed, racks: seed % 4)
        for _ in 0..<200 {
            let before = cluster
            var balancer = ReplicaBalancer(cluster.brokers, cluster.partitions)
            let plan = balancer.balance(atMost: 2)
            _ = cluster.carryOut(plan)
            #expect(cluster.keeps(before))
            if plan == BalancePlan() { return }
        }
        Issue.record("it moves for ever")
    }

    @Test(arguments: 1...200)
    func `a broker that leaves keeps only what has no other place`(seed: Int) {
        var before = DrawnCluster(seed: seed, racks: seed % 4)
        before.brokers[0].isLeaving = true
        var after = before
        var balancer = ReplicaBalancer(before.brokers, before.partitions)
        let plan = balancer.evacuate()
        let copies = after.carryOut(plan)
        #expect(after.keeps(before))
        #expect(after.holds(1) == plan.blocked.count)
        #expect(copies == before.holds(1) - after.holds(1), "nothing else moves")
    }

    @Test func `none of three racks gets the majority of five copies`() {
        var brokers = ["a", "a", "a", "b", "b", "c", "c"].enumerated().map { number, rack in
            ReplicaBalancer.Broker(id: BrokerID(Int32(number) + 1), rack: rack)
        }
        func copiesInA(afterMoving ids: [BrokerID]) -> Int? {
            let partitions = (UInt64(1001)...1012).map {
                ReplicaBalancer.Partition(
                    group: RaftGroupID($0),
                    topic: TopicID(uuid(1)),
                    brokers: ids
                )
            }
            var balancer = ReplicaBalancer(brokers, partitions)
            let plan = brokers[6].isLeaving ? balancer.evacuate() : balancer.balance()
            let targets: [[BrokerID]] = plan.moves.compactMap(\.brokers)
            return targets.map { target in target.count { $0.rawValue <= 3 } }.max()
        }
        #expect(copiesInA(afterMoving: [1, 2, 3, 4, 6]) == 2)
        brokers[6].isLeaving = true
        #expect(copiesInA(afterMoving: [1, 2, 4, 6, 7]) == 2)
    }

    @Test func `a copy waits for the broker that keeps one rack from getting the majority`() {
        var brokers = ["a", "a", "b", "b", "c", "a", "b", "a"].enumerated().map { number, rack in
            ReplicaBalancer.Broker(id: BrokerID(Int32(number) + 1), rack: rack)
        }
        func plan(_ ids: [BrokerID] = [1, 2, 3, 4, 5], full: [BrokerID] = []) -> BalancePlan {
            let one = ReplicaBalancer.Partition(group: 1001, topic: TopicID(uuid(1)), brokers: ids)
            var balancer = ReplicaBalancer(brokers, [one])
            return balancer.evacuate(avoiding: full)
        }
        brokers[3].isLeaving = true
        #expect(plan().moves.first?.brokers == [1, 2, 3, 7, 5])
        #expect(plan(full: [7]).blocked.first?.obstacle == .crowdedRack)
        brokers[6].isOnline = false
        #expect(plan().blocked.first?.obstacle == .crowdedRack)
        #expect(plan([1, 2, 6, 4, 5]).moves.count == 1, "it gets no worse")
        brokers[6].isLeaving = true
        #expect(plan().moves.first?.brokers == [1, 2, 3, 6, 5], "no better place stays")
    }

    @Test(arguments: 1...200)
    func `racks hold up no decommission while all brokers are online and have room`(seed: Int) {
        var brokers = DrawnCluster(seed: seed, racks: 3 + seed % 2).brokers
        let leaving = 1 + seed % 3
        for place in 0..<leaving { brokers[place].isLeaving = true }
        var random = Drawn(state: UInt64(seed))
        let partitions = (0..<brokers.count - leaving).map { number in
            ReplicaBalancer.Partition(
                group: RaftGroupID(1001 + UInt64(number)),
                topic: TopicID(uuid(1)),
                brokers: brokers.shuffled(using: &random)[...number].map(\.id)
            )
        }
        var balancer = ReplicaBalancer(brokers, partitions)
        #expect(balancer.evacuate().blocked.isEmpty)
    }

    @Test func `leaders are spread without moving data`() {
        let brokers = (1...3).map { ReplicaBalancer.Broker(id: BrokerID($0)) }
        let partitions = (0..<65).map {
            ReplicaBalancer.Partition(
                group: RaftGroupID(1001 + UInt64($0)),
                topic: TopicID(uuid(1)),
                brokers: [3, 1, 2]
            )
        }
        var balancer = ReplicaBalancer(brokers, partitions)
        let plan = balancer.balanceLeaders()
        #expect(plan.moves.isEmpty)
        let leaders = plan.leaderChanges.compactMap { $0.brokers?.first }
        #expect(leaders.count { $0 == 1 } == 22 || leaders.count { $0 == 2 } == 22)
        #expect((43...44).contains(leaders.count) && !leaders.contains(3))
    }

    @Test(arguments: [3, 4] as [Int32])
    func `a balance spreads the leaders of each topic`(count: Int32) {
        // With three brokers, only leaders change. A fourth one is new, and gets copies too.
        let orders: [[BrokerID]] = count == 3 ? [[1, 2, 3]] : [[1, 2, 3], [2, 1, 3], [3, 2, 1]]
        let brokers = (1...count).map { ReplicaBalancer.Broker(id: BrokerID($0)) }
        let partitions = (0..<48).map { (number: Int) in
            ReplicaBalancer.Partition(
                group: RaftGroupID(1001 + UInt64(number)),
                topic: TopicID(uuid(UInt64(number / 12))),
                brokers: orders[number % orders.count]
            )
        }
        var balancer = ReplicaBalancer(brokers, partitions)
        let plan = balancer.balance()
        var leaders = partitions.map(\.brokers.first)
        for change in plan.moves + plan.leaderChanges {
            leaders[Int(change.group.rawValue - 1001)] = change.brokers?.first
        }
        for first in stride(from: 0, to: 48, by: 12) {
            let ofTopic = leaders[first..<first + 12]
            let led = brokers.map { broker in ofTopic.count { $0 == broker.id } }
            #expect(led.allSatisfy { (2...5).contains($0) }, "\(led)")
        }
    }

    @Test func `what cannot leave a broker says why`() {
        var brokers = ["a", "a", "b"].enumerated().map { number, rack in
            ReplicaBalancer.Broker(id: BrokerID(Int32(number) + 1), rack: rack)
        }
        let partition = { (ids: [BrokerID]) in
            [ReplicaBalancer.Partition(group: 1001, topic: TopicID(uuid(1)), brokers: ids)]
        }
        func obstacle(_ ids: [BrokerID], room: Int = .max) -> MoveObstacle? {
            var balancer = ReplicaBalancer(brokers, partition(ids), replicasMax: room)
            return balancer.evacuate().blocked.first?.obstacle
        }
        brokers[0].isLeaving = true
        #expect(obstacle([1, 2, 3]) == .tooFewBrokers(copies: 3, staying: 2))
        #expect(obstacle([1, 3]) == nil)
        #expect(obstacle([1, 3], room: 0) == .noBrokerWithRoom)
        brokers[0].isOnline = false
        #expect(obstacle([1]) == .noQuorum)
        #expect(obstacle([1, 3]) == .noQuorum, "one of two is no majority")
        brokers.append(ReplicaBalancer.Broker(id: 4, rack: "b", isOnline: false))
        brokers[0] = ReplicaBalancer.Broker(id: 1, rack: "b", isLeaving: true)
        brokers[2] = ReplicaBalancer.Broker(id: 3, rack: "a")
        #expect(obstacle([1, 2]) == .fewerRacks, "broker 4 is to come back first")
        brokers.removeLast()
        #expect(obstacle([1, 2]) == nil, "no broker of the rack stays")
    }

    @Test func `nothing moves to or from a broker that is offline`() {
        var brokers = (1...4).map { ReplicaBalancer.Broker(id: BrokerID($0)) }
        brokers[3].isOnline = false
        let partitions = (0..<9).map {
            ReplicaBalancer.Partition(
                group: RaftGroupID(1001 + UInt64($0)),
                topic: TopicID(uuid(1)),
                brokers: $0 < 3 ? [4] : [1]
            )
        }
        var balancer = ReplicaBalancer(brokers, partitions)
        let plan = balancer.balance()
        #expect(plan.moves.count == 4)
        #expect(plan.moves.allSatisfy { $0.group >= 1004 && $0.brokers != [4] })
    }
}

/// Brokers that leave the cluster.
@Suite struct DecommissionTests {
    @Test func `a broker that leaves gets no replicas, and is removed when it is empty and away`()
        throws
    {
        var cluster = Cluster.withBrokers(4)
        try cluster.createTopic("t", 1, [[1, 2, 4]])
        #expect(cluster.apply(.decommissionBroker(9)) == [.refused(.unknownBroker(9))])
        #expect(cluster.apply(.decommissionBroker(4)) == [.brokerLeaving(4)])
        #expect(cluster.apply(.decommissionBroker(4)).isEmpty)
        #expect(cluster.metadata.isLeaving(4))
        let new = try PartitionAssigner.assign(
            partitions: 8,
            replicationFactor: 3,
            over: cluster.metadata.loads()
        )
        #expect(new.allSatisfy { Set($0) == [1, 2, 3] })
        #expect(throws: AssignmentError.insufficientBrokers(need: 4, have: 3)) {
            try PartitionAssigner.assign(
                partitions: 1,
                replicationFactor: 4,
                over: cluster.metadata.loads()
            )
        }
        let run = try run(of: 4, in: cluster)
        #expect(cluster.apply(.removeBroker(run)) == [.refused(.staleBrokerRun(4))], "it runs")
        try cluster.lose(4)
        #expect(cluster.apply(.removeBroker(run)) == [.refused(.brokerInUse(4))])
        try move(&cluster)
        #expect(cluster.metadata.replicaCount(on: 4) == 1, "its data are not deleted yet")
        #expect(cluster.apply(.removeBroker(run)) == [.brokerRemoved(4)])
        #expect(cluster.metadata.broker(4) == nil && cluster.metadata.tombstones.isEmpty)
        #expect(try ClusterMetadata(json: cluster.metadata.json) == cluster.metadata)
    }

    @Test func `a move to a broker that leaves gets another target at once`() throws {
        var cluster = Cluster.withBrokers(4)
        try cluster.createTopic("t", 1, [[1, 2, 3]])
        let group = cluster.metadata.topics[0].partitions[0].group
        cluster.apply(.reassignPartition(PartitionReassignment(group: group, brokers: [1, 2, 4])))
        cluster.apply(.decommissionBroker(4))
        #expect(cluster.metadata.advancingReassignmentCount == 0)
        try move(&cluster)
    }

    @Test(arguments: [[4], [1, 4], [3, 4], [1, 3, 4]] as [[BrokerID]])
    func `a move that cannot end without a dead broker gets another target when that leaves`(
        target: [BrokerID]
    ) throws {
        var cluster = Cluster.withBrokers(4)
        try cluster.createTopic("t", 1, [[1, 2, 4]])
        let group = cluster.metadata.topics[0].partitions[0].group
        cluster.apply(.reassignPartition(PartitionReassignment(group: group, brokers: target)))
        cluster.apply(.decommissionBroker(4))
        var balancer = cluster.metadata.balancer()
        #expect(balancer.evacuate() == BalancePlan(), "the move can end first")
        try cluster.lose(4)
        let canEnd = target.count == 3
        #expect(cluster.metadata.advancingReassignmentCount == (canEnd ? 1 : 0))
        balancer = cluster.metadata.balancer()
        let next: [BrokerID] = balancer.evacuate().moves.first?.brokers ?? []
        #expect(next.count == (canEnd ? 0 : target.count) && !next.contains(4))
    }

    @Test func `a move to fewer copies that loses a voter holds up no other broker`() throws {
        var cluster = Cluster.withBrokers(4)
        try cluster.createTopic("t", 1, [[1, 2, 3], [1, 2, 3]])
        let group = cluster.metadata.topics[0].partitions[0].group
        cluster.apply(.reassignPartition(PartitionReassignment(group: group, brokers: [2, 3])))
        #expect(cluster.metadata.advancingReassignmentCount == 1)
        try cluster.lose(3)
        cluster.apply(.decommissionBroker(3))
        var balancer = cluster.metadata.balancer()
        let next: [BrokerID] = balancer.evacuate().moves.first?.brokers ?? []
        #expect(next == [2, 1], "broker 4 is emptier, but has no copy")
        for target in [[2, 1], [2, 4], nil] as [[BrokerID]?] {
            cluster.apply(.reassignPartition(PartitionReassignment(group: group, brokers: target)))
            #expect(cluster.metadata.advancingReassignmentCount == 0)
        }
    }

    private func run(of id: BrokerID, in cluster: Cluster) throws -> BrokerRun {
        guard let broker = cluster.metadata.broker(id) else { throw Missing() }
        return BrokerRun(broker: id, registrationEpoch: broker.registrationEpoch)
    }

    /// Lets the only partition leave the broker, as its group does.
    private func move(_ cluster: inout Cluster) throws {
        var balancer = cluster.metadata.balancer()
        guard let move = balancer.evacuate().moves.first else { throw Missing() }
        #expect(Set(move.brokers ?? []) == [1, 2, 3])
        cluster.apply(.reassignPartition(move))
        guard let reassignment = cluster.metadata.partition(move.group)?.info.reassignment else {
            throw Missing()
        }
        cluster.apply(
            .membersChanged(
                GroupMembers(
                    group: move.group,
                    version: reassignment.version,
                    voters: reassignment.target
                )
            )
        )
    }

    @Test
    func `the same machine comes back without replicas, a new one gets them as usual`()
        throws
    {
        var cluster = Cluster.withBrokers(3)
        cluster.apply(.decommissionBroker(3))
        let run = try run(of: 3, in: cluster)
        try cluster.lose(3)
        cluster.apply(.removeBroker(run))
        cluster.apply(.registerBroker(registration(3, session: 2)))
        #expect(cluster.metadata.isLeaving(3))
        #expect(cluster.apply(.recommissionBroker(3)) == [.brokerStays(3)])
        #expect(!cluster.metadata.isLeaving(3))
        cluster.apply(.decommissionBroker(3))
        // A disk that is lost on the way changes nothing.
        cluster.apply(.registerBroker(registration(3, session: 3, directory: 33)))
        #expect(cluster.metadata.isLeaving(3))
        let second = try self.run(of: 3, in: cluster)
        try cluster.lose(3)
        cluster.apply(.removeBroker(second))
        cluster.apply(.registerBroker(registration(3, session: 4, directory: 34)))
        #expect(!cluster.metadata.isLeaving(3))
    }

    @Test func `older releases never get to see it`() {
        #expect(MetadataCommand.decommissionBroker(1).level == FeatureLevel.decommissions)
        let text = String(decoding: Cluster.withBrokers(1).metadata.json, as: UTF8.self)
        #expect(!text.contains("leaving_brokers"))
    }
}
