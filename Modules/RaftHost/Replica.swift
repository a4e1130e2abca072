import DequeModule
public import Model
import NIOCore
public import Raft
public import RaftLog
import Telemetry

/// One replica of one Raft group: the pure core, its log and its state machine, held together.
///
/// - Thread: its manager's event loop only.
/// - Invariant: `applied <= log.lastIndex`, and whatever the core reported as ready was handed to
///   the log, the sender and the state machine in that order.
public final class Replica {
    /// The group's number.
    public let id: RaftGroupID
    /// The group's log on this daemon.
    public let log: GroupLog
    /// Who leads, as this replica sees it.
    public internal(set) var leadership = Leadership.unknown {
        didSet {
            log.hasReaders = leadership.isLeader
            guard leadership.isLeader != oldValue.isLeader else { return }
            manager.leaderCount += leadership.isLeader ? 1 : -1
        }
    }
    /// Whether the log is known to differ from the group's: it takes no part any more.
    public internal(set) var isSuspect: Bool {
        didSet { if isSuspect { wake() } }
    }
    /// The last entry that the state machine has applied.
    public internal(set) var applied: LogIndex
    /// The next Kafka offset after the applied entries: consumers see everything below it.
    public internal(set) var highWatermark: Offset

    /// The members as far as changes of them were applied here.
    public internal(set) var configuration: ConfState
    /// The members whose messages the state machine wants to hear of; usually none.
    public var watchedMembers: [NodeID] = []

    /// The core, only for reading what does not change during a rest.
    ///
    /// That is term, role, leader, commit and last index. For all else use `node`.
    package private(set) var core: RaftNode
    /// Whether ticks and heartbeats go to the manager's record instead of the core.
    private(set) var isResting = false
    /// How often it has begun to rest.
    private var restCount: UInt64 = 0
    let stateMachine: any StateMachine
    unowned let manager: RaftManager
    /// What its manager keeps for the data directory that holds the log.
    unowned let storage: StorageDirectory
    var pending: Deque<PendingProposal> = []
    /// The last entry whose proposer was answered late, perhaps before its commit; 0 if none.
    var lateIndex: LogIndex = 0
    /// The functions that wait for the end of a proposal, by number.
    var completions: [UInt64: (ProposalOutcome) -> Void] = [:]
    var nextCompletion: UInt64 = 0
    /// Whether entries were appended in this turn that no member was sent.
    var hasUnsentProposals = false
    /// Proposals that are committed and wait for more voters than a majority to have them.
    var copying: Deque<PendingProposal> = []
    /// Invariant: the contexts follow each other without a gap.
    var barriers: Deque<(context: UInt64, index: LogIndex?, completion: (Bool) -> Void)> = []
    var nextBarrier: UInt64 = 1
    /// The highest index whose write has returned from the disk.
    public internal(set) var durable: LogIndex
    /// An entry that was committed without this leader's disk, and the tick that first saw that.
    var unstored: (index: LogIndex, since: UInt64)?
    /// While committed entries wait to be applied: the last applied one, and since which tick.
    var stall: (applied: LogIndex, since: UInt64)?
    /// The empty entry with which this replica began to lead; it is confirmed once that is applied.
    var firstIndexOfLeadership: LogIndex = 0
    /// The tick at which it began to lead.
    private(set) var electedAt: UInt64 = 0
    /// The offset of the next proposal while this replica leads.
    var nextOffset: Offset = 0
    var snapshotIndex: LogIndex
    /// Whether the manager will look at it at the end of this turn.
    var isDirty = false
    /// Whether entries came since the last tick: a rest would not last.
    var hasNewEntries = false
    var isStopped = false
    var isSavingSnapshot = false
    /// After one that could not be saved, no snapshot is taken before this tick.
    var nextSnapshotTick: UInt64 = 0
    var sentSnapshots: [SentSnapshot] = [] {
        didSet {
            let before = oldValue.filter { $0.holdsPlace }
            let now = sentSnapshots.filter { $0.holdsPlace }
            manager.snapshotsUnderWay += now.count - before.count
            for sent in before { manager.snapshotsByOwner[sent.node.owner, default: 0] -= 1 }
            for sent in now { manager.snapshotsByOwner[sent.node.owner, default: 0] += 1 }
            // A receiver without room stops asking for records, and is sent one snapshot after the
            // other. So the log may be cleaned in the last third of the time that it has.
            let lastTicks = manager.options.snapshotTicksMax / 3
            log.isBeginningHeld = sentSnapshots.contains { $0.ticksLeft > lastTicks }
        }
    }
    /// Records that cleaning has left before the log, on their way to here.
    var baseFetch: BaseFetch?
    /// Whether some of these cannot be read here.
    var isBaseDamaged = false {
        didSet { if isBaseDamaged { wake() } }
    }
    /// After a fetch that came to nothing, there is none of damaged ones before this tick.
    var nextBaseTick: UInt64 = 0
    /// The replicas that this one, as leader, sends old entries to.
    var catchingUp: [CatchUp] = []
    /// Whether a read of old entries has failed or was dropped, and is due again.
    var retriesReads = false {
        didSet { if retriesReads { wake() } }
    }
    /// Entries that cannot be read here, and what is done about them.
    var repairs = Repairs() {
        didSet { if isDamaged { wake() } }
    }
    /// The read that is tried again until it succeeds.
    var failedRead: FailedRead? {
        didSet { if failedRead != nil { wake() } }
    }
    /// The last entry of which the state machine has not heard, because it could not be read.
    var untold: LogIndex = 0
    /// Ticks until this replica campaigns because its leader's process is gone, or because nobody
    /// has won an election; -1 if it does not.
    var ticksToCampaign = -1
    var voteWait = VoteWait()
    var notes = LeadershipNotes()
    /// What was applied since the state was saved.
    var unsaved = UnsavedEntries()
    /// Whether it waits for its turn to remove files that hold nothing but forgotten records.
    var isForgetting = false
    /// The members that have told this one that their disks are full.
    var fullMembers = FullMembers()
    /// The first entry of the last append that would have fitted the log, but not the disk.
    var refusedIndex: LogIndex = 0
    /// If this replica comes from a backup: the member that it wants to see elected.
    var newerCopy: NewerCopy?
    /// Nil unless it is held; see ``beginHold()``.
    public internal(set) var hold: ReplicaHold?
    /// Whether the record is submitted with which this suspect replica goes on alone.
    var isSalvaged = false

