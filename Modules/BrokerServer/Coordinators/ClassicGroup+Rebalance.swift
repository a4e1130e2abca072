import Model
import NIOCore

extension ClassicGroup {
    /// Begins to gather members for the next generation.
    mutating func prepareRebalance(_ now: CoordinatorTime) {
        if state == .completingRebalance {
            resetAssignments(.rebalanceInProgress, now)
        }
        if state == .empty {
            let delay = settings.initialRebalanceDelay
            let rest = rebalanceTimeout - delay
            initialDelay = InitialDelay(remaining: max(rest, .zero), hasNewMember: false)
            rebalanceDeadline = now.uptime + delay
        } else {
            initialDelay = nil
            rebalanceDeadline = now.uptime + rebalanceTimeout
        }
        syncDeadline = nil
        transition(to: .preparingRebalance, now)
        if let rebalanceDeadline { schedule(rebalanceDeadline) }
        completeJoinIfAllHere(now)
    }

    /// Goes on to the next generation if nobody is missing.
    mutating func completeJoinIfAllHere(_ now: CoordinatorTime) {
        guard state == .preparingRebalance, let deadline = rebalanceDeadline else { return }
        if initialDelay != nil {
            if deadline <= now.uptime { rebalanceTimedOut(now) }
            return
        }
        guard pending.isEmpty, members.allSatisfy({ $0.join != nil }) else { return }
        completeJoin(now)
    }

    /// The time for joining is over, or the initial delay is.
    mutating func rebalanceTimedOut(_ now: CoordinatorTime) {
        if var delay = initialDelay, delay.hasNewMember, delay.remaining > .zero {
            let more = min(settings.initialRebalanceDelay, delay.remaining)
            delay.remaining = delay.remaining - more
            delay.hasNewMember = false
            initialDelay = delay
            rebalanceDeadline = now.uptime + more
            schedule(now.uptime + more)
        } else {
            completeJoin(now)
        }
    }

    private mutating func completeJoin(_ now: CoordinatorTime) {
        remove(members.filter { $0.join == nil && $0.instanceID == nil }, lateFor: .rebalance)
        if !members.isEmpty, !electLeaderAmongJoined() {
            // Only static members are left. Wait until one joins, or their sessions end.
            rebalanceDeadline = now.uptime + rebalanceTimeout
            schedule(now.uptime + rebalanceTimeout)
            return
        }
        rebalanceDeadline = nil
        initialDelay = nil
        generation = generation == Int32.max ? 1 : generation + 1
        if members.isEmpty {
            becomeEmpty(now)
        } else {
            openGeneration(now)
        }
    }

    private mutating func openGeneration(_ now: CoordinatorTime) {
        protocolName = selectedProtocol
        transition(to: .completingRebalance, now)
        syncDeadline = now.uptime + rebalanceTimeout
        schedule(now.uptime + rebalanceTimeout)
        for member in members.indices {
            members[member].hasSynced = false
            members[member].assignment = []
            guard members[member].join != nil else { continue }
            members[member].isNew = false
            answerJoin(member, joinAnswer(for: member))
            renew(member, now)
        }
    }

    private mutating func becomeEmpty(_ now: CoordinatorTime) {
        protocolName = nil
        leader = nil
        syncDeadline = nil
        transition(to: .empty, now)
        store(.empty, image: image)
    }

    private mutating func electLeaderAmongJoined() -> Bool {
        if let leader, let member = index(of: leader), members[member].join != nil { return true }
        guard let joined = members.first(where: { $0.join != nil }) else { return false }
        leader = joined.id
        return true
    }

    /// Clears all assignments, and answers the members that wait for theirs with an error.
    mutating func resetAssignments(_ error: KafkaError, _ now: CoordinatorTime) {
        for member in members.indices {
            members[member].assignment = []
            guard members[member].sync != nil else { continue }
            answerSync(member, SyncAnswer(error: error))
            // It has sent no heartbeats while it waited.
            renew(member, now)
        }
    }

    /// Takes a member out of the list; what it waits for is answered.
    mutating func remove(_ memberID: String) {
        guard let member = index(of: memberID) else { return }
        refuseWaiting(member, .unknownMemberID)
        members.remove(at: member)
        if leader == memberID { leader = members.first?.id }
    }

