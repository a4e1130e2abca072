import ActivityLog
import DequeModule
import KafkaProtocol
import Metadata
public import Model
import NIOCore
public import Raft
public import RaftHost
public import RaftLog
import RecordBatch

/// How a produce to one partition ended.
enum ProduceOutcome: Equatable {
    /// The batch is in the log from this offset on, as durable as its acks asked for.
    case appended(baseOffset: Int64)
    /// The same, and it was there already: its producer has sent it again.
    case duplicate(baseOffset: Int64)
    /// The batch is not in the log, or nobody knows whether it is.
    case failed(KafkaError)
}

/// One partition on this broker: the state machine of its Raft group.
///
/// - Thread: the event loop of its shard.
/// - Invariant: `highWatermark` is the offset after the last applied entry and never falls.
///   Producer sequences are judged against everything that this replica's log holds and that was
///   proposed to it, and so give the same verdict on any leader.
public final class Partition {
    /// The replica's identity, as its directory records it.
    public let identity: GroupIdentity
    /// The topic's name.
    let topic: String
    /// The partition's number.
    let id: Int32
    /// Who leads, as this replica sees it.
    public private(set) var leadership = Leadership.unknown
    /// The offset after the last applied record; consumers see everything below it.
    public private(set) var highWatermark: Offset = 0
    /// The newest target of a reassignment that the group has accepted, by its version.
    private(set) var acceptedTarget: MetadataVersion = 0
    /// How far this copy is verified for a recovery, and in which term that began.
    var recoveryCheck: (term: Term, verification: CopyVerification)?
    /// Bytes of batches applied since the process started; only differences mean something.
    private(set) var appliedBytes: UInt64 = 0
    /// The part of `appliedBytes` that lies before the last stable offset.
    private(set) var stableBytes: UInt64 = 0
    /// Like `appliedBytes`, for the notes that count towards segments.
    var noteBytes: UInt64 = 0
    /// What was written while this replica led, and read from it, since the history's last look.
    var traffic = Traffic()
    /// The largest batch that a producer may send; the topic's `max.message.bytes`.
    var messageBytesMax = TopicConfigs.defaults.maxMessageBytes
    /// What records must be, as the topic's settings say.
    var recordRules = RecordRules()
    /// How many replicas hold a batch before `acks=all` is answered; the topic's
    /// `min.insync.replicas`, and a majority in any case.
    var copiesMin = TopicConfigs.defaults.minInsyncReplicas
    /// Since when the metadata lack the topic with this id; nil if they have it.
    var lacksSettingsSince: NIODeadline?
    /// How many replicas are to keep up, as the metadata say; nil if they do not.
    var replicasWanted: Int?
    /// At how many looks in a row its members were not the replicas in the metadata.
    var looksWithOtherMembers = 0
    /// What a leader has committed lately; it shows which followers lag.
    var recentCommits = RecentCommits()
    /// The replica that is to lead, as the metadata say; nil if they do not and while replicas
    /// move.
    var preferredLeader: NodeID?
    /// Fetches that wait for this partition; owned by `FetchPurgatory`.
    var waitingFetches: [ObjectIdentifier: ParkedFetch] = [:]
    /// For each read from disk that began while this replica led: a function that fails its fetch.
    var readingFetches: [ObjectIdentifier: () -> Void] = [:]
    /// The last batch that a fetch read from disk and found too large.
    ///
    /// Later fetches with too little room skip it, so they reach the partitions behind this one.
    var unsentBatch: (offset: Offset, bytes: Int)?
    /// How large the first batch of the next read from disk is expected to be, in bytes.
    var coldBatchBytes = Partition.usualBatchBytesMax
    /// Whether the purgatory looks at this partition at the end of the turn.
    var isInPurgatoryQueue = false
    /// Whether waiting fetches must answer even without enough data.
    var mustWakeFetches = false
    /// The groups or the transactional ids that this partition keeps, if it is a coordinator's.
    var coordinated: (any CoordinatorPartition)? {
        didSet { if keepsState { (retention, compaction) = (.ofState, nil) } }
    }
    /// Whether a coordinator's state is all that counts of the log: its older records may go.
    var keepsState: Bool { coordinated != nil }
    /// The Raft replica, from its start to its stop.
    private(set) var replica: Replica?

