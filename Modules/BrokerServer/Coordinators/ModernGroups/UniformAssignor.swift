import Model

/// Gives all members equally many partitions, as far as their subscriptions allow.
///
/// Members keep what they have, what nobody has goes to those with the fewest, and then partitions
/// move from those with the most until no move would make two members more equal. If all members
/// read the same topics, no partition moves without need.
struct UniformAssignor {
    /// How many comparisons the moves may take; what is reached by then is valid, only less equal.
    private static let stepsMax = 20_000_000

    private let input: AssignmentInput
    /// Members with the same topics are a team; usually there is only one.
    private var teams: [LoadOrder] = []
    private var teamOfMember: [Int] = []
    /// The teams that read a topic are its audience; many topics have the same.
    private var audiences: [[Int]] = []
    private var audienceOfTopic: [Int] = []
    /// What each member has, by audience.
    private var held: [[Int: [GroupPartition]]]
    private var steps = 0

    init(_ input: AssignmentInput) {
        self.input = input
        held = input.members.map { _ in [:] }
        var knownTeams: [[Int]: Int] = [:]
        var readers = [[Int]](repeating: [], count: input.topics.count)
        for member in input.members {
            let team = knownTeams[member.topics] ?? knownTeams.count
            if team == knownTeams.count {
                knownTeams[member.topics] = team
                for topic in member.topics { readers[topic].append(team) }
            }
            teamOfMember.append(team)
        }
        var knownAudiences: [[Int]: Int] = [:]
        for teams in readers {
            let audience = knownAudiences[teams] ?? audiences.count
            if audience == audiences.count {
                knownAudiences[teams] = audience
                audiences.append(teams)
            }
            audienceOfTopic.append(audience)
        }
    }

    /// The target of each member.
    mutating func assign() -> [Set<GroupPartition>] {
        let free = keepPrevious()
        var loads = [[(member: Int, load: Int)]](repeating: [], count: Set(teamOfMember).count)
        for member in held.indices {
            loads[teamOfMember[member]].append((member, load(of: member)))
        }
        teams = loads.map { LoadOrder($0) }
        for (audience, partition) in free {
            guard let receiver = leastLoaded(of: audience) else { continue }
            give(partition, of: audience, to: receiver.member)
        }
        while steps < Self.stepsMax, balance() {}
        return held.map { Set($0.values.joined()) }
    }

    /// Lets members keep the partitions of topics that they still read.
    ///
    /// - Returns: the other partitions, beginning with those that the fewest teams can read.
    private mutating func keepPrevious() -> [(audience: Int, partition: GroupPartition)] {
        var places: [TopicID: Int] = [:]
        for (place, topic) in input.topics.enumerated() { places[topic.id] = place }
        var isTaken = input.topics.map { [Bool](repeating: false, count: Int($0.partitionCount)) }
        for (member, one) in input.members.enumerated() where !one.previous.isEmpty {
            let topics = Set(one.topics)
            // In this order, the partitions that a member gives away are of all of its topics.
            let ordered = one.previous.sorted {
                ($0.partition, $0.topic) < ($1.partition, $1.topic)
            }
            for partition in ordered {
                let number = Int(partition.partition)
                guard let topic = places[partition.topic], topics.contains(topic),
                    isTaken[topic].indices.contains(number), !isTaken[topic][number]
                else { continue }
                isTaken[topic][number] = true
                held[member][audienceOfTopic[topic], default: []].append(partition)
            }
        }
        let topics = input.topics.indices.sorted {
            (audiences[audienceOfTopic[$0]].count, $0) < (audiences[audienceOfTopic[$1]].count, $1)
        }
        return topics.flatMap { topic in
            isTaken[topic].indices.filter { !isTaken[topic][$0] }.map { number in
                let id = input.topics[topic].id
                return (audienceOfTopic[topic], GroupPartition(topic: id, partition: Int32(number)))
            }
        }
    }

    /// Lets each member give to those with at least two fewer; says whether anything has moved.
    private mutating func balance() -> Bool {
        var donors = LoadOrder(held.indices.map { ($0, load(of: $0)) })
        var hasMoved = false
        while steps < Self.stepsMax, let donor = donors.most {
            var best: (load: Int, member: Int, audience: Int)?
            for audience in held[donor.member].keys {
                guard let one = leastLoaded(of: audience), one.load + 2 <= donor.load else {
                    continue
                }
                let found = (one.load, one.member, audience)
                if best.map({ found < $0 }) ?? true { best = found }
            }
            guard let best, let partition = held[donor.member][best.audience]?.popLast() else {
                donors.removeMost()
                continue
            }
            if held[donor.member][best.audience]?.isEmpty == true {
                held[donor.member][best.audience] = nil
            }
            teams[teamOfMember[donor.member]].change(donor.member, by: -1)
            give(partition, of: best.audience, to: best.member)
            donors.change(donor.member, by: -1)
            donors.change(best.member, by: 1)
            hasMoved = true
        }
        return hasMoved
    }

    private func load(of member: Int) -> Int { held[member].values.reduce(0) { $0 + $1.count } }

    private mutating func give(_ partition: GroupPartition, of audience: Int, to member: Int) {
        held[member][audience, default: []].append(partition)
        teams[teamOfMember[member]].change(member, by: 1)
    }

    private mutating func leastLoaded(of audience: Int) -> (member: Int, load: Int)? {
        steps += audiences[audience].count
        var best: (member: Int, load: Int)?
        for team in audiences[audience] {
            if let one = teams[team].least, one.load < best?.load ?? .max { best = one }
        }
        return best
    }
}

/// Members in the order of their loads, which change by one at a time.
private struct LoadOrder {
    private var entries: [(member: Int, load: Int)]
    private var places: [Int: Int] = [:]

    init(_ loads: [(member: Int, load: Int)]) {
        entries = loads.sorted { ($0.load, $0.member) < ($1.load, $1.member) }
        for (place, entry) in entries.enumerated() { places[entry.member] = place }
    }

    var least: (member: Int, load: Int)? { entries.first }
    var most: (member: Int, load: Int)? { entries.last }

    mutating func removeMost() { places[entries.removeLast().member] = nil }

    /// Adds 1 or -1 to a member's load, if it is here.
    mutating func change(_ member: Int, by step: Int) {
        guard let place = places[member] else { return }
        // At the edge of those with the same load it can change without disturbing the order.
        let load = entries[place].load
        let edge = step > 0 ? count(below: load + 1) - 1 : count(below: load)
        entries.swapAt(place, edge)
        places[entries[place].member] = place
        places[member] = edge
        entries[edge].load += step
    }

    private func count(below load: Int) -> Int {
        entries.firstPosition { $0.load >= load }
    }
}