    init(
        manager: RaftManager,
        storage: StorageDirectory,
        log: GroupLog,
        node: consuming RaftNode,
        stateMachine: any StateMachine,
        applied: LogIndex
    ) {
        self.id = log.identity.group
        self.log = log
        self.core = node
        self.stateMachine = stateMachine
        self.manager = manager
        self.storage = storage
        self.applied = applied
        self.durable = log.lastIndex
        self.highWatermark = log.offset(after: applied)
        self.snapshotIndex = log.firstIndex - 1
        self.isSuspect = false
        self.configuration = self.core.confState()
    }

    /// The core, woken: a replica rests no longer once anything is asked of it or done to it.
    package var node: RaftNode {
        _read {
            wake()
            yield core
        }
        _modify {
            wake()
            yield &core
        }
    }

    private func wake() { if isResting { manager.table.wake(self) } }

    /// Appends an entry; members are sent all entries of this turn at its end.
    func append(_ payload: Payload) throws(RaftError) {
        wake()
        try core.proposeUnsent(payload)
        hasUnsentProposals = true
    }

    /// Lets ticks and heartbeats go to a record; for the manager's table alone.
    func rest() {
        isResting = true
        restCount += 1
        core.releaseSpareMemory()
        // Otherwise they would stay until the next entry is applied, outside of any budget.
        log.releaseFetched()
    }

    /// Takes up what happened while it rested; for the manager's table alone.
    func wake(from rest: RaftRest) {
        isResting = false
        core.wake(from: rest)
    }

    /// Whether it may rest: no tick has any work here, except in the core.
    var mayRest: Bool {
        !hasNewEntries && !isSuspect && !isStopped && ticksToCampaign < 0 && !retriesReads
            && copying.isEmpty && sentSnapshots.isEmpty && !isDamaged && !isBaseDamaged
            && baseFetch == nil && configuration.votersOutgoing.isEmpty && rowOfDueState == nil
            && (core.commit <= durable || !leadership.isLeader) && failedRead == nil
            && !awaitsVotes && !keepsAskersWaiting
    }

    /// The data directory that holds the log.
    public var directory: LogDirectory { storage.log }

    /// Whether there is anything to do at the end of a turn after the core was stepped.
    ///
    /// A group without records is looked at in any case: it may be time for a snapshot.
    var hasNews: Bool {
        core.hasReady || !copying.isEmpty || hasUnsentProposals || log.wantsReading
            || !log.keepsRecords
    }

    /// This replica's own number.
    public var nodeID: NodeID { log.identity.node }

    /// The current term.
    public var term: Term { core.term }

    /// The last entry known to be committed; at or after `applied`.
    public var commit: LogIndex { core.commit }

