import Model
import NIOCore

extension ModernGroup {
    /// Takes the first half of a heartbeat: who the member is, and what it wants.
    ///
    /// Nothing changes if it is refused, unless the member's pattern is the reason. New targets may
    /// be computed before `answer(_:_:)` takes the second half.
    mutating func admit(_ beat: MemberHeartbeat, _ context: GroupContext) throws(GroupRefusal) {
        let oldID = try identify(beat)
        var member = members[oldID] ?? newMember()
        // A late heartbeat would free partitions that the member has got since. A leave is always
        // accepted, because clients do not send it again.
        guard beat.epoch < 0 || beat.trustedSince >= member.trustedSince else {
            throw GroupRefusal(.coordinatorLoadInProgress, "The member has a newer connection.")
        }
        member.noteConnection(of: beat, at: context.now.uptime)
        let isJoining = beat.epoch == MemberHeartbeat.joining
        // A member that joins names all that it wants, even if its leave has never arrived.
        if isJoining { member.subscription = MemberSubscription() }
        if let pattern = beat.pattern ?? member.subscription.pattern,
            let reason = patterns[pattern]?.failure, beat.epoch >= 0
        {
            if members[oldID] != nil { remove([oldID], context.now) }
            throw GroupRefusal(pattern: reason)
        }
        renew(&member, context)
        guard beat.epoch >= 0 else { return leave(member, beat, context) }
        if oldID != beat.memberID || member.isAway {
            member.comeBack()
        }
        member.subscription.update(with: beat)
        guard hasRoom(for: member.subscription, as: beat.memberID, insteadOf: oldID) else {
            throw GroupRefusal(.groupMaxSizeReached, "The group has no room for this member.")
        }
        if let pattern = member.subscription.pattern {
            if member.visibility?.key != beat.visibility.key { planning.isDue = true }
            if patterns[pattern] == nil { awaitPattern(context.now) }
        }
        member.visibility = beat.visibility
        narrowTarget(of: &member, knownAs: oldID, isJoining: isJoining, context)
        put(member, as: beat.memberID, insteadOf: oldID)
        if let pattern = member.subscription.pattern { noteRights(beat.visibility, for: pattern) }
    }

    /// The id under which the sender of a heartbeat is known, or will be.
    private func identify(_ beat: MemberHeartbeat) throws(GroupRefusal) -> String {
        let isJoining = beat.epoch == MemberHeartbeat.joining
        let holderID = beat.instanceID.flatMap { instances[$0] }
        if let holderID, holderID != beat.memberID, let holder = members[holderID] {
            guard isJoining, members[beat.memberID] == nil else {
                throw GroupRefusal(.fencedInstanceID, "Another member has this instance id.")
            }
            // A classic static member never says that it leaves.
            guard holder.isAway || holder.isClassic else {
                throw GroupRefusal(.unreleasedInstanceID, "Another member has this instance id.")
            }
            return holderID
        }
        guard let member = members[beat.memberID] else {
            guard isJoining else { throw GroupRefusal(.unknownMemberID) }
            return beat.memberID
        }
        guard !member.isClassic, beat.instanceID == nil || holderID != nil else {
            throw GroupRefusal(.unknownMemberID)
        }
        let held = member.assignment
        guard beat.epoch > 0, beat.epoch != held.epoch else { return beat.memberID }
        // The answer with the new epoch may have been lost.
        let ownsNothingElse =
            beat.owned?.allSatisfy { held.assigned[$0] != nil || held.revoking[$0] != nil }
            ?? (kind == .share)
        guard beat.epoch == held.previousEpoch, ownsNothingElse, !member.isAway else {
            throw GroupRefusal(.fencedMemberEpoch, "The member's epoch is \(held.epoch).")
        }
        return beat.memberID
    }

    private mutating func leave(
        _ member: ModernMember,
        _ beat: MemberHeartbeat,
        _ context: GroupContext
    ) {
        guard beat.epoch == MemberHeartbeat.away else {
            return remove([beat.memberID], context.now)
        }
        var member = member
        member.assignment.epoch = MemberHeartbeat.away
        member.releaseWhileAway()
        put(member, as: beat.memberID)
    }

