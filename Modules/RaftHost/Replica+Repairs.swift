public import Model
import NIOCore
import Raft
public import RaftLog

/// The damaged entries of a replica that others may still have.
struct Repairs {
    /// One of them.
    struct Entry {
        let damage: DamagedEntry
        /// How often others were asked for it.
        var attempts = 0
        /// Who has only a snapshot of it, and what was committed there when this was first said.
        var compacted: [NodeID: LogIndex] = [:]
        /// Who has asked for it, and so lacks it too.
        var lacking: Set<NodeID> = []
        /// Ticks until somebody is asked again.
        var ticksLeft = 0

        /// Whether so many others were asked for it often enough.
        func isHopeless(askedOf others: Int) -> Bool { attempts >= Repairs.roundsMax * others }
    }

    /// Those that are to be repaired, in the order in which they were found.
    var entries: [Entry] = []
    /// Those that were told of and that nobody else has: they are not told of again.
    var told: [LogIndex: DamagedEntry] = [:]
    /// The last damaged entry that was to be left behind; no state is saved there.
    var leftBehind: LogIndex?
    /// What is left of the entry that the state machine is about to pass over.
    var remains: EntryRemains?
    /// The entry that was repaired last.
    var lastRepaired: LogIndex?
    /// Until this tick more damage is expected, since a run was repaired a moment ago.
    var expectsMoreUntil: UInt64 = 0
    /// The state with which the log begins, if it is damaged.
    var firstState: FirstStateRepair?
    /// Whether the start found no whole state, and went on with a blank one.
    var hasLostState = false
    /// Whether more than single entries cannot be read, and nobody else has them.
    var hidesEntries = false
    /// Whether all records before the log are to be fetched next, not only the damaged ones.
    var wantsWholeBase = false
    /// How many fetches of records before the log have ended with an error since one was taken.
    var failedFetches = 0
    /// How many have ended in any way since these records were found damaged.
    var endedFetches = 0
    /// Who was asked in vain for records before the log; the next fetch asks another, if it can.
    var silentSource: NodeID?
    /// The entry of the last snapshot whose records have found no room on the disk.
    var snapshotWithoutRoom: LogIndex?
    /// Whether the journal says that the log cannot begin behind an entry that was cleaned away.
    var hasToldOfPlace = false
    /// Whether the refusal of another replica's records was logged; false once some are taken.
    var hasToldOfRefusal = false

    /// How often a snapshot was asked for in the place of damaged entries.
    var snapshotRequests = SnapshotRequests()
    /// The replicas that have asked for a snapshot, while its state is being read.
    var snapshotAskers: [NodeID] = []

    /// When other replicas have asked for damaged entries, or declined to lead; in ticks.
    var asked: [NodeID: UInt64] = [:]
    /// The same without those that have only declined, as they do behind a slow link.
    var askedForEntries: [NodeID: UInt64] = [:]
    /// When other replicas have asked for records before the log; in ticks.
    var askedForBase: [NodeID: UInt64] = [:]
    /// A question of another replica that came while too many entries were being read.
    var postponedQuestion: Message?

    /// With so many more appends of the present leader it is asked for a damaged entry again.
    var remindersLeft = 0

    /// Ticks for which a leader that cannot go on keeps silent, so that another one is elected.
    var silentTicks = 0

    /// How long that is; longer than any election takes.
    static let silentTicksMax = 50
    /// So often a learner repeats its first question to a new leader.
    static let remindersMax = 3
    /// After so many rounds in vain nobody else who answers has an entry.
    static let roundsMax = 3
    /// After so many a damaged member is no longer kept for an entry; about a minute with two.
    static let roundsBeforeRemoval = 10
    /// The same for damaged records before the log, in fetches; about two minutes without answers.
    ///
    /// It is longer while their source sends to other groups.
    static let fetchesBeforeRemoval = 4

