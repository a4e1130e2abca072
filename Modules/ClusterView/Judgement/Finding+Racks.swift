import KafkaClient
import Wording

extension Finding {
    /// How many topics a finding about racks names; the rest is counted.
    private static let namedTopicsMax = 5

    /// Partitions that would stop with one rack, although a balance could spread them.
    static func crowdedRacks(_ report: ClusterReport) -> [Finding] {
        var racks: [Int32: String] = [:]
        for broker in report.cluster.brokers where !report.leavingBrokers.contains(broker.id) {
            racks[broker.id] = broker.rack
        }
        let sizes: [Int] = Dictionary(grouping: racks.values) { $0 }.values.map(\.count)
        // Of two racks, one always has at least half of the copies.
        guard sizes.count > 2 else { return [] }
        let moving = Set(report.moves.map(\.partition))
        var topics: [String] = []
        var total = 0
        for topic in report.cluster.topics {
            let count = topic.partitions.count { partition in
                let places = partition.replicas.compactMap { racks[$0] }
                // A balance leaves out what moves, or has a broker that is away or leaves.
                return places.count == partition.replicas.count && isCrowded(places, sizes)
                    && !moving.contains(PartitionName(topic.name, partition.id))
            }
            if count > 0 { topics.append(topic.name) }
            total += count
        }
        guard total > 0 else { return [] }
        let names = topics.prefix(namedTopicsMax).joined(separator: ", ")
        let rest = topics.count - namedTopicsMax
        let more = rest > 0 ? " and \(Words.count(rest, "more topic"))" : ""
        let finding = Finding(
            what: """
                Too many copies share a rack in \(Words.count(total, "partition")) of \
                \(names)\(more): without that rack they have no majority.
                """,
            advice: """
                martlet cluster balance; brokers in the other racks need room on their disks and \
                below partitions_per_broker_max.
                """
        )
        return [finding]
    }

    /// Whether one rack has more copies than the partition can lose, and need not have.
    ///
    /// - Parameters:
    ///   - places: the rack of each copy.
    ///   - sizes: how many brokers each rack has.
    private static func isCrowded(_ places: [String], _ sizes: [Int]) -> Bool {
        let spare = (places.count - 1) / 2
        let room: Int = sizes.reduce(0) { $0 + min($1, spare) }
        return room >= places.count
            && places.contains { rack in places.count { $0 == rack } > spare }
    }

    /// The brokers for three copies of a topic: those that hold most of it, as far as racks allow.
    static func places(for topic: TopicDescription, among takers: [BrokerDescription]) -> [Int32] {
        var held: [Int32: Int] = [:]
        for partition in topic.partitions {
            for id in partition.replicas { held[id, default: 0] += 1 }
        }
        let ranked: [BrokerDescription] = takers.sorted { one, other in
            let first: Int = held[one.id] ?? 0
            let second: Int = held[other.id] ?? 0
            return first == second ? one.id < other.id : first > second
        }
        return spreadOverRacks(ranked).prefix(ClusterReport.usualCopies).sorted()
    }

    /// The numbers of brokers: first one of each rack, then the others.
    static func spreadOverRacks(_ brokers: [BrokerDescription]) -> [Int32] {
        var seen: Set<String?> = []
        let first: [Int32] = brokers.filter { seen.insert($0.rack).inserted }.map(\.id)
        return first + brokers.map(\.id).filter { !first.contains($0) }
    }
}