    var producers: ProducerState
    /// What share groups have done with the records, as far as that is committed.
    var shares = ShareTable() { didSet { shareLoad = nil } }
    /// `shares.load`, as `PartitionMemory` has counted it; nil after a change.
    var shareLoad: Int?
    /// Decides for the share groups while this replica leads; nil until there are any.
    var shareLeader: ShareLeader?
    /// Batches that wait until their transactions are confirmed.
    var confirmations = TransactionConfirmations()
    /// How producers have gone on after an abort.
    var lateBatches = LateBatches()
    /// The users of the aborted transactions; only `__consumer_offsets` tells users apart.
    var abortsOfUsers = AbortsOfUsers()
    /// The messages that consumers do not see yet; nil until there has been one.
    var delays: PartitionDelays?
    /// Where the log begins, and what its segments hold.
    var history = LogHistory()
    /// When segments end and records go: as the topic's settings say, or by the size of the state.
    var retention = Retention.never
    /// When this replica cleans its log; nil unless the topic is compacted.
    var compaction: CompactionRules?
    var cleaning = CleaningNotes()
    /// Before which offset aborted transactions may be forgotten as cleaned away, and since when.
    ///
    /// A read from disk that began earlier may have found their records, and has to be repeated.
    var abortedGone: (end: Offset, since: NIODeadline) = (0, .distantPast)
    /// Since when the open segment is known to have records; Unix milliseconds.
    var openNoticed: Int64?
    /// What this leader has measured of segments whose stored times are in doubt.
    var segmentAge = SegmentAge()
    /// Whether a command that `tend` has proposed is on its way into the log.
    var isTending = false
    /// How many ends of segments are on their way into the log.
    var segmentEndsUnderWay = 0
    /// The bytes of batches since the last end of a segment, those on their way into the log too.
    ///
    /// It lacks what a former leader has written and this one has committed.
    var proposedBytes: UInt64 = 0
    /// A client's DeleteRecords that is on its way into the log.
    var trim: PendingTrim?
    private let producersMax: Int
    var recentRejections = RecentRejections()
    var copiers = Copiers()
    /// When the last leader went; nil once another one is known to lead.
    var leaderlessSince: NIODeadline?
    /// When the broker began to serve, while this replica has heard of no leader since its start.
    var unledSince: NIODeadline?
    /// How long an election may take.
    ///
    /// If this replica knows no leader for longer, it may be cut off, and others know better.
    private static let electionMax = TimeAmount.seconds(3)
    /// A leader that is not heard for so many ticks has probably failed.
    ///
    /// The range begins at half of the shortest election timeout, and is as long as `electionMax`.
    /// Meanwhile clients are not sent to that leader: they would wait for a machine that has gone.
    static let silentTicks = 5..<35
    /// Batches that were sent again while the first copy is not committed; they wait for it.
    var duplicates: [(batch: ProducerBatch, wanted: Acknowledgement, ticket: ProposalTicket)] = []
    /// The table that is told how produces have ended.
    let produces: ProduceTable
    /// The `restNumber` when the other shards last heard of this partition.
    var announcedRest: UInt64?
    /// Whether a batch is being proposed at this moment; one that fails now is not in the log.
    var isProposing = false
    /// The shard that hosts it, which is told of its changes.
    weak var observer: Shard?

    init(
        identity: GroupIdentity,
        observer: Shard?,
        produces: ProduceTable,
        producersMax: Int = 20_000
    ) {
        self.identity = identity
        self.topic = identity.topicName
        self.id = identity.partition.rawValue
        self.observer = observer
        self.produces = produces
        self.producersMax = producersMax
        self.producers = ProducerState(producersMax: producersMax)
    }

    /// Takes the running replica; called once its group is started.
    func attach(_ replica: Replica) {
        precondition(replica.id == identity.group, "group \(replica.id) for \(identity.group)")
        self.replica = replica
        highWatermark = max(highWatermark, replica.highWatermark)
        followLeadershipWithShares(isNewTerm: false)
    }

