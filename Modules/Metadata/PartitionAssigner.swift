public import Model

/// Why no brokers could be chosen.
public enum AssignmentError: Error, Equatable, Sendable, CustomStringConvertible {
    /// There are fewer brokers than a partition needs.
    case insufficientBrokers(need: Int, have: Int)
    /// The number of partitions or of replicas is below 1.
    case invalidCount(String, Int)

    /// A sentence for the log and the client.
    public var description: String {
        switch self {
        case .insufficientBrokers(let need, let have):
            "insufficient brokers: need \(need), have \(have)"
        case .invalidCount(let what, let count): "invalid \(what): \(count)"
        }
    }
}

/// Chooses the brokers for a topic's replicas.
///
/// Replicas and preferred leaders are spread evenly, first within the topic and then over all
/// topics. An offline broker gets replicas only if there are too few others, and is the preferred
/// leader only if all replicas are on offline brokers. A broker that is being decommissioned gets
/// none.
///
/// The replicas of a partition are in as many racks as possible, as long as brokers that are online
/// and have room allow it. Brokers without a rack count as one rack.
///
/// Of brokers that lead equally many, a new partition is led by the one whose copy will lie in the
/// data directory with the fewest leaders.
///
/// If brokers are equal, the one that shares fewer partitions wins, then the one with the lower id.
/// So the same input always gives the same result.
public struct PartitionAssigner: Sendable {
    /// The replicas that a broker already has.
    public struct Load: Equatable, Sendable {
        /// The broker.
        public var broker: BrokerID
        /// How many replicas it holds.
        public var replicas: Int
        /// How many of them are preferred leaders.
        public var leaders: Int
        /// Whether it is online.
        public var isOnline: Bool
        /// Its rack, if it has one.
        public var rack: String?
        /// Whether it is being decommissioned: it gets no more replicas.
        public var isLeaving: Bool

        /// Describes a broker's load.
        public init(
            broker: BrokerID,
            replicas: Int = 0,
            leaders: Int = 0,
            isOnline: Bool = true,
            rack: String? = nil,
            isLeaving: Bool = false
        ) {
            self.broker = broker
            self.replicas = replicas
            self.leaders = leaders
            self.isOnline = isOnline
            self.rack = rack
            self.isLeaving = isLeaving
        }
    }

    private struct Candidate {
        var load: Load
        var topicReplicas = 0
        var topicLeaders = 0
        var hasFullDisks = false
        /// For each candidate, how many partitions of this topic both have.
        var shared: [Int]

        /// 0 if the broker is online and stays, 1 if not.
        var absence: Int { load.isOnline && !load.isLeaving ? 0 : 1 }
        /// The order in which brokers get replicas: sound ones, full ones, absent ones.
        var penalty: Int { 2 * absence + (hasFullDisks ? 1 : 0) }
        var replicas: (Int, Int) { (topicReplicas, load.replicas + topicReplicas) }
        var leaders: (Int, Int) { (topicLeaders, load.leaders + topicLeaders) }

        func hasRoom(_ replicasMax: Int) -> Bool { replicas.1 < replicasMax }
    }

    private var candidates: [Candidate]
    /// Nil if no broker is known to have several data directories.
    private var directories: DirectoryLeaders?

    /// The most replicas that `extend` may leave on a broker.
    ///
    /// `assign` goes above it only if too few brokers have room.
    public var replicasMax = Int.max

    /// Makes an assigner for these brokers, which must be different ones.
    public init(_ loads: [Load]) {
        let sorted = loads.sorted { $0.broker < $1.broker }
        let shared = [Int](repeating: 0, count: sorted.count)
        candidates = sorted.map { Candidate(load: $0, shared: shared) }
    }

    /// Makes an assigner for the brokers of a cluster.
    public init(_ metadata: ClusterMetadata) {
        self.init(metadata.loads())
        directories = DirectoryLeaders(metadata)
    }

