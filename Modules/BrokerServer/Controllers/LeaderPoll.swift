import InterBrokerProtocol
import Metadata
import Model

/// Says when a broker asks the other brokers what they lead: while no controller tells it.
///
/// Partitions elect leaders without controllers. A broker without a copy would not hear of that,
/// and would send its clients to the former leader.
struct LeaderPoll {
    /// A shorter time without a leading controller is a usual election.
    static let looksBefore = 3
    /// A controller that is back needs a moment to hear from all leaders.
    static let looksAfter = 5

    /// The brokers whose answers are awaited.
    var asked: Set<BrokerID> = []
    private var looksAlone = 0
    private var looksLeft = 0

    var isRunning: Bool { looksLeft > 0 }

    /// Notes how the controllers are found; called every ten ticks.
    mutating func look(isAlone: Bool) {
        looksAlone = isAlone ? looksAlone + 1 : 0
        let isNeeded = looksAlone >= (isRunning ? 1 : Self.looksBefore)
        looksLeft = isNeeded ? Self.looksAfter : max(0, looksLeft - 1)
    }
}

/// What the other brokers said last about the partitions that they lead.
///
/// It is kept apart from the controllers' reports, so nothing of it stays when the poll has ended.
struct PolledLeaders: Sendable {
    private var lists: [BrokerID: (digest: String, leaders: [RaftGroupID: LeaderReport])] = [:]

    /// Takes a broker's answer, or nil for its silence; false if nothing has changed.
    mutating func take(_ answer: ListLeadersResponse?, of broker: BrokerID) -> Bool {
        guard let answer else { return lists.removeValue(forKey: broker) != nil }
        guard let leaders = answer.leaders else { return false }
        let own = leaders.filter { $0.node.broker == broker }.map { ($0.group, $0) }
        lists[broker] = (answer.digest, Dictionary(own) { first, _ in first })
        return true
    }

    func digest(of broker: BrokerID) -> String? { lists[broker]?.digest }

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
        let standing = controllers?.standing
        leaderPoll.look(isAlone: standing == .leaderless || standing == .unreachable)
        guard leaderPoll.isRunning else {
            if !metadata.polled.isEmpty { publish(PolledLeaders()) }
            return
        }
        for other in brokersOfOtherPartitions() where leaderPoll.asked.insert(other).inserted {
            let request = ListLeadersRequest(digest: metadata.polled.digest(of: other))
            call(other, request) { [weak self] answer in
                guard let self else { return }
                leaderPoll.asked.remove(other)
                var polled = metadata.polled
                if leaderPoll.isRunning, polled.take(answer, of: other) { publish(polled) }
            }
        }
    }

    /// The brokers of those partitions that have no copy here.
    private func brokersOfOtherPartitions() -> [BrokerID] {
        var found: Set<BrokerID> = []
        for topic in metadata.topics {
            for info in topic.partitions
            where !info.replicas.contains(where: { $0.broker == options.brokerID }) {
                for replica in info.replicas { found.insert(replica.broker) }
            }
        }
        return found.sorted()
    }

    private func publish(_ polled: PolledLeaders) {
        metadata.polled = polled
        others.tellAll { $0.metadata.polled = polled }
    }
}
