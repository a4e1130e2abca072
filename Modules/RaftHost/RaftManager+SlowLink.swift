import Model
import Raft
import Synchronization

// Heartbeats pass the entries that wait for a slow link, so nobody would elect another leader.
extension RaftManager {
    /// The others are told every 10 s; they remember it for 50 s.
    private static let slowLinkTellTicks: UInt64 = 100

    /// Keeps leaderships away while this daemon's link counts as slow; done at every tick.
    func leaveSlowLink() {
        if ticks % LinkWatch.lookTicks == 0 { lookAtLink() }
        guard linkVerdict == .leaving else { return }
        // The successor's entries wait for longer than a transfer may take. It is renewed in the
        // tick in which Raft gives it up, so that no new entries get in and the queue runs empty.
        for replica in table.replicas where replica.leadership.isLeader {
            guard let successor = successorOverSlowLink(of: replica),
                !replica.isHandingOver
            else { continue }
            transferLeadership(of: replica.id, to: successor)
        }
    }

    private func lookAtLink() {
        let before = linkVerdict
        // The first shard has the transport, and looks for all.
        if shard.number == 0 {
            let verdict = linkWatch.look(at: sender?.traffic() ?? [:])
            shard.common.linkVerdict.withLock { $0 = verdict }
            if verdict != before { LogLines.judgedLink(verdict, logger) }
        }
        linkVerdict = shard.common.linkVerdict.withLock { $0 }
        guard linkVerdict != .sound, before == .sound || ticks % Self.slowLinkTellTicks == 0
        else { return }
        for replica in table.replicas where !replica.isSuspect { declineToLead(replica) }
    }

    private func successorOverSlowLink(of replica: Replica) -> NodeID? {
        let others = replica.voters.filter { $0 != replica.nodeID }
        // If another one has stepped aside or is away, all would end up on the last one.
        guard others.allSatisfy({ couldLead($0, replica, from: 0) }) else { return nil }
        // Not only who has all that is committed: that is the same daemon for all groups.
        let near = others.filter {
            !replica.isFarBehind($0) || couldLead($0, replica, from: replica.commit)
        }
        return spreadSuccessor(of: replica, among: near)
    }
}
