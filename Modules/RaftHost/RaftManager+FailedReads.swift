import Logging
public import Model
import NIOCore
import Raft
public import RaftLog

/// A read that has failed, and is tried again until it succeeds.
///
/// The list of damaged entries cannot tell whether a disk works: not all that a repair writes is
/// read back, and not every error names an entry.
struct FailedRead {
    enum Place {
        case entry(LogIndex)
        /// One of these entries; the error has not said which.
        case entries(from: LogIndex, to: LogIndex, bytes: Int)
        case batch(Offset)
    }

    /// Ticks between two tries, and between two attempts to hand over: 3 s.
    ///
    /// Most repairs take less.
    static let pauseTicks: UInt64 = 30

    let place: Place
    /// The tick of the next try.
    var nextTry: UInt64
    /// Whether a try is under way.
    var isReading = false
    /// How many tries have failed.
    var failures = 0
    /// Whether somebody has read in vain since a try has failed, and since the last handover.
    var holdsUpReaders = false
    /// No handover begins before this tick.
    var nextHandover: UInt64 = 0
}

extension Replica {
    /// Whether a read has been failing for seconds; damage of an only copy does not count.
    public var failsToRead: Bool { (failedRead?.failures ?? 0) > 0 }

    /// Begins to watch the place of a failed read, unless another one is being watched.
    func watchFailedRead(_ error: RaftLogError, at offset: Offset?) {
        if let place = failedPlace(error, offset) { watch(place, after: error) }
    }

    /// Watches the entries from `from` on and below `to`, if the error of their read names none.
    ///
    /// - Parameter bytes: how many were to be read at most.
    /// - Thread: the event loop.
    public func watchFailedRead(_ error: RaftLogError, from: LogIndex, to: LogIndex, bytes: Int) {
        guard error.isFailedCall, from <= core.commit else { return }
        watch(.entries(from: from, to: min(to, core.commit + 1), bytes: bytes), after: error)
    }

    /// An only copy has told of its damage, and another read would not change that.
    private func isWorthWatching(_ error: RaftLogError) -> Bool {
        !isStopped && !isSuspect && (isOnlyCopy ? error.isFailedCall : error.isFaultOfDisk)
    }

    private func watch(_ place: FailedRead.Place, after error: RaftLogError) {
        guard isWorthWatching(error) else { return }
        if failsToRead { failedRead?.holdsUpReaders = true }
        guard failedRead == nil else { return }
        failedRead = FailedRead(place: place, nextTry: manager.ticks + FailedRead.pauseTicks)
    }

    private func failedPlace(_ error: RaftLogError, _ offset: Offset?) -> FailedRead.Place? {
        if let offset { return .batch(offset) }
        switch error {
        // No successor could be sent an entry that is not committed: see `pauses(at:)`.
        case .entryDamaged(let damage) where damage.index <= core.commit:
            return .entry(min(damage.last, core.commit))
        case .baseDamaged(let damage): return .batch(damage.baseOffset)
        default: return nil
        }
    }

    /// Reads once more what could not be read.
    fileprivate func readAgain(_ place: FailedRead.Place) {
        failedRead?.isReading = true
        let bound = NIOLoopBound(self, eventLoop: manager.eventLoop)
        let loop = manager.eventLoop
        let done = { @Sendable (result: Result<Void, RaftLogError>) in
            loop.execute { bound.value.takeTry(result) }
        }
        switch place {
        case .entry(let index):
            directory.readEntries(id, from: index, to: index + 1, maxBytes: 1) { result in
                done(result.map { _ in })
            }
        case .entries(let from, let to, let bytes):
            directory.readEntries(id, from: from, to: to, maxBytes: bytes) { result in
                done(result.map { _ in })
            }
        case .batch(let offset):
            // Deleted records need not be readable.
            let from = max(offset, stateMachine.firstOffset)
            directory.readBatches(id, from: from, below: highWatermark, maxBytes: 1) { result in
                done(result.map { _ in })
            }
        }
    }

    /// Reads an entry that the writer has given up, so that it is told of and repaired.
    fileprivate func readGivenUp(_ index: LogIndex) {
        let bound = NIOLoopBound(self, eventLoop: manager.eventLoop)
        let loop = manager.eventLoop
        directory.readEntries(id, from: index, to: index + 1, maxBytes: 1) { result in
            guard case .failure(let error) = result, case .entryDamaged = error else { return }
            loop.execute { bound.value.readFailed(error) }
        }
    }