    /// Takes members out of the list that have missed a deadline.
    mutating func remove(_ late: [ClassicGroupMember], lateFor reason: LateMember.Reason) {
        guard !late.isEmpty else { return }
        let removed = late.map {
            LateMember(id: $0.id, clientID: $0.clientID, host: $0.clientHost, reason: reason)
        }
        actions.append(.noteRemoval(removed))
        let leaving = Set(late.map(\.id))
        for member in members.indices where leaving.contains(members[member].id) {
            refuseWaiting(member, .unknownMemberID)
        }
        members.removeAll { leaving.contains($0.id) }
        if let leader, leaving.contains(leader) { self.leader = members.first?.id }
    }

    /// Goes on after members were taken out.
    mutating func rebalanceAfterRemoval(_ now: CoordinatorTime) {
        switch state {
        case .stable, .completingRebalance: prepareRebalance(now)
        case .preparingRebalance: completeJoinIfAllHere(now)
        case .empty, .dead: break
        }
    }
}

// MARK: Sync

extension ClassicGroup {
    /// Takes a SyncGroup; its answer may come with a later input.
    mutating func sync(
        _ request: SyncRequest,
        ticket: WaitingRequestID,
        now: CoordinatorTime
    ) -> [ClassicGroupAction] {
        let error = refusal(of: request)
        guard error == nil, let member = index(of: request.memberID) else {
            actions.append(.answerSync(ticket, SyncAnswer(error: error ?? .unknownMemberID)))
            return drain()
        }
        switch state {
        case .empty, .dead:
            actions.append(.answerSync(ticket, SyncAnswer(error: .unknownMemberID)))
        case .preparingRebalance:
            actions.append(.answerSync(ticket, SyncAnswer(error: .rebalanceInProgress)))
        case .completingRebalance:
            answerSync(member, SyncAnswer(error: .rebalanceInProgress))
            members[member].sync = ticket
            members[member].hasSynced = true
            if leader == request.memberID { storeAssignments(request, now) }
        case .stable:
            members[member].hasSynced = true
            actions.append(.answerSync(ticket, syncAnswer(for: member)))
            renew(member, now)
        }
        return drain()
    }

    private func refusal(of request: SyncRequest) -> KafkaError? {
        if state == .dead { return .coordinatorNotAvailable }
        let (memberID, instanceID) = (request.memberID, request.instanceID)
        if let error = validate(memberID, instanceID: instanceID, generation: request.generation) {
            return error
        }
        if request.generation != generation { return .illegalGeneration }
        if let type = request.protocolType, type != protocolType {
            return .inconsistentGroupProtocol
        }
        if let name = request.protocolName, state != .preparingRebalance, name != protocolName {
            return .inconsistentGroupProtocol
        }
        return nil
    }

    /// Stores the assignments of the group's leader; members get them only when they are committed.
    private mutating func storeAssignments(_ request: SyncRequest, _ now: CoordinatorTime) {
        let isStoring = storing.contains { $0.purpose == .assignment(generation: generation) }
        guard !isStoring else { return }
        let assignments = Dictionary(
            request.assignments.map { ($0.memberID, $0.assignment) },
            uniquingKeysWith: { $1 }
        )
        for member in members.indices {
            members[member].assignment = assignments[members[member].id] ?? []
        }
        guard members.reduce(0, { $0 + $1.storedByteCount }) <= settings.groupBytesMax else {
            actions.append(.noteTooLarge(members: members.count))
            return resetAssignments(.unknownServerError, now)
        }
        store(.assignment(generation: generation), image: image)
    }

    private func syncAnswer(for member: Int) -> SyncAnswer {
        SyncAnswer(
            protocolType: protocolType,
            protocolName: protocolName,
            assignment: members[member].assignment
        )
    }

    /// Learns that a write has returned; `error` says why it failed.
    mutating func stored(_ store: StoreID, error: KafkaError?, now: CoordinatorTime)
        -> [ClassicGroupAction]
    {
        guard let place = storing.firstIndex(where: { $0.id == store }) else { return [] }
        switch storing.remove(at: place).purpose {
        case .empty:
            break
        case .staticReturn(let ticket, let answer):
            let failed = error.map { JoinAnswer(error: $0, memberID: answer.memberID) }
            actions.append(.answerJoin(ticket, failed ?? answer))
        case .assignment(let written):
            // A rebalance that began meanwhile has already answered everybody.
            guard state == .completingRebalance, generation == written else { break }
            if let error {
                resetAssignments(error, now)
                prepareRebalance(now)
            } else {
                transition(to: .stable, now)
                for member in members.indices where members[member].sync != nil {
                    answerSync(member, syncAnswer(for: member))
                    renew(member, now)
                }
            }
        }
        return drain()
    }
}
