import Model
import NIOCore

/// A member of a `ModernGroup`.
struct ModernMember: Sendable {
    /// Tells members apart within one coordinator; a static member keeps it when it comes back.
    let number: Int
    var subscription = MemberSubscription()
    /// The partitions that it is to have in the end.
    var target: Set<GroupPartition> = []
    var assignment = MemberAssignment()
    /// When the session ends, unless something is heard before.
    var sessionEnd = NIODeadline.distantFuture
    /// When it has to have given up `assignment.revoking`.
    var revocationEnd = NIODeadline.distantFuture
    /// When a classic member has to have sent the JoinGroup or SyncGroup that is due.
    var stepEnd = NIODeadline.distantFuture
    /// Until when it may wait to get its first partitions all at once; nil while none is free.
    var gatheringEnd: NIODeadline?
    /// Which topics it may see; nil until this coordinator has heard from it.
    var visibility: TopicVisibility?
    /// Whether it is known to have heard of `assignment.assigned`.
    var knowsAssignment = false
    /// Those of its topics that it last said it reads; nil until it has told this coordinator.
    var confirmedTopics: Set<TopicID>?
    /// Whether it was told to send its heartbeats in short intervals.
    var isAttentive = false
    /// Since when the connection of its last heartbeat or join is trusted: see `ConnectionTrust`.
    var trustedSince = NIODeadline.distantPast
    /// By this factor its short intervals between heartbeats are longer than those of others.
    var slowness = 1
    /// The stored generation of a classic member, while it is known only from the log.
    var storedGeneration: Int32?

    var isClassic: Bool { subscription.classic != nil }
    var isAway: Bool { assignment.epoch == MemberHeartbeat.away }

    /// Whether it holds its target and nothing else.
    var hasTarget: Bool {
        assignment.revoking.isEmpty && assignment.assigned.count == target.count
            && assignment.assigned.keys.allSatisfy(target.contains)
    }

    var rebalanceTimeout: TimeAmount {
        .milliseconds(Int64(max(subscription.rebalanceTimeoutMilliseconds, 0)))
    }

    var deadline: NIODeadline { min(sessionEnd, revocationEnd, stepEnd) }
}

/// A group whose coordinator assigns the partitions, as a value without clock, log or socket.
///
/// Each input changes the value and adds records; its answer may leave when these are committed.
/// An assignor computes a target for each member. The members of a share group get theirs at once.
/// Those of a consumer group move towards it, each with its heartbeats, while all go on reading.
///
/// - Invariant: in a consumer group a partition is given to a member only while no other member has
///   it among its `assigned` or `revoking` ones.
/// - Invariant: the records lead to the same members, targets and assignments again.
/// - Source: Apache Kafka, KIP-848, KIP-932 and KIP-1251.
struct ModernGroup: Sendable {
    let id: String
    let kind: ModernGroupKind
    let settings: ConsumerGroupSettings
    /// Rises whenever the members or their subscriptions change, or the targets do.
    var epoch: Int32 = 0
    var stamp = AssignmentStamp()
    private(set) var members: [String: ModernMember] = [:]
    var patterns: [String: GroupPattern] = [:]
    var shareTopics: [GroupTopic] = []
    var planning = AssignmentPlanning()
    /// What has to be written, in order.
    var records: [ModernRecord] = []
    /// No deadline of a member lies before this.
    private(set) var nextExpiry = NIODeadline.distantFuture

    // What follows from `members`.
    /// The member that each instance id belongs to.
    private(set) var instances: [String: String] = [:]
    /// How many members of a consumer group hold each partition: one, unless the log is damaged.
    private var holders: [GroupPartition: Int] = [:]
    /// The members that do not hold exactly their targets.
    private(set) var behind: Set<String> = []
    /// Those of them that are to get partitions, and will not ask for them soon.
    private(set) var unaware: Set<String> = []
    /// How many members name each topic.
    private(set) var namedTopics: [String: Int] = [:]
    private(set) var classicCount = 0
    private var byteCount = 0
    private var nextNumber = 0

    /// Makes a group without members; nothing is written before it changes.
    init(id: String, kind: ModernGroupKind, settings: ConsumerGroupSettings) {
        self.id = id
        self.kind = kind
        self.settings = settings
    }

