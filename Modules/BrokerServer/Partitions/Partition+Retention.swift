import KafkaProtocol
import Model
import NIOCore
import RaftHost
import RaftLog

/// What a leader does so that its log does not grow for ever.
extension Partition {
    /// Ends the segment behind what was proposed so far.
    ///
    /// - Parameter now: Unix milliseconds.
    func endSegment(now: Int64) {
        proposedBytes = 0
        propose(.endSegment(time: now)) { _ in }
    }

    /// Notes a batch that was proposed: with it a segment may be large enough, or the log too long.
    ///
    /// A look once a second would be too late for that: much can be written in a second.
    func noteProposed(_ bytes: Int) {
        proposedBytes += UInt64(bytes)
        if proposedBytes >= retention.fullSegmentBytes { observer?.segmentIsFull(of: self) }
        guard !isTending, compaction == nil, retention.isTooLong(history, stable: lastStableOffset),
            // The history does not know how much cleaning has left: the look once a second does.
            replica?.log.hasCleanedRecords != true
        else { return }
        observer?.logIsTooLong(of: self)
    }

    /// Counts a committed note towards the size of its segment.
    func countNote(_ note: [UInt8], _ row: EntryRow) {
        let bytes = UInt64(row.length)
        let isOfShares = note.first == PartitionState.Section.shares.rawValue
        history.appendNote(bytes: bytes, isOfShares: isOfShares)
        noteBytes &+= bytes
        if leadership.isLeader { proposedBytes &+= bytes }
    }

    /// Lets the files go that hold nothing that is still wanted, also if they hold only notes.
    ///
    /// The replica by itself looks for such files only when the first offset has risen.
    func forgetEntries() {
        guard let replica else { return }
        // Also without any record to forget: damage may have stayed only for a held message.
        replica.forgetRecords()
        guard history.start == replica.log.entriesStartOffset, !replica.log.hasCleanedRecords
        else { return }
        // The notes of a segment that has just ended may be older than this process.
        let hasNotes = noteBytes > 0 || delays != nil || cleaning.noteSegments.bytes > 0
        guard hasNotes || isDamagedCoordinator, let loop = observer?.eventLoop else { return }
        let bound = NIOLoopBound(self, eventLoop: loop)
        // If this fails, the next saved state leads here again.
        replica.directory.trim(
            identity.group,
            below: history.start,
            upTo: replica.lastDispensableEntry
        ) { _ in
            // An idle log must know where it begins.
            loop.execute { bound.value.replica?.log.adoptBeginning() }
        }
    }

    /// Ends a segment or forgets records, if it is time; called once a second.
    ///
    /// - Parameters:
    ///   - now: Unix milliseconds.
    ///   - mayExpire: whether the time and the topic's settings can be trusted. If not, only that
    ///     goes which a client has deleted, or which a saved state contains.
    /// - Returns: whether it was.
    @discardableResult
    func tend(now: Int64, mayExpire: Bool = true) -> Bool {
        recentRejections.forgetIfOld()
        forgetCleanedTransactions()
        abortsOfUsers.follow(producers.transactions)
        guard isConfirmedLeader, !isTending else { return false }
        // The clock may have been set back.
        if history.open.bytes > 0 { openNoticed = min(openNoticed ?? now, now) }
        let noticed = openNoticed ?? now
        if let uptime = observer?.eventLoop.now {
            segmentAge.look(at: history, now: now, uptime: uptime, term: leadership.term)
        }
        let rules = mayExpire || keepsState ? retention : Retention.never
        let log = rules.limitsBytes ? measuredHistory() : history
        guard
            let command = lostTrim
                ?? rules.command(
                    for: log,
                    now: now,
                    noticed: noticed,
                    age: segmentAge,
                    stable: lastStableOffset,
                    hasNotes: noteBytes > 0 || delays != nil || !shares.groups.isEmpty,
                    isCrowded: mayExpire && isOpenSegmentCrowded
                )
        else { return false }
        if case .endSegment = command {
            guard segmentEndsUnderWay == 0 else { return false }
            proposedBytes = 0
        }
        isTending = true
        let counted = cleaning.parts.isEmpty ? history : log
        let expired: UInt64? =
            if case .trim(let offset) = command { counted.bytes(before: offset) } else { nil }
        propose(command) { [weak self] outcome in
            guard let self else { return }
            isTending = false
            guard let expired, case .done = outcome else { return }
            observer?.recordsExpired(of: self, bytes: expired)
        }
        return true
    }

