import Logging
import Model
import NIOCore
import Raft
import RaftHost
import RaftLog

// A coordinator refuses offsets and transactions for topics that it does not know, and its clients
// can ask no other broker. Leaders of other partitions stay: they know their own topics.
extension Broker {
    /// The time between two handovers of a partition: clients wait while one fails.
    static let coordinatorPause = TimeAmount.seconds(60)

    /// Hands the coordinators of this shard to a broker that knows newer topics, where it can lead.
    ///
    /// This broker does not decline to lead: it stays a successor for one that stops or fails.
    func handCoordinators(to other: BrokerID, at now: NIODeadline) {
        for partition in shard.table.all
        where partition.coordinated != nil && partition.isConfirmedLeader {
            let group = partition.identity.group
            if let last = coordinatorHandovers[group], now < last + Self.coordinatorPause {
                continue
            }
            guard let replica = partition.replica, !replica.isHandingOver else { continue }
            let successor = replica.voters.first { node in
                node.broker == other && manager.couldLead(node, replica, from: replica.commit)
            }
            guard let successor else { continue }
            coordinatorHandovers[group] = now
            BrokerLogLines.handsCoordinator(partition.identity, to: other, logger)
            manager.transferLeadership(of: group, to: successor)
        }
    }
}

extension BrokerLogLines {
    static func handsCoordinator(_ identity: GroupIdentity, to other: BrokerID, _ logger: Logger) {
        logger.warning(
            """
            Handing Raft group \(identity.group) over to broker \(other): it hears the \
            controllers, and knows topics that this coordinator does not
            """,
            metadata: fields(identity.group, identity.topicName, identity.partition)
        )
    }
}
