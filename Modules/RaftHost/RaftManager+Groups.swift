import Logging
public import Model
import NIOCore
import Raft
public import RaftLog

extension RaftManager {
    /// Starts a group that was found on this daemon's disk, rebuilding its applied state.
    ///
    /// If its log is suspect, the replica is listed but stays silent. Other groups go on.
    ///
    /// - Parameter progress: called for every hundredth entry that is read. One log alone can take
    ///   longer than systemd waits without news.
    /// - Throws: `alreadyRunning`, `readRefused`, `shortage`, or else `storage` if the disk fails.
    public func recover(
        _ log: GroupLog,
        stateMachine: any StateMachine,
        progress: () -> Void = {}
    ) throws(RaftHostError) {
        eventLoop.preconditionInEventLoop()
        guard table[log.identity.group] == nil else {
            throw .alreadyRunning(log.identity.group)
        }
        guard !log.isSuspect else {
            return runSilent(log, stateMachine, log.suspicion ?? "damaged")
        }
        do throws(RaftLogError) {
            let known = storage(of: log).log.knownDamage(of: log)
            let replayed = try replay(log, into: stateMachine, known: known, progress: progress)
            let replica = run(log, stateMachine: stateMachine, applied: replayed.applied)
            replica.repairs.hasLostState = replayed.isFromBlank
            for change in replayed.changes { replica.applyConfChange(change) }
            replica.noteDamageAtStart(log.damagedEntries + replayed.damaged, known: known)
            if let damage = log.baseDamage { replica.noteBaseDamage(damage) }
            for path in log.restoredFiles { LogLines.rowsRestored(replica, path, logger) }
            for held in replayed.states { replica.save(held.state, after: held.row) }
            start(replica)
            scrubIfFilesAreMissing(replica.id)
            // The last process may have ended before it had done this.
            forgetRecords(of: replica)
        } catch {
            if error.isShortage { throw .shortage("\(error)") }
            if case .readRefused = error { throw .readRefused("\(error)") }
            guard case .damaged(let path, let reason) = error else { throw .storage("\(error)") }
            runSilent(log, stateMachine, "\(path): \(reason)")
        }
    }

    /// What came of the replay of a log.
    private struct Replayed {
        var applied: LogIndex
        /// The replayed changes of members that are newer than the members stored with the log.
        var changes: [Entry] = []
        /// The states behind such changes: they must not be saved before the members are.
        var states: [PostponedState] = []
        var damaged: [DamagedEntry] = []
        /// Whether it began with a blank state, since no saved one was whole.
        var isFromBlank = false
    }

    /// The newest saved state of a log; a blank one if none is whole and nobody else has it.
    private func savedState(
        of log: GroupLog,
        for stateMachine: any StateMachine,
        isBlank: inout Bool
    ) throws(RaftLogError) -> StatePoint? {
        do throws(RaftLogError) { return try storage(of: log).log.loadState(of: log) } catch {
            guard case .damaged = error, log.isSoleVoter,
                let blank = stateMachine.blankState(
                    after: log.firstIndex - 1,
                    at: log.entriesStartOffset,
                    from: log.logStartOffset
                )
            else { throw error }
            LogLines.blankState(of: log.identity.group, error, logger)
            isBlank = true
            return log.firstState(blank)
        }
    }

    private static func restore(
        _ saved: StatePoint,
        of log: GroupLog,
        into stateMachine: any StateMachine
    ) throws(RaftLogError) {
        let point = saved.point
        guard stateMachine.restore(saved.state, index: point.index) else {
            let path = "the state after entry \(point.index)"
            throw .damaged(path: path, reason: "this release does not know its form")
        }
        // If nothing is replayed and that entry's row is lost, only the state has its offset.
        if point.index == log.initialState.0.commit { log.lag(after: nil, from: point) }
    }

    /// Whether a start goes on without a damaged entry, since nobody will give it back.
    ///
    /// Learners may have an entry that is newly damaged. But they were not filled beyond damage
    /// that was `known` before this start, so an only voter that waited for them would never lead.
    private static func isLost(
        _ entry: DamagedEntry,
        in log: GroupLog,
        known: [DamagedEntry]
    ) -> Bool {
        if log.isSoleVoter { return true }
        let members = log.confState
        return members.voters == [log.identity.node] && members.votersOutgoing.isEmpty
            && !entry.mayBeWhole && known.contains { !$0.mayBeWhole && $0.index <= entry.last }
    }

