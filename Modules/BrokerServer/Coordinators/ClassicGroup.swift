import Model
import NIOCore

/// One consumer group: Kafka's classic group protocol as a value without clock, log or socket.
///
/// Inputs are the members' requests, `tick` and `stored`; each returns what to do, in order.
/// - Invariant: a parked request is answered exactly once, by `die` at the latest.
/// - Invariant: members stand in the order in which they joined; the leader is one of them.
/// - Source: Apache Kafka, the classic (pre KIP-848) group coordinator; KIP-345, KIP-394.
struct ClassicGroup: Sendable {
    /// Where a group stands; the raw values are the names in DescribeGroups.
    enum State: String, CaseIterable, Sendable {
        /// No members; perhaps offsets.
        case empty = "Empty"
        /// Waiting for every member to join the next generation.
        case preparingRebalance = "PreparingRebalance"
        /// Waiting for the leader to assign the partitions.
        case completingRebalance = "CompletingRebalance"
        /// Every member can get its assignment.
        case stable = "Stable"
        /// No longer kept here.
        case dead = "Dead"
    }

    /// An empty group waits after the first join, so that members that start together get into the
    /// same generation.
    struct InitialDelay: Equatable, Sendable {
        var remaining: TimeAmount
        var hasNewMember: Bool
    }

    /// What happens once a write has returned.
    enum StorePurpose: Equatable, Sendable {
        case assignment(generation: Int32)
        case staticReturn(WaitingRequestID, JoinAnswer)
        case empty
    }

    let id: String
    let settings: ConsumerGroupSettings
    var state = State.empty
    var stateTimestamp: Int64
    var generation: Int32 = 0
    var protocolType: String?
    var protocolName: String?
    /// The member that assigns the partitions.
    var leader: String?
    var members: [ClassicGroupMember] = []
    var pending: [PendingMember] = []
    /// While preparing: when to go on without the members that have not joined.
    var rebalanceDeadline: NIODeadline?
    var initialDelay: InitialDelay?
    /// When members that never asked for their assignment are thrown out.
    var syncDeadline: NIODeadline?
    var storing: [(id: StoreID, purpose: StorePurpose)] = []
    var nextStore: UInt64 = 1
    var actions: [ClassicGroupAction] = []
    /// Before this time nobody may try again to convert it to a group that the coordinator assigns.
    var nextConversion = NIODeadline.distantPast
    /// No deadline lies before this.
    private(set) var wakeAt = NIODeadline.distantFuture

    /// Makes an empty group.
    init(id: String, settings: ConsumerGroupSettings, now: CoordinatorTime) {
        self.id = id
        self.settings = settings
        self.stateTimestamp = now.unixMilliseconds
    }

    /// Brings back a group from its record; every session starts anew.
    init(
        id: String,
        image: StoredClassicGroup,
        settings: ConsumerGroupSettings,
        now: CoordinatorTime
    ) {
        self.init(id: id, settings: settings, now: now)
        state = image.members.isEmpty ? .empty : .stable
        stateTimestamp = image.stateTimestamp
        generation = image.generation
        protocolType = image.protocolType
        protocolName = image.protocolName
        leader = image.leader
        for stored in image.members {
            let session = TimeAmount.milliseconds(Int64(stored.sessionTimeoutMilliseconds))
            var member = ClassicGroupMember(
                id: stored.id,
                instanceID: stored.instanceID,
                clientID: stored.clientID,
                clientHost: stored.clientHost,
                sessionTimeout: session,
                rebalanceTimeout: .milliseconds(Int64(stored.rebalanceTimeoutMilliseconds)),
                protocols: [
                    MemberProtocol(
                        name: image.protocolName ?? "",
                        metadata: stored.subscription
                    )
                ],
                assignment: stored.assignment,
                deadline: now.uptime + session
            )
            member.isNew = false
            member.mayOfferMore = true
            member.hasSynced = true
            member.storedGeneration = image.generation
            members.append(member)
            schedule(member.deadline)
        }
    }

    /// The group as its record would hold it now.
    var image: StoredClassicGroup {
        StoredClassicGroup(
            protocolType: protocolType ?? "",
            generation: generation,
            protocolName: protocolName,
            leader: leader,
            stateTimestamp: stateTimestamp,
            members: members.map { member in
                StoredClassicGroup.Member(
                    id: member.id,
                    instanceID: member.instanceID,
                    clientID: member.clientID,
                    clientHost: member.clientHost,
                    rebalanceTimeoutMilliseconds: member.rebalanceTimeout.wireMilliseconds,
                    sessionTimeoutMilliseconds: member.sessionTimeout.wireMilliseconds,
                    subscription: member.metadata(for: protocolName),
                    assignment: member.assignment
                )
            }
        )
    }

