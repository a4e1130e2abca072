import KafkaProtocol
import Model
import NIOCore

// Members that use JoinGroup, SyncGroup and Heartbeat in a group that the coordinator assigns. Each
// has a generation of its own, its epoch, and joins again only when its own partitions change.

extension ModernGroup {
    /// The type of protocol that consumers name.
    static let consumerProtocolType = "consumer"

    /// Takes the first half of a JoinGroup, and gives the member's id.
    mutating func admit(_ request: JoinRequest, _ context: GroupContext) throws(KafkaError)
        -> String
    {
        let read = try subscription(in: request)
        let isNew = request.memberID.isEmpty
        let memberID = isNew ? request.freshMemberID : request.memberID
        var oldID = memberID
        if let instanceID = request.instanceID {
            if !isNew, let error = validate(memberID, instanceID: instanceID, generation: nil) {
                throw error
            }
            oldID = instances[instanceID] ?? memberID
        } else if isNew, request.mustReturnWithID {
            throw .memberIDRequired
        }
        var member = members[oldID] ?? newMember()
        if oldID != memberID {
            // The holder of the instance id may still read. The client asks again until the holder
            // has left or its session has ended.
            guard member.isClassic || member.isAway else { throw .coordinatorLoadInProgress }
            // A late join would fence the very client that has sent it.
            if request.trustedSince < member.trustedSince { throw .coordinatorLoadInProgress }
            member.comeBack()
        } else if members[memberID] != nil {
            guard member.isClassic, member.subscription.instanceID == request.instanceID else {
                throw .unknownMemberID
            }
        }
        member.trustedSince = request.trustedSince
        member.subscription = MemberSubscription(
            instanceID: request.instanceID,
            rackID: read.rackId,
            clientID: request.clientID,
            clientHost: request.clientHost,
            topics: MemberSubscription.keptTopics(of: read.topics),
            rebalanceTimeoutMilliseconds: request.rebalanceTimeout.wireMilliseconds,
            classic: MemberSubscription.Classic(
                sessionTimeoutMilliseconds: request.sessionTimeout.wireMilliseconds,
                protocols: request.protocols
            )
        )
        guard hasRoom(for: member.subscription, as: memberID, insteadOf: oldID) else {
            throw .groupMaxSizeReached
        }
        renew(&member, context)
        narrowTarget(of: &member, knownAs: oldID, isJoining: true, context)
        put(member, as: memberID, insteadOf: oldID)
        return memberID
    }

    /// What a classic member subscribes to, if it fits into this group.
    private func subscription(in request: JoinRequest) throws(KafkaError)
        -> ConsumerProtocolSubscription
    {
        let timeouts = settings.sessionTimeoutMin...settings.sessionTimeoutMax
        guard timeouts.contains(request.sessionTimeout) else { throw .invalidSessionTimeout }
        let names = [request.memberID, request.instanceID ?? ""] + request.protocols.map(\.name)
        guard names.allSatisfy({ $0.utf8.count <= ConsumerGroupSettings.nameBytesMax }) else {
            throw .invalidRequest
        }
        // As in a heartbeat, a new id must be ASCII. The client then asks for one.
        if request.memberID.utf8.contains(where: { $0 >= 0x80 }), members[request.memberID] == nil {
            throw .unknownMemberID
        }
        guard kind == .consumer, request.protocolType == Self.consumerProtocolType,
            request.protocols.count <= settings.protocolsMax,
            let read = request.protocols.first?.subscription,
            // If the group becomes classic again, its members need a common protocol.
            commonProtocol(among: request.protocols, without: request.memberID) != nil
        else { throw .inconsistentGroupProtocol }
        return read
    }

    /// The first of some protocols that all classic members offer.
    private func commonProtocol(among offered: [MemberProtocol], without id: String) -> String? {
        offered.map(\.name).first { name in
            members.allSatisfy { memberID, member in
                let protocols = member.subscription.classic?.protocols
                let isOffered = protocols?.contains { $0.name.hasBytes(of: name) } ?? true
                return isOffered || memberID == id
            }
        }
    }

    /// Takes the second half of a JoinGroup that was admitted: the member's next step.
    mutating func answerJoin(_ memberID: String, _ context: GroupContext) -> JoinAnswer {
        guard var member = members[memberID],
            let offered = member.subscription.classic?.protocols.first
        else { return JoinAnswer(error: .unknownMemberID, memberID: memberID) }
        let owned = offered.subscription?.owned(context.topics) ?? []
        reconcile(&member, as: memberID, owned: owned, context)
        member.stepEnd = context.now.uptime + member.rebalanceTimeout
        member.knowsAssignment = false
        put(member, as: memberID)
        return JoinAnswer(
            generation: member.assignment.epoch,
            protocolType: Self.consumerProtocolType,
            protocolName: offered.name,
            memberID: memberID
        )
    }