    /// Brings back a group from its records; every session starts anew.
    init(
        id: String,
        image: StoredModernGroup,
        settings: ConsumerGroupSettings,
        _ context: GroupContext
    ) {
        self.init(id: id, kind: image.kind, settings: settings)
        (epoch, stamp, shareTopics) = (image.epoch, image.stamp, image.shareTopics)
        for (memberID, subscription) in image.subscriptions {
            var member = newMember()
            member.subscription = subscription
            member.target = image.targets[memberID] ?? []
            member.assignment = image.assignments[memberID] ?? MemberAssignment()
            renew(&member, context)
            // A conversion may have stored an id that its client had replaced already. Such a
            // member has had no other epoch since.
            if member.isClassic, member.assignment.previousEpoch == 0 {
                member.storedGeneration = member.assignment.epoch
            }
            if !member.assignment.revoking.isEmpty {
                member.revocationEnd = context.now.uptime + member.rebalanceTimeout
            }
            put(member, as: memberID)
        }
        for (pattern, matches) in image.patterns { patterns[pattern]?.matches = matches }
        planning.isDue = epoch > stamp.epoch
        records = []
    }

    var state: GroupState {
        if members.isEmpty { return .empty }
        if kind == .share { return .stable }
        if epoch > stamp.epoch { return .assigning }
        return behind.isEmpty ? .stable : .reconciling
    }

    /// The topics that its members name or that their patterns match.
    var topicsInUse: Set<String> {
        patterns.values.reduce(into: Set(namedTopics.keys)) {
            $0.formUnion($1.matches?.topics ?? [])
        }
    }

    /// Whether the matching topics of all its patterns are known.
    var knowsTopicsInUse: Bool { patterns.values.allSatisfy { $0.matches != nil } }

    /// The tombstones for all of its records.
    var tombstones: [ModernRecord] {
        members.keys.sortedByBytes().flatMap { Self.tombstones(of: $0) }
            + patterns.keys.sortedByBytes().map { .pattern($0, nil) }
            + (kind == .share ? [.shareTopics(nil)] : []) + [.stamp(nil), .epoch(nil)]
    }

    /// Hands out what has to be written.
    mutating func takeRecords() -> [ModernRecord] {
        defer { records = [] }
        return records
    }

    /// Lets time pass: takes members out that were silent or too slow, and returns them.
    mutating func expire(_ now: CoordinatorTime) -> [LateMember] {
        guard nextExpiry <= now.uptime else { return [] }
        let expired = members.filter { $0.value.deadline <= now.uptime }.sortedByKeyBytes()
        remove(expired.map(\.key), now)
        nextExpiry = members.values.map(\.deadline).min() ?? .distantFuture
        return expired.map { id, member in
            LateMember(
                id: id,
                clientID: member.subscription.clientID,
                host: member.subscription.clientHost,
                reason: member.sessionEnd <= now.uptime ? .heartbeat : .rebalance
            )
        }
    }
}

// MARK: Changing members

extension ModernGroup {
    mutating func newMember() -> ModernMember {
        nextNumber += 1
        return ModernMember(number: nextNumber)
    }

    /// Starts a member's session anew.
    func renew(_ member: inout ModernMember, _ context: GroupContext) {
        let own = member.subscription.classic.map {
            TimeAmount.milliseconds(Int64(max($0.sessionTimeoutMilliseconds, 0)))
        }
        member.storedGeneration = nil
        member.sessionEnd = context.now.uptime + (own ?? context.timing.sessionTimeout)
    }

    /// Whether a partition may be given to a member.
    func isFree(_ partition: GroupPartition) -> Bool { holders[partition] == nil }

    /// Whether there is room for a member, in place of the one that has `oldID`.
    func hasRoom(
        for subscription: MemberSubscription,
        as memberID: String,
        insteadOf oldID: String
    ) -> Bool {
        let old = members[oldID]
        if oldID == memberID, old?.subscription == subscription { return true }
        if let pattern = subscription.pattern, pattern != old?.subscription.pattern {
            let more = patterns[pattern]?.matches?.topics.count ?? 0
            guard patterns[pattern] != nil || patterns.count < settings.patternsMax,
                matchCount + more <= settings.matchesMax
            else { return false }
        }
        guard old != nil || members.count < settings.membersMax else { return false }
        let newNames = subscription.topics.count { namedTopics[$0] == nil }
        guard newNames == 0 || namedTopics.count + newNames <= settings.groupTopicsMax else {
            return false
        }
        let freed = old.map { bytes(of: $0.subscription, oldID) } ?? 0
        return byteCount - freed + bytes(of: subscription, memberID) <= settings.modernGroupBytesMax
    }

    /// A member has three records, and each names the group and the member.
    private func bytes(of subscription: MemberSubscription, _ memberID: String) -> Int {
        subscription.byteCount + 3 * (id.utf8.count + memberID.utf8.count)
    }