    /// More than these are found again when they are read again.
    static let entriesMax = 1024
    /// So many are asked for at once.
    static let requestsMax = 16
    /// So many are read for others at once.
    static let readsMax = 4
    /// A run of lost entries that is longer is not sent at once.
    static let answerBytesMax = 32 << 20

    /// So many entries are asked for together where damage seems to go on.
    static let runLength: UInt64 = 1024
    /// For so many ticks after such a run the replica counts as damaged: reads may find more.
    static let nextRunTicks: UInt64 = 20

    /// The last entry to ask for together with a damaged one.
    ///
    /// Reads find damage entry by entry. If it goes on behind what was just repaired, a whole file
    /// may be lost, and one entry for each tick could take days. Only the first attempt asks for a
    /// run, since a replica that lacks its end does not answer at all.
    func lastWanted(with entry: Entry, commit: LogIndex) -> LogIndex {
        let damage = entry.damage
        guard entry.attempts == 0, damage.index == damage.last, let lastRepaired,
            lastRepaired < damage.index, damage.index <= lastRepaired + Self.runLength
        else { return damage.last }
        return max(damage.last, min(commit, damage.index + (Self.runLength - 1)))
    }

    /// Puts entries for which everybody was asked often enough behind all others.
    ///
    /// - Parameter count: how many are looked at from the beginning on.
    /// - Parameter others: how many replicas are asked.
    mutating func letOthersPass(first count: Int, askedOf others: Int) {
        guard entries.count > count else { return }
        let isHopeless = { (entry: Entry) in entry.isHopeless(askedOf: others) }
        let asked = entries.prefix(count)
        entries.removeFirst(count)
        entries.insert(contentsOf: asked.filter { !isHopeless($0) }, at: 0)
        entries += asked.filter(isHopeless)
    }

    /// Notes that another replica has asked for the entries from `first` through `last`.
    mutating func noteLacking(_ node: NodeID, from first: LogIndex, through last: LogIndex) {
        guard first <= last else { return }
        for place in entries.indices
        where entries[place].damage.index <= last && first <= entries[place].damage.last {
            entries[place].lacking.insert(node)
        }
    }

    /// Whether no further damaged entry can be noted.
    var isFull: Bool { entries.count + told.count >= Self.entriesMax }

    /// Whether damage that begins with this entry is to be repaired.
    func has(_ index: LogIndex) -> Bool { entries.contains { $0.damage.index == index } }

    /// Ticks until the next replica is asked, at first and at most.
    static let patience = (first: 5, longest: 100)
}

extension Replica {
    /// Whether entries of this replica's log are damaged that others may have.
    ///
    /// It votes, acknowledges and serves whatever else it has, and leaves leading to a whole one if
    /// there is one.
    public var isDamaged: Bool { !repairs.entries.isEmpty }

    /// Whether anything in this replica's log cannot be read, though nobody may have it any more.
    public var lacksEntries: Bool {
        isDamaged || isBaseDamaged || repairs.hidesEntries
            || manager.ticks < repairs.expectsMoreUntil
            || repairs.told.keys.contains { $0 >= log.firstIndex }
    }

    /// Whether the clock of this replica's core stands still in this tick.
    ///
    /// A damaged replica waits longer for a leader, so that a whole one comes first. As a leader it
    /// must send everything that it has; if nobody can give back an entry that was never
    /// committed, it keeps silent for a while: others can go on without that one.
    func pauses(at tick: UInt64) -> Bool {
        if hold != nil || awaitsNewerCopy(at: tick) { return true }
        guard isDamaged else { return false }
        guard core.role == .leader else { return tick % 2 == 1 }
        if repairs.silentTicks > 0 {
            repairs.silentTicks -= 1
            return true
        }
        let others = max(1, members.count - 1)
        let place = repairs.entries.firstIndex {
            $0.damage.last > core.commit && $0.attempts > Repairs.roundsMax * others
        }
        guard let place else { return false }
        repairs.entries[place].attempts = 0
        repairs.silentTicks = Repairs.silentTicksMax
        return true
    }

