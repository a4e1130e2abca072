import DequeModule
import Disk
public import Model
import NIOCore
import Raft
import RaftLog
import Telemetry

/// Records that cleaning has left before a log: whoever takes the leader's state at its beginning
/// takes these too, and whoever finds his own damaged takes another replica's.
extension RaftManager {
    // MARK: Who lacks them

    /// Whether a snapshot has to wait for the records before it, which are fetched first.
    func holdsBack(_ message: Message, for replica: Replica) -> Bool {
        guard message.type == .snapshot, let snapshot = message.snapshot,
            let state = SnapshotState(snapshot.data), let first = state.baseStart
        else { return false }
        let metadata = snapshot.metadata
        // The core ignores an old snapshot. Of one whose entry it has, it needs only the index.
        let isForCore =
            message.term >= replica.core.term && metadata.index > replica.core.commit
            && (try? replica.log.term(at: metadata.index)) != metadata.term
        guard isForCore || RepairMessage.isOne(message) else { return false }
        if let fetch = replica.baseFetch, fetch.snapshot?.snapshot?.metadata == metadata,
            fetch.source == message.from
        {
            fetch.snapshot = message
            return true
        }
        // Another replica that was asked may answer late. What has come so far must not be dropped.
        if RepairMessage.isOne(message), replica.baseFetch?.snapshot != nil { return true }
        let fetch = BaseFetch(message, from: message.from)
        fetch.next = first
        replica.baseFetch = fetch
        begin(fetch, for: replica)
        return true
    }

    /// Sees to records that were found damaged, if others may have them.
    private func mendBase(of replica: Replica) {
        guard replica.isBaseDamaged || replica.isDamaged, ticks >= replica.nextBaseTick else {
            return
        }
        // Where the log cannot begin behind that entry yet, the rest need not wait for it.
        let isStuck = replica.isBaseDamaged && replica.repairs.hasToldOfPlace
        let entry = isStuck ? nil : replica.entryCleanedAway
        // The log may begin elsewhere by now.
        if !replica.log.hasCleanedRecords { replica.isBaseDamaged = false }
        guard replica.isBaseDamaged || entry != nil else { return }
        let lacking = entry.map { $0.lacking.subtracting($0.compacted.keys) } ?? []
        let doubtful = replica.repairs.silentSource.map { lacking.union([$0]) } ?? lacking
        let preferred = anotherVoter(of: replica, except: doubtful)
        guard let source = preferred ?? anotherVoter(of: replica, except: lacking) else { return }
        replica.repairs.silentSource = nil
        let fetch = BaseFetch(nil, from: source)
        fetch.next = replica.log.logStartOffset
        // What is fetched has only records: other entries that are still needed have to stay.
        fetch.entries = entry.map(\.damage.last).map { $0...max($0, replica.lastDispensableEntry) }
        fetch.keepsSound = entry == nil && !replica.repairs.wantsWholeBase
        replica.baseFetch = fetch
        begin(fetch, for: replica)
    }

    /// Any other voter: whoever only joins has nothing that is not here.
    private func anotherVoter(of replica: Replica, except: Set<NodeID> = []) -> NodeID? {
        let others = replica.voters.filter { $0 != replica.nodeID && !except.contains($0) }
        return others.isEmpty ? nil : others[Int(nextRandom() % UInt64(others.count))]
    }

    /// Makes a place for what is fetched, and asks for the first piece.
    private func begin(_ fetch: BaseFetch, for replica: Replica) {
        (fetch.isBusy, fetch.ticksLeft) = (true, 1)
        let bound = NIOLoopBound((self, replica, fetch), eventLoop: eventLoop)
        let loop = eventLoop
        let completion = { @Sendable (result: Result<BaseCopy?, RaftLogError>) in
            loop.execute {
                let (manager, replica, fetch) = bound.value
                guard replica.baseFetch === fetch, !replica.isStopped, !replica.isSuspect else {
                    return
                }
                fetch.isBusy = false
                switch result {
                case .success(let copy?):
                    fetch.copy = copy
                    fetch.keepsSound = fetch.keepsSound && copy.mayKeepSound
                    if fetch.keepsSound {
                        manager.keepSound(fetch, copy, for: replica)
                    } else {
                        manager.ask(fetch, for: replica)
                    }
                // The log is being cleaned. Damage can wait for that; a snapshot ends it.
                case .success(nil):
                    if fetch.snapshot == nil { fetch.ticksLeft = BaseFetch.patienceTicks }
                case .failure(.outOfRange) where fetch.snapshot == nil:
                    if let entry = fetch.entries?.lowerBound {
                        LogLines.cannotBegin(replica, behind: entry, manager.logger)
                    }
                    replica.endBaseFetch()
                case .failure(let error):
                    replica.fail(fetch, with: error)
                }
            }
        }
        if let snapshot = fetch.snapshot?.snapshot {
            replica.directory.copyBase(of: replica.id, before: snapshot, completion: completion)
        } else {
            replica.directory.copyDamagedBase(
                of: replica.id,
                behind: fetch.entries,
                completion: completion
            )
        }
    }

