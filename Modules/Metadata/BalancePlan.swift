public import Model

/// What is to move, and what cannot.
public struct BalancePlan: Equatable, Sendable {
    /// The partitions that get other brokers.
    public internal(set) var moves: [PartitionReassignment] = []
    /// The partitions that only get another preferred leader.
    public internal(set) var leaderChanges: [PartitionReassignment] = []
    /// The partitions that cannot leave a broker that is being decommissioned.
    public internal(set) var blocked: [BlockedMove] = []

    /// A plan without moves.
    public init() {}
}

/// A partition that cannot leave a broker that is being decommissioned, and why not.
public struct BlockedMove: Equatable, Sendable {
    /// The partition's group.
    public var group: RaftGroupID
    /// What prevents the move.
    public var obstacle: MoveObstacle
}

/// What prevents a replica from moving to another broker.
public enum MoveObstacle: Error, Equatable, Sendable, CustomStringConvertible {
    /// Fewer brokers stay than the partition has copies.
    case tooFewBrokers(copies: Int, staying: Int)
    /// All other brokers are offline, have full disks or hold as much as they may.
    case noBrokerWithRoom
    /// The copies would be in fewer racks: the brokers of the other racks are offline or full.
    case fewerRacks
    /// The partition would stop with one rack: the brokers that prevent that are offline or full.
    case crowdedRack
    /// Without a majority of its copies a partition cannot change them.
    case noQuorum

    /// What is wrong, and what helps.
    public var description: String {
        switch self {
        case .tooFewBrokers(let copies, let staying):
            "it has \(copies) copies, and only \(staying) "
                + "\(staying == 1 ? "broker stays" : "brokers stay"): add a broker first"
        case .noBrokerWithRoom:
            "every other broker is offline, has a full disk or holds as many partitions as it may"
        case .fewerRacks:
            "its copies would be in fewer racks: no broker in another rack is online and has room"
        case .crowdedRack:
            "too many copies would share a rack: a broker in another rack is offline or has no room"
        case .noQuorum:
            "too few of its copies are online: start the brokers that have them"
        }
    }
}

extension ReplicaBalancer {
    /// Moves everything away from brokers that are being decommissioned.
    ///
    /// - Parameters:
    ///   - limit: the number of moves after which the plan ends.
    ///   - full: brokers that get nothing, since their disks are full.
    public mutating func evacuate(
        atMost limit: Int = .max,
        avoiding full: [BrokerID] = []
    ) -> BalancePlan {
        for site in sites.indices {
            sites[site].hasFullDisks = full.contains(sites[site].broker.id)
        }
        var blocked: [BlockedMove] = []
        for partition in places.indices where moved.count < limit {
            let place = places[partition]
            let leaving = place.sites.filter { sites[$0].broker.isLeaving }
            guard !leaving.isEmpty, !place.partition.isMoving else { continue }
            do throws(MoveObstacle) {
                for step in try steps(of: partition, from: leaving) { move(step) }
            } catch {
                blocked.append(BlockedMove(group: place.partition.group, obstacle: error))
            }
        }
        var plan = plan()
        plan.blocked = blocked
        return plan
    }

    /// Where the replicas of a partition go that leave these brokers: all of them or none.
    private func steps(of partition: Int, from leaving: [Int]) throws(MoveObstacle) -> [Step] {
        var held = places[partition].sites
        let online = held.count { sites[$0].broker.isOnline }
        guard places[partition].partition.hasQuorum ?? (online * 2 > held.count) else {
            throw .noQuorum
        }
        let staying = sites.count { !$0.broker.isLeaving }
        guard staying >= held.count else {
            throw .tooFewBrokers(copies: held.count, staying: staying)
        }
        var steps: [Step] = []
        for site in leaving {
            let target = try target(for: partition, from: site, held)
            steps.append(Step(partition: partition, from: site, to: target))
            held = held.map { $0 == site ? target : $0 }
        }
        // Nothing would spread the copies again later, so they wait for the better place.
        if isCrowded(held), !isCrowded(places[partition].sites) { throw .crowdedRack }
        return steps
    }

