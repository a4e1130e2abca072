import DequeModule
import KafkaProtocol
import Model
import NIOCore
import RaftHost

/// The transactional ids of one partition of `__transaction_state`.
///
/// Every replica keeps what is stored, fed by committed records. Only a confirmed leader adds what
/// belongs to its term: which changes are under way, and who still has to hear of an end.
/// - Thread: the event loop of the partition's Raft group only.
/// - Invariant: an id has one change under way at a time. A client hears of a change once it is
///   committed, and so does every partition. A transaction is complete once all of its partitions
///   have told the present coordinator that its end is committed. An answer without a change waits
///   until a majority has confirmed this coordinator: a former one would let late batches in.
final class TransactionsPartition {
    let partition: PartitionID
    let settings: TransactionCoordinatorSettings
    /// Whether this broker coordinates the ids.
    private(set) var phase = CoordinatorPhase.away
    /// What is stored of each transactional id: a function of the committed records.
    private(set) var store = NameTable<TransactionMetadata>()
    /// Records that could not be read: from a newer release, or damaged.
    private(set) var unreadableRecords = 0
    /// Called when this broker has begun to coordinate the ids.
    var loaded: (TransactionsPartition) -> Void = { _ in }
    /// Called when a new id or a longer list of partitions is refused for lack of room.
    var lackedRoom: () -> Void = {}
    /// Called when all partitions of a transaction have committed its end.
    var completed: (TransactionState) -> Void = { _ in }
    /// Called when a transaction was aborted because it has lasted too long.
    var timedOut: (String, TransactionMetadata) -> Void = { _, _ in }
    /// Called when a transaction was aborted because a new producer has taken its id.
    var takenOver: (String, TransactionMetadata, Requester) -> Void = { _, _, _ in }

    private weak var log: (any CoordinatorLog)?
    private let surroundings: Surroundings
    /// The room that the ids in `store` take, and the room for records that are being written.
    private var room = TransactionalIDRoom()
    private var comingRoom = TransactionalIDRoom()
    /// The ids with a change under way; the value is true if that change only adds partitions.
    private var changing = NameTable<Bool>()
    private var parked = NameTable<Deque<Job>>()
    private var parkedCount = 0
    private var lateEnds = LateEnds()
    private var renewed = RenewedProducers()
    /// When each open transaction times out.
    private var deadlines = TransactionDeadlines()
    /// The partitions that have not committed the end of their transaction yet, by id.
    private var pendingMarkers = NameTable<PartitionsByTopic>()
    /// Until when the questions of partitions may wait for these markers, by id.
    private var markersDue = NameTable<NIODeadline>()
    /// The last number that a marker was given.
    private var markerNumber: UInt64 = 0
    private var nextTimeoutCheck = NIODeadline.distantFuture
    private var nextExpirationCheck = NIODeadline.distantFuture

    /// The most requests that may wait for one id; each is looked at when a change ends.
    private static let parkedPerIDMax = 100
    /// The most ids that are forgotten at a time.
    private static let expiredMax = 1_000

    /// A request, and the callers that wait for its answer.
    private struct Job {
        let id: String
        var request: TransactionRequest
        var completions: [(TransactionAnswer) -> Void]
        var deadline: NIODeadline
        /// See `ConnectionTrust`; nil if a broker asks.
        var trustedSince: NIODeadline?
        var requester: Requester?

        /// Whether a partition's leader asks, in a call that may be about many producers.
        var isQuestion: Bool {
            switch request {
            case .add, .verify: trustedSince == nil
            case .initialize, .end, .timeOut: false
            }
        }

        func answer(_ answer: TransactionAnswer) {
            for completion in completions { completion(answer) }
        }

        func refuse(_ error: KafkaError) { answer(.refused(error)) }
    }

    /// Makes a partition without ids; `log` is held weakly.
    init(
        partition: PartitionID,
        log: any CoordinatorLog,
        settings: TransactionCoordinatorSettings,
        surroundings: Surroundings
    ) {
        self.partition = partition
        self.log = log
        self.settings = settings
        self.surroundings = surroundings
    }