    /// Takes over what can be read here, up to what others have to be asked for.
    private func keepSound(_ fetch: BaseFetch, _ copy: BaseCopy, for replica: Replica) {
        fetch.isBusy = true
        let bound = NIOLoopBound((self, replica, fetch), eventLoop: eventLoop)
        let loop = eventLoop
        replica.directory.addSound(to: copy) { result in
            loop.execute {
                let (manager, replica, fetch) = bound.value
                guard replica.baseFetch === fetch, !replica.isStopped else { return }
                fetch.isBusy = false
                switch result {
                case .success(nil): manager.finish(fetch, copy, for: replica)
                case .success(let missing?):
                    (fetch.missing, fetch.next) = (missing, missing.lowerBound)
                    manager.ask(fetch, for: replica)
                case .failure(let error):
                    replica.fail(fetch, with: error)
                }
            }
        }
    }

    private func ask(_ fetch: BaseFetch, for replica: Replica) {
        guard let copy = fetch.copy else { return }
        fetch.ticksLeft = BaseFetch.patienceTicks
        let question = BaseMessage.question(
            fetch,
            below: fetch.missing?.upperBound ?? copy.end,
            beginning: fetch.snapshot == nil ? 0 : copy.index,
            from: replica
        )
        sender?.send(replica.id, question, chain: fetch.mark, on: .live)
        scheduleFlush()
    }

    /// Lets a tick go by for what a replica fetches, or has to.
    func tickBase(of replica: Replica) {
        guard let fetch = replica.baseFetch else { return mendBase(of: replica) }
        guard !fetch.isBusy else { return }
        fetch.ticksLeft -= 1
        guard fetch.ticksLeft <= 0 else { return }
        fetch.attempts += 1
        let isAtLeader = fetch.source == replica.core.leader && fetch.snapshot != nil
        let isInLine = sendsPieces(fetch.source) && mayHaveBase(fetch.source, replica)
        if fetch.isWhole || fetch.isInVain(waitsForTurn: isAtLeader || isInLine) {
            if !fetch.isWhole { replica.repairs.silentSource = fetch.source }
            return replica.endBaseFetch()
        }
        if fetch.keepsSound, fetch.attempts % BaseFetch.attemptsOfOne == 0 {
            fetch.source = anotherVoter(of: replica) ?? fetch.source
        }
        if fetch.copy == nil { begin(fetch, for: replica) } else { ask(fetch, for: replica) }
    }

    /// Whether a replica's daemon has lately sent records before a log, of whatever group.
    func sendsPieces(_ node: NodeID) -> Bool {
        let window = UInt64(BaseFetch.attemptsMax * BaseFetch.patienceTicks)
        return lastPieces[node.owner].map { ticks < $0 + window } ?? false
    }

    /// Whether another replica may have the records before the log, as far as is known here.
    ///
    /// It lacks them if it has left the group, asks for them itself, or needs a snapshot from here.
    private func mayHaveBase(_ node: NodeID, _ replica: Replica) -> Bool {
        guard replica.repairSources.contains(node) else { return false }
        if let asked = replica.repairs.askedForBase[node], ticks < asked + BaseFetch.lackingTicks {
            return false
        }
        guard let progress = replica.progress(of: node) else { return true }
        return progress.match >= replica.log.firstIndex - 1
    }

