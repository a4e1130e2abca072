import Model
import NIOCore

extension ClassicGroup {
    /// Takes a JoinGroup; its answer may come with a later input.
    mutating func join(
        _ request: JoinRequest,
        ticket: WaitingRequestID,
        now: CoordinatorTime
    ) -> [ClassicGroupAction] {
        if let error = refusal(of: request) {
            refuse(request, ticket, error)
            if error == .groupMaxSizeReached {
                actions.append(.noteTooLarge(members: members.count))
                // A rebalance waits for all that were given an id, and this one cannot come.
                pending.removeAll { $0.id.hasBytes(of: request.memberID) }
                completeJoinIfAllHere(now)
            }
            // Only the protocol in use is known of members that were loaded from the log. In a
            // rebalance they name all of theirs, so this client's next try can be judged.
            if error == .coordinatorLoadInProgress, state == .stable { prepareRebalance(now) }
        } else if request.memberID.isEmpty {
            joinWithoutID(request, ticket, now)
        } else if let place = pending.firstIndex(where: { $0.id.hasBytes(of: request.memberID) }) {
            if request.instanceID == nil {
                pending.remove(at: place)
                add(request, as: request.memberID, ticket, now)
            } else {
                refuse(request, ticket, .unknownMemberID)
            }
        } else {
            joinAgain(request, ticket, now)
        }
        return drain()
    }

    /// Whether a client was given this id, and has not joined with it yet.
    func isPending(_ memberID: String) -> Bool { pending.contains { $0.id.hasBytes(of: memberID) } }

    /// Lets no rebalance wait for such a client: the partition has no room for it.
    mutating func giveUpPending(_ id: String, _ now: CoordinatorTime) -> [ClassicGroupAction] {
        pending.removeAll { $0.id.hasBytes(of: id) }
        completeJoinIfAllHere(now)
        return drain()
    }

    private mutating func refuse(
        _ request: JoinRequest,
        _ ticket: WaitingRequestID,
        _ error: KafkaError
    ) {
        let answer = JoinAnswer(error: error, memberID: request.memberID)
        actions.append(.answerJoin(ticket, answer))
    }

    /// Why a JoinGroup is refused, whoever has sent it.
    func refusal(of request: JoinRequest) -> KafkaError? {
        if state == .dead { return .coordinatorNotAvailable }
        let timeouts = settings.sessionTimeoutMin...settings.sessionTimeoutMax
        if !timeouts.contains(request.sessionTimeout) { return .invalidSessionTimeout }
        // Many protocols would cost much time: each is compared with those of all members.
        if request.protocols.count > settings.protocolsMax { return .inconsistentGroupProtocol }
        // An empty group keeps its protocol type, and `GroupRoom` does not count these bytes.
        if request.protocolType.utf8.count > 255 { return .invalidRequest }
        // The group's record stores the length of a name in 16 bits.
        let names = [request.instanceID ?? ""] + request.protocols.map(\.name)
        if names.contains(where: { $0.utf8.count > Int16.max }) { return .invalidRequest }
        if !accepts(request) { return .groupMaxSizeReached }
        return refusal(ofProtocolsIn: request)
    }

    /// The member that a request comes from, or whose place it takes.
    private func sender(of request: JoinRequest) -> Int? {
        let known = request.memberID.isEmpty ? nil : index(of: request.memberID)
        return known ?? request.instanceID.flatMap { index(ofInstance: $0) }
    }

    /// Whether there is room for the client: by count, and by bytes.
    private func accepts(_ request: JoinRequest) -> Bool {
        let known = sender(of: request)
        // Members keep their places, also if the limit was lowered after they had joined.
        if known == nil {
            guard members.count < settings.membersMax else { return false }
            if request.memberID.isEmpty, pending.count >= settings.membersMax { return false }
        }
        var bytes = request.clientID.utf8.count + request.protocolType.utf8.count
        bytes += MemberProtocol.largest(of: request.protocols)
        for member in members.indices where member != known {
            bytes += members[member].storedByteCount
        }
        return bytes <= settings.groupBytesMax
    }