    /// Lets go of the replica: its group is stopped.
    func detach() {
        replica = nil
        coordinated?.stopped()
        coordinated = nil
        delays.take()?.stopped()
        failDuplicates()
        failConfirmations()
        followLeadershipWithShares(isNewTerm: true)
        mustWakeFetches = true
        observer?.partitionChanged(self)
    }

    /// Whether this replica leads and knows every offset that was acknowledged before.
    var isConfirmedLeader: Bool { leadership.isLeader && leadership.isConfirmed }

    /// Whether contact with the leader was lost a moment ago, and no successor is known yet.
    var isElecting: Bool {
        if let leaderlessSince { return .now() < leaderlessSince + Self.electionMax }
        guard leadership.leader != .none, let replica else { return false }
        return Self.silentTicks.contains(replica.leaderSilence)
    }

    /// Whether the broker has started a moment ago, and no leader has reached this replica yet.
    ///
    /// The leader that the controllers name may have died meanwhile, and this replica would not
    /// have noticed.
    var awaitsFirstLeader: Bool { unledSince.map { .now() < $0 + Self.electionMax } ?? false }

    /// Whether this replica has known no leader for longer than an election takes.
    var hasLongLackedLeader: Bool {
        leadership.leader == .none && !isElecting && !awaitsFirstLeader
    }

    /// A number that stays the same while the replica rests and nothing changes; else nil.
    var restNumber: UInt64? { replica?.restNumber(silence: Self.silentTicks.lowerBound - 1) }

    /// Whether a batch that is produced now would enter the log.
    var acceptsBatches: Bool { replica?.acceptsProposals ?? false }

    /// The leader epoch that clients see: the term.
    var leaderEpoch: Int32 { leadership.term.leaderEpoch }

    /// The first offset that clients see.
    ///
    /// The log may still hold older records, until their whole segment can go. After a move it may
    /// begin later than the history says for a while.
    var logStartOffset: Offset { max(history.start, replica?.log.logStartOffset ?? 0) }
}

// MARK: The log's meaning

extension Partition: StateMachine {
    /// False for internal topics, to which only brokers write.
    public var holdsClientRecords: Bool { !(TopicName(topic)?.isInternal ?? false) }

    /// Coordinators' partitions rebuild their state from whole batches, others from headers.
    public var wantsPayloadAtRecovery: Bool { keepsState }

    /// Takes a committed entry found on disk at start.
    public func recover(_ row: EntryRow, _ bytes: [UInt8]) {
        guard row.isBatch else { return accept(row, bytes) }
        history.append(row)
        if let batch = RecordBatchHeader(bytes).flatMap({ ProducerBatch($0) }) {
            commit(batch, row) { bytes }
        }
        highWatermark = row.nextOffset
        delays?.takeBatch(row, checksum: RecordBatchHeader(bytes)?.crc)
        coordinated?.replay(bytes, baseOffset: row.baseOffset)
    }

    /// Goes on without a batch that nobody has any more.
    public func lost(_ row: EntryRow) -> Bool {
        producers.lose(index: row.index.rawValue)
        highWatermark = row.nextOffset
        if row.isBatch, !row.flags.contains(.lost) {
            history.append(row)
            // The note before it still counts: it may hold delayed messages of the same produce.
            delays?.takeBatch(row, checksum: delays?.held.awaitedChecksum)
        }
        return true
    }

    /// Learns of a batch that entered the log and is not committed yet.
    public func appended(_ row: EntryRow, _ payload: Payload) {
        guard row.isBatch else { return appendedNote(row, payload) }
        guard let batch = ProducerBatch(payload) else { return }
        var coordinatorEpoch: Int32 = -1
        if batch.kind == .marker {
            guard let marker = TransactionMarker(batch: payload.copyBytes()) else { return }
            coordinatorEpoch = marker.coordinatorEpoch
        }
        producers.append(
            batch,
            index: row.index.rawValue,
            baseOffset: row.baseOffset.rawValue,
            coordinatorEpoch: coordinatorEpoch
        )
    }

    /// Forgets the batches that were cut off.
    public func truncated(from index: LogIndex) {
        producers.truncate(from: index.rawValue)
    }