    /// Takes the second half of a heartbeat that was admitted: the member's next step.
    mutating func answer(_ beat: MemberHeartbeat, _ context: GroupContext) -> MemberAnswer {
        guard beat.epoch >= 0, var member = members[beat.memberID] else {
            return MemberAnswer(memberID: beat.memberID, epoch: beat.epoch, interval: .zero)
        }
        let before = member.assignment.assigned
        let isJoining = beat.epoch == MemberHeartbeat.joining
        let reported: Set<GroupPartition>? = isJoining ? [] : beat.owned
        if let reported { member.confirm(reported) }
        reconcile(&member, as: beat.memberID, owned: reported, context)
        let assigned = member.assignment.assigned
        if let owned = beat.owned {
            member.knowsAssignment =
                owned.count == assigned.count && owned.allSatisfy { assigned[$0] != nil }
        } else if before != assigned {
            member.knowsAssignment = false
        }
        // Clients repeat their subscription when they have missed an answer.
        let mustTell =
            !member.knowsAssignment || beat.epoch != member.assignment.epoch || beat.topics != nil
        // The members of share groups never say what they have.
        if kind == .share { member.knowsAssignment = true }
        // Stored twice: this brings `behind` up to date, which the next line needs.
        put(member, as: beat.memberID)
        member.isAttentive =
            behind.contains(beat.memberID) || planning.isDue || planning.isUnderWay
            || member.subscription.pattern.map { patterns[$0]?.matches == nil } ?? false
        put(member, as: beat.memberID)
        var usual = context.timing.heartbeatInterval
        // With quick heartbeats a member soon takes over from one that leaves. A member that is
        // alone does not need them.
        if members.count > 1, let quick = context.timing.quickInterval {
            usual = min(usual, quick * member.slowness)
        }
        return MemberAnswer(
            memberID: beat.memberID,
            epoch: member.assignment.epoch,
            interval: member.isAttentive ? min(usual, shortInterval * member.slowness) : usual,
            assignment: mustTell ? Set(assigned.keys) : nil
        )
    }

    /// The time between heartbeats of members for which something is about to change.
    ///
    /// It is longer in large groups: all members together send 5,000 in a second at most.
    private var shortInterval: TimeAmount {
        max(settings.shortHeartbeatInterval, .microseconds(200) * members.count)
    }
}

// MARK: Towards the target

extension ModernGroup {
    /// Takes a member one step towards its target.
    ///
    /// - Parameter owned: what the member says that it reads; nil if it does not say.
    func reconcile(
        _ member: inout ModernMember,
        as memberID: String,
        owned: Set<GroupPartition>?,
        _ context: GroupContext
    ) {
        let newest = max(stamp.epoch, 1)
        var next = member.assignment
        if !next.assigned.isEmpty {
            member.gatheringEnd = nil
        } else if member.gatheringEnd == nil, member.target.contains(where: isFree) {
            member.gatheringEnd = context.now.uptime + settings.gatheringTime
        }
        if !behind.contains(memberID) {
            next.isWaiting = false
            next.epoch = newest
        } else if kind == .share {
            next.assigned = Dictionary(uniqueKeysWithValues: member.target.map { ($0, 0) })
            next.epoch = newest
        } else if let step = step(of: member, to: newest, owned: owned, context) {
            next = step
        }
        if next.epoch != member.assignment.epoch { next.previousEpoch = member.assignment.epoch }
        if next.revoking != member.assignment.revoking {
            member.revocationEnd =
                next.revoking.isEmpty
                ? .distantFuture : context.now.uptime + member.rebalanceTimeout
        }
        member.assignment = next
    }

