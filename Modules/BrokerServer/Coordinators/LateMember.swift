import Logging
import NIOCore

/// A member that was removed from its group because it has missed a deadline.
struct LateMember: Equatable, Sendable {
    /// What it has missed; the raw value stands in the journal.
    enum Reason: String {
        case heartbeat = "it sent no heartbeat within its session timeout"
        case rebalance = "it did not follow a rebalance in time (max.poll.interval.ms)"
        case firstJoin = "it was new, and has waited too long for the other members to join"
    }

    var id: String
    var clientID: String
    var host: String
    var reason: Reason
}

extension OffsetsPartition {
    /// Tells that members of a group were removed, which is why the others get new partitions.
    func noteRemoval(of members: [LateMember], from group: String) {
        let now = clock().uptime
        // Clients decide how often this happens, and must not be able to fill the journal.
        guard !members.isEmpty, now >= nextRemovalNote else { return }
        nextRemovalNote = now + .seconds(1)
        removedLate(members, group)
    }
}

extension BrokerLogLines {
    static func removed(_ members: [LateMember], fromGroup group: String, _ logger: Logger) {
        guard let first = members.first else { return }
        let others = members.count > 1 ? "; \(members.count - 1) more removed with it" : ""
        logger.info(
            """
            Removed member \(quoted(first.id)) (client \(quoted(first.clientID)) at \(first.host)) \
            from group \(quoted(group)): \(first.reason.rawValue)\(others)
            """
        )
    }

    /// A name that a client has chosen: cut, in quotes, and without control characters.
    static func quoted(_ name: String) -> String {
        String(name.unicodeScalars.prefix(255)).debugDescription
    }
}