    /// The partitions of an id's transaction; once it has ended, those that do not know it yet.
    func openPartitions(of id: String) -> PartitionsByTopic {
        pendingMarkers[id] ?? store[id]?.partitions ?? [:]
    }
}

// MARK: The partition's log

extension TransactionsPartition: CoordinatorPartition {
    func replay(_ batch: [UInt8], baseOffset _: Offset = 0) {
        unreadableRecords += TransactionRecordCodec.read(batch) {
            let id = $0.transactionalID
            room.replace(store[id], by: $0.metadata, of: id)
            renewed.note(id, from: store[id], to: $0.metadata)
            store[id] = $0.metadata
        }
    }

    func captureRecords() -> @Sendable () -> [[UInt8]] {
        let store = store
        return {
            TransactionRecordCodec.batches(
                store.sortedByKeyBytes().map {
                    TransactionRecord(transactionalID: $0.key, metadata: $0.value)
                },
                timestamp: 0,
                bytesMax: Self.savedBatchBytesMax
            )
        }
    }

    func restore(_ batches: [[UInt8]]) {
        (store, room) = (NameTable(), TransactionalIDRoom())
        for batch in batches { replay(batch) }
    }

    func leadershipChanged(_ leadership: Leadership) {
        guard leadership.isLeader else { return unload(to: .away) }
        guard leadership.isConfirmed else { return unload(to: .loading) }
        guard phase != .active(leadership.term) else { return }
        unload(to: .loading)
        phase = .active(leadership.term)
        renewed = RenewedProducers(in: leadership.term)
        let now = surroundings.clock()
        nextTimeoutCheck = now.uptime + settings.timeoutCheckInterval
        nextExpirationCheck = now.uptime + settings.expirationCheckInterval
        loaded(self)
        // In any order: to sort them would take most of the time.
        for (id, one) in store where one.state == .ongoing { deadlines[id] = one.deadline(at: now) }
        // The former coordinator may not have sent its markers.
        for id in store.sortedKeys(where: { _, one in one.state.isPrepared }) { follow(id) }
    }

    func stopped() {
        unload(to: .away)
        (store, room) = (NameTable(), TransactionalIDRoom())
    }

    /// Forgets what belongs to a term; whoever waits must look for the coordinator again.
    private func unload(to next: CoordinatorPhase) {
        phase = next
        changing = NameTable()
        deadlines = TransactionDeadlines()
        lateEnds = LateEnds()
        renewed = RenewedProducers()
        (pendingMarkers, markersDue) = (NameTable(), NameTable())
        let dropped = parked
        (parked, parkedCount) = (NameTable(), 0)
        for (_, jobs) in dropped.sortedByKeyBytes() {
            for job in jobs { job.refuse(.notCoordinator) }
        }
    }
}

// MARK: Requests

extension TransactionsPartition {
    /// Takes a request for a transactional id.
    ///
    /// If the id is being changed, the request waits briefly. That is usually faster than a refusal
    /// and the client's retry.
    /// - Parameter completion: called once, perhaps before this returns.
    func perform(
        _ request: TransactionRequest,
        of id: String,
        trustedSince: NIODeadline? = nil,
        requester: Requester? = nil,
        completion: @escaping (TransactionAnswer) -> Void
    ) {
        let deadline = surroundings.clock().uptime + settings.waitMax
        var job = Job(id: id, request: request, completions: [completion], deadline: deadline)
        (job.trustedSince, job.requester) = (trustedSince, requester)
        // A broker asks for many producers in one call, and all wait for the slowest answer. So its
        // questions do not wait for markers that are stuck.
        if job.isQuestion, let due = markersDue[id] { job.deadline = due }
        take(job)
    }