    private func take(_ answer: ReceivedMessage, for replica: Replica) {
        guard let fetch = replica.baseFetch, let copy = fetch.copy, !fetch.isBusy, !fetch.isWhole,
            answer.message.from == fetch.source,
            answer.message.index == LogIndex(UInt64(fetch.next.rawValue))
        else { return }
        let below = fetch.missing?.upperBound ?? copy.end
        // One of an older version says neither, which is 0.
        let (hint, learnt) = (answer.message.rejectHint, answer.message.commit)
        guard hint == 0 || hint == LogIndex(UInt64(below.rawValue)) else { return }
        let learntEnd = Offset(Int64(clamping: learnt.rawValue))
        guard let mark = answer.chain, fetch.mark ?? mark == mark else {
            return replica.endBaseFetch()
        }
        let keepsFirstState = fetch.snapshot == nil && fetch.entries == nil
        if keepsFirstState, !fetch.keepsSound, learntEnd < copy.end, fetch.neededByFirstState == nil
        {
            return takeAfterFirstState(answer, fetch, for: replica)
        }
        // Not the end of what was learnt here: damage may have hidden that.
        let reliedOn = max(replica.stateMachine.cleanedEndNeeded, fetch.neededByFirstState ?? 0)
        let needed = min(reliedOn, replica.log.entriesStartOffset)
        guard fetch.snapshot != nil || learntEnd >= needed else {
            LogLines.baseRefused(replica, from: fetch.source, learntEnd, needed: needed, logger)
            return replica.endBaseFetch()
        }
        if fetch.keepsSound {
            // It may lack deletions of what is here, or have what was deleted here.
            guard learntEnd >= copy.end else { return replica.endBaseFetch(pause: 0) }
        } else {
            fetch.mark = mark
        }
        // Without any, nothing more is left there up to the end.
        let bytes = answer.message.entries.first?.payload.copyBytes() ?? []
        (fetch.isBusy, fetch.attempts) = (true, 0)
        lastPieces[fetch.source.owner] = ticks
        let bound = NIOLoopBound((self, replica, fetch), eventLoop: eventLoop)
        let loop = eventLoop
        replica.directory.add(bytes, to: copy, learntEnd: learntEnd, below: below) { result in
            loop.execute {
                let (manager, replica, fetch) = bound.value
                guard replica.baseFetch === fetch, !replica.isStopped else { return }
                fetch.isBusy = false
                switch result {
                case .success(nil): manager.finish(fetch, copy, for: replica)
                case .success(let next?) where next >= below:
                    manager.keepSound(fetch, copy, for: replica)
                case .success(let next?):
                    fetch.next = next
                    manager.ask(fetch, for: replica)
                case .failure(let error):
                    replica.fail(fetch, with: error)
                }
            }
        }
    }

    /// Takes a piece once it is known how much cleaning the log's first state relies on.
    ///
    /// That state may be another replica's, and have forgotten more than the one in memory.
    private func takeAfterFirstState(
        _ answer: ReceivedMessage,
        _ fetch: BaseFetch,
        for replica: Replica
    ) {
        fetch.isBusy = true
        let bound = NIOLoopBound((self, replica, fetch, answer), eventLoop: eventLoop)
        let loop = eventLoop
        replica.directory.readFirstState(replica.id) { result in
            loop.execute {
                let (manager, replica, fetch, answer) = bound.value
                guard replica.baseFetch === fetch, !replica.isStopped, !replica.isSuspect else {
                    return
                }
                fetch.isBusy = false
                // If it is damaged, the one that replaces it has to fit these records.
                fetch.neededByFirstState = 0
                if case .success(let first) = result {
                    let needed = replica.stateMachine.cleanedEnd(neededBy: first.state)
                    fetch.neededByFirstState = needed
                }
                manager.take(answer, for: replica)
            }
        }
    }

    /// Lets the log begin with what has come.
    private func finish(_ fetch: BaseFetch, _ copy: BaseCopy, for replica: Replica) {
        let isFromHere = fetch.keepsSound && fetch.missing == nil
        LogLines.baseTaken(replica, from: isFromHere ? nil : fetch.source, logger)
        replica.repairs.hasToldOfRefusal = false
        fetch.isWhole = true
        fetch.ticksLeft = BaseFetch.patienceTicks
        if let snapshot = fetch.snapshot {
            replica.log.begin(with: copy)
            if RepairMessage.isOne(snapshot) { return replica.skip(to: snapshot, hasBase: true) }
            return receive(snapshot, for: replica, hasBase: true)
        }
        fetch.isBusy = true
        let bound = NIOLoopBound((replica, fetch), eventLoop: eventLoop)
        let loop = eventLoop
        replica.directory.replaceBase(by: copy) { result in
            loop.execute {
                let (replica, fetch) = bound.value
                replica.log.adoptBeginning()
                // A snapshot may have begun another fetch meanwhile, which must go on.
                let isCurrent = replica.baseFetch === fetch
                guard case .success = result else {
                    if isCurrent { replica.failBaseFetch() }
                    return
                }
                if isCurrent { replica.endBaseFetch() }
                replica.isBaseDamaged = false
                replica.repairs.wantsWholeBase = false
                replica.repairs.failedFetches = 0
            }
        }
    }