    /// Whether one rack has more replicas than a partition can lose, and need not have.
    ///
    /// All brokers that stay count as places, also those that are offline or full now.
    private func isCrowded(_ held: [Int]) -> Bool {
        let spare = (held.count - 1) / 2
        guard held.contains(where: { rackMates(of: $0, among: held, besides: $0) >= spare }) else {
            return false
        }
        let room: Int = rackSizes.reduce(0) { $0 + min($1, spare) }
        return room >= held.count
    }

    /// The broker that gets a replica: in the rack with the fewest others, then one of the
    /// partition's fallbacks, then the emptiest one.
    private func target(
        for partition: Int,
        from site: Int,
        _ held: [Int]
    ) throws(MoveObstacle) -> Int {
        let fallbacks = places[partition].partition.fallbacks
        var best: (site: Int, rank: (Int, Int, Int, Int))?
        for candidate in sites.indices
        where sites[candidate].mayTake && hasRoom(candidate) && !held.contains(candidate) {
            let mates = rackMates(of: candidate, among: held, besides: site)
            let isFallback = fallbacks.contains(sites[candidate].broker.id)
            let load = sites[candidate].held.count
            let rank = (mates, isFallback ? 0 : 1, load, topicCount(partition, on: candidate))
            if let best, best.rank <= rank { continue }
            best = (candidate, rank)
        }
        guard let best else { throw .noBrokerWithRoom }
        let after = held.map { $0 == site ? best.site : $0 }
        guard racks(of: after) >= min(racks(of: held), rackSizes.count) else { throw .fewerRacks }
        return best.site
    }

    /// Spreads replicas over racks, then evenly over brokers, and the preferred leaders after that.
    ///
    /// The numbers of two brokers then differ by at most one, as far as racks allow it. Partitions
    /// that move already or have a replica on a broker that is offline or leaves stay as they are.
    ///
    /// - Parameter limit: the number of moves after which the plan ends. Preferred leaders change
    ///   only in a plan that contains all moves.
    public mutating func balance(atMost limit: Int = .max) -> BalancePlan {
        for partition in places.indices where !places[partition].isFixed && moved.count < limit {
            spreadOverRacks(partition)
        }
        while moved.count < limit, evenReplicas() {}
        return moved.count < limit ? balanceLeaders() : plan()
    }

    /// Changes only preferred leaders, so that all brokers have about as many.
    public mutating func balanceLeaders() -> BalancePlan {
        while evenLeaders() {}
        return plan()
    }

    private mutating func spreadOverRacks(_ partition: Int) {
        while let step = stepToEmptierRack(partition) { move(step) }
    }

    /// A move out of the rack that has most replicas of a partition; nil if none evens them out.
    private func stepToEmptierRack(_ partition: Int) -> Step? {
        let held = places[partition].sites
        func rank(_ site: Int, _ moving: Int) -> (Int, Int) {
            (rackMates(of: site, among: held, besides: moving), sites[site].held.count)
        }
        let takers = sites.indices.filter { sites[$0].mayTake && hasRoom($0) && !held.contains($0) }
        guard let from = held.max(by: { rank($0, $0) < rank($1, $1) }),
            let to = takers.min(by: { rank($0, from) < rank($1, from) }),
            rank(to, from).0 < rank(from, from).0
        else { return nil }
        return Step(partition: partition, from: from, to: to)
    }

    /// Moves one replica from a broker with many to one with few, or several in a chain; false if
    /// nothing makes the numbers more even.
    private mutating func evenReplicas() -> Bool {
        guard let steps = steps({ sites[$0].held.count }, replica) else { return false }
        for step in steps { move(step) }
        return true
    }

    /// The same for preferred leaders.
    private mutating func evenLeaders() -> Bool {
        guard let steps = steps({ sites[$0].led.count }, leadership) else { return false }
        for step in steps { lead(step) }
        return true
    }

    /// The next steps that make the numbers more even: from the broker that has most and can give
    /// something.
    private func steps(
        _ count: (Int) -> Int,
        _ choose: (_ from: Int, _ to: Int, _ before: [Step]) -> Int?
    ) -> [Step]? {
        let givers = sites.indices.filter { sites[$0].mayTake }
            .sorted { (-count($0), $0) < (-count($1), $1) }
        for giver in givers {
            if let steps = chain(from: giver, count, choose) { return steps }
        }
        return nil
    }