    /// Does what the rules say for a request, or lets it wait while its id is being changed.
    ///
    /// - Parameter freshID: an unused producer id, if one was fetched.
    private func take(_ job: Job, freshID: Int64? = nil) {
        if let error = unavailable { return job.refuse(error) }
        let current = store[job.id]
        guard isFree(job.id) || verifiesStoredPartition(job, current) else { return park(job) }
        guard lateEnds.admit(job.request, of: job.id, current, trustedSince: job.trustedSince)
        else {
            return job.refuse(.concurrentTransactions)
        }
        if current == nil, case .initialize(_, _, let user) = job.request,
            !hasRoom(for: TransactionalIDRoom.Use(count: 1), of: user)
        {
            return job.refuse(.policyViolation)
        }
        let now = surroundings.clock().unixMilliseconds
        switch renewed.step(current, job.request, of: job.id, freshID: freshID, now: now) {
        case .answer(let answer): proveLeadership(for: job, answer)
        case .needsProducerID: fetchProducerID(for: job)
        case .write(let next, let answer):
            let growth = TransactionalIDRoom.Use(of: job.id, from: current, to: next)
            guard hasRoom(for: growth, of: next.creator) else {
                return job.refuse(.policyViolation)
            }
            write(next, of: job.id) { error in job.answer(error.map { .refused($0) } ?? answer) }
        case .abortFirst(let next):
            write(next, of: job.id) { [weak self] error in
                guard let self, error == nil else { return job.refuse(error ?? .notCoordinator) }
                if case .initialize(_, nil, _) = job.request, let requester = job.requester {
                    self.takenOver(job.id, next, requester)
                }
                self.park(job)
            }
        }
    }

    /// Whether a user may take more room; operators hear if not.
    private func hasRoom(for growth: TransactionalIDRoom.Use, of user: String?) -> Bool {
        if room.hasRoom(for: growth, of: user, besides: comingRoom, settings) { return true }
        lackedRoom()
        return false
    }

    /// Gives an answer once it is certain that no other broker coordinates by now.
    ///
    /// The request is not judged again: it would then act after requests that came behind it.
    private func proveLeadership(for job: Job, _ answer: TransactionAnswer) {
        guard case .active(let term) = phase, let log else { return job.refuse(.notCoordinator) }
        log.readBarrier { [weak self] isLeader in
            guard isLeader, self?.phase == .active(term) else { return job.refuse(.notCoordinator) }
            job.answer(answer)
        }
    }

    /// Whether no change of an id is under way, and none of its markers either.
    private func isFree(_ id: String) -> Bool {
        changing[id] == nil && store[id]?.state.isPrepared != true
    }

    /// Whether a request only verifies a stored partition, so that it need not wait for an add.
    private func verifiesStoredPartition(_ job: Job, _ current: TransactionMetadata?) -> Bool {
        guard case .verify(let producer, let topic, let partition, let group) = job.request,
            changing[job.id] == true, let current, group <= current.newestGroup
        else { return false }
        return current.state == .ongoing && current.producer == producer
            && current.partitions[topic]?.contains(partition) == true
    }

    private func fetchProducerID(for job: Job) {
        guard case .active(let term) = phase else { return job.refuse(.notCoordinator) }
        changing[job.id] = false
        surroundings.allocateProducerID { [weak self] fresh in
            guard let self, self.phase == .active(term) else { return job.refuse(.notCoordinator) }
            self.changing[job.id] = nil
            if let fresh {
                self.take(job, freshID: fresh)
            } else {
                job.refuse(.coordinatorNotAvailable)
            }
            self.resume(job.id)
        }
    }

    /// Lets a request wait for the end of a change.
    private func park(_ job: Job) {
        // Else a client with a long queue for its own id would hold up a broker's whole call.
        if job.isQuestion, parked[job.id]?.contains(where: { $0.trustedSince != nil }) == true {
            return job.refuse(.concurrentTransactions)
        }
        let waiting = parked[job.id]?.count ?? 0
        // Questions have no order. Else each one between others would cost a record of its own.
        let mayPass = job.isQuestion && parked[job.id]?.allSatisfy(\.isQuestion) == true
        for place in (0..<waiting).suffix(mayPass ? waiting : 1) {
            guard let other = parked[job.id]?[place], other.trustedSince == job.trustedSince,
                let both = other.request.joined(with: job.request)
            else { continue }
            parked[job.id]?[place].request = both
            parked[job.id]?[place].completions += job.completions
            return
        }
        guard surroundings.clock().uptime < job.deadline, waiting < Self.parkedPerIDMax,
            parkedCount < settings.parkedRequestsMax
        else { return job.refuse(.concurrentTransactions) }
        parked[job.id, default: []].append(job)
        parkedCount += 1
    }