    // MARK: Who has them

    /// Takes a question for the records before a log, or the answer to one.
    func receiveBase(_ received: ReceivedMessage) {
        let message = received.message
        guard let replica = table[received.group], message.to == replica.nodeID,
            !replica.isSuspect
        else { return }
        if message.type == .append { return take(received, for: replica) }
        guard replica.members.contains(message.from) else { return }
        replica.repairs.askedForBase[message.from] = ticks
        // Without a snapshot's place it asks since what it has is damaged.
        if message.commit == 0 { replica.repairs.asked[message.from] = ticks }
        // Already now: the question may wait long for the budget.
        replica.keepSnapshot(for: message.from)
        // One that was asked again takes the place of the former one, or it might never have its
        // turn.
        let former = baseQuestions.firstIndex {
            $0.0 === replica && $0.1.message.from == message.from
        }
        if let former {
            baseQuestions[former] = (replica, received)
        } else {
            guard baseQuestions.count < Self.baseQuestionsMax / shard.map.count else { return }
            baseQuestions.append((replica, received))
        }
        answerBaseQuestions()
    }

    /// More questions than these are asked again.
    private static let baseQuestionsMax = 1024

    /// Answers those that ask for records, while the budget for replicas that lag lasts.
    func answerBaseQuestions() {
        while catchUps.hasBalance, let (replica, question) = baseQuestions.popFirst() {
            guard !replica.isStopped, !replica.isSuspect else { continue }
            answer(question, of: replica)
        }
    }

    private func answer(_ received: ReceivedMessage, of replica: Replica) {
        let question = received.message
        let (from, below) = (question.index.rawValue, question.rejectHint.rawValue)
        let isCurrent = question.commit == 0 || question.commit == replica.log.firstIndex - 1
        guard isCurrent else {
            // It would have to begin anew with the next snapshot: better now.
            let answer = BaseMessage.answer([], to: question, from: replica)
            sender?.send(replica.id, answer, chain: nil, on: .live)
            replica.snapshotIsOutdated(for: question.from)
            return scheduleFlush()
        }
        guard from < below, below <= UInt64(replica.highWatermark.rawValue),
            !replica.isPieceUnderWay(for: question),
            sender?.takesCatchUp(to: question.from.owner) ?? false
        else { return }
        let bound = NIOLoopBound((self, replica), eventLoop: eventLoop)
        let (loop, most) = (eventLoop, options.messageBytesMax)
        // What it really takes is known when it returns.
        catchUps.spend(most)
        replica.directory.readForCopy(
            replica.id,
            from: Offset(Int64(from)),
            below: Offset(Int64(below)),
            maxBytes: most,
            skipsDamaged: replica.voters == [replica.nodeID],
            firstKept: replica.stateMachine.firstOffset
        ) { result in
            loop.execute {
                let (manager, replica) = bound.value
                manager.catchUps.spend(((try? result.get().bytes.count) ?? 0) - most)
                guard !replica.isStopped, !replica.isSuspect else { return }
                switch result {
                case .success(let copied):
                    let isSame = received.chain ?? copied.mark == copied.mark
                    let bytes = isSame ? copied.bytes : []
                    if !isSame { replica.snapshotIsOutdated(for: question.from) }
                    if let lost = copied.lost { LogLines.baseLost(replica, lost, manager.logger) }
                    var answer = BaseMessage.answer(bytes, to: question, from: replica)
                    answer.commit = LogIndex(UInt64(copied.learntEnd.rawValue))
                    manager.sender?.send(replica.id, answer, chain: copied.mark, on: .catchUp)
                    replica.sentPiece(copied, for: question)
                    manager.metrics.catchUpBytes.add(bytes.count)
                    manager.scheduleFlush()
                // A snapshot that was just taken is not on disk yet. The question comes again.
                case .failure(.outOfRange): break
                case .failure(let error):
                    replica.readFailed(error, at: error.isFailedCall ? Offset(Int64(from)) : nil)
                }
            }
        }
    }
}

