import Model
import Raft
import RaftLog

/// What became of the snapshots that a leader has sent.
///
/// The core waits for a word about each: it sends such a replica nothing else meanwhile.
extension Replica {
    /// A snapshot on its way to another replica.
    struct SentSnapshot {
        let node: NodeID
        var ticksLeft: Int
        /// Whether its receiver has asked for it because of damage; the core knows nothing of it.
        let isForRepair: Bool
        /// The last piece of the records before the log that was sent for it.
        var piece: SentPiece?
        /// Whether the receiver's disk has been full since it last asked for a piece.
        var metFullDisk = false
        /// Whether it counts for the limit of snapshots that are sent at a time.
        ///
        /// Nobody says that one for a repair has arrived. So it counts only until its last piece
        /// has gone out, or until its receiver asks for no more.
        var holdsPlace = true
    }

    /// A receiver that has asked for no piece for so long has given up: 3 s.
    private static let silenceTicks = 30

    /// A snapshot is sent again early only once in so many ticks: 5 minutes.
    ///
    /// The records before the log may be what fills the receiver's disk, each time anew.
    private static let earlySnapshotTicks: UInt64 = 3_000

    /// So long no further snapshot is taken when one could not be saved.
    static let snapshotPauseTicks: UInt64 = 100

    /// Says why a snapshot was not saved, and sees to damage that was found on the way.
    func snapshotFailed(_ error: RaftLogError) {
        guard !isStopped else { return }
        switch error {
        case .disk: LogLines.snapshotNotSaved(self, "\(error)", manager.logger)
        // On a full disk, entries wait in the write-ahead log.
        case .outOfRange:
            LogLines.snapshotNotSaved(self, "its last entry is in no segment yet", manager.logger)
        default: readFailed(error)
        }
    }

    /// Goes on from a state that the leader has sent.
    func restore(_ snapshot: Snapshot) throws(RaftLogError) {
        let index = snapshot.metadata.index
        guard let state = SnapshotState(snapshot.data)?.state else {
            preconditionFailure("group \(id): the log took a snapshot without a state")
        }
        guard stateMachine.restore(state, index: index) else {
            let reason = "the state that the leader sent is none that is known here"
            throw .malformedEntry(group: id, index: index, reason: reason)
        }
        applied = index
        untold = 0
        snapshotIndex = index
        isBaseDamaged = false
        highWatermark = log.offset(after: index)
        configuration = snapshot.metadata.confState
        stateMachine.configurationChanged(configuration)
    }

    /// Whether a member answers, lacks the log's beginning, and has no snapshot on its way.
    func needsSnapshot(_ member: NodeID) -> Bool {
        guard member != nodeID, let progress = core.progress(of: member) else { return false }
        return progress.isAnswering && progress.state != .snapshot && progress.next < log.firstIndex
    }

    /// Notes that a snapshot goes out.
    func sentSnapshot(to node: NodeID, isForRepair: Bool = false) {
        sentSnapshots.removeAll { $0.node == node }
        let ticks = manager.options.snapshotTicksMax
        sentSnapshots.append(SentSnapshot(node: node, ticksLeft: ticks, isForRepair: isForRepair))
    }

    /// Tells the core of snapshots that have arrived.
    ///
    /// It notices by itself only while its log still reaches back to them.
    func noticeArrivedSnapshots() {
        guard !sentSnapshots.isEmpty else { return }
        sentSnapshots.removeAll { sent in
            if sent.isForRepair { return false }
            guard let progress = node.progress(of: sent.node), progress.state == .snapshot else {
                return true
            }
            guard progress.match >= progress.pendingSnapshot else { return false }
            node.reportSnapshot(sent.node, failed: false)
            return true
        }
    }

    /// Lets a tick go by, and gives up snapshots of which nothing was heard for too long.
    func ageSnapshots() {
        guard !sentSnapshots.isEmpty else { return }
        for place in sentSnapshots.indices {
            sentSnapshots[place].ticksLeft -= 1
            let silence = manager.options.snapshotTicksMax - sentSnapshots[place].ticksLeft
            if sentSnapshots[place].isForRepair, silence == Self.silenceTicks {
                sentSnapshots[place].holdsPlace = false
            }
        }
        for sent in sentSnapshots where sent.ticksLeft <= 0 && !sent.isForRepair {
            LogLines.snapshotLost(self, to: sent.node, manager.logger)
            node.reportSnapshot(sent.node, failed: true)
        }
        sentSnapshots.removeAll { $0.ticksLeft <= 0 }
        repeatSnapshotWithRoom()
    }

    /// Has a snapshot sent again if its receiver was full, has given it up, and has room now.
    private func repeatSnapshotWithRoom() {
        for (place, sent) in sentSnapshots.enumerated() where !sent.isForRepair {
            let silence = manager.options.snapshotTicksMax - sent.ticksLeft
            if !manager.hasRoom(on: sent.node, for: self) {
                sentSnapshots[place].metFullDisk = true
            } else if sent.metFullDisk, silence >= Self.silenceTicks,
                manager.ticks >= fullMembers.nextEarlySnapshot
            {
                fullMembers.nextEarlySnapshot = manager.ticks + Self.earlySnapshotTicks
                return snapshotIsOutdated(for: sent.node)
            }
        }
    }
}