    /// Takes a SyncGroup.
    mutating func sync(_ request: SyncRequest, _ context: GroupContext) -> SyncAnswer {
        var member: ModernMember
        do {
            member = try classicMember(request.memberID, request.instanceID, request.generation)
        } catch {
            return SyncAnswer(error: error)
        }
        let offered = member.subscription.classic?.protocols ?? []
        let name = request.protocolName ?? offered.first?.name
        guard request.protocolType ?? Self.consumerProtocolType == Self.consumerProtocolType,
            offered.contains(where: { $0.name == name })
        else { return SyncAnswer(error: .inconsistentGroupProtocol) }
        renew(&member, context)
        (member.stepEnd, member.knowsAssignment) = (.distantFuture, true)
        put(member, as: request.memberID)
        return SyncAnswer(
            protocolType: Self.consumerProtocolType,
            protocolName: name,
            assignment: member.classicAssignment(context.topics)
        )
    }

    /// Takes a Heartbeat, and says whether the member has to join again.
    mutating func heartbeat(
        _ memberID: String,
        instanceID: String?,
        generation: Int32,
        _ context: GroupContext
    ) -> KafkaError? {
        var member: ModernMember
        do { member = try classicMember(memberID, instanceID, generation) } catch { return error }
        renew(&member, context)
        let held = member.assignment
        let mustJoin =
            !held.revoking.isEmpty || held.assigned.keys.contains { !member.target.contains($0) }
            || member.target.contains(where: isFree)
            // A classic group has one generation for all.
            || (classicCount == members.count && held.epoch != stamp.epoch)
        if mustJoin {
            member.stepEnd = min(member.stepEnd, context.now.uptime + member.rebalanceTimeout)
        } else if member.knowsAssignment || member.stepEnd == .distantFuture {
            // The reason for which it had to join may be gone.
            (member.stepEnd, member.knowsAssignment) = (.distantFuture, true)
        }
        put(member, as: memberID)
        return mustJoin ? .rebalanceInProgress : nil
    }

    private func classicMember(
        _ memberID: String,
        _ instanceID: String?,
        _ generation: Int32
    ) throws(KafkaError) -> ModernMember {
        if let error = validate(memberID, instanceID: instanceID, generation: generation) {
            throw error
        }
        guard let member = members[memberID], member.isClassic else { throw .unknownMemberID }
        guard member.assignment.epoch == generation else { throw .illegalGeneration }
        return member
    }

    /// Takes a LeaveGroup, which administrators send for any member: one result for each.
    mutating func leave(_ leaving: [LeavingMember], _ now: CoordinatorTime) -> [KafkaError?] {
        leaving.map { one in
            guard kind == .consumer else { return .unknownMemberID }
            let holder = one.instanceID.flatMap { instances[$0] }
            let memberID = one.memberID.isEmpty ? holder ?? "" : one.memberID
            if let error = validate(memberID, instanceID: one.instanceID, generation: nil) {
                return error
            }
            remove([memberID], now)
            return nil
        }
    }
}

// MARK: From a classic group, and back

extension ModernGroup {
    /// The assignors of Kafka's consumers: what they send beside partitions may be left out.
    static let plainProtocols = ["range", "roundrobin", "sticky", "cooperative-sticky"]

    /// Takes over a classic group that is stable: its members keep generation and partitions.
    init(upgrading classic: ClassicGroup, _ context: GroupContext) throws(GroupRefusal) {
        self.init(id: classic.id, kind: .consumer, settings: classic.settings)
        let refusal = GroupRefusal(
            .groupIDNotFound,
            "The group's classic members are no consumers, or need an assignor of their own."
        )
        guard classic.protocolType == Self.consumerProtocolType else { throw refusal }
        epoch = classic.generation
        stamp = AssignmentStamp(epoch: epoch, timestamp: context.now.unixMilliseconds)
        records = [.epoch(epoch), .stamp(stamp)]
        var owned: [(memberID: String, partitions: Set<GroupPartition>)] = []
        for old in classic.members {
            let isPlain = Self.plainProtocols.contains(classic.protocolName ?? "")
            guard let read = old.protocols.first?.subscription,
                let given = old.assignment.isEmpty
                    ? ConsumerProtocolAssignment() : consumerMessage(old.assignment),
                isPlain || given.userData?.readableBytes ?? 0 == 0
            else { throw refusal }
            var member = newMember()
            member.subscription = MemberSubscription(old, read)
            member.trustedSince = old.trustedSince
            member.target = context.topics.partitions(
                given.assignedPartitions.map { ($0.topic, $0.partitions) }
            )
            guard member.target.allSatisfy(isFree) else { throw refusal }
            // A classic group compares bytes; this one takes two spellings of "é" for the same.
            guard old.instanceID.flatMap({ instances[$0] }) == nil else {
                throw GroupRefusal(.groupIDNotFound, "Two members have the same instance id.")
            }
            guard hasRoom(for: member.subscription, as: old.id, insteadOf: old.id) else {
                throw GroupRefusal(.groupMaxSizeReached, "The group is too large to be converted.")
            }
            member.assignment.epoch = epoch
            for partition in member.target { member.assignment.assigned[partition] = epoch }
            renew(&member, context)
            member.storedGeneration = old.storedGeneration
            put(member, as: old.id)
            owned.append((old.id, read.owned(context.topics)))
        }
        // What a cooperative member was told to give up is in no assignment, and may still be read.
        for (memberID, partitions) in owned {
            guard var member = members[memberID], partitions.contains(where: isFree) else {
                continue
            }
            for one in partitions where isFree(one) { member.assignment.revoking[one] = epoch }
            member.revocationEnd = context.now.uptime + member.rebalanceTimeout
            put(member, as: memberID)
        }
    }