    /// The other replicas that are asked for damaged entries: the members, and the leader.
    ///
    /// A replica that waits at a damaged entry applies no change of members behind it. So it may
    /// know former members only, or none if it has just joined.
    var repairSources: [NodeID] {
        var nodes = members
        if core.leader != .none, !nodes.contains(core.leader) { nodes.append(core.leader) }
        return nodes.filter { $0 != nodeID }
    }

    /// Asks a new leader for a damaged entry at once, so that it knows of the damage.
    ///
    /// Its turn may come only after half a minute. By then it could have given this replica a vote,
    /// and removed a whole one.
    func askNewLeaderForRepair() {
        repairs.remindersLeft = isDamaged && !voters.contains(nodeID) ? Repairs.remindersMax : 0
        askLeaderForRepair()
    }

    /// Repeats a learner's question before it answers one of a new leader's first appends.
    ///
    /// The first question is lost if there was no connection yet. No timer would do: the answer to
    /// the append may get this replica its vote within a tick.
    func remindLeader(before message: Message) {
        guard repairs.remindersLeft > 0, message.type == .append, message.from == leadership.leader
        else { return }
        repairs.remindersLeft -= 1
        askLeaderForRepair()
    }

    private func askLeaderForRepair() {
        let leader = leadership.leader
        guard leader != .none, leader != nodeID, let damage = repairs.entries.first?.damage
        else { return }
        let question = RepairMessage.question(damage.index...damage.last, from: self, to: leader)
        manager.sender?.send(id, question, chain: nil, on: .live)
        manager.scheduleFlush()
    }

    /// Whether this replica leads, and other voters than the given one make a majority.
    ///
    /// Followers count if they answer and are whole: a damaged one may fall silent, too.
    /// One that is far behind or has a full disk does not: writes would have to wait for it.
    func canDoWithout(_ node: NodeID) -> Bool {
        guard leadership.isLeader else { return false }
        let sound = voters.filter { voter in
            guard voter != node, progress(of: voter)?.isActive == true else { return false }
            if voter == nodeID { return true }
            return hasRoom(on: voter) && !isFarBehind(voter) && !manager.needsRepair(voter, self)
        }
        return [configuration.voters, configuration.votersOutgoing].allSatisfy { half in
            half.isEmpty || half.count(where: sound.contains) > half.count / 2
        }
    }

    /// Whether no other replica can have what this one has lost.
    public var isOnlyCopy: Bool { configuration.voters == [nodeID] && members == [nodeID] }

    /// Notes that a read of this replica's log has failed.
    ///
    /// A damaged entry is fetched from another replica. Damage that hides more than that makes this
    /// one fall silent, unless it is the only one: then it serves what it can.
    /// A leader whose reads go on failing hands over.
    /// - Parameter offset: the record that was to be read, if it was one.
    /// - Thread: the event loop.
    public func readFailed(_ error: RaftLogError, at offset: Offset? = nil) {
        manager.eventLoop.preconditionInEventLoop()
        guard !isStopped else { return }
        watchFailedRead(error, at: offset)
        seeToDamage(error)
    }

    /// Has repaired what a read has found, or falls silent.
    func seeToDamage(_ error: RaftLogError) {
        if case .entryDamaged(let entry) = error { return noteDamage(entry) }
        if case .baseDamaged = error { return noteBaseDamage("\(error)") }
        // The log was trimmed or cleaned while the read waited for its turn: nothing is wrong.
        if case .compacted = error { return }
        LogLines.coldReadFailed(self, error, manager.logger)
        guard case .damaged(let path, let reason) = error, !isSuspect else { return }
        if isOnlyCopy {
            repairs.hidesEntries = true
            return
        }
        LogLines.damaged(self, "\(path): \(reason)", manager.logger)
        fallSilent()
    }