    /// Rebuilds the state up to the stored commit index, or up to an entry that is damaged here and
    /// that others may have.
    private func replay(
        _ log: GroupLog,
        into stateMachine: any StateMachine,
        known: [DamagedEntry],
        progress: () -> Void
    ) throws(RaftLogError) -> Replayed {
        let commit = log.initialState.0.commit
        var replayed = Replayed(applied: log.firstIndex - 1)
        let saved = try savedState(of: log, for: stateMachine, isBlank: &replayed.isFromBlank)
        if let saved {
            try Self.restore(saved, of: log, into: stateMachine)
            replayed.applied = max(replayed.applied, saved.point.index)
        }
        guard commit > replayed.applied else { return replayed }
        let group = log.identity.group
        let directory = storage(of: log).log
        let ends = stateMachine.keepsRecords ? directory.segmentEnds(of: group) : []
        var last: EntryRow?
        do throws(RaftLogError) {
            try directory.scan(
                group,
                from: replayed.applied + 1,
                to: commit,
                headersOnly: !stateMachine.wantsPayloadAtRecovery,
                isOnlyCopy: log.isSoleVoter,
                passes: { row, entry in
                    let isKnown = row.type == .normal || row.index <= log.confIndex
                    let isLost = Self.isLost(entry, in: log, known: known)
                    guard isLost, isKnown, lose(row, of: log, stateMachine) else { return false }
                    replayed.damaged.append(entry)
                    last = row
                    return true
                },
                // The state needs no more than the header: only readers miss the rest.
                marked: { replayed.damaged.append($0) },
                body: { row, bytes in
                    if row.type != .normal, row.index > log.confIndex {
                        let entry = Entry(index: row.index, type: row.type, payload: Payload(bytes))
                        replayed.changes.append(entry)
                    }
                    stateMachine.recover(row, bytes)
                    if row.index.rawValue % 100 == 0 { progress() }
                    last = row
                    // This state was never saved: otherwise the replay would have begun here.
                    if row.flags.contains(.endsSegment)
                        || (ends.contains(row.index) && stateMachine.recoverSegmentEnd())
                    {
                        let next = PostponedState(row: row, state: stateMachine.captureState())
                        guard replayed.changes.isEmpty else { return replayed.states.append(next) }
                        saveRecovered(next.state, after: row, of: log)
                    }
                }
            )
            replayed.applied = commit
        } catch {
            guard case .entryDamaged(let entry) = error else { throw error }
            guard !log.isSoleVoter else {
                throw .damaged(path: entry.path, reason: "entry \(entry.index): \(entry.reason)")
            }
            replayed.damaged.append(entry)
            replayed.applied = last?.index ?? replayed.applied
            log.lag(after: last, from: saved?.point)
        }
        return replayed
    }

    /// Lists a damaged replica as suspect, so that it is reported and replaced.
    private func runSilent(_ log: GroupLog, _ stateMachine: any StateMachine, _ reason: String) {
        let applied = log.firstIndex - 1
        let replica = run(log, stateMachine: stateMachine, applied: applied, isSilent: true)
        replica.isSuspect = true
        LogLines.damaged(replica, reason, logger)
    }

    /// Makes the replica of a log, but does not start it.
    func run(
        _ log: GroupLog,
        stateMachine: any StateMachine,
        applied: LogIndex,
        isSilent: Bool = false
    ) -> Replica {
        var config = RaftConfig(id: log.identity.node)
        config.electionTicks = options.electionTicks
        config.heartbeatTicks = options.heartbeatTicks
        config.applied = applied
        config.asyncStorageWrites = true
        config.maxBytesPerMessage = options.messageBytesMax
        config.maxInflightMessages = options.inflightMessagesMax
        config.maxInflightBytes = options.inflightBytesMax
        config.maxUncommittedBytes = options.uncommittedBytesMax
        config.checkQuorum = true
        config.preVote = true
        config.disableProposalForwarding = true
        config.stepDownOnRemoval = true
        // Followers of partitions hear of a commit with the next message; controllers at once.
        config.sendsCommitAtOnce = !stateMachine.keepsRecords
        config.sendsEveryHeartbeat = false
        // Under load, entries are under way for longer than a tick.
        config.heartbeatPatience = 2
        log.keepsRecords = stateMachine.keepsRecords
        let trace = isSilent ? nil : interceptor?.starting(from: log)
        let node = RaftNode(
            config: config,
            storage: log,
            seed: nextRandom(),
            spare: spare,
            trace: trace
        )
        let replica = Replica(
            manager: self,
            storage: storage(of: log),
            log: log,
            node: node,
            stateMachine: stateMachine,
            applied: applied
        )
        table.insert(replica)
        return replica
    }

    func start(_ replica: Replica) {
        replica.stateMachine.configurationChanged(replica.configuration)
        announceTail(of: replica)
        markDirty(replica)
    }

    /// Tells the state machine of entries that were on disk at start but not known as committed.
    func announceTail(of replica: Replica) {
        var index = replica.applied + 1
        // What is not in memory is told when it is applied: nothing may be judged before that.
        defer { if index <= replica.log.lastIndex { replica.untold = replica.log.lastIndex } }
        while index <= replica.log.lastIndex {
            let entries = try? replica.log.entries(
                from: index,
                to: index + 1,
                maxBytes: Int.max
            )
            guard let entry = entries?.first, let row = replica.log.row(at: index) else { break }
            replica.stateMachine.appended(row, entry.payload)
            index += 1
        }
    }

