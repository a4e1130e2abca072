import Metadata
import Model
import RaftHost

/// The brokers as the clients of one listener are told of them.
///
/// A broker without a listener of this name is left out, as if it were offline: its other addresses
/// would lead clients around TLS or logins, or to where they cannot get.
///
/// - Thread: the event loop of its shard.
struct BrokersAtListener {
    let metadata: MetadataCache
    let listener: String
    /// Whether all brokers have this listener and no other.
    private let isOnly: Bool

    init(metadata: MetadataCache, listener: String) {
        self.metadata = metadata
        self.listener = listener
        isOnly = metadata.hasOnlyUsualListeners && listener == ListenerAddress.usualName
    }

    /// The brokers that clients can reach, in order of ids.
    var reachable: [(info: BrokerInfo, address: Address)] { addresses(metadata.onlineBrokers) }

    /// The same with those that are offline.
    var all: [(info: BrokerInfo, address: Address)] { addresses(metadata.cluster.brokers) }

    /// The brokers that are online and are left out, since they have no such listener.
    var withoutListener: [BrokerID] {
        metadata.onlineBrokers.filter { $0.clientAddress(at: listener) == nil }.map(\.id)
    }

    private func addresses(_ brokers: [BrokerInfo]) -> [(info: BrokerInfo, address: Address)] {
        brokers.compactMap { info in info.clientAddress(at: listener).map { (info, $0) } }
    }

    /// The broker that clients send controller requests to: any can, so the first that lives.
    ///
    /// The controllers take seconds to miss a broker, but librdkafka asks at once, and keeps the
    /// answer for minutes. So one whose stream has ended is passed over, unless `broker` itself
    /// may be cut off. So is one that is decommissioned: the controllers refuse it in the end.
    func controllerID(seenBy broker: Broker) -> BrokerID? {
        let online = metadata.cluster.brokers.filter {
            $0.isOnline && $0.clientAddress(at: listener) != nil
        }
        let lost = broker.controllers?.standing == .led ? broker.manager.lostPeers : []
        let heard = online.filter { !lost.contains($0.id.rawValue) }
        let staying = heard.first { !metadata.cluster.isLeaving($0.id) }
        return (staying ?? heard.first ?? online.first)?.id
    }

    /// Where clients reach a broker; nil if they cannot.
    func address(of broker: BrokerID) -> Address? {
        metadata.isOnline(broker)
            ? metadata.broker(broker)?.clientAddress(at: listener) : nil
    }

    /// Whether clients can reach a broker.
    func canReach(_ broker: BrokerID) -> Bool {
        isOnly ? metadata.isOnline(broker) : address(of: broker) != nil
    }
}

/// Finds brokers without a listener that this one has, so that the journal names each once.
struct ListenerGaps {
    struct Gap: Hashable {
        let listener: String
        let broker: BrokerID
    }

    private var found: Set<Gap> = []
    private var told: Set<Gap> = []

    /// The gaps that are new and were there at the last look, too: a broker that has just been
    /// upgraded registers its listeners in a moment.
    mutating func look(at cluster: ClusterMetadata, _ listeners: [String]) -> [Gap] {
        guard cluster.featureLevel >= FeatureLevel.clientListeners else { return [] }
        var gaps: [Gap] = []
        for broker in cluster.onlineBrokers {
            for listener in listeners where broker.clientAddress(at: listener) == nil {
                gaps.append(Gap(listener: listener, broker: broker.id))
            }
        }
        let new = gaps.filter { found.contains($0) && !told.contains($0) }
        found = Set(gaps)
        told = told.intersection(found).union(new)
        return new
    }
}

extension KafkaRequest {
    /// The brokers as this request's client is told of them.
    func brokers(of broker: Broker) -> BrokersAtListener {
        BrokersAtListener(metadata: broker.metadata, listener: connection.listener.name)
    }
}