    /// Gives brokers with full disks replicas only if too few others are online.
    public mutating func avoid(full brokers: [BrokerID]) {
        for position in candidates.indices {
            candidates[position].hasFullDisks = brokers.contains(candidates[position].load.broker)
        }
    }

    /// Lets the next partitions even out those that their topic has already.
    ///
    /// - Parameter present: the brokers of each of these, the preferred leader first. They must be
    ///   part of the loads that the assigner was made with.
    public mutating func continueTopic(_ present: [[BrokerID]]) {
        for brokers in present {
            for (place, id) in brokers.enumerated() {
                let position = candidates.firstPosition { $0.load.broker >= id }
                guard position < candidates.count, candidates[position].load.broker == id else {
                    continue
                }
                candidates[position].load.replicas -= 1
                candidates[position].topicReplicas += 1
                guard place == 0 else { continue }
                candidates[position].load.leaders -= 1
                candidates[position].topicLeaders += 1
            }
        }
    }

    /// The brokers of each partition, the preferred leader first.
    public static func assign(
        partitions: Int,
        replicationFactor: Int,
        over loads: [Load]
    ) throws(AssignmentError) -> [[BrokerID]] {
        var assigner = PartitionAssigner(loads)
        return try assigner.assign(partitions: partitions, replicationFactor: replicationFactor)
    }

    /// The brokers of each partition, the preferred leader first.
    ///
    /// The next call counts these replicas as load.
    public mutating func assign(
        partitions: Int,
        replicationFactor: Int
    ) throws(AssignmentError) -> [[BrokerID]] {
        guard partitions > 0 else { throw .invalidCount("number of partitions", partitions) }
        guard replicationFactor > 0 else {
            throw .invalidCount("replication factor", replicationFactor)
        }
        let staying = candidates.count { !$0.load.isLeaving }
        guard replicationFactor <= staying else {
            throw .insufficientBrokers(need: replicationFactor, have: staying)
        }
        var placed = (0..<partitions).map { _ in place(replicationFactor) }
        for partition in placed.indices { leadNew(&placed[partition]) }
        while improveLeaders(of: &placed) {}
        return placed.map { $0.map { candidates[$0].load.broker } }
    }

    /// The brokers of a partition that gets more replicas; it keeps its present ones.
    ///
    /// Nil if a present broker is unknown, or if too few others have capacity.
    public mutating func extend(_ brokers: [BrokerID], to replicationFactor: Int) -> [BrokerID]? {
        let kept = brokers.compactMap { id in
            candidates.firstIndex { $0.load.broker == id }
        }
        let roomy = candidates.indices.count { position in
            !kept.contains(position) && !candidates[position].load.isLeaving
                && candidates[position].hasRoom(replicasMax)
        }
        guard let leader = kept.first, kept.count == brokers.count,
            replicationFactor <= kept.count + roomy
        else { return nil }
        candidates[leader].load.leaders -= 1
        var placed = place(replicationFactor, keeping: kept)
        lead(&placed)
        return placed.map { candidates[$0].load.broker }
    }

    private mutating func place(_ count: Int, keeping kept: [Int] = []) -> [Int] {
        var chosen = kept
        while chosen.count < count { chosen.append(next(besides: chosen)) }
        for one in chosen {
            if !kept.contains(one) { candidates[one].topicReplicas += 1 }
            for other in chosen where other != one { candidates[one].shared[other] += 1 }
        }
        precondition(Set(chosen).count == count, "a partition's replicas share a broker")
        return chosen
    }

    /// Chooses the preferred leader of a partition whose replicas are all new.
    private mutating func leadNew(_ chosen: inout [Int]) {
        let brokers = chosen
        let places = brokers.compactMap { directories?.next(on: $0) }
        lead(&chosen, directoryLoads: places.map(\.load))
        for (broker, place) in zip(brokers, places) where broker == chosen[0] {
            directories?.addLeader(in: place.directory)
        }
    }