    /// What a member of a consumer group holds next; nil if it has to wait.
    private func step(
        of member: ModernMember,
        to newest: Int32,
        owned: Set<GroupPartition>?,
        _ context: GroupContext
    ) -> MemberAssignment? {
        func mayRead(_ partitions: [GroupPartition: Int32]) -> Bool {
            guard let owned else {
                return partitions.keys.contains { member.mayHaveBegun($0.topic, context) }
            }
            return !partitions.isEmpty && owned.contains { partitions[$0] != nil }
        }
        var next = member.assignment
        guard !mayRead(next.revoking) else { return nil }
        // From its next epoch on it cannot commit for what it has given up.
        if !next.revoking.isEmpty { next.epoch = min(next.epoch.nextEpoch, newest) }
        let released = next.revoking
        (next.revoking, next.isWaiting) = ([:], false)
        let surplus = next.assigned.filter { !member.target.contains($0.key) }
        if mayRead(surplus), !member.isClassic, isTooEarlyToHandOver(context.now) { return next }
        for partition in surplus.keys { next.assigned[partition] = nil }
        next.assigned.shrinkIfSparse()
        guard !mayRead(surplus) else {
            next.revoking = surplus
            return next
        }
        next.epoch = newest
        if isGathering(member, context.now) {
            next.isWaiting = true
            return next
        }
        for partition in member.target where next.assigned[partition] == nil {
            if isFree(partition) || released[partition] != nil, mayKnow(member, partition, context)
            {
                next.assigned[partition] = newest
            } else {
                next.isWaiting = true
            }
        }
        return next
    }

    /// Whether a member without partitions waits a little, to get all of them in one answer.
    ///
    /// librdkafka stops fetching what it has whenever it gets more, and then may not begin again
    /// for a second.
    private func isGathering(_ member: ModernMember, _ now: CoordinatorTime) -> Bool {
        guard !member.isClassic, let end = member.gatheringEnd, now.uptime < end else {
            return false
        }
        return !member.target.allSatisfy(isFree)
    }

    /// Whether members go on reading what they have to give up, since others are not ready for it.
    ///
    /// A member hears of a change with its next heartbeat, which may be seconds away. Nobody would
    /// read a partition that was given up before then.
    private func isTooEarlyToHandOver(_ now: CoordinatorTime) -> Bool {
        !unaware.isEmpty && now.uptime < planning.handOverEnd
    }

    /// Whether a member may hear of a partition: its target may be older than its rights.
    private func mayKnow(
        _ member: ModernMember,
        _ partition: GroupPartition,
        _ context: GroupContext
    ) -> Bool {
        guard member.subscription.pattern != nil, let visibility = member.visibility,
            let name = context.topics.groupTopic(partition.topic)?.name
        else { return true }
        return visibility.includes(name)
    }
}

// MARK: Offsets

extension ModernGroup {
    /// Why a commit for some partitions may not be written.
    ///
    /// A member may commit with an older epoch for partitions that it has held since then: its
    /// epoch rises with every change of the group, also while a commit is on its way.
    func refusal(of committer: Committer, partitions: () -> [GroupPartition?]) -> KafkaError? {
        guard kind == .consumer else { return .groupIDNotFound }
        if committer.generation < 0 {
            // An administrator, or an old producer that does not name the member.
            let isNameless = committer.memberID.isEmpty && committer.instanceID == nil
            if members.isEmpty || (isNameless && committer.isTransactional) { return nil }
        }
        if let error = validate(
            committer.memberID,
            instanceID: committer.instanceID,
            generation: committer.generation
        ) {
            return error
        }
        guard let member = members[committer.memberID], !member.isAway else {
            return .unknownMemberID
        }
        guard member.isClassic || committer.isTransactional || committer.understandsMissingGroup
        else { return .unsupportedVersion }
        let held = member.assignment
        if committer.generation == held.epoch { return nil }
        if member.isClassic { return .illegalGeneration }
        let hasHeld =
            committer.generation < held.epoch
            && partitions().allSatisfy { partition in
                let since = partition.flatMap { held.assigned[$0] ?? held.revoking[$0] }
                return since.map { $0 <= committer.generation } ?? false
            }
        if hasHeld { return nil }
        return committer.isTransactional ? .illegalGeneration : .staleMemberEpoch
    }

