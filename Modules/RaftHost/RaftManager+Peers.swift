import Logging
public import Model
import NIOCore
import Raft
import RaftLog
import Telemetry

// What arrives from other daemons, and what follows when one of them is lost.
extension RaftManager: RaftMessageSink {
    /// Steps the messages of one frame into their groups.
    public func receive(_ messages: [ReceivedMessage]) {
        eventLoop.preconditionInEventLoop()
        for received in messages {
            if RepairMessage.isOne(received.message) {
                receiveRepair(received)
                continue
            }
            if BaseMessage.isOne(received.message) {
                receiveBase(received)
                continue
            }
            if FullDiskMessage.isOne(received.message) {
                receiveFullDisk(received)
                continue
            }
            if RemovalMessage.isOne(received.message) {
                receiveRemoval(received)
                continue
            }
            guard let replica = table[received.group] else {
                drop(received.message, of: received.group)
                continue
            }
            if isSame(received, as: replica) { receive(received.message, for: replica) }
        }
    }

    /// Steps a message, if it is for this very replica.
    ///
    /// - Parameter hasBase: whether the records before a snapshot are here.
    func receive(_ message: Message, for replica: Replica, hasBase: Bool = false) {
        if replica.hold != nil, message.to == replica.nodeID {
            replica.hold?.hear(message)
            return
        }
        guard message.to == replica.nodeID, !replica.isSuspect, !replica.ignores(message) else {
            return drop(message, of: replica.id)
        }
        if replica.keepsVoteForNewerCopy(message, at: ticks) { return }
        if let index = replica.entryContradicted(by: message) {
            guard replica.canBeOutvoted(by: message.from) else { return }
            LogLines.outvoted(replica, at: index, logger)
            return replica.fallSilent()
        }
        if !hasBase, holdsBack(message, for: replica) { return }
        if message.type == .transferLeader { return handOver(replica, to: message.from) }
        if isTooMuch(message, for: replica) { return }
        if message.type == .appendResponse, message.reject { metrics.appendsRejected.add() }
        replica.remindLeader(before: message)
        // A campaign that was given up is begun again soon, among the new members.
        if replica.node.learnCommit(from: message) { replica.ticksToCampaign = 1 }
        if let interceptor {
            var seen = message
            interceptor.arriving(&seen, at: replica)
            replica.step(seen)
        } else {
            replica.step(message)
        }
        replica.noticeArrivedSnapshots()
        if replica.watchedMembers.contains(message.from) {
            replica.stateMachine.heardWatchedMember()
        }
        wasStepped(replica)
    }

    /// Whether an append continues the very log that this replica holds.
    ///
    /// The same index and term with another chain is damage, which Raft itself cannot see: it
    /// must never be answered by cutting the log. Nothing is compared while the log may lag behind
    /// the core (`isDirty`): the chain is a running hash, so a later append shows the difference.
    private func isSame(_ received: ReceivedMessage, as replica: Replica) -> Bool {
        let message = received.message
        guard message.type == .append, message.to == replica.nodeID,
            let theirs = received.chain, !replica.isDirty
        else { return true }
        guard message.index <= replica.log.lastIndex,
            let term = try? replica.log.term(at: message.index), term == message.logTerm,
            let ours = replica.log.chain(at: message.index), ours != theirs
        else { return true }
        LogLines.diverged(replica, at: message.index, logger)
        replica.fallSilent()
        return false
    }

    /// Only takes note: leaders on that peer send messages by themselves.
    public func peerConnected(_ owner: Int32) { lostPeers.remove(owner) }

    /// Lets the groups that the lost daemon led look for a new leader soon.
    ///
    /// They forget the leader, so that they may grant pre-votes, and stand for election one after
    /// the other in the order of their nodes. If the daemon lives, a majority still hears from
    /// it and refuses.
    public func peerDisconnected(_ owner: Int32) {
        eventLoop.preconditionInEventLoop()
        fullPeers.remove(owner)
        lostPeers.insert(owner)
        for replica in table.replicas where replica.core.leader != .none {
            guard replica.core.leader.owner == owner, !replica.leadership.isLeader else { continue }
            replica.node.forgetLeader()
            replica.notes.leaderIsGone()
            let candidates = replica.voters.filter { $0.owner != owner }
            // Groups begin with different replicas, so that leaders spread.
            let place = candidates.firstIndex(of: replica.node.id) ?? 0
            let turn = spreadPlace(of: replica, among: max(candidates.count, 1))
            replica.ticksToCampaign =
                2 * ((place + candidates.count - turn) % max(candidates.count, 1))
            // Those with room come first.
            if replica.storage.disk.state == .full {
                replica.ticksToCampaign += 2 * candidates.count
            }
            if replica.isDamaged { replica.ticksToCampaign += options.electionTicks }
            markDirty(replica)
        }
    }

    /// Lets a leader probe a replica again instead of sending to it blindly.
    public func peerUnreachable(_ group: RaftGroupID, _ node: NodeID) {
        eventLoop.preconditionInEventLoop()
        guard let replica = table[group], replica.leadership.isLeader else { return }
        replica.node.reportUnreachable(node)
        // A snapshot may be lost, too, and the leader would wait for its answer for ever.
        replica.node.reportSnapshot(node, failed: true)
        markDirty(replica)
    }
}
