import DequeModule
import Model
import NIOCore
import Raft
public import RaftLog

/// The commands of a log whose records outlive their state: every replica obeys them when it
/// applies them, and so forgets the same records.
extension Replica {
    /// Appends a command to the group's log.
    ///
    /// - Thread: the event loop; `completion` is called there when it is applied here, or with the
    ///   reason why it will not be, or is not known to be.
    public func propose(
        _ command: LogCommand,
        completion: @escaping (ProposalOutcome) -> Void
    ) {
        if let failure = append(command) { return completion(failure) }
        wait(for: .committed, of: nextOffset, remember(completion))
    }

    /// Appends a command for which nobody waits: its proposer waits for what it appends next.
    ///
    /// - Returns: why it was not appended; nil if it was.
    /// - Thread: the event loop.
    public func append(_ command: LogCommand) -> ProposalOutcome? {
        manager.eventLoop.preconditionInEventLoop()
        guard acceptsProposals else { return .notLeader(node.leader) }
        do {
            try append(command.payload)
        } catch {
            return .refused("\(error)")
        }
        manager.markDirty(self)
        return nil
    }

    /// Lets the files go that hold nothing that is still wanted.
    ///
    /// A state machine must not call this while it applies an entry: its state may be saved.
    public func forgetRecords() { manager.forgetRecords(of: self) }

    /// The last applied entry that the state machine will not read again.
    public var lastDispensableEntry: LogIndex {
        stateMachine.firstNeededEntry.map { min(applied, $0 - 1) } ?? applied
    }

    /// Does what an applied command says; the state machine knows of it already.
    func obey(_ row: EntryRow, _ payload: Payload) {
        switch LogCommand(row, payload.copyBytes()) {
        case .endSegment: saveState(after: row)
        case .trim:
            manager.forgetRecords(of: self)
            saveNeededState()
        case .note: break
        case nil: preconditionFailure("group \(id): the log took an unknown command")
        }
    }

    /// Saves the state between the ends of segments, so that a start has few entries to read.
    func saveStateIfDue() {
        guard manager.ticks >= unsaved.nextTick, !unsaved.isSaving, let row = rowOfDueState
        else { return }
        unsaved.nextTick = manager.ticks + manager.options.stateTicks
        saveState(after: row)
    }

    /// The last applied entry, if enough were applied for another state; else nil.
    var rowOfDueState: EntryRow? {
        guard
            unsaved.count >= manager.options.stateEntries
                || unsaved.bytes >= manager.options.stateEntryBytes,
            log.keepsRecords,
            unsaved.bytes >= UnsavedEntries.bytesPerStateByte * unsaved.stateBytes
        else { return nil }
        return appliedRow
    }

    /// The row of the last applied entry; nil if it is lost, or is not in memory.
    var appliedRow: EntryRow? {
        guard let row = log.row(at: applied), !row.flags.contains(.lost) else { return nil }
        return row
    }

    /// Whether the next start cannot do without the newest state, because of damage before it.
    private var needsNewestState: Bool {
        lacksEntries || repairs.leftBehind != nil || isFirstStateDamaged
    }

    /// Saves the state as it is now, after the last applied entry.
    func saveState(after row: EntryRow) {
        unsaved.begin()
        if needsNewestState { storeCommit(through: row.index) }
        save(stateMachine.captureState(), after: row)
    }

    /// Lets a start after a crash know that an applied entry is committed.
    ///
    /// A start ignores states beyond the stored commit index, and that index alone is not written
    /// while the group is idle. So the members are stored again: their entry counts as committed.
    func storeCommit(through index: LogIndex) {
        guard log.keepsRecords, index > log.confIndex, !isSuspect, !isStopped else { return }
        manager.store(log.confState, at: index, of: self)
        // A new state removes the former one, which a start needs until then.
        holdStatesUntilStored()
        manager.scheduleFlush()
    }

    /// Saves the state that there was after an entry.
    func save(_ state: @escaping @Sendable () -> [UInt8], after row: EntryRow) {
        // It would hide from the next start the entry at which this replica fell silent.
        guard !isSuspect else { return }
        unsaved.isSaving = true
        guard let last = unsaved.held.indices.last else { return saveNow(state, after: row) }
        unsaved.held[last].append(PostponedState(row: row, state: state))
    }

    /// Saves a state that waits for no record of members.
    func saveNow(_ state: @escaping @Sendable () -> [UInt8], after row: EntryRow) {
        let bound = NIOLoopBound(self, eventLoop: manager.eventLoop)
        let loop = manager.eventLoop
        let saved = { @Sendable (result: Result<Int, RaftLogError>) in
            loop.execute {
                let replica = bound.value
                replica.unsaved.isSaving = false
                guard !replica.isStopped else { return }
                guard case .success(let bytes) = result else {
                    // Until then the log goes on with the one before it.
                    return replica.postpone(state, after: row, result)
                }
                replica.unsaved.stateBytes = UInt64(bytes)
                replica.stateMachine.savedState(bytes: bytes)
                // The log may begin there now.
                replica.manager.forgetRecords(of: replica)
                replica.manager.savePostponedState()
            }
        }
        let syncs = needsNewestState
        if mayBegin(after: row) {
            directory.saveNeededState(id, after: row, syncs: syncs, state, completion: saved)
        } else {
            directory.saveState(id, after: row, syncs: syncs, state, completion: saved)
        }
    }

    /// Whether nothing up to an applied entry is wanted any more.
    func mayBegin(after row: EntryRow) -> Bool {
        row.nextOffset <= stateMachine.firstOffset
            && stateMachine.firstNeededEntry.map { row.index < $0 } ?? true
    }

