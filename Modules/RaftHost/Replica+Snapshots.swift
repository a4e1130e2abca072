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
        /// The last piece of the records before the log that was sent for it.
        var piece: SentPiece?
    }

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
    func sentSnapshot(to node: NodeID) {
        sentSnapshots.removeAll { $0.node == node }
        let ticks = manager.options.snapshotTicksMax
        sentSnapshots.append(SentSnapshot(node: node, ticksLeft: ticks))
    }

    /// Tells the core of snapshots that have arrived.
    ///
    /// It notices by itself only while its log still reaches back to them.
    func noticeArrivedSnapshots() {
        guard !sentSnapshots.isEmpty else { return }
        sentSnapshots.removeAll { sent in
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
        for place in sentSnapshots.indices { sentSnapshots[place].ticksLeft -= 1 }
        for sent in sentSnapshots where sent.ticksLeft <= 0 {
            LogLines.snapshotLost(self, to: sent.node, manager.logger)
            node.reportSnapshot(sent.node, failed: true)
        }
        sentSnapshots.removeAll { $0.ticksLeft <= 0 }
    }
}
