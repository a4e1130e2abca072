import InterBroker
import InterBrokerProtocol
import Metadata
import Model

/// Says which brokers this one asks what they lead: those of which no controller tells it.
///
/// Partitions elect leaders without controllers. A broker without a copy would not hear of that,
/// and would send its clients to the former leader.
struct LeaderPoll {
    /// A shorter time without news is a usual election or restart.
    static let looksBefore = 3
    /// A controller needs a moment to hear of all leaders when the connection is back.
    static let looksAfter = 5

    /// The brokers whose answers are awaited.
    var asked: Set<BrokerID> = []
    /// The brokers at whose address nothing listened when they were last asked.
    var stopped: Set<BrokerID> = []
    private var looksUnreported: [BrokerID: Int] = [:]
    private var looksLeft: [BrokerID: Int] = [:]

    /// The brokers to ask now, in order of ids.
    var targets: [BrokerID] { looksLeft.keys.sorted() }

    /// Notes of which brokers the controllers tell nothing; called every ten ticks.
    mutating func look(unreported: Set<BrokerID>) {
        looksUnreported = looksUnreported.filter { unreported.contains($0.key) }
        var next = looksLeft.compactMapValues { $0 > 1 ? $0 - 1 : nil }
        for broker in unreported {
            let looks = looksUnreported[broker, default: 0] + 1
            looksUnreported[broker] = looks
            if looks >= Self.looksBefore || looksLeft[broker] != nil {
                next[broker] = Self.looksAfter
            }
        }
        looksLeft = next
        stopped.formIntersection(next.keys)
    }
}

/// What the other brokers said last about the partitions that they lead.
///
/// It is kept apart from the controllers' reports, so nothing of it stays when the poll has ended.
struct PolledLeaders: Sendable {
    /// The brokers that have been asked, without those that are known to be stopped.
    var mayRun: Set<BrokerID> = []
    private var lists: [BrokerID: (digest: String, leaders: [RaftGroupID: LeaderReport])] = [:]

    /// Takes a broker's answer, or nil for its silence; false if nothing has changed.
    mutating func take(_ answer: ListLeadersResponse?, of broker: BrokerID) -> Bool {
        guard let answer else { return lists.removeValue(forKey: broker) != nil }
        guard let leaders = answer.leaders else { return false }
        let own = leaders.filter { $0.node.broker == broker }.map { ($0.group, $0) }
        lists[broker] = (answer.digest, Dictionary(own) { first, _ in first })
        return true
    }

    /// Forgets what all other brokers have said; false if nothing has changed.
    mutating func keepOnly(_ brokers: [BrokerID]) -> Bool {
        let count = lists.count
        lists = lists.filter { brokers.contains($0.key) }
        return lists.count < count
    }

    func digest(of broker: BrokerID) -> String? { lists[broker]?.digest }

    /// Whether a broker has answered when it was last asked.
    func answers(_ broker: BrokerID) -> Bool { lists[broker] != nil }

    /// Whether a broker leads anything.
    func leads(_ broker: BrokerID) -> Bool { lists[broker]?.leaders.isEmpty == false }

    var isEmpty: Bool { lists.isEmpty }

    /// The replica that says that it leads a partition, in the newest term.
    func leader(of info: PartitionInfo) -> LeaderReport? {
        info.replicas.compactMap { lists[$0.broker]?.leaders[info.group] }
            .filter { info.replica($0.node) != nil && $0.term > info.origin?.term ?? 0 }
            .max { $0.term < $1.term }
    }
}

extension Broker {
    /// Asks the other brokers if that is due; only on the first shard.
    func pollLeaders() {
        // A broker counts from its second look on, so that its machine has had time to refuse.
        let mayRun = Set(leaderPoll.targets).subtracting(leaderPoll.stopped)
        leaderPoll.look(unreported: unreportedBrokers())
        let targets = leaderPoll.targets
        var kept = metadata.polled
        if kept.keepOnly(targets) || kept.mayRun != mayRun {
            kept.mayRun = mayRun
            publish(kept)
        }
        for other in targets where !leaderPoll.asked.contains(other) { poll(other) }
    }

    private func poll(_ other: BrokerID) {
        guard let brokers, let address = peerAddress(of: other) else { return }
        leaderPoll.asked.insert(other)
        let request = ListLeadersRequest(digest: metadata.polled.digest(of: other))
        let target = InterBrokerTarget(id: other.rawValue, address: address)
        brokers.probe(request, of: target) { [weak self] answer, isPortClosed in
            guard let self else { return }
            leaderPoll.asked.remove(other)
            guard leaderPoll.targets.contains(other) else { return }
            leaderPoll.stopped.remove(other)
            if isPortClosed { leaderPoll.stopped.insert(other) }
            var polled = metadata.polled
            if polled.take(answer, of: other) { publish(polled) }
        }
    }

    /// The brokers that could begin to lead a partition without this one hearing of it.
    private func unreportedBrokers() -> Set<BrokerID> {
        let standing = controllers?.standing
        let offline = metadata.cluster.brokers.filter { !$0.isOnline }.map(\.id)
        // So many can also elect leaders for the partitions that have a copy here.
        let otherSide =
            metadata.isHalfOfBrokers(offline.count)
            ? Set(offline).subtracting([options.brokerID]) : []
        if standing == .leaderless || standing == .unreachable {
            return brokersOfOtherPartitions().union(otherSide)
        }
        guard otherSide.isEmpty else { return otherSide }
        return offline.isEmpty ? [] : brokersOfOtherPartitions().intersection(offline)
    }

    /// The brokers of those partitions that have no copy here.
    private func brokersOfOtherPartitions() -> Set<BrokerID> {
        var found: Set<BrokerID> = []
        for topic in metadata.topics {
            for info in topic.partitions
            where !info.replicas.contains(where: { $0.broker == options.brokerID }) {
                for replica in info.replicas { found.insert(replica.broker) }
            }
        }
        return found
    }

    private func publish(_ polled: PolledLeaders) {
        metadata.polled = polled
        others.tellAll { $0.metadata.polled = polled }
    }
}
