import Model
import Raft
import RaftLog

/// How often a leader was asked for its snapshot, in the place of one damaged entry.
struct SnapshotRequests {
    private(set) var count = 0
    /// When it is asked next; the manager's ticks.
    private(set) var nextTick: UInt64 = 0

    /// Whether it was asked for about half a minute: leaders before 0.10.45 never answer.
    var areInVain: Bool { count > 6 }

    /// Counts one more. The pause doubles up to a minute, since a snapshot may be large.
    mutating func add(at tick: UInt64) {
        nextTick = tick + min(600, 5 << UInt64(min(count, 7)))
        count += 1
    }
}

/// A replica may wait at a damaged entry of which the others have only a snapshot. Then it takes
/// the leader's snapshot for the entries up to there, and keeps those behind it.
///
/// So it stays a voter all the time. Raft itself ignores a snapshot of committed entries.
extension Replica {
    /// Asks the leader for its snapshot when it is time; called at every tick while it is damaged.
    ///
    /// - Parameter others: the replicas that are asked for damaged entries.
    func askForSnapshot(among others: [NodeID]) {
        let place = repairs.entries.firstIndex { entry in
            entry.damage.last > applied && !entry.compacted.isEmpty
                && (entry.isHopeless(askedOf: others.count)
                    || others.allSatisfy { entry.compacted[$0] != nil })
        }
        guard let place, baseFetch?.snapshot == nil else { return }
        let entry = repairs.entries[place]
        guard manager.ticks >= entry.snapshotRequests.nextTick else { return }
        if leadership.isLeader {
            // Only a follower can take a snapshot.
            let whole = voters.filter { entry.compacted[$0] != nil }
            if let next = manager.successor(of: self, among: whole) { transferLeadership(to: next) }
            manager.markDirty(self)
        } else {
            guard entry.compacted[core.leader] != nil else { return }
            let index = entry.damage.index
            let question = RepairMessage.question(snapshotOf: index, from: self, to: core.leader)
            manager.sender?.send(id, question, chain: nil, on: .live)
        }
        repairs.entries[place].snapshotRequests.add(at: manager.ticks)
    }

    /// Sends this leader's snapshot to a replica that has asked for it.
    ///
    /// A partition's state is read from disk first: then the next question gets it.
    func sendSnapshot(to node: NodeID) {
        guard core.role == .leader, manager.sender?.takesCatchUp(to: node.owner) ?? false else {
            return
        }
        manager.markDirty(self)
        guard let snapshot = try? log.snapshot() else { return }
        let message = Message(
            type: .snapshot,
            to: node,
            from: nodeID,
            term: term,
            snapshot: snapshot
        )
        manager.sender?.send(id, message, chain: nil, on: .catchUp)
    }

    /// Whether a leader's snapshot stands for a damaged entry at which this replica waits.
    ///
    /// Its members must be committed here, too: a start takes the entries up to them for committed.
    func maySkip(to snapshot: Snapshot) -> Bool {
        let (index, members) = (snapshot.metadata.index, snapshot.metadata.confState)
        guard isDamaged, let state = SnapshotState(snapshot.data) else { return false }
        let confIndex = max(index, state.confIndex ?? 0)
        guard log.confIndex <= confIndex, confIndex <= core.lastSkippable ?? 0,
            [members.voters, members.votersOutgoing, members.learners].joined().contains(nodeID)
        else { return false }
        let covered = repairs.entries.filter { $0.damage.index <= index }
        // Of a run of lost entries, the rest cannot be repaired without the beginning.
        return covered.allSatisfy { $0.damage.last <= index }
            && covered.contains { $0.damage.last > applied && $0.snapshotRequests.count > 0 }
    }

    /// Goes on behind a snapshot for which ``maySkip(to:)`` holds; falls silent if it does not fit.
    func skip(to snapshot: Snapshot, from leader: NodeID) {
        let index = snapshot.metadata.index
        do {
            try node.adopt(snapshot.metadata.confState)
            storage.writes.append(try log.prepare(skippingTo: snapshot))
            storage.isWriteAwaited = true
            holdStatesUntilStored()
            node.skipApplying(through: index)
            try restore(snapshot)
        } catch {
            LogLines.damaged(self, "the snapshot after entry \(index): \(error)", manager.logger)
            return fallSilent()
        }
        repairs.entries.removeAll { $0.damage.last <= index }
        LogLines.entriesSkipped(self, from: leader, manager.logger)
        manager.announceTail(of: self)
        manager.markDirty(self)
    }
}
