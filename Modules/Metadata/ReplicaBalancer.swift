public import Model

/// Plans moves of replicas and of preferred leaders; a function of what it is given.
///
/// - Invariant: a partition keeps its number of replicas, and never gets into fewer racks than
///   before, unless a rack loses its last broker. Brokers without a rack count as one rack.
/// - The same input always gives the same plan. Its moves do not depend on each other: a plan that
///   is carried out in part is a step towards the same end.
public struct ReplicaBalancer: Sendable {
    /// A broker that may hold replicas.
    public struct Broker: Equatable, Sendable {
        /// Its number.
        public var id: BrokerID
        /// Its rack, if it has one.
        public var rack: String?
        /// Whether it is online; one that is not gets and gives nothing.
        public var isOnline: Bool
        /// Whether it is being decommissioned.
        public var isLeaving: Bool

        /// Describes a broker.
        public init(
            id: BrokerID,
            rack: String? = nil,
            isOnline: Bool = true,
            isLeaving: Bool = false
        ) {
            self.id = id
            self.rack = rack
            self.isOnline = isOnline
            self.isLeaving = isLeaving
        }
    }

    /// A partition as it is, or as a reassignment in progress will leave it.
    public struct Partition: Equatable, Sendable {
        /// Its group.
        public var group: RaftGroupID
        /// Its topic; a plan spreads each topic, too.
        public var topic: TopicID
        /// The brokers of its replicas, the preferred leader first.
        public var brokers: [BrokerID]
        /// Whether it stays as it is, because it is being reassigned or is about to be.
        public var isMoving: Bool
        /// Whether a majority of its voters is online; nil if the voters are on `brokers`.
        public var hasQuorum: Bool?
        /// Brokers that still have a copy, and come before emptier ones if a place is needed.
        var fallbacks: [BrokerID] = []

        /// Describes a partition.
        public init(
            group: RaftGroupID,
            topic: TopicID,
            brokers: [BrokerID],
            isMoving: Bool = false,
            hasQuorum: Bool? = nil
        ) {
            self.group = group
            self.topic = topic
            self.brokers = brokers
            self.isMoving = isMoving
            self.hasQuorum = hasQuorum
        }
    }

    /// A broker, and how much it has.
    struct Site {
        let broker: Broker
        /// The number of its rack.
        let rack: Int
        /// The partitions of which it has a replica, and those of which it is the preferred leader.
        var held: [Int] = []
        var led: [Int] = []
        var hasFullDisks = false

        var mayTake: Bool { broker.isOnline && !broker.isLeaving }
    }

    struct Place {
        let partition: Partition
        let topic: Int
        /// The places of its brokers in `sites`, the preferred leader first.
        var sites: [Int]
        /// Whether the even distribution has to leave it as it is.
        let isFixed: Bool
        var isMoved = false
    }

    /// A partition that goes from one broker to another.
    struct Step {
        let partition: Int
        let from: Int
        let to: Int
    }

    var sites: [Site] = []
    var places: [Place] = []
    /// How many replicas of a topic a broker has: by the topic's number times the brokers, plus the
    /// broker's.
    private var topicCounts: [Int] = []
    /// The same for preferred leaders.
    private var topicLeaders: [Int] = []
    /// The partitions that get other brokers, in the order of the plan.
    private(set) var moved: [Int] = []
    private let replicasMax: Int
    /// How many brokers stay in each rack in which any do.
    private(set) var rackSizes: [Int] = []

    /// Begins with the present state.
    ///
    /// - Parameters:
    ///   - brokers: different ones; a partition with a replica on another broker is left as it is.
    ///   - replicasMax: how many replicas a broker may hold afterwards.
    public init(_ brokers: [Broker], _ partitions: [Partition], replicasMax: Int = .max) {
        self.replicasMax = replicasMax
        var racks: [String?] = []
        for broker in brokers.sorted(by: { $0.id < $1.id }) {
            if !racks.contains(broker.rack) { racks.append(broker.rack) }
            sites.append(Site(broker: broker, rack: racks.firstIndex(of: broker.rack) ?? 0))
        }
        var sizes = [Int](repeating: 0, count: racks.count)
        for site in sites where !site.broker.isLeaving { sizes[site.rack] += 1 }
        rackSizes = sizes.filter { $0 > 0 }
        var topics: [TopicID] = []
        for partition in partitions {
            let held = partition.brokers.compactMap { site(of: $0) }
            guard held.count == partition.brokers.count, !held.isEmpty else { continue }
            // Most often it is the topic of the partition before.
            let known = topics.lastIndex(of: partition.topic)
            let topic = known ?? topics.count
            if known == nil { topics.append(partition.topic) }
            let isFixed = partition.isMoving || !held.allSatisfy { sites[$0].mayTake }
            for site in held { sites[site].held.append(places.count) }
            sites[held[0]].led.append(places.count)
            places.append(
                Place(partition: partition, topic: topic, sites: held, isFixed: isFixed)
            )
        }
        topicCounts = Array(repeating: 0, count: topics.count * sites.count)
        topicLeaders = topicCounts
        for place in places {
            for site in place.sites { topicCounts[place.topic * sites.count + site] += 1 }
            topicLeaders[place.topic * sites.count + place.sites[0]] += 1
        }
    }

