public import Model
import Raft
import RaftLog

/// A voter that has asked an older copy for its vote, and has more than that copy.
struct NewerCopy {
    let node: NodeID
    /// Its last entry.
    let end: (Term, LogIndex)
    /// The tick of its last message.
    var heardAt: UInt64
}

/// Whom a replica has heard while it takes no part in its group.
public struct ReplicaHold: Sendable {
    /// Those that have asked for its vote.
    public var candidates: Set<NodeID> = []
    /// Those that have sent it heartbeats.
    public var leaders: Set<NodeID> = []

    /// More than any group has; it bounds the memory.
    private static let nodesMax = 64

    /// Nobody was heard yet.
    public init() {}

    mutating func hear(_ message: Message) {
        guard candidates.count + leaders.count < Self.nodesMax else { return }
        if message.type == .preVote { candidates.insert(message.from) }
        if message.type == .heartbeat { leaders.insert(message.from) }
    }
}

/// Replicas out of a backup have forgotten votes and entries, so their group may elect a leader
/// that lacks what was committed. Raft itself never looks at committed entries again.
extension Replica {
    /// So many ticks after the start an older copy leaves the election to a newer one: 5 s.
    private static let olderCopyTicks: UInt64 = 50
    /// So long it does that while it hears a newer one, which may be unable to win: 5 min.
    private static let olderCopyTicksMax: UInt64 = 3_000
    /// A newer copy counts as gone after so long a silence: 25 s.
    ///
    /// A candidate says nothing while it waits for its own disk, and then for the votes of others.
    private static let newerCopySilenceMax = 2 * VoteWait.ticksMax + olderCopyTicks

    /// Notes that this replica may have forgotten terms up to this one: none is used again.
    ///
    /// A new replica is told so of the terms of a deleted topic that had the same name.
    public func skipTerms(through last: Term) {
        if term < last { node.forgottenTerm = last }
    }

    /// Lets a replica that was just started neither lead, vote nor follow: its members may be old.
    ///
    /// Its log stays as it is. Only ``RaftManager/continueAlone(_:after:)`` ends that.
    public func beginHold() {
        precondition(core.leader == .none, "group \(id) has a leader already")
        hold = ReplicaHold()
    }

    /// Whether this replica does not stand for election yet, since another may have more.
    func awaitsNewerCopy(at tick: UInt64) -> Bool {
        tick < Self.olderCopyTicks && core.term < core.forgottenTerm && core.leader == .none
    }

    /// Notes the best candidate that this older copy hears; true for the pre-vote of a worse one.
    ///
    /// With slow disks an election takes many tries. Older copies must not win one of them.
    func keepsVoteForNewerCopy(_ message: Message, at tick: UInt64) -> Bool {
        guard core.forgottenTerm > 0, tick < Self.olderCopyTicksMax, lastTerm <= core.forgottenTerm
        else { return false }
        if let heard = newerCopy?.heardAt, tick > heard + Self.newerCopySilenceMax {
            newerCopy = nil
        }
        if newerCopy?.node == message.from { newerCopy?.heardAt = tick }
        guard message.type == .preVote, voters.contains(message.from) else { return false }
        let end = (message.logTerm, message.index)
        if let newerCopy, newerCopy.node != message.from, end < newerCopy.end { return true }
        if end > (lastTerm, log.lastIndex) {
            newerCopy = NewerCopy(node: message.from, end: end, heardAt: tick)
        }
        return false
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

    /// Whether a message to a recovered partition is taken for one of a copy that was given up.
    ///
    /// Such copies may come back. From an answer they would learn the term, elect one of themselves
    /// in a later one, and hide all records since the recovery.
    ///
    /// A sender that is not known as a member may also have joined lately, and must be heard. But
    /// if its term is before that of the last entry here, it can neither lead nor get this vote.
    func ignores(_ message: Message) -> Bool {
        guard term.followsRecovery, log.keepsRecords else { return false }
        let isAlone = configuration.voters.count == 1 && voters == [nodeID]
        let isBehind = message.term < term && (isAlone || message.term < lastTerm)
        return (isBehind || (isAlone && leadership.isLeader)) && !members.contains(message.from)
    }

    /// Whether a leader is a member, or has taken the place of one.
    ///
    /// Copies that were given up for lost may come back and elect one of themselves. They
    /// contradict the replica that has gone on alone, but it is the one that counts.
    func canBeOutvoted(by leader: NodeID) -> Bool {
        members.contains { $0.owner == leader.owner && $0 <= leader }
    }

    private var lastTerm: Term { (try? log.term(at: log.lastIndex)) ?? 0 }

    private func hasAppliedOther(than term: Term, at index: LogIndex) -> Bool {
        let start = log.firstIndex - 1
        guard index <= applied, let own = try? log.term(at: max(index, start)) else { return false }
        // Of entries before the log it is only known that terms never fall.
        return index < start ? term > own : term != own
    }
}
