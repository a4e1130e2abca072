import Model
import NIOCore

extension ClassicGroup {
    /// Takes a Heartbeat and says at once what the member is to know.
    mutating func heartbeat(
        _ memberID: String,
        instanceID: String?,
        generation: Int32,
        now: CoordinatorTime
    ) -> KafkaError? {
        if state == .dead { return .coordinatorNotAvailable }
        if let error = validate(memberID, instanceID: instanceID, generation: generation) {
            return error
        }
        if generation != self.generation { return .illegalGeneration }
        guard let member = index(of: memberID), state != .empty else { return .unknownMemberID }
        renew(member, now)
        return state == .preparingRebalance ? .rebalanceInProgress : nil
    }

    /// Takes a LeaveGroup: one result for each of the named members, in their order.
    mutating func leave(
        _ leaving: [LeavingMember],
        now: CoordinatorTime
    ) -> (results: [KafkaError?], actions: [ClassicGroupAction]) {
        guard state != .dead else {
            return (leaving.map { _ in .coordinatorNotAvailable }, [])
        }
        let before = (members: members.count, pending: pending.count)
        let answers = leaving.map { leave($0) }
        if members.count < before.members {
            rebalanceAfterRemoval(now)
        } else if pending.count < before.pending {
            completeJoinIfAllHere(now)
        }
        return (answers, drain())
    }

    private mutating func leave(_ leaving: LeavingMember) -> KafkaError? {
        if let instanceID = leaving.instanceID {
            guard let member = index(ofInstance: instanceID) else { return .unknownMemberID }
            let memberID = members[member].id
            // An administrator names only the instance; the member itself names both.
            guard leaving.memberID.isEmpty || leaving.memberID == memberID else {
                return .fencedInstanceID
            }
            remove(memberID)
            return nil
        }
        if let place = pending.firstIndex(where: { $0.id.hasBytes(of: leaving.memberID) }) {
            pending.remove(at: place)
            return nil
        }
        guard index(of: leaving.memberID) != nil else { return .unknownMemberID }
        remove(leaving.memberID)
        return nil
    }

    /// Says whether a commit may be written, and counts it as a sign of life.
    ///
    /// As in Kafka, a transaction may commit between join and sync: its client would not try
    /// again. Old transactional clients do not name the member for which they commit.
    mutating func mayCommit(
        _ memberID: String,
        instanceID: String?,
        generation: Int32,
        isTransactional: Bool = false,
        now: CoordinatorTime
    ) -> KafkaError? {
        if state == .dead { return .coordinatorNotAvailable }
        // A client that uses the group for its offsets alone, or an administrator.
        if generation < 0, state == .empty { return nil }
        if generation < 0, memberID.isEmpty, instanceID == nil {
            return isTransactional ? nil : .unknownMemberID
        }
        if let error = validate(memberID, instanceID: instanceID, generation: generation) {
            return error
        }
        if generation != self.generation { return .illegalGeneration }
        guard let member = index(of: memberID) else { return .unknownMemberID }
        if state == .completingRebalance, !isTransactional { return .rebalanceInProgress }
        renew(member, now)
        return nil
    }

    /// Lets time pass: ends sessions, delays and rebalances that are due.
    mutating func tick(_ now: CoordinatorTime) -> [ClassicGroupAction] {
        guard wakeAt <= now.uptime, state != .dead else { return [] }
        let waiting = pending.count
        pending.removeAll { $0.deadline <= now.uptime }
        expireSessions(now)
        if pending.count < waiting { completeJoinIfAllHere(now) }
        expireSyncs(now)
        if state == .preparingRebalance, let due = rebalanceDeadline, due <= now.uptime {
            rebalanceTimedOut(now)
        }
        var deadlines = pending.map(\.deadline) + members.map(\.deadline)
        if let rebalanceDeadline { deadlines.append(rebalanceDeadline) }
        if let syncDeadline { deadlines.append(syncDeadline) }
        schedule(only: deadlines)
        return drain()
    }

    private mutating func expireSessions(_ now: CoordinatorTime) {
        var expired: [ClassicGroupMember] = []
        for member in members.indices where members[member].deadline <= now.uptime {
            if members[member].isWaiting {
                renew(member, now)
            } else {
                expired.append(members[member])
            }
        }
        guard !expired.isEmpty else { return }
        remove(expired.filter { $0.join == nil }, lateFor: .heartbeat)
        remove(expired.filter { $0.join != nil }, lateFor: .firstJoin)
        rebalanceAfterRemoval(now)
    }

    private mutating func expireSyncs(_ now: CoordinatorTime) {
        guard let due = syncDeadline, due <= now.uptime else { return }
        syncDeadline = nil
        guard state == .completingRebalance || state == .stable else { return }
        let silent = members.filter { !$0.hasSynced }
        guard !silent.isEmpty else { return }
        remove(silent, lateFor: .rebalance)
        rebalanceAfterRemoval(now)
    }
}
