import Logging
import Metadata
import Model
import RaftHost
import RaftLog
import Systemd

/// What a copy out of a backup does that was its partition's only voter at that time.
///
/// The partition may have got other voters since. The copy would lead beside them, in a later term:
/// clients would follow it, and it would outvote them. So it is held until this is decided.
enum RestoredCopyVerdict: Equatable {
    /// No other copy can have newer records.
    case lead
    /// Other copies are being filled. If they vote already, they will soon be heard.
    case listen
    /// It stays held until the others have a leader, or an operator recovers the partition.
    case outgrown
    /// Another copy leads: this one is to be filled again.
    case replace

    /// - Parameters:
    ///   - accepted: the last target of a reassignment that the copy knows.
    ///   - info: from current metadata; nil if they lack the partition.
    init(for node: NodeID, accepted: MetadataVersion, _ hold: ReplicaHold, _ info: PartitionInfo?) {
        guard let info else {
            self = .lead
            return
        }
        // A copy that knows the present move may itself have removed those that leave.
        let knowsMove = info.reassignment.map { accepted >= $0.version } ?? false
        let others = (knowsMove ? info.desired : info.replicas)
            .filter { $0.node != node && $0.isStarted }.map(\.node)
        let voters = hold.candidates.union(info.presumedVoters.map(\.node))
        if others.contains(where: hold.leaders.contains) {
            self = .replace
        } else if info.wasRemoved(node) || others.contains(where: voters.contains) {
            self = .outgrown
        } else {
            self = others.isEmpty ? .lead : .listen
        }
    }
}

/// A copy that is held.
struct RestoredCopy {
    /// Ticks in which voters without a leader stand for election, and a leader connects: 10 s.
    static let listeningTicks = 100

    /// Nil until the metadata are current.
    var verdict: RestoredCopyVerdict?
    var ticksListened = 0
}

extension Shard {
    /// Holds an only voter that has not led since an older copy of a directory was accepted.
    func holdIfRestored(_ partition: Partition) -> Bool {
        guard let replica = partition.replica, !replica.isSuspect, replica.term < options.lastTerm
        else { return false }
        replica.beginHold()
        restoredCopies[replica.id] = RestoredCopy()
        return true
    }

    /// Compares the held copies with the metadata; at each tick.
    func lookAtRestoredCopies() {
        guard hasCaughtUp else { return }
        for (group, before) in restoredCopies {
            guard let partition = table.partition(of: group), let replica = partition.replica,
                let hold = replica.hold, !replica.isSuspect
            else {
                restoredCopies[group] = nil
                continue
            }
            let known = shared.metadata.partition(group)
            let verdict = RestoredCopyVerdict(
                for: replica.nodeID,
                accepted: partition.acceptedTarget,
                hold,
                known?.topicID == partition.identity.topicID ? known?.info : nil
            )
            restoredCopies[group]?.verdict = verdict
            switch verdict {
            case .listen where before.ticksListened < RestoredCopy.listeningTicks:
                restoredCopies[group]?.ticksListened += 1
            case .lead, .listen:
                // After a failure it is still held, and the next tick tries again.
                try? manager.continueAlone(group, after: options.lastTerm)
            case .outgrown, .replace:
                guard before.verdict != .outgrown, before.verdict != .replace else { continue }
                BrokerLogLines.isOutgrown(partition.identity, logger)
            }
        }
    }
}

extension BrokerLogLines {
    static func awaitsControllers(copies: Int, _ logger: Logger) {
        logger.notice(
            """
            An older copy of a data directory was accepted. Partitions that had their only copy in \
            it (\(copies)) get a leader when the controllers have said whether they have others now
            """
        )
    }

    static func isOutgrown(_ identity: GroupIdentity, _ logger: Logger) {
        let (topic, partition) = (identity.topicName, identity.partition)
        logger.warning(
            """
            The copy of partition \(topic)-\(partition) here is from the \
            time when it was the only one, so it neither leads nor votes. It is filled again when \
            the others have a leader. If they are too few for that, start their brokers, or use \
            martlet topic recover \(topic)/\(partition)
            """,
            metadata: fields(identity.group, topic, partition, .replicaOutgrown)
        )
    }
}
