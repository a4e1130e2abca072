public import Model
import NIOCore
import Raft
import RaftLog

/// What somebody has asked a leader here for: to hand over once the successor keeps up.
struct Handover {
    let successor: NodeID
    /// The log's end at the request: a successor that gets there in time is not far behind.
    let mark: LogIndex
    /// The tick after which it is too late.
    let last: UInt64
}

// Leadership that goes to a replica of somebody's choice.
extension RaftManager {
    /// So many ticks after its last question for a damaged entry a replica counts as whole again.
    ///
    /// One that is damaged asks each of the others again sooner than that.
    private static let repairTicks: UInt64 = 500

    /// Whether another replica could lead a group that is led here, and as well as this one.
    ///
    /// It votes, answers, has room for clients' records, and none of its entries is damaged as far
    /// as is known here. Nor has it lately declined to lead.
    /// - Parameter mark: the entry that it must have got.
    public func couldLead(_ node: NodeID, _ replica: Replica, from mark: LogIndex) -> Bool {
        eventLoop.preconditionInEventLoop()
        guard replica.configuration.voters.contains(node),
            replica.configuration.votersOutgoing.isEmpty,
            let progress = replica.progress(of: node), progress.isActive, progress.match >= mark
        else { return false }
        return !hasAskedLately(node, replica) && hasRoom(on: node, for: replica)
    }

    /// Appends an empty entry to a group that is led here, to see how soon the others store it.
    ///
    /// - Returns: the log's last entry; an older one if the group takes none now.
    public func appendEmptyEntry(to replica: Replica) -> LogIndex {
        eventLoop.preconditionInEventLoop()
        if replica.acceptsProposals {
            try? replica.append(Payload.empty)
            markDirty(replica)
        }
        return replica.core.lastIndex
    }

    /// Whether a member of a group waits for others to repair it, as far as is known here.
    ///
    /// Another member also counts for a while after its repair, and after it has declined to lead.
    public func needsRepair(_ node: NodeID, _ replica: Replica) -> Bool {
        eventLoop.preconditionInEventLoop()
        guard node == replica.nodeID else { return hasAskedLately(node, replica) }
        return replica.isDamaged || replica.isBaseDamaged
            || ticks < replica.repairs.expectsMoreUntil
    }

    /// Whether another member has asked for damaged entries in the last 50 s.
    public func asksForEntries(_ node: NodeID, _ replica: Replica) -> Bool {
        eventLoop.preconditionInEventLoop()
        return replica.repairs.askedForEntries[node].map { ticks <= $0 + Self.repairTicks } ?? false
    }

    /// Whether another member may yet give back what is damaged here.
    ///
    /// It may be damaged itself, at other places. The hope for an entry ends when that member
    /// asks for it too, or after many questions in vain.
    public func mayRepair(_ replica: Replica, from node: NodeID) -> Bool {
        eventLoop.preconditionInEventLoop()
        guard node != replica.nodeID else { return false }
        if ticks < replica.repairs.expectsMoreUntil { return true }
        // Only voters are asked for the records before the log.
        let isFetching =
            replica.isBaseDamaged && replica.repairs.endedFetches < Repairs.fetchesBeforeRemoval
        if isFetching, replica.voters.contains(node) { return true }
        let attemptsMax = Repairs.roundsBeforeRemoval * (replica.members.count - 1)
        return replica.repairs.entries.contains {
            $0.attempts < attemptsMax && !$0.lacking.contains(node)
        }
    }

    private func hasAskedLately(_ node: NodeID, _ replica: Replica) -> Bool {
        replica.repairs.asked[node].map { ticks <= $0 + Self.repairTicks } ?? false
    }

    /// Whether commits take clearly longer than usual here; false unless
    /// ``RaftHostOptions/sparesProducers`` is set.
    public var isStrained: Bool { pace.isStrained }

    /// How many of this shard's groups each daemon leads.
    ///
    /// Those with a replica here are not enough: a daemon that leads only others would seem idle.
    /// - Parameter reported: leaders as others have named them; a replica here knows better.
    func leaderCounts(_ reported: [RaftGroupID: NodeID]) -> [Int32: Int] {
        var counts: [Int32: Int] = [:]
        for (group, leader) in reported where shard.owns(group) && table[group] == nil {
            counts[leader.owner, default: 0] += 1
        }
        for replica in table.replicas where replica.core.leader != .none {
            counts[replica.core.leader.owner, default: 0] += 1
        }
        return counts
    }

    /// The replica that takes over when this daemon stops; nil unless this one leads.
    ///
    /// Of those that keep up it is the one whose daemon leads fewest groups, so that no daemon gets
    /// all of them. If none keeps up, it is the most advanced one.
    func evenSuccessor(of replica: Replica, _ counts: inout [Int32: Int]) -> NodeID? {
        guard let mostAdvanced = successor(of: replica, among: replica.voters) else { return nil }
        // A follower that lacks entries that are still in memory gets them before it takes over. It
        // would be unfair to ask for more: of two followers, one is always a little slower.
        let followers = replica.voters.filter { node in
            node != replica.nodeID && couldLead(node, replica, from: 0)
                && !replica.isFarBehind(node)
        }
        // Each shard counts only its own groups. Among equals they begin with different daemons, or
        // all of them would choose the same one.
        let sorted = preferringPresent(followers).sorted()
        let turn = shard.number % max(sorted.count, 1)
        let chosen = (sorted[turn...] + sorted[..<turn]).min { one, other in
            counts[one.owner, default: 0] < counts[other.owner, default: 0]
        }
        let successor = chosen ?? mostAdvanced
        counts[successor.owner, default: 0] += 1
        return successor
    }