    /// The trim that an only copy has obeyed and then lost with the end of its write-ahead log.
    ///
    /// Without it, share groups would wait for records whose files are gone.
    private var lostTrim: LogCommand? {
        // A read before cleaned records goes on at the first of them.
        guard let replica, history.start < logStartOffset, !replica.log.hasCleanedRecords,
            replica.isOnlyCopy
        else { return nil }
        return .trim(logStartOffset)
    }

    /// Forgets all records before an offset, as a client has asked.
    ///
    /// - Parameters:
    ///   - offset: the first one that stays; -1 deletes all that is committed now.
    ///   - completion: called with the error, or `none` when it has happened.
    func deleteRecords(
        before offset: Int64,
        completion: @escaping (KafkaError) -> Void
    ) {
        guard isConfirmedLeader, replica?.isHandingOver != true else {
            return completion(.notLeaderOrFollower)
        }
        let offset = offset == -1 ? highWatermark : Offset(offset)
        guard offset >= 0, offset <= highWatermark else { return completion(.offsetOutOfRange) }
        if offset == highWatermark { endSegmentOfNotes() }
        guard offset > logStartOffset else { return completion(.none) }
        if let trim, trim.offset >= offset { return trim.waiting.append(completion) }
        let trim = PendingTrim(to: offset, completion)
        self.trim = trim
        propose(.trim(offset)) { [weak self] outcome in
            if self?.trim === trim { self?.trim = nil }
            for completion in trim.waiting { completion(outcome.kafkaError) }
        }
    }

    /// Ends the open segment if it has nothing but notes, so that its files can go.
    ///
    /// `tend` lets such a segment grow old, although it may be full of cancelled messages.
    private func endSegmentOfNotes() {
        guard history.open.bytes > 0, history.openCount == 0, history.open.maxTimestamp < 0,
            segmentEndsUnderWay == 0
        else { return }
        endSegment(now: produces.shard.clusterTime)
    }

    /// Whether this is a coordinator's log with damage that a new saved state would replace.
    var isDamagedCoordinator: Bool {
        guard keepsState, let replica else { return false }
        return replica.lacksEntries || replica.isFirstStateDamaged
    }

    /// Saves what the coordinator knows, and forgets the records before that.
    ///
    /// Files go only once that state is durable. Those of an open transaction go after its end.
    func replaceRecordsByState(now: Int64, completion: @escaping (KafkaError) -> Void) {
        guard isConfirmedLeader else { return completion(.notLeaderOrFollower) }
        proposedBytes = 0
        propose(.endSegment(time: now)) { [weak self] outcome in
            guard let self else { return completion(.notLeaderOrFollower) }
            guard case .done = outcome else { return completion(outcome.kafkaError) }
            deleteRecords(before: lastStableOffset.rawValue, completion: completion)
        }
    }

    /// Lets records that are older than commands go by their segment files.
    ///
    /// Otherwise they would be one block, up to the first command, that goes only as a whole.
    public func recoverSegmentEnd() -> Bool {
        guard !keepsState, history.open.bytes >= Retention.segmentBytesMin else { return false }
        history.endOldSegment()
        return true
    }

    private func propose(
        _ command: LogCommand,
        completion: @escaping (ProposalOutcome) -> Void
    ) {
        guard let replica else { return completion(.notLeader(.none)) }
        guard case .endSegment(let time) = command else {
            return replica.propose(command, completion: completion)
        }
        segmentEndsUnderWay += 1
        // Timestamps that are far ahead count as this time, so it must not be too early.
        let end = LogCommand.endSegment(time: observer?.stamp(for: time) ?? time)
        replica.propose(end) { [weak self] outcome in
            self?.segmentEndsUnderWay -= 1
            completion(outcome)
        }
    }
}

/// Clients that wait until records are forgotten.
final class PendingTrim {
    /// The first offset that stays.
    let offset: Offset
    var waiting: [(KafkaError) -> Void]

    init(to offset: Offset, _ completion: @escaping (KafkaError) -> Void) {
        self.offset = offset
        waiting = [completion]
    }
}