    /// Looks again at the requests that have waited for a change.
    private func resume(_ id: String) {
        while isFree(id), let job = parked[id]?.popFirst() {
            parkedCount -= 1
            if parked[id]?.isEmpty == true { parked[id] = nil }
            take(job)
        }
    }
}

// MARK: Changes

extension TransactionsPartition {
    /// Writes a record in the term of this coordinator; nil forgets the id.
    private func write(
        _ next: TransactionMetadata?,
        of id: String,
        completion: @escaping (KafkaError?) -> Void
    ) {
        guard case .active(let term) = phase, let log, log.leadership.term == term else {
            return completion(.notCoordinator)
        }
        let batches = TransactionRecordCodec.batches(
            [TransactionRecord(transactionalID: id, metadata: next)],
            timestamp: surroundings.clock().unixMilliseconds
        )
        changing[id] = next?.state == .ongoing
        let growth = TransactionalIDRoom.Use(of: id, from: store[id], to: next)
        let creator = next?.creator
        comingRoom.add(1, growth, of: creator)
        log.append(batches[0]) { [weak self] outcome in
            self?.comingRoom.add(-1, growth, of: creator)
            guard let self, self.phase == .active(term) else { return completion(.notCoordinator) }
            self.changing[id] = nil
            let error = outcome.coordinatorError(in: term)
            if error == nil { self.follow(id) }
            completion(error)
            self.resume(id)
        }
    }

    /// Does what follows from the record of an id that was committed last.
    private func follow(_ id: String) {
        guard case .active(let term) = phase else { return }
        let metadata = store[id]
        if let metadata, metadata.state == .ongoing {
            if deadlines[id] == nil { deadlines[id] = metadata.deadline(at: surroundings.clock()) }
        } else {
            deadlines[id] = nil
            lateEnds.forget(id)
        }
        if let metadata, metadata.state.isPrepared {
            sendMarkers(metadata, of: id, term)
        } else {
            pendingMarkers[id] = nil
            markersDue[id] = nil
        }
    }

    /// Tells every partition of a transaction how it has ended.
    private func sendMarkers(_ metadata: TransactionMetadata, of id: String, _ term: Term) {
        // Releases up to 0.10.0 have stored topics without partitions, for which nobody answers.
        pendingMarkers[id] = metadata.partitions.filter { !$0.value.isEmpty }
        markersDue[id] = surroundings.clock().uptime + settings.waitMax
        var marker = metadata.marker(term: term)
        if marker.transactionVersion < 2 {
            markerNumber += 1
            marker.number = markerNumber
        }
        surroundings.markers.takeTurn { [weak self, marker] in
            guard let self, self.phase == .active(term) else { return }
            for ending in metadata.endings(of: id, with: marker) { self.send(ending, term) }
        }
        complete(id)
    }

    private func send(_ ending: TransactionEnding, _ term: Term) {
        let (id, topic, number) = (ending.transactionalID, ending.topic, ending.partition)
        surroundings.markers.end(
            ending,
            isWanted: { [weak self] in self?.phase == .active(term) },
            proveTerm: { [weak log] answer in
                guard let log else { return answer(false) }
                log.readBarrier(answer)
            },
            failed: { [weak self] in
                if self?.phase == .active(term) { self?.markerFailed(id) }
            },
            completion: { [weak self] in
                guard let self, self.phase == .active(term) else { return }
                self.markerCommitted(id, topic, number)
            }
        )
    }