    private func site(of id: BrokerID) -> Int? {
        let position = sites.firstPosition { $0.broker.id >= id }
        return position < sites.count && sites[position].broker.id == id ? position : nil
    }

    // MARK: Steps

    func topicCount(_ partition: Int, on site: Int) -> Int {
        topicCounts[places[partition].topic * sites.count + site]
    }

    /// How many partitions of the same topic have a broker as their preferred leader.
    func topicLeaderCount(_ partition: Int, on site: Int) -> Int {
        topicLeaders[places[partition].topic * sites.count + site]
    }

    func hasRoom(_ site: Int) -> Bool {
        sites[site].held.count < replicasMax && !sites[site].hasFullDisks
    }

    /// In how many racks these brokers are.
    func racks(of held: [Int]) -> Int {
        held.indices.count { position in
            !held[..<position].contains { sites[$0].rack == sites[held[position]].rack }
        }
    }

    /// How many replicas are in the rack of a broker, without the one that would move there.
    func rackMates(of site: Int, among held: [Int], besides moving: Int) -> Int {
        held.count { $0 != moving && sites[$0].rack == sites[site].rack }
    }

    /// Whether a partition is spread over racks as evenly as before if a replica goes from one to
    /// another broker.
    ///
    /// The number of racks does not tell: one of three could have the majority of five replicas.
    func keepsRacks(_ partition: Int, from: Int, to: Int) -> Bool {
        if sites[from].rack == sites[to].rack { return true }
        let held = places[partition].sites
        let before = rackMates(of: from, among: held, besides: from)
        return rackMates(of: to, among: held, besides: from) <= before
    }

    /// Moves a replica; the new one takes the place of the old one.
    ///
    /// If that was the preferred leader, the broker that leads fewest becomes it: fewest of the
    /// topic, then of all.
    mutating func move(_ step: Step) {
        let (partition, from, to) = (step.partition, step.from, step.to)
        guard let position = places[partition].sites.firstIndex(of: from) else {
            preconditionFailure("a replica moves away from where it is not")
        }
        places[partition].sites[position] = to
        sites[from].held.removeAll { $0 == partition }
        sites[to].held.append(partition)
        topicCounts[places[partition].topic * sites.count + from] -= 1
        topicCounts[places[partition].topic * sites.count + to] += 1
        if !places[partition].isMoved { moved.append(partition) }
        places[partition].isMoved = true
        guard position == 0 else { return }
        removeLeader(of: partition, from: from)
        let held = places[partition].sites
        let ranks = held.map { site -> (Int, Int, Int) in
            let absence = sites[site].mayTake ? 0 : 1
            return (absence, topicLeaderCount(partition, on: site), sites[site].led.count)
        }
        let leader = held.indices.min { ranks[$0] < ranks[$1] } ?? 0
        places[partition].sites.swapAt(0, leader)
        addLeader(of: partition, to: held[leader])
    }

    private mutating func removeLeader(of partition: Int, from site: Int) {
        sites[site].led.removeAll { $0 == partition }
        topicLeaders[places[partition].topic * sites.count + site] -= 1
    }

    private mutating func addLeader(of partition: Int, to site: Int) {
        sites[site].led.append(partition)
        topicLeaders[places[partition].topic * sites.count + site] += 1
    }

    /// Makes another replica the preferred leader.
    mutating func lead(_ step: Step) {
        guard let position = places[step.partition].sites.firstIndex(of: step.to) else {
            preconditionFailure("a preferred leader without a replica")
        }
        places[step.partition].sites.swapAt(0, position)
        removeLeader(of: step.partition, from: step.from)
        addLeader(of: step.partition, to: step.to)
    }

    /// The shortest chain of steps from a broker that has too many to one with at least two fewer.
    ///
    /// Each broker on the way gets one and gives another one, so that only the first and the last
    /// have other numbers afterwards.
    ///
    /// - Parameters:
    ///   - count: how many a broker has.
    ///   - choose: what goes from one broker to another; it is not among the steps before.
    func chain(
        from start: Int,
        _ count: (Int) -> Int,
        _ choose: (_ from: Int, _ to: Int, _ before: [Step]) -> Int?
    ) -> [Step]? {
        let takers = sites.indices.filter { sites[$0].mayTake }
            .sorted { (count($0), $0) < (count($1), $1) }
        guard let fewest = takers.first, count(fewest) + 2 <= count(start) else { return nil }
        var reached = [[Step]?](repeating: nil, count: sites.count)
        reached[start] = []
        var queue = [start]
        var position = 0
        while position < queue.count {
            let from = queue[position]
            let before = reached[from] ?? []
            position += 1
            for to in takers where reached[to] == nil {
                guard let partition = choose(from, to, before) else { continue }
                let steps = before + [Step(partition: partition, from: from, to: to)]
                if count(to) + 2 <= count(start) { return steps }
                reached[to] = steps
                queue.append(to)
            }
        }
        return nil
    }
}
