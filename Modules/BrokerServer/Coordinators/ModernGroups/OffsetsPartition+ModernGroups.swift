import DequeModule
import Metadata
import Model
import NIOCore
import Patterns
import Telemetry

/// What consumer groups and share groups need of the broker beside their log.
struct ModernGroupSurroundings {
    /// The topics as they are now.
    var topics: () -> any TopicCatalog = { ClusterMetadata() }
    /// The times of a group, as its settings say.
    var timing: (String, ModernGroupKind) -> GroupTiming = { _, _ in GroupTiming() }
    /// Computes the targets of large groups; without it all are computed here.
    var assigning: BackgroundWork?
    /// Lets the addresses of clients take turns at that.
    var assigningTurns: WorkTurns?
    /// Compares patterns with topics; without it that is done here.
    var matching: BackgroundWork?
    /// Lets the addresses of clients take turns at that.
    var matchingTurns: WorkTurns?
}

/// A `ModernGroup` that is coordinated here, and what is under way for it.
final class LiveModernGroup {
    var group: ModernGroup
    /// Whether one of its patterns is being compared with the topics.
    var isMatching = false
    /// Whether its state in the partitions is being deleted: nobody may join meanwhile.
    var isBeingDeleted = false

    init(_ group: ModernGroup) { self.group = group }
}

/// The changes of one group that are on their way into the log, and the answers that wait for them.
final class GroupWrites {
    fileprivate var begun = 0
    fileprivate var ended = 0
    /// Each waits until so many writes have ended; they end in their order.
    fileprivate var waiting: Deque<(count: Int, completion: (KafkaError?) -> Void)> = []
    /// Why one has failed: then the live group is ahead of the log, and has to be made anew.
    fileprivate var failure: KafkaError?
}

// MARK: Heartbeats

extension OffsetsPartition {
    /// Takes a ConsumerGroupHeartbeat or a ShareGroupHeartbeat.
    func heartbeat(
        _ id: String,
        _ kind: ModernGroupKind,
        _ beat: MemberHeartbeat,
        completion: @escaping (Result<MemberAnswer, GroupRefusal>) -> Void
    ) {
        if let error = unavailable(for: id) { return completion(.failure(GroupRefusal(error))) }
        let context = context(of: id, kind)
        let result: Result<MemberAnswer, GroupRefusal>
        var replaced: [OffsetsRecord] = []
        do throws(GroupRefusal) {
            let live = try group(id, kind, for: beat, context)
            guard live.group.kind == kind else { throw Self.otherKind(id, kind) }
            let needed = growth(of: id, by: beat) + growth(byConversionTo: live.group)
            guard takeRoom(needed, of: .members, for: id) else {
                throw GroupRefusal(.groupMaxSizeReached, "The coordinator's groups hold too much.")
            }
            try live.group.admit(beat, context)
            if modern.updateValue(live, forKey: id) == nil, groups[id] != nil {
                dropClassic(id, .rebalanceInProgress)
                replaced = [.group(id, nil)]
            }
            advance(live, context)
            result = .success(live.group.answer(beat, context))
        } catch {
            result = .failure(error)
        }
        storeChanges(of: id, after: replaced, context) { error in
            completion(error.map { .failure(GroupRefusal($0)) } ?? result)
        }
    }

    /// The group that a heartbeat is for; its first member makes it, or converts a classic one.
    private func group(
        _ id: String,
        _ kind: ModernGroupKind,
        for beat: MemberHeartbeat,
        _ context: GroupContext
    ) throws(GroupRefusal) -> LiveModernGroup {
        if let live = modern[id] { return live }
        if kind == .share, hasOffsetsOrClassicGroup(id) { throw Self.otherKind(id, kind) }
        guard beat.epoch == MemberHeartbeat.joining else { throw GroupRefusal(.unknownMemberID) }
        if let classic = groups[id] {
            // During a rebalance nobody knows who reads what; the client asks again.
            guard [.empty, .stable].contains(classic.state), classic.storing.isEmpty else {
                if let instanceID = beat.instanceID { stopWaiting(for: instanceID, in: classic) }
                throw GroupRefusal(.coordinatorLoadInProgress, "The classic group is rebalancing.")
            }
            if classic.state == .stable {
                guard mayConvert(classic, at: context.now.uptime) else {
                    throw GroupRefusal(
                        .coordinatorLoadInProgress,
                        "The group could not be converted a moment ago; ask again in ten seconds."
                    )
                }
                return LiveModernGroup(try ModernGroup(upgrading: classic, context))
            }
        } else if !hasRoomForGroup(id, of: kind) {
            throw GroupRefusal(.groupMaxSizeReached, "The coordinator has too many groups.")
        }
        return LiveModernGroup(ModernGroup(id: id, kind: kind, settings: settings))
    }

