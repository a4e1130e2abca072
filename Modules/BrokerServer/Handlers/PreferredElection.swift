import KafkaProtocol
import Metadata
import Model
import NIOCore
import RaftHost

/// Lets preferred leaders take over because a client asks for it: ElectLeaders of type 0.
///
/// Every broker knows who leads, and asks that replica to hand over.
enum PreferredElection {
    typealias Place = RecoveryHandlers.Place
    typealias Outcome = RecoveryHandlers.Outcome

    /// A partition whose leader was asked to hand over.
    private struct Transfer {
        let group: RaftGroupID
        let successor: NodeID
    }

    /// A longer wait would not help: leaders hand over within a second or two.
    private static let electionMax = TimeAmount.seconds(5)

    /// Asks the leaders, and answers when the preferred ones lead or the time is over.
    ///
    /// - Parameter named: the partitions; nil for those that others lead, the first 1,000 of them:
    ///   the answer names them, and who asks again gets the next ones.
    static func hold(
        _ named: [Place]?,
        atMost time: TimeAmount,
        _ broker: Broker,
        _ completion: @escaping ([Outcome]) -> Void
    ) {
        let begun = (named ?? ledByOthers(broker)).map { (place: $0, begin($0, broker)) }
        // Those that are still waited for: each is looked at until it is over, and not again.
        var waiting = begun.compactMap { try? $0.1.get() }
        broker.metadata.wait(
            for: {
                while let last = waiting.last, isOver(last, broker) { waiting.removeLast() }
                return waiting.isEmpty
            },
            atMost: min(time, electionMax),
            then: {
                let error =
                    time < electionMax
                    ? KafkaError.requestTimedOut : .preferredLeaderNotAvailable
                completion(begun.map { outcome(of: $0.place, $0.1, broker, late: error) })
            }
        )
    }

    private static func ledByOthers(_ broker: Broker) -> [Place] {
        var places: [Place] = []
        for topic in broker.metadata.topics {
            for info in topic.partitions {
                guard let leader = broker.leaders.leader(of: info.group)?.node,
                    leader != info.preferredLeader
                else { continue }
                places.append((topic.name.text, info.partition.rawValue))
                if places.count == RecoveryHandlers.partitionsMax { return places }
            }
        }
        return places
    }

    /// Why no election is held.
    private struct Refusal: Error {
        let error: KafkaError
        let message: String
    }

    private static func begin(_ place: Place, _ broker: Broker) -> Result<Transfer, Refusal> {
        guard let info = broker.metadata.partition(place.topic, place.partition) else {
            return .failure(Refusal(error: broker.unknownTopicError, message: "no such partition"))
        }
        let successor = info.preferredLeader
        let refused = { (reason: String) in
            Result<Transfer, Refusal>.failure(
                Refusal(error: .preferredLeaderNotAvailable, message: reason)
            )
        }
        guard let leader = broker.leaders.leader(of: info.group) else {
            return refused("the partition has no leader")
        }
        guard leader.node != successor else {
            let message = "the preferred leader, broker \(successor.broker), leads"
            return .failure(Refusal(error: .electionNotNeeded, message: message))
        }
        guard info.reassignment == nil else { return refused("the partition's replicas move") }
        guard info.replica(successor).map({ broker.metadata.isAt($0) }) == true else {
            return refused("broker \(successor.broker) is away")
        }
        // It also counts as online because it leads something, but may not know this partition.
        if broker.shard.hearsControllers, !broker.metadata.isHeardByControllers(successor.broker) {
            return refused("the controllers do not hear broker \(successor.broker)")
        }
        broker.tell(info.group) { broker in
            broker.shard.manager.askForTransfer(
                of: info.group,
                by: leader.node,
                in: leader.term,
                to: successor
            )
        }
        return .success(Transfer(group: info.group, successor: successor))
    }

    private static func isOver(_ transfer: Transfer, _ broker: Broker) -> Bool {
        broker.leaders.leader(of: transfer.group)?.node == transfer.successor
    }

    private static func outcome(
        of place: Place,
        _ begun: Result<Transfer, Refusal>,
        _ broker: Broker,
        late error: KafkaError
    ) -> Outcome {
        switch begun {
        case .failure(let refusal): return (place, refusal.error, refusal.message)
        case .success(let transfer):
            if isOver(transfer, broker) { return (place, .none, "") }
            let message = """
                broker \(transfer.successor.broker) has not taken over in time: it may be behind \
                or damaged, or have a full disk or a slow network link
                """
            return (place, error, message)
        }
    }
}