    /// A marker may take long, for instance since its topic is deleted: no question waits for it.
    private func markerFailed(_ id: String) {
        guard let due = markersDue[id], due != .distantPast else { return }
        markersDue[id] = .distantPast
        endWaits(of: id) { $0.isQuestion }
    }

    /// A partition has committed the end of its transaction.
    private func markerCommitted(_ id: String, _ topic: String, _ partition: Int32) {
        pendingMarkers[id]?[topic]?.remove(partition)
        if pendingMarkers[id]?[topic]?.isEmpty == true { pendingMarkers[id]?[topic] = nil }
        complete(id)
    }

    /// Notes that all partitions know the end of a transaction, once they do.
    private func complete(_ id: String) {
        guard pendingMarkers[id]?.isEmpty == true, changing[id] == nil,
            let metadata = store[id], metadata.state.isPrepared
        else { return }
        let next = metadata.completed(at: surroundings.clock().unixMilliseconds)
        write(next, of: id) { [weak self] error in
            // After a failure the next tick tries again.
            if error == nil { self?.completed(next.state) }
        }
    }
}

// MARK: Time

extension TransactionsPartition {
    /// Ends what has waited or lasted for too long; called ten times a second.
    ///
    /// - Parameter credit: how many ids the shard may still sort in this tick. Without any,
    ///   searches wait for a later one: those of all partitions fall due together after a start.
    func tick(credit: inout Int) {
        guard case .active(let term) = phase else { return }
        let now = surroundings.clock().uptime
        if parkedCount > 0 { endWaits(at: now) }
        for id in pendingMarkers.sortedKeys(where: { _, left in left.isEmpty }) { complete(id) }
        if now >= nextTimeoutCheck, credit > 0 {
            nextTimeoutCheck = now + settings.timeoutCheckInterval
            credit -= deadlines.check(at: now) { store[$0]?.isWide == true }
        }
        // Time-outs wait in line with the markers, so that theirs do not pile up.
        if deadlines.askForTurn() {
            surroundings.markers.takeTurn { [weak self] in self?.abortOverdue(in: term) }
        }
        if now >= nextExpirationCheck, credit > 0 {
            nextExpirationCheck = now + settings.expirationCheckInterval
            let count = store.count
            // To write a record takes as long as to sort 40 ids.
            credit -= count + 40 * forgetUnused()
        }
    }

    private func endWaits(at now: NIODeadline) {
        for id in parked.keys.sortedByBytes() { endWaits(of: id) { $0.deadline <= now } }
    }

    private func endWaits(of id: String, where isOver: (Job) -> Bool) {
        let ended = parked[id]?.filter(isOver) ?? []
        guard !ended.isEmpty else { return }
        parked[id]?.removeAll(where: isOver)
        if parked[id]?.isEmpty == true { parked[id] = nil }
        parkedCount -= ended.count
        for job in ended { job.refuse(.concurrentTransactions) }
    }

    private func abortOverdue(in term: Term) {
        guard phase == .active(term) else { return }
        let now = surroundings.clock().uptime
        let ids = deadlines.takeOverdue(at: now) { store[$0]?.listBytes ?? 0 }
        for id in ids where isFree(id) {
            guard let metadata = store[id] else { continue }
            let report: (TransactionAnswer) -> Void = { [weak self] answer in
                if answer.error == .none { self?.timedOut(id, metadata) }
            }
            take(Job(id: id, request: .timeOut, completions: [report], deadline: now))
        }
    }

    /// Forgets ids that have had no transaction for a long time, and says how many.
    private func forgetUnused() -> Int {
        guard let now = surroundings.clock().retentionTime else { return 0 }
        let oldest = now - settings.idExpiration.nanoseconds / 1_000_000
        let unused = store.sortedKeys { id, metadata in
            metadata.updated < oldest && metadata.state != .ongoing && isFree(id)
        }
        for id in unused.prefix(Self.expiredMax) {
            write(nil, of: id) { _ in }
        }
        return min(unused.count, Self.expiredMax)
    }
}