    /// Lets a rebalance go on without a static member that has come back with the other protocol.
    ///
    /// Otherwise each would wait for the other, until the former session has ended. A member that
    /// has joined this rebalance stays: it still runs, and would join again after each removal.
    private func stopWaiting(for instanceID: String, in classic: ClassicGroup) {
        guard classic.state == .preparingRebalance,
            let member = classic.index(ofInstance: instanceID), classic.members[member].join == nil
        else { return }
        _ = leave(classic.id, [LeavingMember(memberID: "", instanceID: instanceID)])
    }

    /// Whether a live group may be made; a name that is stored already needs no more room.
    ///
    /// Share groups never expire, so they get half of the room at most.
    func hasRoomForGroup(_ id: String, of kind: ModernGroupKind) -> Bool {
        guard store.groups[id] == nil else { return true }
        let half = settings.groupsMax / 2
        let hasRoom =
            groups.count + modern.count < settings.groupsMax
            && (kind != .share || modern.count < half
                || modern.values.count { $0.group.kind == .share } < half)
        if !hasRoom { noteRefusal(of: id) }
        return hasRoom
    }

    /// How many members of consumer groups and share groups have others in their group.
    var membersNotAlone: Int {
        // A key path in a lazy sequence would copy each group.
        var sum = 0
        for live in modern.values {
            let count = live.group.members.count
            if count > 1 { sum += count }
        }
        return sum
    }

    /// Whether a name is used by anything but a `ModernGroup`.
    func hasOffsetsOrClassicGroup(_ id: String) -> Bool {
        if groups[id] != nil || committing[id] != nil { return true }
        return store.groups[id].map { $0.offsetCount > 0 || !$0.pending.isEmpty } ?? false
    }

    private static func otherKind(_ id: String, _ kind: ModernGroupKind) -> GroupRefusal {
        GroupRefusal(.groupIDNotFound, "Group \(id) is not a \(kind.rawValue) group.")
    }

    /// Why a group cannot be changed or asked at present; clients try again after all of these.
    func unavailable(for id: String) -> KafkaError? {
        if let error = unavailable ?? modernWrites[id]?.failure { return error }
        if modern[id]?.isBeingDeleted == true { return .coordinatorLoadInProgress }
        let waiting = modernWrites[id]?.waiting.count ?? 0
        return waiting < settings.parkedRequestsMax ? nil : .coordinatorNotAvailable
    }

    func context(of id: String, _ kind: ModernGroupKind) -> GroupContext {
        GroupContext(
            now: clock(),
            timing: surroundings.timing(id, kind),
            topics: surroundings.topics()
        )
    }
}

// MARK: Classic members

extension OffsetsPartition {
    /// Takes a JoinGroup for a group that is not classic.
    func join(
        _ live: LiveModernGroup,
        _ request: JoinRequest,
        completion: @escaping (JoinAnswer) -> Void
    ) {
        let id = live.group.id
        let context = context(of: id, live.group.kind)
        let answer: JoinAnswer
        do throws(KafkaError) {
            let memberID = try live.group.admit(request, context)
            advance(live, context)
            answer = live.group.answerJoin(memberID, context)
        } catch {
            let memberID = error == .memberIDRequired ? request.freshMemberID : request.memberID
            answer = JoinAnswer(error: error, memberID: memberID)
        }
        storeChanges(of: id, context) { error in
            completion(error.map { JoinAnswer(error: $0, memberID: request.memberID) } ?? answer)
        }
    }

    /// Takes a SyncGroup for a group that is not classic.
    func sync(
        _ live: LiveModernGroup,
        _ request: SyncRequest,
        completion: @escaping (SyncAnswer) -> Void
    ) {
        let context = context(of: live.group.id, live.group.kind)
        let answer = live.group.sync(request, context)
        storeChanges(of: live.group.id, context) {
            completion($0.map { SyncAnswer(error: $0) } ?? answer)
        }
    }

    /// Has a group take a request whose answer need not wait for the log.
    func change<Answer>(
        _ live: LiveModernGroup,
        _ body: (inout ModernGroup, GroupContext) -> Answer
    ) -> Answer {
        let context = context(of: live.group.id, live.group.kind)
        let answer = body(&live.group, context)
        advance(live, context)
        storeChanges(of: live.group.id, context) { _ in }
        return answer
    }