    /// Takes a committed entry.
    public func apply(_ row: EntryRow, _ payload: Payload) {
        guard row.isBatch else { return accept(row, payload.copyBytes()) }
        history.append(row)
        highWatermark = row.nextOffset
        if let batch = ProducerBatch(payload) {
            let oldest = producers.transactions.open.first
            commit(batch, row) { payload.copyBytes() }
            // The next open transaction is older than this process. So the bytes before it were
            // never counted, and `stableBytes` does not show that there is more to read.
            if let oldest, let next = producers.transactions.open.first, next.bytesBefore == 0,
                next.firstOffset > oldest.firstOffset, !waitingFetches.isEmpty
            {
                mustWakeFetches = true
            }
            answerDuplicates(of: batch, baseOffset: row.baseOffset.rawValue)
        }
        delays?.takeBatch(row, checksum: payload.batchChecksum)
        appliedBytes &+= UInt64(row.length)
        if isConfirmedLeader {
            traffic.recordsIn &+= Int64(row.offsetCount)
            traffic.bytesIn &+= Int64(row.length)
        }
        stableBytes = max(
            stableBytes,
            producers.transactions.open.first?.bytesBefore ?? appliedBytes
        )
        coordinated?.replay(payload.copyBytes(), baseOffset: row.baseOffset)
        shareLeader?.offer()
        if !waitingFetches.isEmpty { observer?.partitionChanged(self) }
    }

    /// Notes a committed batch of a producer, or a marker.
    ///
    /// - Parameter bytes: the whole batch; only a marker's are looked at.
    private func commit(_ batch: ProducerBatch, _ row: EntryRow, _ bytes: () -> [UInt8]) {
        guard batch.kind == .marker else {
            return producers.commit(
                batch,
                index: row.index.rawValue,
                baseOffset: row.baseOffset.rawValue,
                timestamp: row.maxTimestamp,
                bytesBefore: appliedBytes
            )
        }
        guard let marker = TransactionMarker(batch: bytes()) else { return }
        producers.commit(marker, index: row.index.rawValue, offset: row.baseOffset)
    }

    /// Takes an entry that is no batch: a command, or a change of members.
    ///
    /// A change of members may carry the target of a reassignment that the group has accepted.
    private func accept(_ row: EntryRow, _ bytes: [UInt8]) {
        if let command = LogCommand(row, bytes) {
            // A note that moves held messages is not counted: they were counted when they came.
            // Otherwise the move after a trim could cause the next trim.
            let isMove = applyToDelays(command, row)
            if case .note(let note) = command, !isMove { countNote(note, row) }
            if case .endSegment = command {
                openNoticed = nil
                noteEndForCleaning()
            }
            history.apply(command, at: row.baseOffset)
            applyToShares(command)
            return producers.trim(before: history.start)
        }
        guard row.type != .normal, let version = ConfChange.acceptedTarget(in: bytes) else {
            return
        }
        acceptedTarget = max(acceptedTarget, version)
    }

    /// Takes a change of members.
    public func configurationChanged(_ configuration: ConfState) {
        observer?.membersChanged(of: self)
    }

    /// Takes a message of a follower that the other shards know as not in sync.
    public func heardWatchedMember() { observer?.announce(identity.group) }

    /// Takes a change of role, term or leader.
    public func leadershipChanged(_ new: Leadership) {
        let old = leadership
        leadership = new
        if new.leader != .none { unledSince = nil }
        if new.isLeader { recentRejections.noteLeading(in: new.term) }
        if new.leader != .none, !new.isLeader || new.isConfirmed {
            leaderlessSince = nil
        } else if old.leader != .none, leaderlessSince == nil {
            leaderlessSince = .now()
        }
        if new.isLeader, new.term != old.term || !old.isLeader {
            proposedBytes = history.open.bytes
            copiers = Copiers(logEnd: replica?.nextStamp.baseOffset.rawValue ?? .max)
        }
        if !new.isLeader || new.term != old.term {
            producers.dropProposals()
            failDuplicates()
            failConfirmations()
            if old.isLeader { mustWakeFetches = true }
        }
        if new.isConfirmed, !old.isConfirmed { mustWakeFetches = true }
        coordinated?.leadershipChanged(new)
        followLeadershipWithShares(isNewTerm: new.term != old.term)
        delays?.leadershipChanged()
        if mustWakeFetches { observer?.partitionChanged(self) }
        observer?.leadershipChanged(of: self)
    }

