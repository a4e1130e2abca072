public import Model
import Raft
import RaftLog

/// Replicas out of a backup have forgotten votes and entries, so their group may elect a leader
/// that lacks what was committed. Raft itself never looks at committed entries again.
extension Replica {
    /// So many ticks after the start an older copy leaves the election to a newer one: 5 s.
    private static let olderCopyTicks: UInt64 = 50

    /// Notes that this replica may have forgotten terms up to this one: none is used again.
    public func skipTerms(through last: Term) {
        if term < last { node.forgottenTerm = last }
    }

    /// Whether this replica does not stand for election yet, since another may have more.
    func awaitsNewerCopy(at tick: UInt64) -> Bool {
        tick < Self.olderCopyTicks && core.term < core.forgottenTerm && core.leader == .none
    }

    /// An applied entry in whose place a leader has one of another term; nil if none shows.
    func entryContradicted(by message: Message) -> LogIndex? {
        // A former leader may well have entries that were replaced since.
        guard message.type == .append || message.type == .snapshot, log.keepsRecords,
            message.term >= core.term
        else { return nil }
        if let place = message.snapshot?.metadata {
            return hasAppliedOther(than: place.term, at: place.index) ? place.index : nil
        }
        if hasAppliedOther(than: message.logTerm, at: message.index) { return message.index }
        guard message.index < applied else { return nil }
        return message.entries.first { hasAppliedOther(than: $0.term, at: $0.index) }?.index
    }

    /// Whether this replica leads a recovered partition alone, and the sender is not a member.
    ///
    /// Copies that were given up for lost may come back. From an answer they would learn the term,
    /// elect one of themselves in a later one, and hide all records since the recovery.
    ///
    /// Any other single voter must listen: it may be an old copy of a group that has grown since.
    func ignores(_ sender: NodeID) -> Bool {
        configuration.voters.count == 1 && leadership.isLeader && voters == [nodeID]
            && term.followsRecovery && log.keepsRecords && !members.contains(sender)
    }

    /// Whether a leader is a member, or has taken the place of one.
    ///
    /// Copies that were given up for lost may come back and elect one of themselves. They
    /// contradict the replica that has gone on alone, but it is the one that counts.
    func canBeOutvoted(by leader: NodeID) -> Bool {
        members.contains { $0.owner == leader.owner && $0 <= leader }
    }

    private func hasAppliedOther(than term: Term, at index: LogIndex) -> Bool {
        let start = log.firstIndex - 1
        guard index <= applied, let own = try? log.term(at: max(index, start)) else { return false }
        // Of entries before the log it is only known that terms never fall.
        return index < start ? term > own : term != own
    }
}