    /// Notes an entry that cannot be read: others are asked for it, if there are any.
    func noteDamage(_ damage: DamagedEntry) {
        // What the log has left behind must not take the places of new damage.
        if repairs.isFull { repairs.told = repairs.told.filter { $1.last >= log.firstIndex } }
        // It is news if an entry that the disk has refused turns out to be wrong.
        let isTold = repairs.told[damage.index].map { damage.mayBeWhole || !$0.mayBeWhole } ?? false
        guard damage.last >= log.firstIndex, !repairs.has(damage.index), !isTold, !repairs.isFull
        else { return }
        if manager.damageLines.names(damagedEntryOf: id) {
            LogLines.entryDamaged(self, damage, manager.logger)
        }
        // No repair would take the mark away, and the next start would call the entry lost.
        if !isOnlyCopy || !damage.mayBeWhole { directory.mark(damage, of: id) }
        if isOnlyCopy {
            repairs.told[damage.index] = damage
            leaveDeletedDamageBehind()
        } else {
            repairs.entries.append(Repairs.Entry(damage: damage))
        }
    }

    /// Notes the damage that a start has found, and that which was `known` before it.
    ///
    /// What was known, and has nothing that is still wanted, is left behind at once. The journal
    /// has named it before, and to ask others again would only keep this replica from leading.
    func noteDamageAtStart(_ found: [DamagedEntry], known: [DamagedEntry]) {
        leaveBehind(known.filter { isDeleted($0) })
        let end: LogIndex = repairs.leftBehind ?? 0
        for damage in found + known where damage.last > end { noteDamage(damage) }
    }

    /// The entries of the log that nobody has, as far as their records are deleted.
    private var deletedDamage: [DamagedEntry] {
        guard isDamaged || !repairs.told.isEmpty else { return [] }
        let others = max(1, members.count - 1)
        let hopeless = repairs.entries.filter { $0.isHopeless(askedOf: others) }.map(\.damage)
        return (hopeless + repairs.told.values).filter { isDeleted($0) }
    }

    /// Whether damaged entries are still in the log, although their records are deleted.
    private func isDeleted(_ damage: DamagedEntry) -> Bool {
        damage.nextOffset <= stateMachine.firstOffset && damage.last >= log.firstIndex
    }

    /// The entry after the last one that nobody has and whose records are deleted; 0 without any.
    ///
    /// New replicas wait until the state machine needs no entry before it.
    public var deletedDamageEnd: LogIndex {
        guard let last = deletedDamage.map(\.last).max() else { return 0 }
        return last + 1
    }

    /// Whether nobody has an entry that the log is to leave behind; a refused read does not count.
    public func hasGivenUp(_ index: LogIndex) -> Bool {
        deletedDamage.contains { !$0.mayBeWhole && $0.index <= index && index <= $0.last }
    }

    /// Whether an entry is damaged, and not all others were asked for it often enough yet.
    public func stillAsks(for index: LogIndex) -> Bool {
        let others = max(1, members.count - 1)
        return repairs.entries.contains { entry in
            entry.damage.index <= index && index <= entry.damage.last
                && !entry.isHopeless(askedOf: others)
        }
    }

    /// Lets the log begin behind entries that nobody has, once their records are deleted.
    ///
    /// Otherwise no other replica could be filled until their whole segment has gone. The files
    /// stay as they are, so the next start does the same (`noteDamageAtStart`). A replica that
    /// lacks the beginning gets a blank state.
    ///
    /// This is also called while a trim is applied. The saved state then includes that trim, and a
    /// start applies it again, which changes nothing. With any other entry that would be wrong.
    func leaveDeletedDamageBehind() { leaveBehind(deletedDamage) }

    private func leaveBehind(_ deleted: [DamagedEntry]) {
        guard !deleted.isEmpty, !isSuspect, !log.hasCleanedRecords else { return }
        let (first, dispensable) = (stateMachine.firstOffset, lastDispensableEntry)
        let unneeded = deleted.filter { $0.last <= dispensable }
        guard let damage = unneeded.max(by: { $0.last < $1.last }),
            damage.last > repairs.leftBehind ?? 0,
            stateMachine.blankState(after: damage.last, at: damage.nextOffset, from: first) != nil
        else { return }
        repairs.leftBehind = damage.last
        // The next start must not need the entry: it would wait for others to give it back.
        storeCommit(through: applied)
        // The end of a segment has its state already, and the log may be about to begin with it.
        if let row = appliedRow, !row.flags.contains(.endsSegment) { saveState(after: row) }
        hideWhatIsLeftBehind()
    }

