import DequeModule
public import Model
import NIOCore
import Raft
public import RaftLog
import Telemetry

/// How batches enter the group's log, and who hears what became of them.
extension Replica {
    /// What the next batch is stamped with; one that has this stamp already is not copied.
    public var nextStamp: BatchStamp {
        BatchStamp(baseOffset: nextOffset, epoch: core.term.leaderEpoch)
    }

    /// Appends a batch to the group's log, stamped with its offsets and the leader's epoch.
    ///
    /// The state machine hears how it ended: see ``StateMachine/proposalEnded(_:_:)``.
    /// - Thread: the event loop.
    public func propose(
        _ batch: BatchPayload,
        _ acknowledgement: Acknowledgement,
        _ ticket: ProposalTicket
    ) {
        propose(batch, acknowledgement, .stateMachine(ticket))
    }

    /// Appends a batch to the group's log, stamped with its offsets and the leader's epoch.
    ///
    /// - Thread: the event loop; `completion` is called there too, perhaps before this returns.
    public func propose(
        _ batch: BatchPayload,
        _ acknowledgement: Acknowledgement,
        completion: @escaping (ProposalOutcome) -> Void
    ) {
        propose(batch, acknowledgement, remember(completion))
    }

    private func propose(
        _ batch: BatchPayload,
        _ acknowledgement: Acknowledgement,
        _ proposer: Proposer
    ) {
        manager.eventLoop.preconditionInEventLoop()
        guard acceptsProposals else {
            manager.metrics.proposalsMisdirected.add()
            return tell(proposer, .notLeader(core.leader))
        }
        let stamp = nextStamp
        let isStamped = batch.stamp == stamp
        let stamped =
            isStamped ? batch : batch.stamped(baseOffset: stamp.baseOffset, epoch: stamp.epoch)
        do {
            try append(Payload(stamped))
        } catch {
            manager.metrics.proposalsRefused.add()
            return tell(proposer, .refused("\(error)"))
        }
        nextOffset += Int64(batch.lastOffsetDelta) + 1
        wait(for: acknowledgement, of: stamp.baseOffset, proposer)
    }

    /// Sends the entries that were appended in this turn; called at its end.
    func sendProposals() {
        guard hasUnsentProposals else { return }
        hasUnsentProposals = false
        node.sendProposals()
    }

    /// Waits for a batch that is in the log already, and then answers as for a proposal.
    ///
    /// The answer comes when the whole log, as it is now, is as durable as `acknowledgement` asks.
    public func confirm(
        _ baseOffset: Offset,
        _ acknowledgement: Acknowledgement,
        _ ticket: ProposalTicket
    ) {
        confirm(baseOffset, acknowledgement, .stateMachine(ticket))
    }

    /// Does the same, and calls a function.
    public func confirm(
        _ baseOffset: Offset,
        _ acknowledgement: Acknowledgement,
        completion: @escaping (ProposalOutcome) -> Void
    ) {
        confirm(baseOffset, acknowledgement, remember(completion))
    }

    private func confirm(
        _ baseOffset: Offset,
        _ acknowledgement: Acknowledgement,
        _ proposer: Proposer
    ) {
        guard acceptsProposals else { return tell(proposer, .notLeader(core.leader)) }
        wait(for: acknowledgement, of: baseOffset, proposer)
    }
}

// MARK: Waiting

extension Replica {
    /// Lets somebody wait until the log, as it is now, is as durable as is asked for.
    func wait(
        for acknowledgement: Acknowledgement,
        of baseOffset: Offset,
        _ proposer: Proposer
    ) {
        let proposal = PendingProposal(
            index: core.lastIndex,
            term: core.term,
            baseOffset: baseOffset,
            acknowledgement: acknowledgement,
            proposed: .now(),
            tick: manager.ticks,
            proposer: proposer
        )
        if !isDirty { manager.markDirty(self) }
        pending.append(proposal)
    }

    /// Keeps a function until its proposal has ended.
    func remember(_ completion: @escaping (ProposalOutcome) -> Void) -> Proposer {
        nextCompletion += 1
        completions[nextCompletion] = completion
        return .completion(nextCompletion)
    }

