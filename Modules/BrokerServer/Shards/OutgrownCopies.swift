import Logging
import Metadata
import Model
import Raft
import RaftHost
import RaftLog

// A copy out of a backup may be from the time when it was the only one. It leads alone, in a later
// term than the real leader: clients would follow it, and it would outvote the other copies.
//
// Members that only differ from the metadata prove nothing, since either side may lag. But a copy
// that was founded alone gets other voters only after it has accepted a target. If it knows none,
// and others have finished joining, then it has forgotten that.
extension Shard {
    private func hasAlwaysLedAlone(_ partition: Partition) -> Bool {
        partition.acceptedTarget == 0 && partition.identity.members.count == 1
            && partition.isConfirmedLeader && partition.replica?.members.count == 1
    }

    /// Whether a copy has forgotten others that are a majority without it.
    private func isOutgrown(_ partition: Partition, by counts: (ReplicaInfo) -> Bool) -> Bool {
        guard hasAlwaysLedAlone(partition),
            let known = shared.metadata.partition(partition.identity.group),
            known.topicID == partition.identity.topicID
        else { return false }
        let voters = known.info.presumedVoters
        let others = known.info.desired.count {
            $0.node != partition.identity.node && $0.isStarted && !$0.joins && counts($0)
        }
        return others > voters.count / 2
    }

    /// Whether one of the copies that it has forgotten leads; otherwise they may all be lost.
    private func isLedElsewhere(_ partition: Partition) -> Bool {
        guard isOutgrown(partition, by: { shared.metadata.isAt($0) }),
            let leader = reportedLeader(partition.identity.group)
        else { return false }
        return leader != partition.identity.node
    }

    /// Whether a copy must leave a change of members to those that it has forgotten.
    func leavesToOthers(_ target: [NodeID], _ partition: Partition) -> Bool {
        if target.contains(partition.identity.node) { return isLedElsewhere(partition) }
        return isOutgrown(partition) { shared.metadata.isAt($0) }
    }

    /// Stops copies that lead beside the real leader; the controllers have them filled again.
    func stopOutgrownCopies() {
        for partition in table.all.filter({ isLedElsewhere($0) }) {
            BrokerLogLines.isOutgrown(partition.identity, logger)
            makeIdle(partition.identity)
        }
    }

    /// Reports a leader, unless its term could hide the real one: nobody ever takes a lower term.
    func reportLeader(_ partition: Partition) {
        let mayBeOutgrown = options.lastTerm > 0 && !knowsMetadata() && hasAlwaysLedAlone(partition)
        if mayBeOutgrown || isOutgrown(partition, by: { _ in true }) {
            unreported.insert(partition.identity.group)
        } else {
            reports.add([report(of: partition)])
        }
    }

    /// Looks again at the leaders that were not reported.
    func lookAtUnreported() {
        guard !unreported.isEmpty else { return }
        stopOutgrownCopies()
        let waiting = unreported.compactMap { table.partition(of: $0) }
        unreported = []
        for partition in waiting where partition.isConfirmedLeader { reportLeader(partition) }
    }
}

extension BrokerLogLines {
    static func isOutgrown(_ identity: GroupIdentity, _ logger: Logger) {
        logger.warning(
            """
            The copy of partition \(identity.topicName)-\(identity.partition) here is from the \
            time when it was the only one: it is stopped, and filled again from the others. \
            Records that it has taken alone since then are lost
            """,
            metadata: fields(identity.group, identity.topicName, identity.partition)
        )
    }
}