    /// Stops a group; with `purge` its data is deleted too.
    ///
    /// `completion` is called on the event loop, after the deletion was recorded durably.
    ///
    /// - Parameter node: the replica that is meant, if several directories may hold one of the
    ///   group; one that does not run is only deleted. Nil for whichever there is.
    public func stopRaftGroup(
        _ group: RaftGroupID,
        _ node: NodeID? = nil,
        purge: Bool,
        completion: @escaping (Result<Void, RaftHostError>) -> Void
    ) {
        eventLoop.preconditionInEventLoop()
        let running = table[group].flatMap { node == nil || node == $0.nodeID ? $0 : nil }
        let storage = running?.storage ?? storage(of: group, node)
        if let running {
            _ = table.remove(group)
            retire(running)
        }
        guard purge, let storage, storage.log.holds(group) else {
            return completion(running != nil ? .success(()) : .failure(.notRunning(group)))
        }
        let bound = NIOLoopBound(completion, eventLoop: eventLoop)
        let loop = eventLoop
        storage.log.delete(group) { result in
            loop.execute { bound.value(result.mapError { .storage("\($0)") }) }
        }
    }

    func retire(_ replica: Replica) {
        replica.isStopped = true
        replica.giveUpLeadership()
        replica.log.separate()
    }

    /// Asks a group's leader here to hand leadership to another replica.
    public func transferLeadership(of group: RaftGroupID, to node: NodeID) {
        eventLoop.preconditionInEventLoop()
        guard let replica = table[group], replica.leadership.isLeader else { return }
        // Clients could not write to a leader whose disk is full. The caller asks again later.
        let mayWrite = replica.stateMachine.holdsClientRecords && replica.takesClientRecords
        if mayWrite, !hasRoom(on: node, for: replica) { return }
        replica.transferLeadership(to: node)
        markDirty(replica)
    }

    /// Hands every leadership of this daemon to replicas that answer, spread over their daemons.
    ///
    /// - Parameter leaders: who leads the groups of the cluster, also those without a replica here.
    /// - Returns: how many groups have begun to move.
    public func transferLeaderships(knowing leaders: [RaftGroupID: NodeID] = [:]) -> Int {
        eventLoop.preconditionInEventLoop()
        var moving = 0
        var counts = leaderCounts(leaders)
        for replica in table.replicas {
            guard let successor = evenSuccessor(of: replica, &counts) else { continue }
            replica.transferLeadership(to: successor)
            markDirty(replica)
            moving += 1
        }
        return moving
    }

    /// How many groups are led here that another replica could lead now.
    public var movableLeaderships: Int {
        table.replicas.count { successor(of: $0, among: $0.voters) != nil }
    }

    /// The most advanced other replica that answers; nil unless this one leads.
    ///
    /// A replica whose disk is full is chosen only if there is no other.
    func successor(of replica: Replica, among candidates: [NodeID]) -> NodeID? {
        guard replica.leadership.isLeader else { return nil }
        var best: (node: NodeID, hasRoom: Bool, match: LogIndex)?
        for node in sparingAbsent(candidates, of: replica) where node != replica.nodeID {
            guard let progress = replica.progress(of: node), progress.isActive else { continue }
            let hasRoom = hasRoom(on: node, for: replica)
            if let best, (best.hasRoom ? 1 : 0, best.match) > (hasRoom ? 1 : 0, progress.match) {
                continue
            }
            best = (node, hasRoom, progress.match)
        }
        return best?.node
    }

    /// Lets a replica here lead its group without the other members, which are lost for ever.
    ///
    /// - Parameter term: the newest term that is known of the group.
    /// - Throws: `notRunning`, also for a damaged replica.
    public func continueAlone(_ group: RaftGroupID, after term: Term) throws(RaftHostError) {
        eventLoop.preconditionInEventLoop()
        guard let replica = table[group], !replica.isSuspect else { throw .notRunning(group) }
        do {
            try replica.continueAlone(after: term)
        } catch {
            throw .storage("\(error)")
        }
        campaign(replica)
    }

    /// Lets a group's replica here stand for election at once.
    public func campaign(_ group: RaftGroupID) {
        eventLoop.preconditionInEventLoop()
        if let replica = table[group], !replica.isSuspect { campaign(replica) }
    }

    func campaign(_ replica: Replica) {
        guard replica.hold == nil else { return }
        do {
            try replica.node.campaign()
        } catch {
            LogLines.stepFailed(replica, error, logger)
        }
        markDirty(replica)
    }
}