    /// Takes a member as it is now, and notes the records of what has changed.
    mutating func put(_ member: ModernMember, as memberID: String) {
        let old = members.updateValue(member, forKey: memberID)
        nextExpiry = min(nextExpiry, member.deadline)
        if old?.subscription != member.subscription {
            records.append(.subscription(member: memberID, member.subscription))
            count(member.subscription, of: memberID, 1)
            if let old { count(old.subscription, of: memberID, -1) }
            if let instance = old?.subscription.instanceID, instances[instance] == memberID {
                instances[instance] = nil
            }
            if let instance = member.subscription.instanceID { instances[instance] = memberID }
        }
        let (isRetargeted, isReassigned) = (
            old?.target != member.target, old?.assignment != member.assignment
        )
        if isRetargeted { records.append(.target(member: memberID, member.target)) }
        if isReassigned {
            records.append(.assignment(member: memberID, member.assignment))
            if let old { count(old.assignment, -1) }
            count(member.assignment, 1)
        }
        if isRetargeted || isReassigned {
            if member.hasTarget { behind.remove(memberID) } else { behind.insert(memberID) }
        }
        let isUnaware =
            behind.contains(memberID) && !member.isAttentive && !member.isClassic && !member.isAway
            && member.target.contains { member.assignment.assigned[$0] == nil }
        if isUnaware { unaware.insert(memberID) } else { unaware.remove(memberID) }
    }

    /// Takes a member that may have changed its subscription, or its id when it came back.
    mutating func put(_ member: ModernMember, as memberID: String, insteadOf oldID: String) {
        let (old, new) = (members[oldID]?.subscription, member.subscription)
        if old?.topics != new.topics || old?.pattern != new.pattern || old?.assignor != new.assignor
        {
            raiseEpoch()
        }
        put(member, as: memberID)
        if oldID != memberID { drop(oldID) }
    }

    /// Takes members out of the group: what they held is free.
    mutating func remove(_ memberIDs: [String], _ now: CoordinatorTime) {
        guard !memberIDs.isEmpty else { return }
        for memberID in memberIDs { drop(memberID) }
        members.shrinkIfSparse()
        instances.shrinkIfSparse()
        patterns.shrinkIfSparse()
        behind.shrinkIfSparse()
        unaware.shrinkIfSparse()
        raiseEpoch()
        planning.notBefore = min(planning.notBefore, planning.notBeforeAfterLeave)
        guard members.isEmpty else { return }
        // From this time on the offsets grow old.
        stamp = AssignmentStamp(epoch: epoch, timestamp: now.unixMilliseconds)
        records.append(.stamp(stamp))
        planning = AssignmentPlanning(isUnderWay: planning.isUnderWay)
    }

    /// Notes that the targets are out of date.
    mutating func raiseEpoch() {
        epoch = epoch.nextEpoch
        records.append(.epoch(epoch))
        planning.isDue = true
    }

    private mutating func drop(_ memberID: String) {
        guard let old = members.removeValue(forKey: memberID) else { return }
        records += Self.tombstones(of: memberID)
        count(old.subscription, of: memberID, -1)
        count(old.assignment, -1)
        behind.remove(memberID)
        unaware.remove(memberID)
        if let instance = old.subscription.instanceID, instances[instance] == memberID {
            instances[instance] = nil
        }
    }

    private static func tombstones(of member: String) -> [ModernRecord] {
        [
            .assignment(member: member, nil), .target(member: member, nil),
            .subscription(member: member, nil),
        ]
    }

    private mutating func count(_ subscription: MemberSubscription, of id: String, _ step: Int) {
        byteCount += step * bytes(of: subscription, id)
        if subscription.classic != nil { classicCount += step }
        for topic in subscription.topics { namedTopics.count(topic, step) }
        guard let pattern = subscription.pattern else { return }
        patterns[pattern, default: GroupPattern()].memberCount += step
        guard patterns[pattern]?.memberCount == 0 else { return }
        patterns[pattern] = nil
        records.append(.pattern(pattern, nil))
    }

    private mutating func count(_ assignment: MemberAssignment, _ step: Int) {
        guard kind == .consumer else { return }
        for partition in assignment.assigned.keys { holders.count(partition, step) }
        for partition in assignment.revoking.keys { holders.count(partition, step) }
    }
}

extension Dictionary where Value == Int {
    /// Changes the number of a key; a key with none is not kept.
    fileprivate mutating func count(_ key: Key, _ step: Int) {
        let sum = self[key, default: 0] + step
        self[key] = sum == 0 ? nil : sum
        shrinkIfSparse()
    }
}

extension Int32 {
    /// The epoch after this one; it stops at `Int32.max`, where members still reach their targets.
    var nextEpoch: Int32 { self < .max ? self + 1 : self }
}
