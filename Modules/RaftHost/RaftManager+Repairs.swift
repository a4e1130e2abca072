import DequeModule
import Model
import NIOCore
import Raft
import RaftLog
import Synchronization
import Telemetry

/// What replicas say to each other about damaged entries.
///
/// These are messages that Raft knows and that mean nothing to it, told by their context: the
/// refusal of an append that was answered long ago, and an append from somebody who does not lead.
/// So they travel like all others, and a daemon that does not know them ignores the question.
enum RepairMessage {
    /// `REPAIR` in the letters' codes.
    static let context: UInt64 = 0x5245_5041_4952

    /// Whether a message is not for the core.
    static func isOne(_ message: Message) -> Bool {
        message.context == context
            && (message.type == .append || message.type == .snapshot
                || (message.type == .appendResponse && message.reject))
    }

    /// Asks another replica for an entry, or for a run of them.
    static func question(_ wanted: ClosedRange<LogIndex>, from: Replica, to node: NodeID) -> Message
    {
        var message = emptyQuestion(from: from, to: node)
        message.index = wanted.lowerBound
        message.rejectHint = wanted.upperBound
        return message
    }

    /// Asks for the entries from 2 to 1: nobody answers, but the sender counts as damaged.
    static func emptyQuestion(from: Replica, to node: NodeID) -> Message {
        var message = Message(type: .appendResponse, to: node, from: from.nodeID, term: from.term)
        message.index = 2
        message.rejectHint = 1
        message.reject = true
        message.context = context
        return message
    }

    /// Whether a question or an answer is about a saved state, and not about entries.
    static func isAboutState(_ message: Message) -> Bool {
        message.type == .append ? message.rejectHint != 0 : message.rejectHint == 0
    }

    /// Asks for the state after an entry.
    ///
    /// To an older release it is a question for no entries.
    static func question(stateAfter index: LogIndex, from: Replica, to node: NodeID) -> Message {
        var message = Message(type: .appendResponse, to: node, from: from.nodeID, term: from.term)
        message.index = index
        message.reject = true
        message.context = context
        return message
    }

    /// Asks another replica for its snapshot, which stands for an entry.
    ///
    /// To an older release it is a question for that entry.
    static func question(snapshotOf index: LogIndex, from: Replica, to node: NodeID) -> Message {
        var message = question(index...index, from: from, to: node)
        message.commit = index
        return message
    }

    /// Whether a question asks for a snapshot.
    static func isForSnapshot(_ question: Message) -> Bool { question.commit != 0 }

    /// Answers with a snapshot; only replicas that know this answer ask for it.
    static func answer(snapshot: Snapshot, from: Replica, to node: NodeID) -> Message {
        var message = Message(type: .snapshot, to: node, from: from.nodeID, term: from.term)
        message.snapshot = snapshot
        message.context = context
        return message
    }

    /// Answers with a state, in the place of the entry after which it was saved.
    static func answer(state: StatePoint, from: Replica, to node: NodeID) -> Message {
        let point = state.point
        let entry = Entry(term: point.term, index: point.index, payload: Payload(state.state))
        var message = answer([entry], from: from, to: node)
        message.rejectHint = point.index
        return message
    }

    /// Answers that a snapshot stands for the entries here; a daemon of another release ignores it.
    ///
    /// With `reject` a leader adds that the group can do without the replica that has asked.
    static func isCompacted(_ last: LogIndex, from: Replica, to node: NodeID) -> Message {
        var message = answer([], from: from, to: node)
        message.index = last
        message.reject = from.canDoWithout(node)
        message.commit = from.core.commit
        return message
    }

    /// Answers with the entries.
    static func answer(_ entries: [Entry], from: Replica, to node: NodeID) -> Message {
        var message = Message(type: .append, to: node, from: from.nodeID, term: from.term)
        message.index = (entries.first?.index ?? 1) - 1
        message.entries = EntryList(entries)
        message.context = context
        return message
    }
}