    /// Records are kept until retention or a client has them forgotten.
    public var keepsRecords: Bool { true }

    /// Where the log begins for clients.
    public var firstOffset: Offset { history.start }

    /// Always nil: a partition keeps its records, and saves its state with `captureState`.
    public func takeSnapshot() -> [UInt8]? { nil }

    /// The state after the applied entries; cheap, since nothing is copied before it changes.
    public func captureState() -> @Sendable () -> [UInt8] {
        var state = PartitionState(
            highWatermark: highWatermark,
            acceptedTarget: acceptedTarget,
            history: history,
            producers: producers
        )
        if let coordinated { state.coordinatorRecords = coordinated.captureRecords() }
        if !shares.groups.isEmpty { state.sections[.shares] = { [shares] in shares.encoded() } }
        if let held = delays?.held, !held.isEmpty { state.sections[.delays] = { held.encoded() } }
        let captured = state
        return { captured.encoded() }
    }

    /// Replaces a lost state: the records stay, but the producers' sequences are forgotten.
    public func blankState(
        after index: LogIndex,
        at offset: Offset,
        from first: Offset
    ) -> [UInt8]? {
        guard !keepsState, let known = blankTransactions(at: offset, from: first) else {
            return nil
        }
        var producers = ProducerState(producersMax: producersMax, transactions: known)
        producers.lose(index: index.rawValue)
        // The age of the records in the log is not known.
        let open = LogHistory.Segment(end: offset, bytes: 0, maxTimestamp: .max, time: -1)
        var state = PartitionState(
            highWatermark: offset,
            acceptedTarget: acceptedTarget,
            history: LogHistory(start: first, ended: [], open: open),
            producers: producers
        )
        // Notes hold results, not steps. So the present table ends up the same when the later
        // entries are applied to it again.
        if !shares.groups.isEmpty { state.sections[.shares] = { [shares] in shares.encoded() } }
        // The entries that follow only move these messages, and do not add them again.
        if let held = delays?.held.added(through: index), !held.isEmpty {
            state.sections[.delays] = { held.encoded() }
        }
        return state.encoded()
    }

    /// The beginning of a log that follows a lost one; the same on all its founders.
    func beginning(at offset: Offset, in term: Term) -> LogBeginning {
        var producers = ProducerState(producersMax: producersMax)
        // Producers go on with the sequence numbers that they have reached.
        producers.lose(index: LogBeginning.index.rawValue)
        let open = LogHistory.Segment(end: offset, bytes: 0, maxTimestamp: -1, time: -1)
        let state = PartitionState(
            highWatermark: offset,
            acceptedTarget: 0,
            history: LogHistory(start: offset, ended: [], open: open),
            producers: producers
        )
        return LogBeginning(offset: offset, term: term, state: state.encoded())
    }

    /// Notes the size of the state that was saved, and lets old notes go.
    public func savedState(bytes: Int) {
        retention.stateBytes = UInt64(bytes)
        forgetEntries()
    }

    /// Goes on from a saved state.
    public func restore(_ snapshot: [UInt8], index: LogIndex) -> Bool {
        guard let state = PartitionState(snapshot, producersMax: producersMax) else { return false }
        guard let shares = state.sections[.shares].map({ ShareTable($0()) }) ?? ShareTable() else {
            return false
        }
        self.shares = shares
        guard restoreDelays(state.sections[.delays]?()) else { return false }
        highWatermark = state.highWatermark
        acceptedTarget = state.acceptedTarget
        history = state.history
        producers = state.producers
        coordinated?.restore(state.coordinatorRecords())
        retention.stateBytes = UInt64(snapshot.count)
        return true
    }
}

extension Partition: OffsetsLog {
    /// Appends a coordinator's batch and waits for its commit.
    public func append(_ batch: [UInt8], completion: @escaping (ProposalOutcome) -> Void) {
        appendOwn(batch, completion: completion)
    }

    /// Asks a majority whether this replica still leads.
    public func readBarrier(_ completion: @escaping (Bool) -> Void) {
        guard let replica else { return completion(false) }
        replica.readBarrier(completion)
    }
}