    /// Makes an empty consumer group a classic one, which a classic member wants to join.
    ///
    /// - Returns: why the member cannot join. One that is at fault itself changes nothing.
    func makeClassic(_ live: LiveModernGroup, for request: JoinRequest) -> KafkaError? {
        let image = StoredClassicGroup(
            protocolType: ModernGroup.consumerProtocolType,
            generation: live.group.epoch,
            stateTimestamp: live.group.stamp.timestamp,
            members: []
        )
        let id = live.group.id
        let classic = ClassicGroup(id: id, image: image, settings: settings, now: clock())
        if let error = classic.refusal(of: request) { return error }
        guard request.memberID.isEmpty else { return .unknownMemberID }
        replace(live, with: classic)
        return unavailable(for: id)
    }

    private func replace(_ live: LiveModernGroup, with classic: ClassicGroup) {
        adopt(classic)
        dissolve(live, with: [.group(classic.id, classic.image)]) { _ in }
    }
}

// MARK: Time, targets and patterns

extension OffsetsPartition {
    /// How long targets and patterns wait when there is no room for them.
    private static let pauseWithoutRoom = TimeAmount.seconds(10)

    /// Lets time pass for every group that has something due.
    func tickModernGroups(_ now: CoordinatorTime) {
        guard modernWakeAt <= now.uptime else { return }
        modernWakeAt = .distantFuture
        var left = ConsumerGroupSettings.timeoutsPerTick
        for live in modern.values {
            if live.group.wakeAt <= now.uptime, left > 0 {
                let late = change(live) { $0.expire($1.now) }
                if !late.isEmpty { left -= 1 }
                noteRemoval(of: late, from: live.group.id)
            }
            modernWakeAt = min(modernWakeAt, live.group.wakeAt)
        }
    }

    /// Compares patterns and computes targets, as far as that is due.
    private func advance(_ live: LiveModernGroup, _ context: GroupContext) {
        if !live.isMatching, let pattern = live.group.patternToMatch(context) {
            awaitTurn(for: pattern, of: live)
        }
        guard let whole = live.group.beginAssignment(context) else { return }
        let hasRoom = takeRoom(growth(of: live.group, by: whole), of: .members, for: live.group.id)
        guard let task = hasRoom ? whole : live.group.withoutGrowth(whole) else {
            return live.group.postponeAssignment(until: context.now.uptime + Self.pauseWithoutRoom)
        }
        live.group.planning.partitionCount = task.partitionCount
        let isLarge = task.size > settings.assignmentSizeMax
        let thread = isLarge ? surroundings.assigning : nil
        guard isLarge, let turns = surroundings.assigningTurns else {
            return assign(task, of: live, on: thread, context) {}
        }
        let address = task.members.values.first?.subscription.clientHost ?? ""
        turns.run(for: address) { [weak self] done in
            guard let self, self.modern[live.group.id] === live else { return done() }
            let context = self.context(of: live.group.id, live.group.kind)
            self.assign(task, of: live, on: thread, context, ended: done)
        } refused: { [weak self] in
            guard let self else { return }
            live.group.postponeAssignment(until: self.clock().uptime + .seconds(1))
            self.modernWakeAt = min(self.modernWakeAt, live.group.wakeAt)
        }
    }

    private func assign(
        _ task: AssignmentTask,
        of live: LiveModernGroup,
        on thread: BackgroundWork?,
        _ context: GroupContext,
        ended: @escaping () -> Void
    ) {
        let compute: @Sendable () -> AssignmentTask.Outcome = { task.run() }
        work(for: live, on: thread, context, compute) { [metrics] group, outcome, context in
            let before = group.stamp.epoch
            group.finishAssignment(outcome, context)
            if group.stamp.epoch != before { metrics.rebalances.add() }
        } ended: {
            ended()
        }
    }

    /// Has a pattern compared when its turn comes; if that is too late, a heartbeat asks again.
    private func awaitTurn(for pattern: String, of live: LiveModernGroup) {
        live.isMatching = true
        guard let turns = surroundings.matchingTurns else { return match(pattern, of: live) {} }
        let member = live.group.members.values.first { $0.subscription.pattern == pattern }
        turns.run(for: member?.subscription.clientHost ?? "") { [weak self] done in
            guard let self, self.modern[live.group.id] === live else { return done() }
            self.match(pattern, of: live, ended: done)
        } refused: {
            live.isMatching = false
        }
    }

