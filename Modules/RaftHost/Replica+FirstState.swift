import Model
import NIOCore
import Raft
import RaftLog

/// The state with which a log begins, while its file is damaged.
struct FirstStateRepair {
    /// The entry before the log.
    let index: LogIndex
    /// How often the others were asked for it.
    var rounds = 0
    /// When they are asked next; the manager's ticks.
    var nextTick: UInt64 = 0
    /// When another replica was first asked to lead because of it.
    var handoverTick: UInt64?
    /// Whether the refusal of another replica's state was logged.
    var hasToldOfRefusal = false

    /// So many ticks a replica that lags waits for another leader: 5 s.
    static let handoverTicks: UInt64 = 50
}

/// All replicas save their states after the same entries. So a damaged first state is fetched from
/// any other one whose log reaches back so far.
extension Replica {
    /// Whether the state with which the log begins is known to be damaged.
    public var isFirstStateDamaged: Bool { repairs.firstState?.index == log.firstIndex - 1 }

    /// Whether this replica was started with a blank state; no later state makes up for that.
    public var hasLostState: Bool { repairs.hasLostState }

    /// Notes that the state with which the log begins cannot be read.
    func noteFirstStateDamage(_ reason: String) {
        log.adoptBeginning()
        guard !isFirstStateDamaged, !isSuspect else { return }
        LogLines.firstStateDamaged(self, reason, manager.logger)
        if repairs.firstState == nil { manager.damagedFirstStates.append(self) }
        repairs.firstState = FirstStateRepair(index: log.firstIndex - 1)
        // With what is in memory, the next start does not need the damaged one.
        if applied >= log.firstIndex, let row = appliedRow { saveState(after: row) }
    }

    /// Whether a replica that lags may still get a whole state, from here or from another leader.
    ///
    /// Hands over if nobody has this one: the logs of the others begin later.
    func findsWholeFirstState() -> Bool {
        guard let repair = repairs.firstState, voters != [nodeID] else { return false }
        guard repair.rounds > Repairs.roundsMax, leadership.isLeader else { return true }
        let able = voters.first { $0 != nodeID && manager.couldLead($0, self, from: repair.index) }
        let since = repair.handoverTick ?? manager.ticks
        guard let able, manager.ticks < since + FirstStateRepair.handoverTicks else { return false }
        repairs.firstState?.handoverTick = since
        manager.handOver(self, to: able)
        return true
    }

    /// Asks the others for the state when it is time; called at every tick.
    fileprivate func repairFirstState() {
        if isStopped || isSuspect || !isFirstStateDamaged { repairs.firstState = nil }
        if !leadership.isLeader { repairs.firstState?.handoverTick = nil }
        guard let repair = repairs.firstState, manager.ticks >= repair.nextTick else { return }
        let (first, longest) = Repairs.patience
        let pause = min(longest, first << min(repair.rounds, 8))
        repairs.firstState?.nextTick = manager.ticks + UInt64(pause)
        repairs.firstState?.rounds += 1
        for node in members where node != nodeID {
            let question = RepairMessage.question(stateAfter: repair.index, from: self, to: node)
            manager.sender?.send(id, question, chain: nil, on: .live)
        }
        manager.scheduleFlush()
        // A person may have put the file back.
        checkFirstState()
    }

    /// Ends the repair if the state can be read.
    private func checkFirstState() {
        let bound = NIOLoopBound(self, eventLoop: manager.eventLoop)
        let loop = manager.eventLoop
        directory.readFirstState(id) { result in
            guard case .success = result else { return }
            loop.execute {
                let replica = bound.value
                guard !replica.isStopped, replica.repairs.firstState != nil else { return }
                replica.repairs.firstState = nil
                replica.manager.damagedFirstStates.removeAll { $0 === replica }
                LogLines.firstStateRepaired(replica, replica.manager.logger)
            }
        }
    }

    /// Sends the state after an entry to a replica that has lost it, if it is whole here.
    func sendState(after index: LogIndex, to node: NodeID) {
        guard log.keepsRecords, index <= applied,
            manager.sender?.takesCatchUp(to: node.owner) ?? false
        else { return }
        manager.repairsUnderWay += 1
        let bound = NIOLoopBound((manager, self), eventLoop: manager.eventLoop)
        let loop = manager.eventLoop
        directory.readState(id, after: index) { found in
            loop.execute {
                let (manager, replica) = bound.value
                manager.repairsUnderWay -= 1
                defer { manager.answerPostponedQuestions() }
                guard let found, found.state.count <= Repairs.answerBytesMax, !replica.isStopped,
                    !replica.isSuspect
                else { return }
                let answer = RepairMessage.answer(state: found, from: replica, to: node)
                manager.sender?.send(replica.id, answer, chain: found.point.chain, on: .catchUp)
                manager.scheduleFlush()
            }
        }
    }

    /// Writes the state that another replica has sent, if the same entries have led to it.
    func takeFirstState(_ answer: ReceivedMessage) {
        guard isFirstStateDamaged, let entry = answer.message.entries.first else { return }
        let state = log.firstState(entry.payload.copyBytes())
        guard entry.index == state.point.index, answer.chain == state.point.chain else { return }
        if log.hasCleanedRecords {
            // It may have forgotten aborted records that are gone there, and are still here.
            let needed = stateMachine.cleanedEnd(neededBy: state.state)
            guard needed <= cleanedEndOffset ?? 0 else {
                let source = answer.message.from
                return LogLines.firstStateRefused(self, from: source, needed, manager.logger)
            }
        }
        let bound = NIOLoopBound(self, eventLoop: manager.eventLoop)
        let loop = manager.eventLoop
        directory.repairFirstState(id, with: state) { _ in
            loop.execute { if !bound.value.isStopped { bound.value.checkFirstState() } }
        }
    }
}

extension RaftManager {
    /// Sees to damaged first states, also of replicas that rest; done at every tick.
    func tickFirstStates() {
        guard !damagedFirstStates.isEmpty else { return }
        for replica in damagedFirstStates { replica.repairFirstState() }
        damagedFirstStates.removeAll { $0.repairs.firstState == nil }
    }
}