    /// How many ticks ago this replica, as a follower, heard from its leader; 0 for other roles.
    public var leaderSilence: Int {
        // Asked of all replicas whenever a client asks for metadata: it must wake nobody.
        manager.table.rest(of: self)?.leaderSilence ?? core.leaderSilence
    }

    /// A number that stays the same as long as nothing changes that is told of this replica: role,
    /// leader, members, and who answers; nil while something may.
    ///
    /// - Parameter silence: so many ticks without a word from the leader mean nothing.
    public func restNumber(silence: Int) -> UInt64? {
        guard let rest = manager.table.rest(of: self), rest.isSteady(silence: silence) else {
            return nil
        }
        return restCount
    }

    /// How far a leader knows another replica's log to match its own, and whether it answers.
    public func progress(of node: NodeID) -> (match: LogIndex, isActive: Bool)? {
        guard leadership.isLeader, let progress = core.progress(of: node) else { return nil }
        // Asked of all replicas once a second: it must wake nobody.
        let isAnswering = manager.table.rest(of: self)?.isAnswering(node) ?? progress.isAnswering
        return (progress.match, isAnswering || node == nodeID)
    }

    /// How many voters keep up, as a leader knows it; itself included.
    public var answeringVoters: Int { answering(among: configuration.voters) }

    /// Whether the leader hears the majority that it needs to commit anything; while members change
    /// jointly, that is one of the old voters, too.
    public var isAnsweredByQuorum: Bool {
        [configuration.voters, configuration.votersOutgoing].allSatisfy { half in
            half.isEmpty || answering(among: half) > half.count / 2
        }
    }

    private func answering(among voters: [NodeID]) -> Int {
        guard leadership.isLeader else { return 0 }
        // Asked of all replicas once a second, like the above.
        let rest = manager.table.rest(of: self)
        return voters.count { node in
            node == nodeID
                || rest?.isAnswering(node) ?? core.progress(of: node)?.isAnswering ?? false
        }
    }
}

// MARK: Proposals

extension Replica {
    /// Whether a proposal made now would enter the log.
    ///
    /// `leadership` is what was told at the end of the last turn; the core may have stepped down
    /// since, and whoever judges a batch by what leads to it must know that at once.
    public var acceptsProposals: Bool {
        !isStopped && !isSuspect && core.role == .leader && leadership.isLeader
            && leadership.term == core.term && applied >= untold
    }

    /// Asks whether this replica still leads, by an exchange with a majority.
    ///
    /// `completion` gets true once everything that was committed when this was called is applied,
    /// and false if the leadership is lost meanwhile.
    public func readBarrier(_ completion: @escaping (Bool) -> Void) {
        manager.eventLoop.preconditionInEventLoop()
        guard acceptsProposals else { return completion(false) }
        let context = nextBarrier
        nextBarrier += 1
        barriers.append((context, nil, completion))
        node.readIndex(context: context)
        manager.markDirty(self)
    }

    func confirmBarriers(_ states: [ReadState]) {
        for state in states {
            guard let first = barriers.first?.context, state.context >= first,
                state.context - first < UInt64(barriers.count)
            else { continue }
            barriers[Int(state.context - first)].index = state.index
        }
        answerBarriers()
    }

    func answerBarriers() {
        while let first = barriers.first, let index = first.index, index <= applied {
            barriers.removeFirst()
            first.completion(true)
        }
    }
}

// MARK: Ready

extension Replica {
    /// Hands a batch of new entries, term, vote and snapshot to the log; the write follows.
    ///
    /// - Throws: `RaftLogError.malformedEntry` for entries that only a faulty leader sends.
    func prepareAppend(_ message: Message) throws(RaftLogError) -> GroupWrite {
        let isEmpty = message.term == 0 && message.vote == .none && message.commit == 0
        let hardState =
            isEmpty
            ? nil : HardState(term: message.term, vote: message.vote, commit: message.commit)
        if let first = message.entries.first, first.index <= log.lastIndex {
            stateMachine.truncated(from: first.index)
            untold = min(untold, first.index - 1)
            if isDamaged { repairs.entries.removeAll { $0.damage.last >= first.index } }
        }
        let write = try log.prepare(
            entries: message.entries,
            hardState: hardState,
            snapshot: message.snapshot
        )
        if let snapshot = message.snapshot { try restore(snapshot) }
        if !message.entries.isEmpty { hasNewEntries = true }
        message.entries.visit { entry in
            guard let row = log.row(at: entry.index) else {
                preconditionFailure("group \(id): no row for the new entry \(entry.index)")
            }
            stateMachine.appended(row, entry.payload)
        }
        return write
    }

