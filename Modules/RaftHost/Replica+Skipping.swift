import Model
import Raft
import RaftLog

/// How often a replica has asked others for a snapshot, since it last applied an entry.
struct SnapshotRequests {
    private(set) var count = 0
    /// When it asks next; the manager's ticks.
    private var nextTick: UInt64 = 0
    /// The last entry that it had applied when it asked.
    private var applied: LogIndex = 0

    /// Whether it has asked for about half a minute: releases before 0.10.45 never answer.
    func areInVain(at applied: LogIndex) -> Bool { self.applied == applied && count > 6 }

    /// Whether it has asked for less than about ten minutes: so long a busy source is waited for.
    var mayWaitForTurn: Bool { count <= 16 }

    /// Counts one more if it is time; the pause doubles up to a minute, as snapshots may be large.
    mutating func add(at tick: UInt64, applied: LogIndex) -> Bool {
        if self.applied != applied { (self.applied, count, nextTick) = (applied, 0, 0) }
        guard tick >= nextTick else { return false }
        nextTick = tick + min(600, 5 << UInt64(min(count, 7)))
        count += 1
        return true
    }
}

/// A replica may wait at a damaged entry of which the others have only a snapshot. Then it takes
/// such a snapshot for the entries up to there, and keeps those behind it.
///
/// So it stays a voter all the time. Raft itself ignores a snapshot of committed entries.
extension Replica {
    /// Asks for a snapshot when it is time; called at every tick while this replica is damaged.
    ///
    /// - Parameter others: the replicas that are asked for damaged entries.
    func askForSnapshot(among others: [NodeID]) {
        let entry = repairs.entries.first { entry in
            entry.damage.last > applied && !entry.compacted.isEmpty
                && (entry.isHopeless(askedOf: others.count)
                    || others.allSatisfy { entry.compacted[$0] != nil })
        }
        guard let entry, baseFetch?.snapshot == nil,
            repairs.snapshotRequests.add(at: manager.ticks, applied: applied)
        else { return }
        // A leader cannot take a snapshot. Its tries count anyway, so that it falls silent in time.
        let sources = others.filter { entry.compacted[$0] != nil }
        guard !leadership.isLeader, !sources.isEmpty else { return }
        // Followers are asked, too: if this log is the longest, none of them can be elected.
        let node = sources[repairs.snapshotRequests.count % sources.count]
        let question = RepairMessage.question(snapshotOf: entry.damage.index, from: self, to: node)
        manager.sender?.send(id, question, chain: nil, on: .live)
    }

    /// Sends the snapshot to a replica that has asked for it; a partition's state is read first.
    func sendSnapshot(to node: NodeID) {
        if !repairs.snapshotAskers.contains(node) { repairs.snapshotAskers.append(node) }
        if let snapshot = try? log.snapshot() { answerAskers(with: snapshot) }
        manager.markDirty(self)
    }

    /// Whether replicas have asked for the snapshot, and its state has not had its turn to be read.
    var keepsAskersWaiting: Bool { log.wantsFirstState && !repairs.snapshotAskers.isEmpty }

    /// Answers those who wait for the state at the log's beginning, now that its read has ended.
    func firstStateWasRead() {
        guard !repairs.snapshotAskers.isEmpty, !isStopped, !isSuspect else { return }
        if let snapshot = try? log.snapshot() { answerAskers(with: snapshot) }
        // If the read has failed, they get no answer and ask again.
        repairs.snapshotAskers = []
    }

    private func answerAskers(with snapshot: Snapshot) {
        let hasBase = SnapshotState(snapshot.data)?.baseStart != nil
        for node in repairs.snapshotAskers
        where manager.sender?.takesCatchUp(to: node.owner) ?? false {
            // The core has sent it a snapshot already, which replaces its whole log.
            if sentSnapshots.contains(where: { $0.node == node && !$0.isForRepair }) { continue }
            // The records before it must not be cleaned again while they are copied.
            if hasBase { sentSnapshot(to: node, isForRepair: true) }
            let answer = RepairMessage.answer(snapshot: snapshot, from: self, to: node)
            manager.sender?.send(id, answer, chain: nil, on: .catchUp)
        }
        repairs.snapshotAskers = []
        manager.scheduleFlush()
    }

    /// Goes on behind the snapshot in an answer, if that helps; falls silent if it does not fit.
    ///
    /// - Parameter hasBase: whether the cleaned records before it are here.
    func skip(to answer: Message, hasBase: Bool = false) {
        guard let snapshot = answer.snapshot, maySkip(to: snapshot),
            hasBase || !manager.holdsBack(answer, for: self)
        else { return }
        let index = snapshot.metadata.index
        do {
            try node.adopt(snapshot.metadata.confState)
            let write = try log.prepare(skippingTo: snapshot)
            // A state that is refused here must not take the place of entries on the disk.
            try restore(snapshot)
            storage.writes.append(write)
            storage.isWriteAwaited = true
            holdStatesUntilStored()
            var stored = AwaitedWrite(replica: self, last: nil, responses: [])
            stored.tellStored = { [self] in directory.removeSkipped(of: id) }
            storage.unsubmitted.append(stored)
            node.skipApplying(through: index)
        } catch {
            LogLines.damaged(self, "the snapshot after entry \(index): \(error)", manager.logger)
            return fallSilent()
        }
        repairs.entries.removeAll { $0.damage.last <= index }
        LogLines.entriesSkipped(self, from: answer.from, manager.logger)
        manager.announceTail(of: self)
        manager.markDirty(self)
    }

    /// Whether a snapshot stands for a damaged entry at which this replica waits.
    ///
    /// Its members must be committed here, too: a start takes the entries up to them for committed.
    private func maySkip(to snapshot: Snapshot) -> Bool {
        let (index, members) = (snapshot.metadata.index, snapshot.metadata.confState)
        guard isDamaged, hold == nil, let state = SnapshotState(snapshot.data) else { return false }
        let confIndex = max(index, state.confIndex ?? 0)
        guard log.confIndex <= confIndex, confIndex <= core.lastSkippable ?? 0,
            (try? log.term(at: index)) == snapshot.metadata.term,
            [members.voters, members.votersOutgoing, members.learners].joined().contains(nodeID)
        else { return false }
        let covered = repairs.entries.filter { $0.damage.index <= index }
        // Of a run of lost entries, the rest cannot be repaired without the beginning.
        return covered.allSatisfy { $0.damage.last <= index }
            && covered.contains { $0.damage.last > applied }
    }
}