/// Damaged entries are fetched from other replicas, whoever leads, and written again.
extension RaftManager {
    /// Asks for damaged entries whose turn it is; called at every tick.
    func repair(_ replica: Replica) {
        guard replica.isDamaged, !replica.isSuspect else { return }
        let first = replica.log.firstIndex
        if replica.repairs.entries.contains(where: { $0.damage.last < first }) {
            // A snapshot stands for them now.
            replica.repairs.entries.removeAll { $0.damage.last < first }
        }
        if ticks % 10 == 0 { replica.leaveDeletedDamageBehind() }
        let others = replica.repairSources
        guard !others.isEmpty else { return }
        replica.askForSnapshot(among: others)
        let count = min(replica.repairs.entries.count, Repairs.requestsMax)
        var run: ClosedRange<LogIndex>?
        for place in 0..<count {
            replica.repairs.entries[place].ticksLeft -= 1
            let entry = replica.repairs.entries[place]
            guard entry.ticksLeft < 0 else { continue }
            if run?.contains(entry.damage.index) == true {
                replica.repairs.entries[place].ticksLeft = Repairs.patience.first
                continue
            }
            let left = others.filter { entry.compacted[$0] == nil }
            let (first, longest) = Repairs.patience
            let rounds = entry.attempts / others.count
            replica.repairs.entries[place].attempts += 1
            replica.repairs.entries[place].ticksLeft = min(longest, first << min(rounds, 8))
            // What is applied and nobody has any more comes with the records before their logs.
            let isApplied = entry.damage.last <= replica.applied
            guard !left.isEmpty || !isApplied else { continue }
            // The leader's answer tells whether to go on waiting.
            let asksAll = left.isEmpty || (!isApplied && entry.isHopeless(askedOf: others.count))
            let asked = asksAll ? others : left
            let node = asked[entry.attempts % asked.count]
            let last = replica.repairs.lastWanted(with: entry, commit: replica.commit)
            let wanted = entry.damage.index...max(last, entry.damage.index)
            if last > entry.damage.last { run = wanted }
            let question = RepairMessage.question(wanted, from: replica, to: node)
            sender?.send(replica.id, question, chain: nil, on: .live)
        }
        replica.repairs.letOthersPass(first: count, askedOf: others.count)
        scheduleFlush()
    }

    /// Takes a question for an entry, or the answer to one.
    func receiveRepair(_ received: ReceivedMessage) {
        let message = received.message
        guard let replica = table[received.group], message.to == replica.nodeID,
            !replica.isSuspect, replica.repairSources.contains(message.from)
        else { return }
        if message.type == .snapshot { return replica.skip(to: message) }
        if message.type == .append {
            if RepairMessage.isAboutState(message) { return replica.takeFirstState(received) }
            take(message, for: replica)
        } else {
            replica.repairs.asked[message.from] = ticks
            if message.index <= message.rejectHint {
                replica.repairs.askedForEntries[message.from] = ticks
            }
            if RepairMessage.isForSnapshot(message) {
                return replica.sendSnapshot(to: message.from)
            }
            answer(message, of: replica)
        }
    }

    /// Sends entries or a state to a replica that has lost them, if they are whole here.
    private func answer(_ question: Message, of replica: Replica) {
        if RepairMessage.isAboutState(question) {
            guard mayReadForOthers else { return postpone(question: question, of: replica) }
            return replica.sendState(after: question.index, to: question.from)
        }
        let (first, last) = (question.index, question.rejectHint)
        replica.repairs.noteLacking(question.from, from: first, through: last)
        if first <= last, first < replica.log.firstIndex {
            let gone = min(last, replica.log.firstIndex - 1)
            let answer = RepairMessage.isCompacted(gone, from: replica, to: question.from)
            sender?.send(replica.id, answer, chain: nil, on: .live)
            return scheduleFlush()
        }
        guard first <= last, last <= replica.log.lastIndex,
            sender?.takesCatchUp(to: question.from.owner) ?? false
        else { return }
        guard mayReadForOthers else { return postpone(question: question, of: replica) }
        repairsUnderWay += 1
        let bound = NIOLoopBound((self, replica), eventLoop: eventLoop)
        let loop = eventLoop
        replica.directory.readEntries(
            replica.id,
            from: first,
            to: last + 1,
            maxBytes: Repairs.answerBytesMax
        ) { result in
            loop.execute {
                let (manager, replica) = bound.value
                manager.repairsUnderWay -= 1
                defer { manager.answerPostponedQuestions() }
                guard !replica.isStopped, !replica.isSuspect else { return }
                switch result {
                case .success(let entries):
                    // The first part of a long run will do: the rest is asked for next.
                    guard !entries.isEmpty else { return }
                    let answer = RepairMessage.answer(entries, from: replica, to: question.from)
                    manager.sender?.send(replica.id, answer, chain: nil, on: .catchUp)
                    manager.scheduleFlush()
                case .failure(let error): replica.readFailed(error)
                }
            }
        }
    }

    private var mayReadForOthers: Bool {
        shard.common.repairs.load(ordering: .relaxed) < Repairs.readsMax
    }

    /// Keeps one question of each group until it may be read for.
    ///
    /// Groups that a start has found damaged ask in the same tick, and do so each time again.
    private func postpone(question: Message, of replica: Replica) {
        guard replica.repairs.postponedQuestion == nil else { return }
        replica.repairs.postponedQuestion = question
        groupsWithQuestions.append(replica.id)
    }