    /// Why a member may not read the group's offsets; a client that names no epoch always may.
    func refusal(ofFetchBy memberID: String?, epoch: Int32) -> KafkaError? {
        guard epoch >= 0 else { return nil }
        guard let member = memberID.flatMap({ members[$0] }) else { return .unknownMemberID }
        if member.assignment.epoch == epoch { return nil }
        return member.isClassic ? .illegalGeneration : .staleMemberEpoch
    }

    /// Whether a request comes from a member as it is known now.
    ///
    /// - Parameter generation: the one that the request names; a join or a leave names none.
    func validate(_ memberID: String, instanceID: String?, generation: Int32?) -> KafkaError? {
        guard let instanceID else { return members[memberID] == nil ? .unknownMemberID : nil }
        guard let holder = instances[instanceID] else { return .unknownMemberID }
        // A classic member that has forgotten its id must join again; a fenced one would give up.
        guard !memberID.isEmpty else { return .unknownMemberID }
        guard holder != memberID else { return nil }
        // As in `ClassicGroup.validate`: the former coordinator may not have stored its newest id.
        guard let stored = members[holder]?.storedGeneration, generation ?? .max > stored else {
            return .fencedInstanceID
        }
        return .unknownMemberID
    }
}

extension ModernMember {
    /// Notes what it says that it reads; only its own topics, so that the room for that is limited.
    fileprivate mutating func confirm(_ owned: Set<GroupPartition>) {
        var topics: Set<TopicID> = []
        for one in owned where assignment.assigned[one] != nil || assignment.revoking[one] != nil {
            topics.insert(one.topic)
        }
        confirmedTopics = topics
    }

    /// Whether it may have begun to read a topic that it was given.
    ///
    /// librdkafka passes over a topic that was deleted before it has learnt its name. It would
    /// never say that it has given it up, and would get nothing else until it is removed.
    fileprivate func mayHaveBegun(_ topic: TopicID, _ context: GroupContext) -> Bool {
        guard let confirmedTopics, !confirmedTopics.contains(topic) else { return true }
        return context.topics.groupTopic(topic) != nil
    }

    /// Gives a member more time between its heartbeats whenever it has taken a new connection.
    ///
    /// librdkafka waits for an answer only as long as the interval, and then connects again. Far
    /// from its coordinator it would do so all the time, and its commits would have to wait.
    /// A connection that has lasted for an hour ends this: the cause may have passed.
    fileprivate mutating func noteConnection(of beat: MemberHeartbeat, at now: NIODeadline) {
        if beat.epoch == MemberHeartbeat.joining || beat.trustedSince < now - .hours(1) {
            slowness = 1
        } else if trustedSince != .distantPast, beat.trustedSince > trustedSince {
            slowness = min(slowness * 2, 64)
        }
        trustedSince = beat.trustedSince
    }

    /// Lets a new process take the place of a static member, with the partitions that it has.
    mutating func comeBack() {
        releaseWhileAway()
        assignment = MemberAssignment(assigned: assignment.assigned.mapValues { _ in 0 })
        (knowsAssignment, stepEnd) = (false, .distantFuture)
    }

    /// Frees what is not in its target: a member that is away reads nothing.
    mutating func releaseWhileAway() {
        let target = target
        assignment.assigned = assignment.assigned.filter { target.contains($0.key) }
        assignment.revoking = [:]
        revocationEnd = .distantFuture
    }
}

extension MemberSubscription {
    /// Takes what a heartbeat says.
    fileprivate mutating func update(with beat: MemberHeartbeat) {
        (clientID, clientHost) = (beat.clientID, beat.clientHost)
        if let value = beat.instanceID { instanceID = value }
        if let value = beat.rackID { rackID = value }
        if let value = beat.rebalanceTimeoutMilliseconds { rebalanceTimeoutMilliseconds = value }
        if let value = beat.topics { topics = Self.keptTopics(of: value) }
        if let value = beat.pattern { pattern = value.isEmpty ? nil : value }
        if let value = beat.assignor { assignor = value }
    }
}

extension GroupRefusal {
    /// Says why a pattern cannot be used.
    init(pattern reason: String) {
        self.init(.invalidRegularExpression, "The pattern cannot be used: \(reason).")
    }
}
