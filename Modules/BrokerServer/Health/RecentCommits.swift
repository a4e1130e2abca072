import Metadata
import Model
import Raft
import RaftHost

/// What a leader had committed at its last looks, which are ten seconds apart.
///
/// That a follower answers does not say that it keeps up: it may have hours of records to fetch.
/// As in Kafka, one that lacks what is 30 seconds old is not in sync, and one that has dropped out
/// comes back only when it has caught up.
struct RecentCommits {
    /// The oldest first.
    fileprivate var indices: (LogIndex, LogIndex, LogIndex) = (0, 0, 0)
    /// The entry that voters need to be in sync; nil if all of them had it at the last look.
    fileprivate var overdue: LogIndex?
    /// The voters that have dropped out and lack entries; the other brokers are told of them.
    private(set) var lagging: LaggingCopies?
    /// The entry that these need to come back: the last committed one, up to a second ago.
    fileprivate var awaited: LogIndex = 0

    /// Whether a voter may be out of sync although it answers.
    var showsLag: Bool { overdue != nil || lagging?.nodes.isEmpty == false }

    /// The revision never falls, not even with a change of the leadership.
    fileprivate mutating func note(lagging nodes: [NodeID]) {
        guard nodes != (lagging?.nodes ?? []) else { return }
        lagging = LaggingCopies(revision: nextRevision, nodes: nodes, voters: lagging?.voters)
    }

    fileprivate mutating func note(voters: [NodeID]?) {
        guard voters != lagging?.voters else { return }
        lagging = LaggingCopies(revision: nextRevision, nodes: lagging?.nodes ?? [], voters: voters)
    }

    private var nextRevision: UInt64 { (lagging?.revision ?? 0) + 1 }
}

extension Partition {
    /// Forgets the earlier looks, after a change of the leadership.
    ///
    /// - Parameter reported: the voters that lagged under the last leader. They stay out until they
    ///   have caught up: a new leader would need 30 seconds to find them again.
    func restartLooks(lagging reported: [NodeID]) {
        recentCommits.indices = (0, 0, 0)
        recentCommits.overdue = nil
        guard isConfirmedLeader, let replica else { return recentCommits.note(lagging: []) }
        note(lagging: votersBehind(replica).filter { reported.contains($0) }, replica)
    }

    /// Notes how far the log is committed, and whether a voter lags; every ten seconds.
    func lookAtFollowers() {
        guard isConfirmedLeader, let replica else { return }
        let (due, second, third) = recentCommits.indices
        let isMissed = replica.configuration.voters.contains {
            $0 != replica.nodeID && replica.progress(of: $0)?.match ?? 0 < due
        }
        recentCommits.indices = (second, third, replica.commit)
        recentCommits.overdue = isMissed ? due : nil
        noteLaggingCopies()
    }

    /// Notes the voters that do not keep up and lack committed entries; every second.
    func noteLaggingCopies() {
        guard isConfirmedLeader, let replica else { return }
        let voters = replica.configuration.voters
        guard recentCommits.showsLag || replica.answeringVoters < voters.count else { return }
        note(lagging: votersBehind(replica).filter { !keepsUp($0, replica) }, replica)
        // Writes do not go on waiting for a copy that has dropped out.
        replica.answerCopied(inSync: inSyncCount(replica))
    }

    /// Notes who votes, if the metadata presume others during a move.
    func noteVoters(_ info: PartitionInfo?) {
        guard isConfirmedLeader, let replica else { return }
        guard let info, info.reassignment != nil else { return recentCommits.note(voters: nil) }
        // A joint configuration has two majorities, and lasts only a moment.
        guard replica.configuration.votersOutgoing.isEmpty else { return }
        let voters = replica.configuration.voters.sorted()
        let arePresumed = voters == info.presumedVoters.map(\.node).sorted()
        recentCommits.note(voters: arePresumed ? nil : voters)
    }

    /// The other voters that are not known to have all committed entries.
    private func votersBehind(_ replica: Replica) -> [NodeID] {
        replica.configuration.voters.filter { node in
            let match: LogIndex = replica.progress(of: node)?.match ?? 0
            return node != replica.nodeID && match < replica.commit
        }
    }

    private func note(lagging nodes: [NodeID], _ replica: Replica) {
        recentCommits.awaited = replica.commit
        recentCommits.note(lagging: nodes)
        if !nodes.isEmpty { announcedRest = nil }
    }

    /// Whether a member answers this leader, and lacks nothing that is overdue or awaited of it.
    func keepsUp(_ node: NodeID, _ replica: Replica) -> Bool {
        guard let progress = replica.progress(of: node) else { return false }
        let isOut = recentCommits.lagging?.nodes.contains(node) ?? false
        let needed: LogIndex = isOut ? recentCommits.awaited : (recentCommits.overdue ?? 0)
        return progress.isActive && progress.match >= needed
    }

    /// How many voters are in sync, this leader included.
    func inSyncCount(_ replica: Replica) -> Int {
        guard recentCommits.showsLag else { return replica.answeringVoters }
        return replica.configuration.voters.count { $0 == replica.nodeID || keepsUp($0, replica) }
    }
}
