import Model
import NIOCore
import RaftHost
import RecordBatch
import Telemetry

/// The consumer groups of one partition of `__consumer_offsets`.
///
/// Every replica keeps the store, fed by committed records; only a confirmed leader keeps live
/// groups, made from the store when it begins to lead and dropped when it no longer does.
/// - Thread: the event loop of the partition's Raft group only.
/// - Invariant: a record is written only in the term in which the live groups were made.
final class OffsetsPartition {
    let partition: PartitionID
    let settings: ConsumerGroupSettings
    let metrics: CoordinatorMetrics
    private(set) var phase = CoordinatorPhase.away
    private(set) var store = StoredGroups()
    /// Records that could not be read: from a newer release, or damaged.
    private(set) var unreadableRecords = 0
    /// No live group has a deadline before this.
    private(set) var wakeAt = NIODeadline.distantFuture
    /// How many ticks pass before deadlines are searched again.
    private var ticksUntilSearch = 0

    /// Called when this broker has begun to coordinate the groups.
    var loaded: (OffsetsPartition) -> Void = { _ in }
    /// Called when a group had no room to grow; once in ten minutes at most.
    var lackedRoom: (OffsetsPartition, _ group: String) -> Void = { _, _ in }
    /// Called when members were removed for a missed deadline; once a second at most.
    var removedLate: ([LateMember], _ group: String) -> Void = { _, _ in }
    /// When that may be called again.
    var nextRemovalNote = NIODeadline.distantPast
    /// Called when a classic group has met one of its own limits; once a minute at most.
    var wasTooLarge: (OffsetsPartition, _ group: String, _ members: Int) -> Void = { _, _, _ in }
    /// When that may be called again.
    var nextSizeNote = NIODeadline.distantPast
    /// What all groups hold together.
    var room = GroupRoom()
    /// The sweep that is under way, if it has groups left.
    var sweep = OffsetsSweep()
    /// The one that follows it.
    var nextSweep: OffsetsSweep?

    /// The partition's replica.
    private(set) weak var log: (any OffsetsLog)?
    /// The classic groups that are coordinated here, by name.
    private(set) var groups = NameTable<ClassicGroup>()
    /// The other groups; no name is in both tables.
    var modern = NameTable<LiveModernGroup>()
    /// Their changes that are not committed yet.
    var modernWrites = NameTable<GroupWrites>()
    /// None of them has anything due before this.
    var modernWakeAt = NIODeadline.distantFuture
    var surroundings = ModernGroupSurroundings()
    private var waiting: [WaitingRequestID: Waiter] = [:]
    private var nextTicket: UInt64 = 1
    let clock: () -> CoordinatorTime
    /// Tells which topics are deleted, as far as this broker's metadata say now.
    let isTopicDeleted: () -> IsTopicDeleted
    /// Offsets on their way into the log, by group: a tombstone behind one would delete it.
    var committing = NameTable<[OffsetPlace: CommitsUnderWay]>()
    /// The room that was given to them, by group.
    var committingBytes = NameTable<Int>()
    /// The connections on which members and producers have committed.
    var lateCommits = LateCommits()

    struct OffsetPlace: Hashable {
        let topic: String
        let partition: Int32
    }

    private enum Waiter {
        case join((JoinAnswer) -> Void)
        case sync((SyncAnswer) -> Void)
    }

    /// Makes a partition without groups.
    init(
        partition: PartitionID,
        log: any OffsetsLog,
        settings: ConsumerGroupSettings,
        metrics: CoordinatorMetrics = CoordinatorMetrics(),
        isTopicDeleted: @escaping () -> IsTopicDeleted = { { _ in false } },
        clock: @escaping () -> CoordinatorTime
    ) {
        self.partition = partition
        self.log = log
        self.settings = settings
        self.metrics = metrics
        self.isTopicDeleted = isTopicDeleted
        self.clock = clock
    }
}

// MARK: The partition's log

extension OffsetsPartition: CoordinatorPartition {
    func replay(_ batch: [UInt8], baseOffset: Offset) {
        if let marker = TransactionMarker(batch: batch) {
            // The transaction's offsets count now, or never will.
            return store.endTransaction(of: marker.producerID, isCommit: marker.isCommit)
        }
        guard let producer = OffsetsRecordCodec.transaction(of: batch) else {
            unreadableRecords += OffsetsRecordCodec.read(batch) { store.apply($0) }
            return
        }
        unreadableRecords += OffsetsRecordCodec.read(batch) {
            store.apply($0, of: producer, at: baseOffset)
        }
    }