    /// Why a client's protocols do not fit those of the members; nil if they do.
    ///
    /// While that depends on members that `mayOfferMore`, the error makes the client try again.
    private func refusal(ofProtocolsIn request: JoinRequest) -> KafkaError? {
        guard !request.protocolType.isEmpty, members.isEmpty || request.protocolType == protocolType
        else { return .inconsistentGroupProtocol }
        if request.protocols.contains(where: { isCommon($0.name) }) { return nil }
        let own = sender(of: request)
        var error = KafkaError.inconsistentGroupProtocol
        for offered in request.protocols {
            let lacking = members.indices.lazy.filter { member in
                !members[member].protocols.contains { $0.name.hasBytes(of: offered.name) }
            }
            guard lacking.allSatisfy({ members[$0].mayOfferMore }) else { continue }
            if lacking.allSatisfy({ $0 == own }) { return nil }
            error = .coordinatorLoadInProgress
        }
        return error
    }

    /// Whether every member offers a protocol.
    private func isCommon(_ name: String) -> Bool {
        members.allSatisfy { $0.protocols.contains { $0.name.hasBytes(of: name) } }
    }

    /// The protocols that every member offers, in the order of the oldest member's preference.
    var commonProtocols: [String] {
        guard let oldest = members.first else { return [] }
        return oldest.protocols.map(\.name).filter { isCommon($0) }
    }

    /// The protocol for the next generation: each member votes for the first common one it names.
    ///
    /// Ties go to the one that the oldest member prefers.
    var selectedProtocol: String? {
        let common = commonProtocols
        let votes = members.map { member in
            member.protocols.first { one in common.contains { $0.hasBytes(of: one.name) } }?.name
        }
        var best: (name: String, votes: Int)?
        for name in common {
            let count = votes.count { $0?.hasBytes(of: name) == true }
            if count > best?.votes ?? 0 { best = (name, count) }
        }
        return best?.name
    }

    private mutating func joinWithoutID(
        _ request: JoinRequest,
        _ ticket: WaitingRequestID,
        _ now: CoordinatorTime
    ) {
        if let instanceID = request.instanceID {
            if let member = index(ofInstance: instanceID) {
                rejoinStatic(member, request, ticket, now)
            } else {
                add(request, as: request.freshMemberID, ticket, now)
            }
        } else if request.mustReturnWithID {
            let deadline = now.uptime + request.sessionTimeout
            pending.append(PendingMember(id: request.freshMemberID, deadline: deadline))
            schedule(deadline)
            let answer = JoinAnswer(error: .memberIDRequired, memberID: request.freshMemberID)
            actions.append(.answerJoin(ticket, answer))
        } else {
            add(request, as: request.freshMemberID, ticket, now)
        }
    }

    private mutating func joinAgain(
        _ request: JoinRequest,
        _ ticket: WaitingRequestID,
        _ now: CoordinatorTime
    ) {
        if let error = validate(request.memberID, instanceID: request.instanceID, generation: nil) {
            return refuse(request, ticket, error)
        }
        guard let member = index(of: request.memberID) else {
            return refuse(request, ticket, .unknownMemberID)
        }
        let isUnchanged = members[member].protocols == request.protocols
        switch state {
        case .preparingRebalance:
            update(member, request, ticket, now)
            completeJoinIfAllHere(now)
        case .completingRebalance where isUnchanged,
            .stable where isUnchanged && leader != request.memberID:
            // The answer to an earlier join was lost on its way.
            renew(member, now)
            actions.append(.answerJoin(ticket, joinAnswer(for: member)))
        case .completingRebalance, .stable:
            update(member, request, ticket, now)
            prepareRebalance(now)
        case .empty, .dead:
            refuse(request, ticket, .unknownMemberID)
        }
    }

