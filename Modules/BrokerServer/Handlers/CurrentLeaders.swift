import KafkaProtocol
import Metadata
import Model

/// The current leaders of partitions that a client asked the wrong broker for, so that it can go to
/// them at once (KIP-951).
struct CurrentLeaders {
    struct Leader: Equatable {
        let broker: BrokerID
        let epoch: Int32
    }

    private struct Place: Hashable {
        let topic: String
        let partition: Int32
    }

    private var places: [Place: Leader] = [:]
    /// The brokers that lead them, each once.
    private(set) var brokers: [(info: BrokerInfo, address: Address)] = []

    init() {}

    /// Finds those of the partitions that were refused for this reason.
    init(of items: [FetchItem], _ broker: Broker, _ reachable: BrokersAtListener) {
        for item in items
        where item.error == .notLeaderOrFollower || item.error == .fencedLeaderEpoch {
            // A client whose only fault is an old leader epoch may be sent back to this broker.
            let mayBeHere = item.error == .fencedLeaderEpoch
            add(item.topic.name, item.partitionID, mayBeHere: mayBeHere, broker, reachable)
        }
    }

    /// Finds that of one more partition; nil if none is known.
    @discardableResult
    mutating func add(
        _ topic: String,
        _ partition: Int32,
        mayBeHere: Bool = false,
        _ broker: Broker,
        _ reachable: BrokersAtListener
    ) -> Leader? {
        let place = Place(topic: topic, partition: partition)
        guard let group = broker.metadata.partition(place.topic, place.partition)?.group,
            let (node, term) = broker.leaders.leader(of: group),
            mayBeHere || node.broker != broker.options.brokerID,
            let address = reachable.address(of: node.broker),
            let info = broker.metadata.cluster.broker(node.broker)
        else { return nil }
        places[place] = Leader(
            broker: node.broker,
            epoch: term.leaderEpoch
        )
        if !brokers.contains(where: { $0.info.id == info.id }) { brokers.append((info, address)) }
        return places[place]
    }

    /// The leader of a partition, if it was found.
    subscript(item: FetchItem) -> Leader? {
        guard !places.isEmpty else { return nil }
        return places[Place(topic: item.topic.name, partition: item.partitionID)]
    }
}