    func captureRecords() -> @Sendable () -> [[UInt8]] {
        let store = store
        return {
            let batches = OffsetsRecordCodec.batches(
                store.records,
                timestamp: 0,
                bytesMax: Self.savedBatchBytesMax
            )
            // Open transactions follow as they stood in the log, with their offsets.
            return store.pendingRecords.reduce(into: batches) { batches, pending in
                batches += OffsetsRecordCodec.batches(
                    pending.records,
                    timestamp: 0,
                    bytesMax: Self.savedBatchBytesMax,
                    producer: (pending.producer, 0)
                ).map { OffsetsRecordCodec.stamp($0, pending.offset) }
            }
        }
    }

    func restore(_ batches: [[UInt8]]) {
        store = StoredGroups()
        for batch in batches {
            replay(batch, baseOffset: RecordBatchHeader(batch)?.baseOffset ?? 0)
        }
    }

    func leadershipChanged(_ leadership: Leadership) {
        guard leadership.isLeader else { return unload(to: .away) }
        guard leadership.isConfirmed else { return unload(to: .loading) }
        guard phase != .active(leadership.term) else { return }
        unload(to: .loading)
        for id in store.groups.keys { load(id) }
        phase = .active(leadership.term)
        loaded(self)
        // Topics may have been deleted while nobody coordinated.
        planSweep()
    }

    func stopped() {
        unload(to: .away)
        store = StoredGroups()
    }

    /// Makes a live group of what is stored under a name.
    private func load(_ id: String) {
        guard let image = store.groups[id]?.image else { return loadModern(id) }
        adopt(ClassicGroup(id: id, image: image, settings: settings, now: clock()))
    }

    /// Makes a live group anew, since the log has not taken one of its changes.
    func reload(_ id: String) {
        modern[id] = nil
        dropClassic(id, .coordinatorNotAvailable)
        load(id)
    }

    /// Coordinates a classic group from now on.
    func adopt(_ group: ClassicGroup) {
        wakeAt = min(wakeAt, group.wakeAt)
        groups[group.id] = group
    }

    /// Whether a classic group may be converted now; a large one only once in ten seconds.
    ///
    /// That takes long, and if it fails, a short request could ask for it again at once.
    func mayConvert(_ classic: ClassicGroup, at now: NIODeadline) -> Bool {
        guard now >= classic.nextConversion else { return false }
        if classic.liveBytes > 64 << 10 { groups[classic.id]?.nextConversion = now + .seconds(10) }
        return true
    }

    /// Drops a classic group; whoever waits for it gets the error.
    func dropClassic(_ id: String, _ error: KafkaError) {
        guard var group = groups.removeValue(forKey: id) else { return }
        perform(group.die(error), of: id)
    }

    /// Drops the live groups; whoever waits must look for the coordinator again.
    private func unload(to next: CoordinatorPhase) {
        phase = next
        let dropped = groups
        (groups, modern, modernWrites, room) = (NameTable(), NameTable(), NameTable(), GroupRoom())
        (wakeAt, modernWakeAt) = (.distantFuture, .distantFuture)
        (sweep, nextSweep) = (OffsetsSweep(), nil)
        for var group in dropped.values { perform(group.die(.notCoordinator), of: group.id) }
        precondition(waiting.isEmpty, "\(waiting.count) requests wait without a group")
    }
}

// MARK: Members

extension OffsetsPartition {
    /// Takes a JoinGroup.
    func join(
        _ id: String,
        _ request: JoinRequest,
        completion: @escaping (JoinAnswer) -> Void
    ) {
        func refuse(_ error: KafkaError) {
            completion(JoinAnswer(error: error, memberID: request.memberID))
        }
        if id.isEmpty { return refuse(.invalidGroupID) }
        if let error = unavailable(for: id) { return refuse(error) }
        guard takeRoom(growth(of: id, by: request), of: .members, for: id) else {
            if groups[id]?.isPending(request.memberID) == true {
                let now = clock()
                perform(withGroup(id, now) { $0.giveUpPending(request.memberID, now) }, of: id)
                forgetIfIdle(id)
            }
            return refuse(.groupMaxSizeReached)
        }
        if let live = modern[id], live.group.kind == .consumer, live.group.members.isEmpty,
            let error = makeClassic(live, for: request)
        {
            return refuse(error)
        }
        if let live = modern[id] {
            // The empty modern group is still there if the log has refused the write of
            // `makeClassic`.
            guard live.group.kind == .share || !live.group.members.isEmpty else {
                return refuse(.coordinatorNotAvailable)
            }
            return join(live, request, completion: completion)
        }
        if groups[id] == nil {
            guard request.memberID.isEmpty else { return refuse(.unknownMemberID) }
            guard hasRoomForGroup(id, of: .consumer) else {
                return refuse(.groupMaxSizeReached)
            }
        }
        guard waiting.count < settings.parkedRequestsMax else {
            return refuse(.coordinatorNotAvailable)
        }
        let now = clock()
        let ticket = park(.join(completion))
        perform(
            withGroup(id, now) { $0.join(request, ticket: ticket, now: now) },
            of: id
        )
        forgetIfIdle(id)
    }