    /// Reads the state at the log's beginning, if consensus wants it for a replica that lags.
    ///
    /// After a daemon's return that may be so in all groups: only some are sent at a time, and
    /// consensus asks again with the next answer of that replica. But each daemon may get one from
    /// each shard: another one that is full or slow could hold all places for ever.
    func fetchFirstState() {
        guard log.wantsFirstState else { return }
        let owners = (members.filter { needsSnapshot($0) } + repairs.snapshotAskers).map(\.owner)
        let isFirst = owners.contains { manager.snapshotsByOwner[$0, default: 0] == 0 }
        guard isFirst || manager.maySendState, log.takeWantedState() else { return }
        if repairs.leftBehind == log.firstIndex - 1 {
            log.finishRead(of: blankFirstState)
            return firstStateWasRead()
        }
        manager.snapshotsUnderWay += 1
        for owner in owners { manager.snapshotsByOwner[owner, default: 0] += 1 }
        let bound = NIOLoopBound(self, eventLoop: manager.eventLoop)
        let loop = manager.eventLoop
        directory.readFirstState(id) { result in
            loop.execute {
                let replica = bound.value
                replica.manager.snapshotsUnderWay -= 1
                for owner in owners { replica.manager.snapshotsByOwner[owner, default: 0] -= 1 }
                switch result {
                case .success(let state): replica.log.finishRead(of: state)
                case .failure(let error): replica.firstStateFailed(error)
                }
                replica.firstStateWasRead()
            }
        }
    }

    /// Sends a blank state if no whole one can be had: the records are whole.
    private func firstStateFailed(_ error: RaftLogError) {
        guard !isStopped, !isSuspect else { return log.finishRead(of: nil) }
        if error.mayBeWhole || error.isFailedCall {
            // Consensus asks again, and then the disk or another leader may give the real one.
            noteFirstStateDamage("\(error)")
            _ = findsWholeFirstState()
            return log.finishRead(of: nil)
        }
        if case .damaged = error {
            noteFirstStateDamage("\(error)")
            if findsWholeFirstState() { return log.finishRead(of: nil) }
            // Nobody could replace the only voter: new copies wait until the log begins later.
            // They also wait if cleaning has still to remove what a blank state would show.
            let waits = voters == [nodeID] || log.learntEndOffset < log.entriesStartOffset
            if waits, blankFirstState == nil { return log.finishRead(of: nil) }
        }
        guard case .damaged = error, let blank = blankFirstState else {
            log.finishRead(of: nil)
            return readFailed(error)
        }
        LogLines.blankState(of: id, error, manager.logger)
        log.finishRead(of: blank)
    }

    /// What can stand for the state at the log's beginning; nil if nothing can.
    private var blankFirstState: StatePoint? {
        stateMachine.blankState(
            after: log.firstIndex - 1,
            at: log.entriesStartOffset,
            from: log.logStartOffset
        ).map { log.firstState($0) }
    }
}

/// How much a replica has applied since its state was saved.
struct UnsavedEntries {
    private(set) var count: UInt64 = 0
    private(set) var bytes: UInt64 = 0
    /// How large the last saved state was.
    var stateBytes: UInt64 = 0
    var isSaving = false
    /// The next state between the ends of segments is not saved before this tick.
    var nextTick: UInt64 = 0
    /// States at the ends of segments that found no room, in the order of their entries.
    var postponed: [PostponedState] = []
    /// For each record of members that is not durable, oldest first: the states that wait for it.
    var held: [[PostponedState]] = []

    /// States must cost little beside the records.
    static let bytesPerStateByte: UInt64 = 4

    mutating func add(_ row: EntryRow) {
        count += 1
        bytes += UInt64(row.length)
    }

    mutating func begin() { (count, bytes, isSaving) = (0, 0, true) }
}

/// Files that hold nothing but forgotten records are removed, one group after the other: it takes
/// the housekeeper's thread a while, and many groups may forget at once.
extension RaftManager {
    /// Lets a group's files go, as far as they hold nothing that is still wanted.
    func forgetRecords(of replica: Replica) {
        replica.leaveDeletedDamageBehind()
        let (log, first) = (replica.log, replica.stateMachine.firstOffset)
        let isDue =
            first > log.entriesStartOffset
            || (log.hasCleanedRecords && first == log.entriesStartOffset)
        guard isDue, !replica.isForgetting else { return }
        replica.isForgetting = true
        forgetting.append(replica)
        if forgetting.count == 1 { forgetNext() }
    }

    /// Tries once a minute what has failed: in an idle group nothing else would.
    func tickForgetting() {
        guard !failedToForget.isEmpty, ticks % 600 == 0 else { return }
        let groups = failedToForget.sorted()
        failedToForget = []
        for group in groups {
            guard let replica = table[group], !replica.isSuspect else { continue }
            replica.hideWhatIsLeftBehind()
            forgetRecords(of: replica)
        }
    }

    private func forgetNext() {
        while let first = forgetting.first, first.isStopped { forgetting.removeFirst() }
        guard let replica = forgetting.first else { return }
        // This turn knows nothing of what is forgotten or saved from now on: that needs another.
        replica.isForgetting = false
        let bound = NIOLoopBound(self, eventLoop: eventLoop)
        let loop = eventLoop
        replica.directory.trim(
            replica.id,
            below: replica.stateMachine.firstOffset,
            upTo: replica.lastDispensableEntry
        ) { result in
            loop.execute {
                let manager = bound.value
                let replica = manager.forgetting.removeFirst()
                switch result {
                case .success:
                    // An idle log must know where it begins.
                    replica.log.adoptBeginning()
                    // Cleaned records may have been in the way until now.
                    if !replica.isStopped { replica.leaveDeletedDamageBehind() }
                case .failure: manager.failedToForget.insert(replica.id)
                }
                manager.forgetNext()
            }
        }
    }
}