    /// Answers questions that had to wait; called when a read has ended, and at every tick.
    func answerPostponedQuestions() {
        while mayReadForOthers, let group = groupsWithQuestions.popFirst() {
            guard let replica = table[group],
                let question = replica.repairs.postponedQuestion.take(),
                !replica.isStopped, !replica.isSuspect,
                replica.repairSources.contains(question.from)
            else { continue }
            answer(question, of: replica)
        }
    }

    /// Writes entries again that another replica has sent.
    private func take(_ answer: Message, for replica: Replica) {
        let entries = Array(answer.entries)
        if entries.isEmpty { return noteCompacted(answer, replica) }
        guard let first = entries.first?.index, replica.repairs.has(first) else { return }
        let haveTerms = entries.allSatisfy { (try? replica.log.term(at: $0.index)) == $0.term }
        let bound = NIOLoopBound((self, replica), eventLoop: eventLoop)
        let loop = eventLoop
        replica.directory.repair(replica.id, entries, haveTerms: haveTerms) { rows in
            loop.execute {
                let (manager, replica) = bound.value
                guard !rows.isEmpty, !replica.isStopped else { return }
                manager.repaired(rows, from: answer.from, replica)
            }
        }
    }

    /// Notes that another replica has only a snapshot of a damaged entry.
    ///
    /// A replica that has yet to apply the entry asks for that snapshot. If it can take none, it is
    /// let go when its leader can do without it; whoever places replicas has it filled anew.
    /// Without a leader it stays: its vote is needed, and it may have the newest entries. A leader
    /// itself is let go once all others have only a snapshot.
    private func noteCompacted(_ answer: Message, _ replica: Replica) {
        let (gone, entries) = (answer.index, replica.repairs.entries)
        var found = entries.firstIndex { $0.damage.last == gone }
        if found == nil {
            // The rest of a run cannot be repaired without its beginning.
            found = entries.firstIndex {
                $0.damage.index <= gone && max(gone, replica.applied) < $0.damage.last
            }
        }
        guard let place = found else { return }
        if replica.repairs.entries[place].compacted[answer.from] == nil {
            // A new source is asked at once, however often the others were asked in vain.
            if entries.allSatisfy({ $0.compacted[answer.from] == nil }) {
                replica.repairs.snapshotRequests = SnapshotRequests()
            }
            replica.repairs.entries[place].compacted[answer.from] = answer.commit
            // The next one is asked at once.
            replica.repairs.entries[place].ticksLeft = 0
        }
        let entry = replica.repairs.entries[place]
        let others = replica.repairSources
        let isGone = replica.leadership.isLeader && others.allSatisfy { entry.compacted[$0] != nil }
        // The snapshots of other groups may hold all places at its sources.
        let waitsForTurn =
            replica.repairs.snapshotRequests.mayWaitForTurn
            && entry.compacted.keys.contains { sendsPieces($0) }
        let isLetGo =
            answer.reject && answer.from == replica.core.leader && !waitsForTurn
            && entry.isHopeless(askedOf: others.count)
        guard isGone || isLetGo, entry.damage.last > replica.applied,
            replica.repairs.snapshotRequests.areInVain(at: replica.applied),
            replica.baseFetch?.snapshot == nil
        else { return }
        let next = max(entry.damage.index, replica.applied + 1)
        let reason = "entry \(next) is damaged, and the others have only a snapshot of it"
        LogLines.damaged(replica, reason, logger)
        replica.fallSilent()
    }

    private func repaired(_ rows: [EntryRow], from node: NodeID, _ replica: Replica) {
        guard let first = rows.first?.index, let last = rows.last,
            let place = replica.repairs.entries.firstIndex(where: { $0.damage.index == first })
        else { return }
        replica.log.repaired(rows)
        let damage = replica.repairs.entries.remove(at: place).damage
        if let rest = damage.rest(after: last) {
            replica.repairs.entries.insert(Repairs.Entry(damage: rest), at: place)
            replica.directory.mark(rest, of: replica.id)
        }
        replica.repairs.entries.removeAll {
            first < $0.damage.index && $0.damage.last <= last.index
        }
        replica.repairs.lastRepaired = last.index
        if last.index > damage.last {
            replica.repairs.expectsMoreUntil = ticks + Repairs.nextRunTicks
        }
        metrics.entriesRepaired.add(rows.count)
        if damageLines.names(rows.count, repairedEntriesOf: replica.id) {
            LogLines.entriesRepaired(replica, rows, from: node, logger)
        }
        // Whoever waited for them, the state machine too, asks again.
        replica.node.entriesFetched()
        markDirty(replica)
        repair(replica)
    }
}