    /// Whether the group may be forgotten; its offsets are kept elsewhere.
    var isIdle: Bool { state == .empty && members.isEmpty && pending.isEmpty && storing.isEmpty }

    /// Ends the group here: every parked request is answered with the error.
    mutating func die(_ error: KafkaError) -> [ClassicGroupAction] {
        for member in members.indices { refuseWaiting(member, error) }
        for store in storing {
            if case .staticReturn(let ticket, let answer) = store.purpose {
                actions.append(
                    .answerJoin(ticket, JoinAnswer(error: error, memberID: answer.memberID))
                )
            }
        }
        storing = []
        members = []
        pending = []
        state = .dead
        return drain()
    }
}

// MARK: Parts that several inputs share

extension ClassicGroup {
    /// The member with this id.
    func index(of memberID: String) -> Int? {
        members.firstIndex { $0.id.hasBytes(of: memberID) }
    }

    /// The static member with this instance id.
    func index(ofInstance instanceID: String) -> Int? {
        members.firstIndex { $0.instanceID?.hasBytes(of: instanceID) == true }
    }

    /// Whether a request comes from a member as it is known now.
    ///
    /// - Parameter generation: the one that the request names; a join names none.
    func validate(_ memberID: String, instanceID: String?, generation: Int32?) -> KafkaError? {
        guard let instanceID else { return index(of: memberID) == nil ? .unknownMemberID : nil }
        guard let member = index(ofInstance: instanceID) else { return .unknownMemberID }
        guard members[member].id != memberID else { return nil }
        // librdkafka forgets its id when its session runs out, and still sends waiting commits.
        guard !memberID.isEmpty else { return .unknownMemberID }
        // A new member id is stored only at the end of its rebalance. So the former coordinator may
        // have given this client an id that the log lacks. After `fencedInstanceID` the client
        // would give up; after `unknownMemberID` it joins again.
        guard let stored = members[member].storedGeneration, generation ?? .max > stored else {
            return .fencedInstanceID
        }
        return .unknownMemberID
    }

    /// The longest time that any member takes to join again.
    var rebalanceTimeout: TimeAmount {
        members.map(\.rebalanceTimeout).max() ?? .zero
    }

    mutating func transition(to next: State, _ now: CoordinatorTime) {
        state = next
        stateTimestamp = now.unixMilliseconds
    }

    mutating func answerJoin(_ member: Int, _ answer: JoinAnswer) {
        guard let ticket = members[member].join else { return }
        members[member].join = nil
        actions.append(.answerJoin(ticket, answer))
    }

    mutating func answerSync(_ member: Int, _ answer: SyncAnswer) {
        guard let ticket = members[member].sync else { return }
        members[member].sync = nil
        actions.append(.answerSync(ticket, answer))
    }

    /// Answers what a member waits for with an error.
    mutating func refuseWaiting(_ member: Int, _ error: KafkaError) {
        answerJoin(member, JoinAnswer(error: error, memberID: members[member].id))
        answerSync(member, SyncAnswer(error: error))
    }

    /// Starts the member's session anew.
    mutating func renew(_ member: Int, _ now: CoordinatorTime) {
        members[member].storedGeneration = nil
        members[member].deadline = now.uptime + members[member].sessionTimeout
        schedule(members[member].deadline)
    }

    mutating func store(_ purpose: StorePurpose, image: StoredClassicGroup) {
        let store = StoreID(rawValue: nextStore)
        nextStore += 1
        storing.append((store, purpose))
        actions.append(.store(image, store))
    }

    mutating func schedule(_ deadline: NIODeadline) { wakeAt = min(wakeAt, deadline) }

    mutating func schedule(only deadlines: [NIODeadline]) {
        wakeAt = deadlines.min() ?? .distantFuture
    }

    mutating func drain() -> [ClassicGroupAction] {
        members.shrinkIfSparse()
        pending.shrinkIfSparse()
        let drained = actions
        actions = []
        return drained
    }
}

extension TimeAmount {
    /// Whole milliseconds as Kafka's 32-bit field.
    var wireMilliseconds: Int32 { Int32(clamping: nanoseconds / 1_000_000) }
}
