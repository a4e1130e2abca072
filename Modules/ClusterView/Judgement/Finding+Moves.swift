import KafkaClient
import Wording

extension Finding {
    /// Moves that cannot end while brokers of their targets are away or full, by topic.
    ///
    /// Of a broker with several disks, the one with the new copy counts.
    ///
    /// A partition without a leader has a finding of its own, and no other target would help it.
    static func waitingMoves(_ report: ClusterReport) -> [Finding] {
        // Without the controllers no move ends, and the list does not tell how far one has come.
        guard !report.moves.isEmpty, case .success = report.controllers else { return [] }
        // Others may reach a broker that only does not answer here.
        let away = report.brokersAway.filter { !report.cluster.unreachedBrokers.contains($0) }
        let moves = Dictionary(report.moves.map { ($0.partition, $0) }) { first, _ in first }
        let waiting = report.shortages { topic, partition in
            guard partition.leader >= 0, let move = moves[PartitionName(topic, partition.id)]
            else { return [] }
            let partlyFull: [Int32] = report.fullDisks(topic, partition)
            let takers: [Int32] =
                move.fullTakers(among: report.cluster.brokers)
                + partlyFull.filter { move.adding.contains($0) }
            return awaited(by: move, among: away) + takers.filter { !partition.inSync.contains($0) }
        }
        return waiting.map { shortage in
            // Copies that are filled anew where they were, as after a recovery, have no way back.
            let hasWayBack = shortage.partitions.allSatisfy { number in
                let move = moves[PartitionName(shortage.topic, number)]
                return move?.adding.isEmpty == false || move?.removing.isEmpty == false
            }
            let full = report.cluster.brokers.filter { broker in
                shortage.brokers.contains(broker.id) && (broker.condition?.diskState ?? 0) >= 2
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

    /// `the disk of broker 3,5 and of /data on broker 4`.
    private static func fullDisks(of brokers: [BrokerDescription]) -> String {
        let whole: [Int32] = brokers.filter { $0.condition?.isFull == true }.map(\.id)
        var names: [String] = whole.isEmpty ? [] : ["broker \(Words.list(whole.sorted()))"]
        for broker in brokers {
            let paths: [String] = broker.condition?.fullDirectories ?? []
            names += paths.map { "\($0) on broker \(broker.id)" }
        }
        return "the disk of " + names.joined(separator: " and of ")
    }

    private static func waitingMove(
        _ shortage: ClusterReport.Shortage,
        full: [BrokerDescription],
        hasWayBack: Bool
    ) -> Finding {
        var (causes, remedies) = ([String](), [String]())
        let away = shortage.brokers.filter { id in !full.contains { $0.id == id } }
        if !away.isEmpty {
            causes.append("broker \(Words.list(away)) is away")
            let disk = hasWayBack ? "" : ", with an empty disk if its own is lost"
            remedies.append("Bring back broker \(Words.list(away))\(disk).")
        }
        if !full.isEmpty {
            let disks = fullDisks(of: full)
            causes.append("\(disks) is full")
            remedies.append("Make room on \(disks).")
        }
        if full.contains(where: { $0.condition?.isFull != true }) {
            remedies.append(
                "A new copy does not change to another disk of its broker by itself: see "
                    + "\"A move fills\" in martlet-operations(7)."
            )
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