    private mutating func add(
        _ request: JoinRequest,
        as memberID: String,
        _ ticket: WaitingRequestID,
        _ now: CoordinatorTime
    ) {
        if members.isEmpty { protocolType = request.protocolType }
        let deadline = now.uptime + settings.newMemberTimeout
        members.append(
            ClassicGroupMember(
                id: memberID,
                instanceID: request.instanceID,
                clientID: request.clientID,
                clientHost: request.clientHost,
                sessionTimeout: request.sessionTimeout,
                rebalanceTimeout: request.rebalanceTimeout,
                protocols: request.protocols,
                join: ticket,
                deadline: deadline,
                trustedSince: request.trustedSince
            )
        )
        schedule(deadline)
        if leader == nil { leader = memberID }
        if state == .preparingRebalance {
            initialDelay?.hasNewMember = true
            completeJoinIfAllHere(now)
        } else {
            prepareRebalance(now)
        }
    }

    private mutating func update(
        _ member: Int,
        _ request: JoinRequest,
        _ ticket: WaitingRequestID,
        _ now: CoordinatorTime
    ) {
        // A client that joins twice has given up the first request.
        let stale = JoinAnswer(error: .rebalanceInProgress, memberID: members[member].id)
        answerJoin(member, stale)
        members[member].clientID = request.clientID
        members[member].clientHost = request.clientHost
        members[member].trustedSince = request.trustedSince
        members[member].sessionTimeout = request.sessionTimeout
        members[member].rebalanceTimeout = request.rebalanceTimeout
        members[member].protocols = request.protocols
        members[member].mayOfferMore = false
        members[member].join = ticket
        if !members[member].isNew { renew(member, now) }
    }

    /// What a member of the current generation is told.
    func joinAnswer(for member: Int) -> JoinAnswer {
        var answer = JoinAnswer(
            generation: generation,
            protocolType: protocolType,
            protocolName: protocolName,
            leader: leader ?? "",
            memberID: members[member].id
        )
        if leader == members[member].id { answer.members = joinedMembers }
        return answer
    }

    private var joinedMembers: [JoinedMember] {
        members.map { member in
            JoinedMember(
                memberID: member.id,
                instanceID: member.instanceID,
                metadata: member.metadata(for: protocolName)
            )
        }
    }
}

// MARK: Static members

extension ClassicGroup {
    /// A static member comes back without its id: it takes over its place under a new one.
    private mutating func rejoinStatic(
        _ member: Int,
        _ request: JoinRequest,
        _ ticket: WaitingRequestID,
        _ now: CoordinatorTime
    ) {
        let old = members[member]
        // A join from an older connection may have been held up, and its client may have joined
        // again since. If it were accepted, it would fence that client.
        guard request.trustedSince >= old.trustedSince else {
            return refuse(request, ticket, .coordinatorLoadInProgress)
        }
        let oldLeader = leader
        refuseWaiting(member, .fencedInstanceID)
        members[member].id = request.freshMemberID
        if leader == old.id { leader = request.freshMemberID }
        update(member, request, ticket, now)
        switch state {
        case .stable
        where !needsRebalance(after: old, members[member])
            && !hasUnassignedPartitions(for: members[member], request.partitionCount):
            members[member].join = nil
            var answer = joinAnswer(for: member)
            if request.understandsSkip {
                answer.skipsAssignment = oldLeader == old.id
            } else {
                // An old client that sees itself as leader would assign partitions; seeing the
                // former leader's id it waits for its assignment, which is unchanged.
                answer.leader = oldLeader ?? ""
                answer.members = []
            }
            store(.staticReturn(ticket, answer), image: image)
        case .stable, .completingRebalance:
            prepareRebalance(now)
        case .preparingRebalance:
            completeJoinIfAllHere(now)
        case .empty, .dead:
            preconditionFailure("group \(id): a static member in state \(state)")
        }
    }

    /// Whether the returned member wants something else than it has.
    private func needsRebalance(after old: ClassicGroupMember, _ new: ClassicGroupMember) -> Bool {
        guard selectedProtocol == protocolName else { return true }
        let before = old.metadata(for: protocolName)
        let after = new.metadata(for: protocolName)
        guard protocolType == "consumer" else { return before != after }
        guard let topics = subscribedTopics(after) else { return before != after }
        return subscribedTopics(before).map { Set($0) } != Set(topics)
    }
}