    /// Takes a SyncGroup.
    func sync(
        _ id: String,
        _ request: SyncRequest,
        completion: @escaping (SyncAnswer) -> Void
    ) {
        // Clients do not retry a sync. This error makes them join again, and they do retry a join.
        let error = phase == .loading ? .rebalanceInProgress : unavailable(for: id)
        if let error { return completion(SyncAnswer(error: error)) }
        if let live = modern[id] { return sync(live, request, completion: completion) }
        guard groups[id] != nil else { return completion(SyncAnswer(error: .unknownMemberID)) }
        guard waiting.count < settings.parkedRequestsMax else {
            return completion(SyncAnswer(error: .coordinatorNotAvailable))
        }
        guard takeRoom(growth(of: id, by: request), of: .members, for: id) else {
            return completion(SyncAnswer(error: .groupMaxSizeReached))
        }
        let now = clock()
        let ticket = park(.sync(completion))
        perform(withGroup(id, now) { $0.sync(request, ticket: ticket, now: now) }, of: id)
    }

    /// Takes a Heartbeat.
    func heartbeat(
        _ id: String,
        memberID: String,
        instanceID: String?,
        generation: Int32
    ) -> KafkaError? {
        // While the groups are loading, every heartbeat is accepted.
        if phase == .loading { return nil }
        if let error = unavailable(for: id) { return error }
        if let live = modern[id] {
            return change(live) {
                $0.heartbeat(memberID, instanceID: instanceID, generation: generation, $1)
            }
        }
        guard groups[id] != nil else { return .unknownMemberID }
        let now = clock()
        return groups[id]?
            .heartbeat(memberID, instanceID: instanceID, generation: generation, now: now)
    }

    /// Takes a LeaveGroup: an error for the whole of it, or one result for each member.
    func leave(_ id: String, _ leaving: [LeavingMember]) -> Result<[KafkaError?], KafkaError> {
        if let error = unavailable(for: id) { return .failure(error) }
        if let live = modern[id] { return .success(change(live) { $0.leave(leaving, $1.now) }) }
        guard groups[id] != nil else { return .success(leaving.map { _ in .unknownMemberID }) }
        let now = clock()
        var results: [KafkaError?] = []
        let actions = withGroup(id, now) { group in
            let (answers, actions) = group.leave(leaving, now: now)
            results = answers
            return actions
        }
        perform(actions, of: id)
        forgetIfIdle(id)
        return .success(results)
    }

    /// Lets time pass for every group that has something due; among many groups a little late.
    func tick() {
        ticksUntilSearch = max(0, ticksUntilSearch - 1)
        let now = clock()
        guard ticksUntilSearch == 0, min(wakeAt, modernWakeAt) <= now.uptime else { return }
        tickModernGroups(now)
        tickClassicGroups(now)
        // What this tick has left over does not wait.
        guard min(wakeAt, modernWakeAt) > now.uptime else { return }
        ticksUntilSearch = (groups.count + modern.count) / ConsumerGroupSettings.searchedPerTick
    }

    private func tickClassicGroups(_ now: CoordinatorTime) {
        guard wakeAt <= now.uptime, case .active = phase else { return }
        wakeAt = .distantFuture
        // A group that has nothing to write or to answer counts a tenth.
        var left = 10 * ConsumerGroupSettings.timeoutsPerTick
        // Pairs of names and groups would copy each group.
        let deadlines: [NIODeadline] = groups.values.map { $0.wakeAt }
        for (id, due) in zip(groups.keys, deadlines) {
            if due <= now.uptime, left > 0 {
                guard groups[id] != nil else { continue }
                let actions = withGroup(id, now) { $0.tick(now) }
                left -= actions.isEmpty ? 1 : 10
                perform(actions, of: id)
                forgetIfIdle(id)
            } else {
                wakeAt = min(wakeAt, due)
            }
        }
    }

    /// Changes a group in place, making it if there is none.
    private func withGroup(
        _ id: String,
        _ now: CoordinatorTime,
        _ change: (inout ClassicGroup) -> [ClassicGroupAction]
    ) -> [ClassicGroupAction] {
        let generation = groups[id]?.generation ?? 0
        let actions = change(
            &groups[id, default: ClassicGroup(id: id, settings: settings, now: now)]
        )
        if groups[id]?.generation != generation { metrics.rebalances.add() }
        wakeAt = min(wakeAt, groups[id]?.wakeAt ?? .distantFuture)
        return actions
    }

    private func park(_ waiter: Waiter) -> WaitingRequestID {
        let ticket = WaitingRequestID(rawValue: nextTicket)
        nextTicket += 1
        waiting[ticket] = waiter
        return ticket
    }