    /// Of replicas that could lead, those whose daemons are not absent; all if there is none.
    ///
    /// An absent daemon may answer in its groups, and still not know what they are for.
    private func preferringPresent(_ able: [NodeID]) -> [NodeID] {
        guard !absentPeers.isEmpty else { return able }
        let present = able.filter { !absentPeers.contains($0.owner) }
        return present.isEmpty ? able : present
    }

    /// Some replicas without those of absent daemons, if one of the rest could lead at once.
    func sparingAbsent(_ nodes: [NodeID], of replica: Replica) -> [NodeID] {
        guard !absentPeers.isEmpty else { return nodes }
        let present = nodes.filter { $0 != replica.nodeID && !absentPeers.contains($0.owner) }
        let isOneAble = present.contains { couldLead($0, replica, from: replica.commit) }
        return isOneAble ? present : nodes
    }

    /// Hands over what is led here in spite of ``transferLeaderships(knowing:)``: the transfer has
    /// failed, or the leadership was won later.
    ///
    /// Now the most advanced replica is asked, since the one before may have been too slow.
    /// - Returns: how many groups have begun to move; those that move already are left alone.
    public func transferRemainingLeaderships() -> Int {
        eventLoop.preconditionInEventLoop()
        var moving = 0
        for replica in table.replicas {
            guard let next = successor(of: replica, among: replica.voters),
                !replica.isHandingOver
            else { continue }
            replica.transferLeadership(to: next)
            markDirty(replica)
            moving += 1
        }
        return moving
    }

    /// Asks a group's leader, here or on another daemon, to hand leadership to a replica.
    ///
    /// The group need not have a replica here. Nothing answers: the request may be lost, and the
    /// leader may find that the other one cannot lead.
    /// - Parameter term: the term in which the leader was elected.
    public func askForTransfer(
        of group: RaftGroupID,
        by leader: NodeID,
        in term: Term,
        to node: NodeID
    ) {
        eventLoop.preconditionInEventLoop()
        if let replica = table[group], replica.nodeID == leader {
            return handOver(replica, to: node)
        }
        // Raft's own message for this, which names the successor as its sender.
        let request = Message(type: .transferLeader, to: leader, from: node, term: term)
        sender?.send(group, request, chain: nil, on: .live)
        scheduleFlush()
    }

    /// So many ticks a successor has to keep up after somebody has asked for it: a second.
    private static let handoverTicks: UInt64 = 10

    /// Hands over because somebody has asked for it, now or in a moment; or does not.
    ///
    /// Clients cannot write from the request to the successor until that one has everything: it is
    /// made only to one that keeps up.
    func handOver(_ replica: Replica, to node: NodeID) {
        guard replica.leadership.isLeader else { return }
        handovers[replica.id] = Handover(
            successor: node,
            mark: replica.log.lastIndex,
            last: ticks + Self.handoverTicks
        )
        handOverIfPossible(replica.id)
    }

    /// Looks at the successors that did not keep up when they were asked for; done at every tick.
    func tickHandovers() {
        guard !handovers.isEmpty else { return }
        for group in handovers.keys.sorted() { handOverIfPossible(group) }
    }

    private func handOverIfPossible(_ group: RaftGroupID) {
        guard let handover = handovers[group] else { return }
        guard let replica = table[group], replica.leadership.isLeader, ticks <= handover.last else {
            handovers[group] = nil
            return
        }
        guard couldLead(handover.successor, replica, from: handover.mark) else { return }
        handovers[group] = nil
        transferLeadership(of: group, to: handover.successor)
    }
}

// A leader answers only for what its own disk has. If that disk hangs, heartbeats go on, so nobody
// would elect another one.
extension RaftManager {
    /// So many ticks a leader's disk may lag behind a majority of the others: 3 s.
    private static let slowDiskTicks: UInt64 = 30

    /// Hands over if the others have long had an entry that the disk here has not; done at every
    /// tick.
    ///
    /// Where all disks are slow, nothing is committed without this one, and nothing moves.
    func leaveSlowDisk(_ replica: Replica) {
        guard replica.commit > replica.durable, replica.leadership.isLeader else {
            replica.unstored = nil
            return
        }
        guard let unstored = replica.unstored, unstored.index > replica.durable else {
            replica.unstored = (replica.commit, ticks)
            return
        }
        guard ticks >= unstored.since + Self.slowDiskTicks else { return }
        guard let successor = ableSuccessor(of: replica) else { return }
        LogLines.leavesSlowDisk(replica, for: successor, logger)
        replica.unstored = nil
        transferLeadership(of: replica.id, to: successor)
    }

    /// Another replica that could lead and has all that is committed; nil if there is none.
    func ableSuccessor(of replica: Replica) -> NodeID? {
        let able = replica.voters.filter {
            $0 != replica.nodeID && couldLead($0, replica, from: replica.commit)
        }
        return spreadSuccessor(of: replica, among: able)
    }

    /// One of some replicas; groups choose different ones, so that leaders spread.
    func spreadSuccessor(of replica: Replica, among able: [NodeID]) -> NodeID? {
        let best = preferringPresent(able)
        return best.isEmpty ? nil : best[spreadPlace(of: replica, among: best.count)]
    }

    /// Which of so many replicas comes first in a group; every daemon finds the same one.
    ///
    /// Of four brokers each leads every fourth group, so its ids are all odd or all even. The
    /// order therefore shifts by one after every eight ids.
    func spreadPlace(of replica: Replica, among count: Int) -> Int {
        let id = replica.id.rawValue
        return Int((id &+ id / 8) % UInt64(count))
    }
}