    /// The classic group that this one becomes; nil while it has other members, or they are moving.
    func downgraded(_ context: GroupContext) -> ClassicGroup? {
        guard classicCount == members.count, state == .stable,
            members.values.allSatisfy({ $0.assignment.epoch == stamp.epoch && $0.knowsAssignment })
        else { return nil }
        let ordered = members.sortedByKeyBytes()
        let offered = ordered.first?.value.subscription.classic?.protocols ?? []
        guard let name = commonProtocol(among: offered, without: "") else { return nil }
        let image = StoredClassicGroup(
            protocolType: Self.consumerProtocolType,
            generation: stamp.epoch,
            protocolName: name,
            leader: ordered.first?.key,
            stateTimestamp: context.now.unixMilliseconds,
            members: ordered.map { memberID, member in
                let wish = member.subscription
                return StoredClassicGroup.Member(
                    id: memberID,
                    instanceID: wish.instanceID,
                    clientID: wish.clientID,
                    clientHost: wish.clientHost,
                    rebalanceTimeoutMilliseconds: wish.rebalanceTimeoutMilliseconds,
                    sessionTimeoutMilliseconds: wish.classic?.sessionTimeoutMilliseconds ?? 0,
                    subscription: wish.classic?.protocols.first { $0.name == name }?.metadata ?? [],
                    assignment: member.classicAssignment(context.topics)
                )
            }
        )
        var classic = ClassicGroup(id: id, image: image, settings: settings, now: context.now)
        for (place, member) in ordered.enumerated() {
            classic.members[place].protocols = member.value.subscription.classic?.protocols ?? []
            classic.members[place].trustedSince = member.value.trustedSince
        }
        // One of the members has to learn that it is the leader, which watches the topics.
        classic.prepareRebalance(context.now)
        return classic
    }
}

// MARK: What classic consumers send and get

/// A message of consumers behind its version; newer versions only add fields at the end.
private func consumerMessage<Message: KafkaMessage>(_ bytes: [UInt8]) -> Message? {
    var reader = KafkaReader(request: ByteBuffer(bytes: bytes))
    reader.itemsLeft = LongRequests.partItemsMax
    guard let version = try? reader.readInteger(as: Int16.self), version >= 0 else { return nil }
    return try? Message(reading: &reader, version: min(version, Message.versions.upperBound))
}

extension MemberProtocol {
    /// What a consumer says with it; nil if the bytes are no subscription.
    fileprivate var subscription: ConsumerProtocolSubscription? { consumerMessage(metadata) }
}

extension ConsumerProtocolSubscription {
    /// What a cooperative member goes on reading while it joins; others have given up everything.
    fileprivate func owned(_ topics: any TopicCatalog) -> Set<GroupPartition> {
        topics.partitions(ownedPartitions.map { ($0.topic, $0.partitions) })
    }
}

extension TopicCatalog {
    /// The partitions that classic members list by the names of their topics.
    fileprivate func partitions(_ named: [(String, [Int32])]) -> Set<GroupPartition> {
        Set(
            byTopic: named.compactMap { name, list in
                groupTopic(named: name).map { ($0.id.id, list) }
            }
        )
    }
}

extension MemberSubscription {
    fileprivate init(_ member: ClassicGroupMember, _ read: ConsumerProtocolSubscription) {
        self.init(
            instanceID: member.instanceID,
            rackID: read.rackId,
            clientID: member.clientID,
            clientHost: member.clientHost,
            topics: MemberSubscription.keptTopics(of: read.topics),
            rebalanceTimeoutMilliseconds: member.rebalanceTimeout.wireMilliseconds,
            classic: Classic(
                sessionTimeoutMilliseconds: member.sessionTimeout.wireMilliseconds,
                protocols: member.protocols
            )
        )
    }
}

extension ModernMember {
    /// What it may read, as a SyncGroup says it; all versions have the same fields.
    fileprivate func classicAssignment(_ topics: any TopicCatalog) -> [UInt8] {
        var message = ConsumerProtocolAssignment()
        message.assignedPartitions = assignment.assigned.keys.byTopic.compactMap { id, partitions in
            guard let topic = topics.groupTopic(id) else { return nil }
            var one = ConsumerProtocolAssignment.TopicPartitions()
            (one.topic, one.partitions) = (topic.name, partitions)
            return one
        }
        return OffsetsRecordCodec.bytes(of: message, version: 0)
    }
}