    private func match(_ pattern: String, of live: LiveModernGroup, ended: @escaping () -> Void) {
        let context = context(of: live.group.id, live.group.kind)
        // The number of topics is not known yet: they are added when the room is counted next.
        guard let known = live.group.patterns[pattern],
            known.matches != nil || takeRoom(GroupRoom.topicBytes, of: .members, for: live.group.id)
        else {
            live.group.patterns[pattern]?.notBefore = context.now.uptime + Self.pauseWithoutRoom
            live.isMatching = false
            return ended()
        }
        let (topics, version) = (context.topics, context.topics.version)
        let time = Duration.nanoseconds(settings.patternTimeMax.nanoseconds)
        let isCompared = live.group.beginMatching(pattern)
        let compare: @Sendable () -> Result<[String], PatternError> = {
            do throws(PatternError) {
                let names = topics.matchableNames.filter(isCompared)
                return .success(try NamePattern(pattern).matches(among: names, within: time))
            } catch {
                return .failure(error)
            }
        }
        work(for: live, on: surroundings.matching, context, compare) { group, result, context in
            live.isMatching = false
            group.finishMatching(pattern, result, in: version, context.now)
        } ended: {
            ended()
        }
    }

    /// Makes something on a thread, or here without one, and has the group take it.
    ///
    /// - Parameter ended: called last, also if the group is gone by then.
    private func work<Value: Sendable>(
        for live: LiveModernGroup,
        on thread: BackgroundWork?,
        _ context: GroupContext,
        _ make: @escaping @Sendable () -> Value,
        then take: @escaping (inout ModernGroup, Value, GroupContext) -> Void,
        ended: @escaping () -> Void
    ) {
        guard let thread else {
            take(&live.group, make(), context)
            return ended()
        }
        thread.make(make) { [weak self] value in
            defer { ended() }
            guard let self, self.modern[live.group.id] === live else { return }
            self.change(live) { take(&$0, value, $1) }
        }
    }
}

// MARK: The log

extension OffsetsPartition {
    /// Makes a live group of what is stored under a name, if that is no classic group.
    func loadModern(_ id: String) {
        guard let image = store.groups[id]?.modern else { return }
        var group = ModernGroup(
            id: id,
            image: image,
            settings: settings,
            context(of: id, image.kind)
        )
        group.noteAssigned(group.members.values.map(\.target))
        modern[id] = LiveModernGroup(group)
        modernWakeAt = min(modernWakeAt, group.wakeAt)
    }

    /// Writes what has changed in a group; `completion` is called when the log has all of it.
    func storeChanges(
        of id: String,
        after first: [OffsetsRecord] = [],
        _ context: GroupContext,
        completion: @escaping (KafkaError?) -> Void
    ) {
        guard let live = modern[id] else { return writeChange([], of: id, completion: completion) }
        modernWakeAt = min(modernWakeAt, live.group.wakeAt)
        let kind = live.group.kind
        let records = first + live.group.takeRecords().map { .modern(id, kind, $0) }
        let classic = live.group.downgraded(context)
        writeChange(records, of: id, completion: completion)
        if let classic, modern[id] === live { replace(live, with: classic) }
    }

    /// Ends a group, and writes its tombstones together with other records.
    func dissolve(
        _ live: LiveModernGroup,
        with others: [OffsetsRecord],
        completion: @escaping (KafkaError?) -> Void
    ) {
        let (id, kind) = (live.group.id, live.group.kind)
        modern[id] = nil
        let tombstones = live.group.tombstones.map { OffsetsRecord.modern(id, kind, $0) }
        writeChange(tombstones + others, of: id, completion: completion)
    }

    /// Writes one change as one batch, so that the log has all of it or nothing.
    ///
    /// `completion` waits for earlier changes, too: an answer may tell of them.
    private func writeChange(
        _ records: [OffsetsRecord],
        of id: String,
        completion: @escaping (KafkaError?) -> Void
    ) {
        guard !records.isEmpty || modernWrites[id] != nil else { return completion(nil) }
        let writes = modernWrites[id] ?? GroupWrites()
        if let failure = writes.failure { return completion(failure) }
        modernWrites[id] = writes
        if !records.isEmpty { writes.begun += 1 }
        writes.waiting.append((writes.begun, completion))
        guard !records.isEmpty else { return }
        write(records, isOneBatch: true) { [weak self] error in
            writes.ended += 1
            writes.failure = writes.failure ?? error
            if writes.ended == writes.begun, let self, self.modernWrites[id] === writes {
                self.modernWrites[id] = nil
                if writes.failure != nil { self.reload(id) }
            }
            while let next = writes.waiting.first,
                next.count <= writes.ended || writes.failure != nil
            {
                writes.waiting.removeFirst()
                next.completion(writes.failure)
            }
        }
    }
}