    private func takeTry(_ result: Result<Void, RaftLogError>) {
        guard case .failure(let error) = result, isWorthWatching(error), var read = failedRead
        else {
            failedRead = nil
            return
        }
        read.isReading = false
        read.failures += 1
        failedRead = read
        // A repair may have ended without helping. Each one writes, so they become ever rarer.
        if read.failures >= 8, read.failures.nonzeroBitCount == 1 { seeToDamage(error) }
    }
}

extension RaftLogError {
    /// Whether a call has failed without showing any damage, as when a file cannot be opened.
    var isFailedCall: Bool {
        guard case .disk = self else { return false }
        return true
    }

    /// Whether a read has failed because of disk or files, and not of what was asked for.
    fileprivate var isFaultOfDisk: Bool {
        switch self {
        case .disk, .damaged, .entryDamaged, .baseDamaged: true
        default: false
        }
    }
}

// A leader that cannot read still writes and sends heartbeats, so nobody would elect another one.
extension RaftManager {
    /// Tries a failed read again, and keeps the leadership away while it fails; done at every tick.
    func tickFailedRead(of replica: Replica) {
        guard let read = replica.failedRead else { return }
        if case .entry(let index) = read.place, index < replica.log.firstIndex {
            // The entry was left behind. It stays damaged in its file, but nobody needs it.
            replica.failedRead = nil
            return
        }
        if case .entries(let from, _, _) = read.place, from < replica.log.firstIndex {
            replica.failedRead = nil
            return
        }
        if read.holdsUpReaders, ticks >= read.nextHandover, replica.leadership.isLeader,
            let successor = ableSuccessor(of: replica)
        {
            replica.failedRead?.holdsUpReaders = false
            replica.failedRead?.nextHandover = ticks + FailedRead.pauseTicks
            // First, so that the successor does not hand it back.
            declineToLead(replica)
            LogLines.leavesUnreadableLog(replica, for: successor, logger)
            transferLeadership(of: replica.id, to: successor)
        }
        guard ticks >= read.nextTry else { return }
        replica.failedRead?.nextTry = ticks + FailedRead.pauseTicks
        if replica.failsToRead { declineToLead(replica) }
        if !read.isReading { replica.readAgain(read.place) }
    }

    /// Sees to damage that the writers have met; done at every tick.
    func readGivenUpBatches() {
        for storage in storages {
            for (group, indexes) in storage.log.takeGivenUp(ofShard: shard.number) {
                guard let replica = table[group], !replica.isSuspect else { continue }
                for index in indexes { replica.readGivenUp(index) }
            }
        }
    }

    /// Keeps all leaderships away from a directory; to be called regularly while its reads hang.
    ///
    /// Followers tell of it, too: so if the disks of all replicas hang, nothing moves in a circle.
    public func leaveHangingReads(in directory: DirectoryID) {
        eventLoop.preconditionInEventLoop()
        leaveLeaderships(in: directory, say: LogLines.leavesUnreadableLog)
    }

    /// Keeps all leaderships away; to be called regularly while this daemon has no metadata.
    public func leaveForLackOfMetadata() {
        eventLoop.preconditionInEventLoop()
        for directory in directories {
            leaveLeaderships(in: directory.directoryID, say: LogLines.leavesWithoutMetadata)
        }
    }

    private func leaveLeaderships(in directory: DirectoryID, say: (Replica, NodeID, Logger) -> Void)
    {
        guard let storage = storage(directory), ticks >= storage.nextHandover else { return }
        storage.nextHandover = ticks + FailedRead.pauseTicks
        for replica in table.replicas where replica.storage === storage && !replica.isSuspect {
            declineToLead(replica)
            guard replica.leadership.isLeader, let successor = ableSuccessor(of: replica) else {
                continue
            }
            say(replica, successor, logger)
            transferLeadership(of: replica.id, to: successor)
        }
    }

    /// Lets all other members know that this one should not lead.
    func declineToLead(_ replica: Replica) {
        for node in replica.members where node != replica.nodeID {
            let message = RepairMessage.emptyQuestion(from: replica, to: node)
            sender?.send(replica.id, message, chain: nil, on: .live)
        }
        scheduleFlush()
    }
}
