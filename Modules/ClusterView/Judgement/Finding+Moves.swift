import KafkaClient
import Wording

extension Finding {
    /// Moves that cannot end while brokers of their targets are away or full, by topic.
    ///
    /// A partition without a leader has a finding of its own, and no other target would help it.
    static func waitingMoves(_ report: ClusterReport) -> [Finding] {
        // Without the controllers no move ends, and the list does not tell how far one has come.
        guard !report.moves.isEmpty, case .success = report.controllers else { return [] }
        // Others may reach a broker that only does not answer here.
        let away = report.brokersAway.filter { !report.cluster.unreachedBrokers.contains($0) }
        let full = report.cluster.brokers.filter { $0.condition?.isFull == true }.map(\.id)
        let moves = Dictionary(report.moves.map { ($0.partition, $0) }) { first, _ in first }
        let waiting = report.shortages { topic, partition in
            guard partition.leader >= 0, let move = moves[PartitionName(topic, partition.id)]
            else { return [] }
            let takers = move.fullTakers(among: report.cluster.brokers)
            return awaited(by: move, among: away) + takers.filter { !partition.inSync.contains($0) }
        }
        return waiting.map { shortage in
            // Copies that are filled anew where they were, as after a recovery, have no way back.
            let hasWayBack = shortage.partitions.allSatisfy { number in
                let move = moves[PartitionName(shortage.topic, number)]
                return move?.adding.isEmpty == false || move?.removing.isEmpty == false
            }
            return waitingMove(shortage, full: full, hasWayBack: hasWayBack)
        }
    }

    /// Brokers that are being decommissioned and have copies, none of which moves.
    ///
    /// Only the controllers' plan knows the reason, so the advice asks for that.
    static func waitingDecommissions(_ report: ClusterReport) -> [Finding] {
        guard case .success = report.controllers else { return [] }
        return report.leavingBrokers.compactMap { broker -> Finding? in
            let partitions = report.cluster.topics.flatMap(\.partitions)
            let held: Int = partitions.count { $0.replicas.contains(broker) }
            let isMoving = report.moves.contains { $0.replicas.contains(broker) }
            guard held > 0, !isMoving else { return nil }
            // With no other move in the way, its next ones are about to begin.
            if report.moves.isEmpty, report.emptyingBrokers.contains(broker) { return nil }
            let copies = Words.count(held, "copy", plural: "copies")
            return Finding(
                what: "Broker \(broker) is being decommissioned, but nothing moves away from it: "
                    + "it still has \(copies), and gets no new ones.",
                advice: """
                    See what cannot move, and why: martlet cluster decommission \(broker) \
                    --dry-run; if it names nothing, other moves come first. To let the broker \
                    stay: martlet cluster decommission \(broker) --cancel
                    """
            )
        }
    }

    /// New controllers that get no vote while they are away.
    ///
    /// One that replaces a voter is named as that voter.
    static func waitingControllers(_ report: ClusterReport) -> [Finding] {
        let all = (try? report.controllers.get())?.controllers ?? []
        let voters = all.filter(\.isVoter).map(\.id)
        return all.filter { !$0.isActive && !voters.contains($0.id) }.map { new in
            Finding(
                what: "Controller \(new.id) is being added, but is away: it has no vote yet.",
                advice: """
                    Start controllerd there. If it runs, journalctl -u controllerd there says why \
                    the leader does not hear it. To go on without it: \
                    martlet cluster remove-controller \(new.id)
                    """
            )
        }
    }

    /// The brokers that a move needs: all that get a copy, and a majority of its target.
    private static func awaited(by move: ReassignmentDescription, among away: [Int32]) -> [Int32] {
        let target = move.replicas.filter { !move.removing.contains($0) }
        let absent = target.filter(away.contains)
        return absent.count * 2 >= target.count ? absent : absent.filter(move.adding.contains)
    }

    private static func waitingMove(
        _ shortage: ClusterReport.Shortage,
        full: [Int32],
        hasWayBack: Bool
    ) -> Finding {
        var (causes, remedies) = ([String](), [String]())
        let away = shortage.brokers.filter { !full.contains($0) }
        if !away.isEmpty {
            causes.append("broker \(Words.list(away)) is away")
            let disk = hasWayBack ? "" : ", with an empty disk if its own is lost"
            remedies.append("Bring back broker \(Words.list(away))\(disk).")
        }
        let full = shortage.brokers.filter(full.contains)
        if !full.isEmpty {
            causes.append("the disk of broker \(Words.list(full)) is full")
            remedies.append("Make room on the disk of broker \(Words.list(full)).")
        }
        let isOne = shortage.partitions.count == 1
        let first = "\(shortage.topic)/\(shortage.partitions[0])"
        let reassign = { "martlet cluster reassign \(ShellWord.topic(first, with: $0))" }
        let back = hasWayBack ? "; or take the move back: \(reassign("--cancel"))" : ""
        return Finding(
            what: "\(isOne ? "A move waits" : "Moves wait") while "
                + "\(causes.joined(separator: " and ")): \(shortage.name).",
            advice: """
                \(remedies.joined(separator: " ")) \
                Or\(isOne ? "" : ", for each partition,") choose other brokers: \
                \(reassign("--to BROKERS"))\(back)
                """
        )
    }
}