    /// Lets the log begin behind the damage that was given up, unless it does so already.
    func hideWhatIsLeftBehind() {
        guard let last = repairs.leftBehind, last >= log.firstIndex, !log.hasCleanedRecords
        else { return }
        let bound = NIOLoopBound(self, eventLoop: manager.eventLoop)
        let loop = manager.eventLoop
        directory.hideEntries(of: log, through: last) { _ in
            loop.execute {
                let replica = bound.value
                guard !replica.isStopped, !replica.isSuspect else { return }
                replica.log.adoptBeginning()
                if last >= replica.log.firstIndex {
                    replica.manager.failedToForget.insert(replica.id)
                }
                replica.node.entriesFetched()
                replica.manager.markDirty(replica)
            }
        }
    }

    /// The last damaged entry that is applied here while others have cleaned it away, and the rest
    /// lack it too; nil if there is none whose records are wanted.
    ///
    /// They cannot be read, and no cleaning gets past them: the log has to begin behind it, with
    /// what others have left of the records before that.
    var entryCleanedAway: Repairs.Entry? {
        guard isDamaged, stateMachine.keepsRecords else { return nil }
        let others = members.filter { $0 != nodeID }
        let last = lastDispensableEntry
        let wanted = repairs.entries.filter { entry in
            entry.damage.last <= last && entry.damage.nextOffset > stateMachine.firstOffset
        }
        // Others may have forgotten the records by a command that is not applied here yet.
        let cleaned = wanted.filter { entry in
            others.contains { entry.compacted[$0] != nil }
                && others.allSatisfy { node in
                    entry.compacted[node].map { $0 <= applied } ?? entry.lacking.contains(node)
                }
        }
        return cleaned.max { $0.damage.last < $1.damage.last }
    }

    /// Learns that nobody else is left who could give back what is damaged here.
    func endRepairs() {
        let damaged = repairs.entries.map(\.damage)
        repairs.entries = []
        for damage in damaged { noteDamage(damage) }
    }

    /// Whether the state machine waits at `index` for an entry that nobody will give back.
    func waitsInVain(for damage: DamagedEntry, at index: LogIndex) -> Bool {
        isOnlyCopy && !damage.mayBeWhole && index == applied + 1
    }

    /// Has the state machine pass over an entry that nobody has any more, as it does at a start.
    ///
    /// - Parameter index: the entry that it needs next.
    /// - Parameter remains: what is left of that entry.
    /// - Returns: whether it goes on.
    func passes(_ damage: DamagedEntry, at index: LogIndex, remains: EntryRemains?) -> Bool {
        guard waitsInVain(for: damage, at: index), log.pass(over: damage, from: index) else {
            return false
        }
        repairs.remains = remains
        return true
    }

    /// Tells the state machine of a lost entry what a start would; false if it must stop.
    ///
    /// - Parameter row: the one that stands for the entry, and knows only its place.
    func lose(_ row: EntryRow) -> Bool {
        guard let remains = repairs.remains, remains.row.index == row.index else {
            return stateMachine.lost(row)
        }
        repairs.remains = nil
        if let bytes = remains.bytes { stateMachine.salvage(remains.row, from: bytes) }
        return stateMachine.lost(remains.row)
    }
}

extension RaftManager {
    /// Lets a state machine save what it can of a damaged entry at a start; false if it must stop.
    func lose(_ row: EntryRow, of log: GroupLog, _ stateMachine: any StateMachine) -> Bool {
        if let remains = storage(of: log).log.remains(of: row, in: log.identity.group) {
            stateMachine.salvage(row, from: remains)
        }
        return stateMachine.lost(row)
    }
}