    /// Makes the broker with the fewest preferred leaders the partition's preferred leader.
    ///
    /// - Parameter directoryLoads: one for each replica, or none; the lowest wins among equals.
    private mutating func lead(_ chosen: inout [Int], directoryLoads: [Int] = []) {
        func rank(_ place: Int) -> (Int, Int, Int, Int) {
            let candidate = candidates[chosen[place]]
            let load = directoryLoads.isEmpty ? 0 : directoryLoads[place]
            return (candidate.absence, candidate.leaders.0, candidate.leaders.1, load)
        }
        let best = chosen.indices.min { rank($0) < rank($1) }
        guard let best else { return }
        candidates[chosen[best]].topicLeaders += 1
        chosen.swapAt(0, best)
    }

    private func next(besides chosen: [Int]) -> Int {
        var best = -1
        var bestRank = (0, 0, 0, 0, 0, 0)
        for position in candidates.indices
        where !chosen.contains(position) && !candidates[position].load.isLeaving {
            let candidate = candidates[position]
            let rank = (
                candidate.hasRoom(replicasMax) ? 0 : 1, candidate.penalty,
                chosen.count { candidates[$0].load.rack == candidate.load.rack },
                candidate.replicas.0, candidate.replicas.1,
                chosen.reduce(0) { $0 + candidate.shared[$1] }
            )
            if best < 0 || rank < bestRank {
                best = position
                bestRank = rank
            }
        }
        precondition(best >= 0, "no broker is left for a replica")
        return best
    }

    // MARK: Leaders

    /// Moves preferred leaders along a chain of partitions, from a broker with too many to one with
    /// fewer.
    ///
    /// Each broker in the chain gives one partition that it leads to the next broker, which has a
    /// replica of it. Only the counts of the first and the last broker change. Returns false if no
    /// chain makes the counts more even; that happens after a finite number of calls, because each
    /// chain reduces the sum of the squares.
    private mutating func improveLeaders(of placed: inout [[Int]]) -> Bool {
        for start in candidates.indices {
            guard let chain = chain(from: start, in: placed) else { continue }
            for step in chain {
                let replica = placed[step.partition].firstIndex(of: step.to)
                guard let replica else { preconditionFailure("a chain outside the replicas") }
                placed[step.partition].swapAt(0, replica)
            }
            candidates[start].topicLeaders -= 1
            candidates[chain[chain.count - 1].to].topicLeaders += 1
            return true
        }
        return false
    }

    private struct Step {
        let partition: Int
        let to: Int
    }

    /// The shortest chain from a broker to one that should have more preferred leaders.
    private func chain(from start: Int, in placed: [[Int]]) -> [Step]? {
        var reachedBy = [Step?](repeating: nil, count: candidates.count)
        var queue = [start]
        var position = 0
        while position < queue.count {
            let broker = queue[position]
            position += 1
            for (partition, replicas) in placed.enumerated() where replicas[0] == broker {
                for next in replicas.dropFirst()
                where next != start && reachedBy[next] == nil && candidates[next].load.isOnline {
                    reachedBy[next] = Step(partition: partition, to: next)
                    queue.append(next)
                    guard shouldLead(next, insteadOf: start) else { continue }
                    return path(to: next, reachedBy, placed)
                }
            }
        }
        return nil
    }

    private func path(to end: Int, _ reachedBy: [Step?], _ placed: [[Int]]) -> [Step] {
        var steps: [Step] = []
        var broker = end
        while let step = reachedBy[broker] {
            steps.append(step)
            broker = placed[step.partition][0]
        }
        return steps.reversed()
    }

    private func shouldLead(_ broker: Int, insteadOf other: Int) -> Bool {
        let (few, fewInAll) = candidates[broker].leaders
        let (many, manyInAll) = candidates[other].leaders
        return many >= few + 2 || many == few + 1 && manyInAll >= fewInAll + 2
    }
}