    private func tell(_ proposer: Proposer, _ outcome: ProposalOutcome) {
        switch proposer {
        case .stateMachine(let ticket): stateMachine.proposalEnded(ticket, outcome)
        case .completion(let number): completions.removeValue(forKey: number)?(outcome)
        }
    }

    /// Answers the proposers that waited for what has happened now.
    func answerProposals() {
        if !copying.isEmpty { answerCopied() }
        guard !pending.isEmpty else { return }
        let (now, manager) = (NIODeadline.now(), manager)
        while let first = pending.first {
            let reached =
                switch first.acknowledgement {
                case .durable: first.index <= durable && !waitsForMemory(first)
                case .committed, .copied: first.index <= applied
                }
            guard reached else { return }
            pending.removeFirst()
            switch first.acknowledgement {
            case .durable: if isLate(first) { lateIndex = first.index }
            case .copied(let count) where !isHeld(first.index, by: count):
                copying.append(first)
                continue
            case .committed, .copied:
                let duration = now - first.proposed
                manager.metrics.commitDuration.recordNanoseconds(duration.nanoseconds)
                manager.commitTimes.record(duration.nanoseconds)
            }
            tell(first.proposer, first.done)
        }
    }

    /// Whether an entry is on stable storage on at least so many voters, as this leader knows.
    private func isHeld(_ index: LogIndex, by count: Int) -> Bool {
        configuration.voters.count { (progress(of: $0)?.match ?? 0) >= index } >= count
    }

    /// Answers those whose entries have reached enough voters, and those for whom too few keep up.
    ///
    /// - Parameter inSync: how many voters keep up, if some of those that answer lag.
    public func answerCopied(inSync: Int = .max) {
        while let first = copying.first, case .copied(let count) = first.acknowledgement {
            let isHeld = isHeld(first.index, by: count)
            guard isHeld || min(inSync, answeringVoters) < count else { return }
            copying.removeFirst()
            tell(first.proposer, isHeld ? first.done : .uncopied)
        }
    }

    func failProposals() {
        let failed = Array(copying) + Array(pending)
        copying = []
        pending = []
        lateIndex = 0
        for proposal in failed { tell(proposal.proposer, .notLeader(core.leader)) }
        let lost = barriers
        barriers = []
        for barrier in lost { barrier.completion(false) }
    }
}

// MARK: Memory

// An entry stays in memory until it is committed. The limit on that in the core is for one group,
// and a daemon may lead thousands.
extension Replica {
    /// After so many ticks a proposal is late: 20 seconds.
    ///
    /// That is less than the 30 seconds for which most clients wait. It is also less than the time
    /// for which a broker counts the memory of a request that has timed out.
    private static let lateTicks: UInt64 = 200

    private func isLate(_ proposal: PendingProposal) -> Bool {
        manager.ticks >= proposal.tick + Self.lateTicks
    }

    /// Whether a proposal has waited 20 seconds, and no majority has stored it yet.
    public var hasLateProposal: Bool {
        if lateIndex > core.commit { return true }
        guard let first = pending.first else { return false }
        return first.index > core.commit && isLate(first)
    }

    /// Whether a proposal that needs no commit waits for it all the same.
    ///
    /// That slows down a proposer who is faster than the followers.
    private func waitsForMemory(_ proposal: PendingProposal) -> Bool {
        proposal.index > core.commit && !isLate(proposal) && log.isTailCacheOverfull()
    }

    /// Whether a client's batch is refused, because the tail cache is overfull and a proposal has
    /// waited 20 seconds; each refusal is counted.
    ///
    /// Waiting alone would not limit the memory: proposers give up, and send more.
    public func refusesForMemory() -> Bool {
        let hasLateEntry = lateIndex > core.commit || pending.first.map(isLate) ?? false
        guard hasLateEntry, log.isTailCacheOverfull() else { return false }
        manager.metrics.proposalsRefused.add()
        return true
    }
}