extension Replica {
    /// Up to where a cleaner has judged every record here; nil if that is not certain.
    ///
    /// See ``StateMachine/cleanedEndNeeded`` for how it stays so.
    public var cleanedEndOffset: Offset? {
        guard log.hasCleanedRecords, log.baseDamage == nil, baseFetch == nil else { return nil }
        return log.learntEndOffset
    }

    /// Forgets what was being fetched, whatever has become of it.
    ///
    /// - Parameter pause: so many ticks go by before damage is seen to again.
    func endBaseFetch(pause: Int = BaseFetch.pauseTicks) {
        // What does not come in one way may come in the other.
        repairs.wantsWholeBase = baseFetch?.keepsSound ?? false
        repairs.endedFetches += 1
        baseFetch = nil
        nextBaseTick = manager.ticks + UInt64(pause)
    }

    /// The same after an error: what is damaged waits twice as long each time, since every attempt
    /// may write all records before the log again.
    func failBaseFetch() {
        guard baseFetch?.snapshot == nil else { return endBaseFetch() }
        let pause = BaseFetch.pauseTicks << min(repairs.failedFetches, 7)
        repairs.failedFetches += 1
        endBaseFetch(pause: min(pause, BaseFetch.pauseTicksMax))
    }

    /// Tells of an error of the fetch that is under way, and ends it.
    fileprivate func fail(_ fetch: BaseFetch, with error: RaftLogError) {
        LogLines.baseNotTaken(self, from: fetch.source, error, manager.logger)
        if case .disk(let failure) = error, failure.isOutOfRoom,
            let index = fetch.snapshot?.snapshot?.metadata.index
        {
            repairs.snapshotWithoutRoom = index
        }
        failBaseFetch()
    }

    /// Whether this replica is behind since the cleaned records that it needs have found no room.
    ///
    /// Each try removes what it has written, so the disk does not look full.
    public var lacksRoomForCleanedRecords: Bool {
        guard let index = repairs.snapshotWithoutRoom else { return false }
        return applied < index && !isStopped && !isSuspect
    }

    /// Notes that some of the records before the log cannot be read.
    func noteBaseDamage(_ reason: String) {
        guard !isBaseDamaged else { return }
        isBaseDamaged = true
        repairs.endedFetches = 0
        LogLines.baseDamaged(self, reason, manager.logger)
        if isOnlyCopy { repairs.hidesEntries = true }
    }

    /// Lets a snapshot count as on its way, since its receiver is at work with it.
    func keepSnapshot(for node: NodeID) {
        for place in sentSnapshots.indices where sentSnapshots[place].node == node {
            sentSnapshots[place].ticksLeft = manager.options.snapshotTicksMax
            sentSnapshots[place].metFullDisk = false
        }
    }

    /// Notes that a piece goes out to a replica whose snapshot waits for it.
    fileprivate func sentPiece(_ copied: CopiedBatches, for question: Message) {
        guard let place = placeOfSnapshot(for: question) else { return }
        let piece = SentPiece(start: question.index, bytes: copied.bytes.count, at: manager.ticks)
        sentSnapshots[place].piece = piece
        let end = Offset(Int64(clamping: question.rejectHint.rawValue))
        if sentSnapshots[place].isForRepair, copied.isLast(before: end) {
            sentSnapshots[place].holdsPlace = false
        }
    }

    /// Whether the answer to the same question may still arrive.
    fileprivate func isPieceUnderWay(for question: Message) -> Bool {
        guard let place = placeOfSnapshot(for: question), let piece = sentSnapshots[place].piece
        else { return false }
        return piece.start == question.index && manager.ticks < piece.lostAt
    }

    private func placeOfSnapshot(for question: Message) -> Int? {
        // A replica that mends damage changes its source, and drops the former one's answers.
        question.commit == 0 ? nil : sentSnapshots.firstIndex { $0.node == question.from }
    }

    /// Has a newer snapshot sent in the place of one that is of no use any more.
    func snapshotIsOutdated(for node: NodeID) {
        guard sentSnapshots.contains(where: { $0.node == node }) else { return }
        sentSnapshots.removeAll { $0.node == node }
        self.node.reportSnapshot(node, failed: true)
        manager.markDirty(self)
    }
}