    /// The replica that goes from one broker to another: of the topic that is spread worst.
    private func replica(from: Int, to: Int, before: [Step]) -> Int? {
        guard hasRoom(to) else { return nil }
        var best: (partition: Int, excess: Int)?
        for partition in sites[from].held {
            let excess = topicCount(partition, on: from) - topicCount(partition, on: to)
            if let best, (-best.excess, best.partition) < (-excess, partition) { continue }
            let place = places[partition]
            guard !place.isFixed, !place.sites.contains(to),
                keepsRacks(partition, from: from, to: to),
                !before.contains(where: { $0.partition == partition })
            else { continue }
            best = (partition, excess)
        }
        return best?.partition
    }

    /// The partition whose preferred leader goes from one broker to another: of the topic whose
    /// leaders are spread worst.
    private func leadership(from: Int, to: Int, before: [Step]) -> Int? {
        func rank(_ partition: Int) -> (Int, Int) {
            (topicLeaderCount(partition, on: to) - topicLeaderCount(partition, on: from), partition)
        }
        return sites[from].led.filter { !places[$0].isFixed && places[$0].sites.contains(to) }
            .min { rank($0) < rank($1) }
    }

    private func plan() -> BalancePlan {
        var plan = BalancePlan()
        let target = { (place: Place) in
            PartitionReassignment(
                group: place.partition.group,
                brokers: place.sites.map { sites[$0].broker.id }
            )
        }
        // One that has come back to where it was does not move.
        func isMoving(_ place: Place) -> Bool {
            place.isMoved
                && place.sites.map { sites[$0].broker.id }.sorted()
                    != place.partition.brokers.sorted()
        }
        plan.moves = moved.map { places[$0] }.filter(isMoving).map(target)
        plan.leaderChanges =
            places.filter { place in
                !isMoving(place)
                    && sites[place.sites[0]].broker.id != place.partition.brokers[0]
            }.map(target)
        return plan
    }
}

extension ClusterMetadata {
    /// Plans moves for the present brokers and partitions.
    ///
    /// - Parameters:
    ///   - replicasMax: how many replicas a broker may hold afterwards.
    ///   - leaving: a broker that counts as one that is being decommissioned.
    public func balancer(
        replicasMax: Int = .max,
        besides leaving: BrokerID? = nil
    ) -> ReplicaBalancer {
        let brokers = brokers.map {
            ReplicaBalancer.Broker(
                id: $0.id,
                rack: $0.rack,
                isOnline: $0.isOnline,
                isLeaving: isLeaving($0.id) || $0.id == leaving
            )
        }
        let going = brokers.filter(\.isLeaving).map(\.id)
        let partitions = topics.flatMap { topic in
            topic.partitions.map { info -> ReplicaBalancer.Partition in
                let isStranded = needsOtherTarget(info, without: going)
                // A move that is planned now and ordered later would take new copies away again.
                // A partition on a broker that leaves gets none.
                let isGrowing =
                    awaitsCopies(info, of: topic)
                    && !info.replicas.contains { $0.broker == leaving }
                var partition = ReplicaBalancer.Partition(
                    group: info.group,
                    topic: topic.topicID,
                    brokers: info.desired.map(\.broker),
                    isMoving: isGrowing || (info.reassignment != nil && !isStranded),
                    hasQuorum: isStranded ? info.canHaveLeader { isAt($0) } : nil
                )
                if isStranded, mayHaveLostMajority(info) {
                    // Without a leader, a new copy could neither be filled nor leave its broker.
                    partition.fallbacks = info.presumedVoters.filter { isAt($0) }.map(\.broker)
                }
                return partition
            }
        }
        return ReplicaBalancer(brokers, partitions, replicasMax: replicasMax)
    }

    /// Whether a partition moves, and might wait for ever for one of the brokers that leave.
    private func needsOtherTarget(_ info: PartitionInfo, without going: [BrokerID]) -> Bool {
        guard info.reassignment != nil else { return false }
        // A broker that is to get a copy may be dead or full.
        if info.adding.contains(where: { going.contains($0.broker) }) { return true }
        return !hasTargetMajority(info)
            && info.desired.contains { going.contains($0.broker) && !isAt($0) }
    }
}