    /// Applies committed entries and answers who waited for them.
    ///
    /// - Returns: false if an entry does not fit the log before it; then the replica is silent.
    func apply(_ message: Message) -> Bool {
        var fits = true
        message.entries.visit { entry in
            guard fits else { return }
            precondition(
                entry.index == applied + 1,
                "group \(id): entry \(entry.index) applied after \(applied)"
            )
            guard let row = log.row(applying: entry) else {
                // The snapshot that was taken for damaged entries has named a wrong offset.
                fits = false
                let reason = "entry \(entry.index) does not follow the state before it"
                LogLines.damaged(self, reason, manager.logger)
                return fallSilent()
            }
            // A state machine that lags may have to take changes whose members are known already.
            if entry.type != .normal, entry.index > log.confIndex { applyConfChange(entry) }
            if !row.flags.contains(.lost) {
                stateMachine.apply(row, entry.payload)
                if row.isCommand { obey(row, entry.payload) }
            } else if !lose(row) {
                LogLines.damaged(self, "entry \(entry.index) is lost", manager.logger)
                fallSilent()
            }
            applied = entry.index
            unsaved.add(row)
        }
        guard fits else { return false }
        highWatermark = log.offset(after: applied)
        saveStateIfDue()
        log.releaseTail(upTo: applied)
        step(message.applyResponse)
        answerBarriers()
        return true
    }

    /// Steps a message of this replica's own or of a peer.
    ///
    /// If the core refuses it, that is only logged. But two errors show a damaged log: then this
    /// replica falls silent.
    func step(_ message: Message) {
        if message.type == .timeoutNow { notes.wasAskedToLead() }
        do throws(RaftError) {
            try node.step(message)
        } catch {
            switch error {
            case .lostEntries(_, let index), .conflictsWithCommitted(let index, _):
                LogLines.diverged(self, at: index, manager.logger)
                fallSilent()
            default: LogLines.stepFailed(self, error, manager.logger)
            }
        }
    }

    private func count(_ before: Leadership, _ now: Leadership) {
        // An election that is won within one turn is never seen as a candidacy.
        let stood = now.role == .candidate || (now.role == .leader && before.role != .candidate)
        if stood, before.term != now.term { manager.metrics.elections.add() }
        if now.leader != .none, now.leader != before.leader || now.term != before.term {
            manager.metrics.leaderChanges.add()
        }
    }

    /// Takes no part in the group any more: its log is not the group's, or is damaged.
    ///
    /// Until its process ends it neither votes nor acknowledges, leads or serves; whoever places
    /// replicas finds ``isSuspect`` and puts another one in its place.
    func fallSilent() {
        guard !isSuspect else { return }
        isSuspect = true
        giveUpLeadership()
    }

    /// Fails what waits, and tells the state machine that this replica follows nobody.
    func giveUpLeadership() {
        failProposals()
        // No tick ages them any more, and other groups wait for their places.
        if !sentSnapshots.isEmpty { sentSnapshots = [] }
        leadership.role = .follower
        leadership.leader = .none
        leadership.isConfirmed = false
        stateMachine.leadershipChanged(leadership)
    }

    /// Tells the state machine and the proposers about a change of role, term or leader.
    func updateLeadership() {
        guard !isSuspect else { return }
        let now = Leadership(
            role: node.role,
            term: node.term,
            leader: node.leader,
            isConfirmed: node.role == .leader && applied >= firstIndexOfLeadership
        )
        guard now != leadership else { return }
        let before = leadership
        count(before, now)
        if now.isLeader, !before.isLeader || before.term != now.term {
            firstIndexOfLeadership = node.lastIndex
            electedAt = manager.ticks
            // The turn has handed everything to the log, entries of former terms too.
            nextOffset = log.nextOffset
            leadership = now
            leadership.isConfirmed = applied >= firstIndexOfLeadership
        } else {
            leadership = now
        }
        if before.isLeader, !now.isLeader || before.term != now.term {
            catchingUp = []
            failProposals()
            let loss = notes.loss(of: nodeID, from: before, to: now, members: configuration)
            LogLines.lostLeadership(self, loss.0, to: loss.successor, manager.logger)
            notes.stepsDown()
            if loss.0 == .quorum { LogLines.quorumLost(self, manager.logger) }
        }
        if now.leader != .none {
            ticksToCampaign = -1
            voteWait.noteLeader()
        }
        if now.leader != before.leader || now.term != before.term { askNewLeaderForRepair() }
        if leadership.isConfirmed, !before.isConfirmed || before.term != now.term {
            LogLines.leads(self, manager.logger)
            notes.follows(nodeID)
        } else if !now.isLeader {
            notes.follows(now.leader)
        }
        stateMachine.leadershipChanged(leadership)
    }
}