    private func perform(_ actions: [ClassicGroupAction], of id: String) {
        for action in actions {
            switch action {
            case .answerJoin(let ticket, let answer):
                guard case .join(let completion) = waiting.removeValue(forKey: ticket) else {
                    preconditionFailure("join \(ticket.rawValue) of group \(id) is not parked")
                }
                completion(answer)
            case .answerSync(let ticket, let answer):
                guard case .sync(let completion) = waiting.removeValue(forKey: ticket) else {
                    preconditionFailure("sync \(ticket.rawValue) of group \(id) is not parked")
                }
                completion(answer)
            case .store(let image, let store):
                write([.group(id, image)]) { [weak self] error in
                    self?.stored(store, error, of: id)
                }
            case .noteRemoval(let members): noteRemoval(of: members, from: id)
            case .noteTooLarge(let members): noteTooLarge(id, members: members)
            }
        }
    }

    private func stored(_ store: StoreID, _ error: KafkaError?, of id: String) {
        guard case .active = phase, groups[id] != nil else { return }
        let now = clock()
        perform(withGroup(id, now) { $0.stored(store, error: error, now: now) }, of: id)
    }

    /// Forgets a group that nobody uses and of which nothing is stored.
    func forgetIfIdle(_ id: String) {
        guard groups[id]?.isIdle == true, store.groups[id]?.image == nil else { return }
        groups[id] = nil
    }

    /// Forgets a group whose record is about to be deleted.
    func forget(_ id: String) { groups[id] = nil }

    /// Why a commit may not be written; the commit counts as a sign of life of the member.
    func refusal(of committer: Committer, in id: String, _ offsets: [OffsetToCommit] = [])
        -> KafkaError?
    {
        if let error = unavailable(for: id) { return error }
        if let live = modern[id] {
            // A member of this group holds only the topic that its instance id names.
            if id == StoredGroups.deadLetterGroup, live.group.kind == .consumer,
                committer.generation < 0, committer.memberID.isEmpty,
                offsets.allSatisfy({ live.group.instances[$0.topic] == nil })
            {
                return nil
            }
            return live.group.refusal(of: committer) { offsets.map(\.groupPartition) }
        }
        let now = clock()
        if groups[id] != nil {
            return groups[id]?.mayCommit(
                committer.memberID,
                instanceID: committer.instanceID,
                generation: committer.generation,
                isTransactional: committer.isTransactional,
                now: now
            )
        }
        if committer.generation >= 0 {
            // A group with nothing but offsets has never had members.
            if store.groups[id] != nil { return .unknownMemberID }
            return committer.understandsMissingGroup ? .groupIDNotFound : .illegalGeneration
        }
        if store.groups[id] == nil, store.groups.count >= settings.groupsMax {
            noteRefusal(of: id)
            return .groupMaxSizeReached
        }
        return nil
    }

    /// Writes records in the term of the live groups; what happens in another term is a failure.
    ///
    /// What takes several batches may be written in part when it fails.
    ///
    /// - Parameter transaction: the one that the records belong to; the log has confirmed it in
    ///   this turn of the loop.
    func write(
        _ records: [OffsetsRecord],
        in transaction: OffsetsTransaction? = nil,
        isOneBatch: Bool = false,
        completion: @escaping (KafkaError?) -> Void
    ) {
        guard !records.isEmpty else { return completion(nil) }
        guard case .active(let term) = phase, let log, log.leadership.term == term else {
            return completion(.notCoordinator)
        }
        let batches = OffsetsRecordCodec.batches(
            records,
            timestamp: clock().unixMilliseconds,
            bytesMax: isOneBatch ? .max : settings.batchBytesMax,
            producer: transaction.map { ($0.producerID, $0.producerEpoch) }
        )
        var missing = batches.count
        var error: KafkaError?
        for batch in batches {
            log.append(batch) { outcome in
                error = error ?? outcome.coordinatorError(in: term)
                missing -= 1
                if missing == 0 { completion(error) }
            }
        }
    }
}

// MARK: What administrators ask

extension OffsetsPartition {
    /// A classic group as it is now; nil if there is none.
    func describe(_ id: String) -> ClassicGroup? {
        if let group = groups[id] { return group }
        guard modern[id] == nil, store.groups[id] != nil else { return nil }
        return ClassicGroup(id: id, settings: settings, now: clock())
    }

    /// The states of the live groups.
    var states: [GroupState] { groups.values.map(\.state.shown) + modern.values.map(\.group.state) }

    /// The groups as they are now, to be listed on any thread.
    var listing: ConsumerGroupList {
        let others = modern.mapValues { (kind: $0.group.kind, state: $0.group.state) }
        return ConsumerGroupList(live: groups, modern: others, stored: store.groups)
    }
}
