import Model

/// The ways to share out the partitions of a consumer group; the raw values are Kafka's.
enum GroupAssignor: String, CaseIterable, Sendable {
    /// Equal numbers of partitions for all members, with as few moves as possible.
    case uniform
    /// Each topic in runs of partitions, so that equal numbers of two topics go to one member.
    case range
}

/// What an assignor is given: members and topics, both by their places in a list.
struct AssignmentInput: Sendable {
    struct Member: Sendable {
        /// The places of its topics, in rising order.
        var topics: [Int]
        /// Its target so far.
        var previous: Set<GroupPartition> = []
    }

    /// In an order that the next coordinator finds again.
    var members: [Member]
    var topics: [GroupTopic]

    /// The members of each topic, in their order.
    private var subscribers: [[Int]] {
        var subscribers = [[Int]](repeating: [], count: topics.count)
        for (place, member) in members.enumerated() {
            for topic in member.topics { subscribers[topic].append(place) }
        }
        return subscribers
    }

    /// The target of each member of a consumer group: every partition is in exactly one.
    func assign(by assignor: GroupAssignor) -> [Set<GroupPartition>] {
        switch assignor {
        case .uniform:
            var uniform = UniformAssignor(self)
            return uniform.assign()
        case .range:
            return runs { member, members, partitions in
                let (each, rest) = partitions.quotientAndRemainder(dividingBy: members)
                let first = member * each + min(member, rest)
                return first..<first + each + (member < rest ? 1 : 0)
            }
        }
    }

    /// The target of each member of a share group: every partition is in one at least.
    ///
    /// Each member gets an equal part of each of its topics. A partition in which several parts lie
    /// is read by all of their members, so nobody is idle however few partitions there are.
    func share() -> [Set<GroupPartition>] {
        runs { member, members, partitions in
            member * partitions / members..<((member + 1) * partitions + members - 1) / members
        }
    }

    /// Gives each subscriber of a topic the run that follows from its place among all of them.
    private func runs(
        _ run: (_ member: Int, _ members: Int, _ partitions: Int) -> Range<Int>
    ) -> [Set<GroupPartition>] {
        var targets = [Set<GroupPartition>](repeating: [], count: members.count)
        for (topic, readers) in zip(topics, subscribers) {
            for (place, member) in readers.enumerated() {
                for number in run(place, readers.count, Int(topic.partitionCount)) {
                    targets[member].insert(
                        GroupPartition(topic: topic.id, partition: Int32(number))
                    )
                }
            }
        }
        return targets
    }
}
