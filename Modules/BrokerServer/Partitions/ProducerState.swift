import DequeModule
import Model

/// What the header of an idempotent producer's batch, or of a marker, says of its producer.
public struct ProducerBatch: Equatable, Sendable {
    /// What a batch is to its producer's transaction.
    public enum Kind: UInt8, Sendable {
        /// It belongs to none.
        case plain
        /// It belongs to the one that is open, or begins one.
        case transactional
        /// It ends one, and has no sequence number.
        case marker
    }

    /// The producer; never negative here.
    public var producerID: Int64
    /// The producer's epoch: a newer one fences the older.
    public var epoch: Int16
    /// The sequence number of the batch's first record; -1 for markers, and for batches that a
    /// coordinator writes in a producer's name.
    public var firstSequence: Int32
    /// The number of records that the producer has sent, delayed ones included; at least 1.
    public var recordCount: Int32
    /// What it is to the producer's transaction.
    public var kind: Kind

    /// Describes a batch.
    public init(
        producerID: Int64,
        epoch: Int16,
        firstSequence: Int32,
        recordCount: Int32,
        kind: Kind = .plain
    ) {
        self.producerID = producerID
        self.epoch = epoch
        self.firstSequence = firstSequence
        self.recordCount = recordCount
        self.kind = kind
    }

    /// The sequence number of the batch's last record; numbers wrap from 2^31-1 to 0.
    public var lastSequence: Int32 { Self.add(firstSequence, recordCount - 1) }

    /// How far the first sequence number is ahead of another one; 2^30 or more if it is behind.
    func distance(from sequence: Int32) -> Int64 {
        (Int64(firstSequence) - Int64(sequence)) & 0x7fff_ffff
    }

    static func add(_ sequence: Int32, _ count: Int32) -> Int32 {
        Int32(truncatingIfNeeded: (Int64(sequence) + Int64(count)) & 0x7fff_ffff)
    }
}

/// What a partition knows of its idempotent producers, from its log.
///
/// Replicas differ only in which producers they have forgotten. None forgets a producer that has
/// a transaction open.
///
/// Kept in two layers: what is committed, and an overlay of batches that were proposed or appended
/// and may still be cut off. Checks see both; a truncation removes only from the overlay.
/// Transactions begin and end with the batches and markers of their producers.
/// - Invariant: the overlay is in log order, its proposed batches after its appended ones.
/// - Source: KIP-98 and KIP-360; Kafka's `ProducerAppendInfo`.
public struct ProducerState: Sendable {
    /// What is to be done with a batch.
    public enum Verdict: Equatable, Sendable {
        /// It is the next one: append it.
        case accept
        /// It is in the log already, from this offset on, and committed.
        case duplicate(baseOffset: Int64)
        /// It is in the log or on its way there, and not committed yet.
        case duplicateInFlight
        /// A newer epoch has fenced the producer: Kafka's error 47.
        case epochFenced
        /// Sequence numbers are missing before it: Kafka's error 45.
        case outOfOrder
        /// It begins like a batch of a transaction that has ended: Kafka's error 59.
        ///
        /// After an abort, librdkafka gives the numbers of an unanswered batch to new records.
        /// As a duplicate they would be lost, and error 45 would be fatal.
        case sequenceReused
        /// It belongs to no transaction, and its producer has one open here: Kafka's error 48.
        case outsideTransaction
        /// It is the next one, but the first of a transaction: the coordinator has to confirm that.
        case unconfirmed
        /// No batch of its producer is known, and earlier ones may still come: after this one
        /// they could never be taken (KAFKA-15591).
        case mayOvertake
    }

    /// Batches that are remembered for each producer, as in Kafka.
    static let batchesMax = 5

    struct Remembered: Equatable, Sendable {
        var firstSequence: Int32
        var lastSequence: Int32
        var baseOffset: Int64
    }

    struct Producer: Equatable, Sendable {
        var epoch: Int16
        /// The latest batches of this epoch, oldest first; at most `batchesMax`.
        var batches: [Remembered]
        /// The log index of the latest one.
        var index: UInt64
        /// Its largest timestamp; -1 after a start that did not read it.
        var timestamp: Int64 = -1
        /// The term of the coordinator that has written the latest marker; -1 without any.
        var coordinatorEpoch: Int32 = -1
        /// The highest number that a marker of that term had.
        var markerNumber: UInt64 = 0
        /// The first offset of the open transaction; nil if none is.
        var transactionStart: Offset?
    }

    /// Where a producer stands after all that is in the log or on its way there.
    struct Standing: Equatable {
        var epoch: Int16
        /// The last sequence number of this epoch; -1 if there was none.
        var lastSequence: Int32 = -1
        /// As in `Producer`.
        var coordinatorEpoch: Int32 = -1
        /// Whether it has a transaction open.
        var isOpen = false
    }

    struct InFlight: Equatable, Sendable {
        var batch: ProducerBatch
        /// The log index once the batch is appended; nil while it is only proposed.
        var index: UInt64?
        var baseOffset: Int64
        /// Of a marker; else -1.
        var coordinatorEpoch: Int32 = -1
    }

    private let producersMax: Int
    private(set) var committed: [Int64: Producer] = [:]
    private(set) var overlay: Deque<InFlight> = []
    /// The open and the aborted transactions, as far as they are committed.
    private(set) var transactions = TransactionHistory()
    /// The index of the last lost batch, whose producer is unknown; 0 if none is lost.
    private(set) var lostIndex: UInt64 = 0
    /// When idle producers are forgotten; not saved, so its time begins again with each start.
    var expiry = ProducerExpiry()
    /// How many batches at the overlay's end are proposed and not appended.
    private var proposals = 0
    /// How many producers were forgotten for lack of room, and are not in the metric yet.
    var forgottenCount = 0

    /// Makes an empty state that remembers at most `producersMax` producers.
    ///
    /// `forgetOldest` says which are forgotten first; none that has a transaction open. Replicas
    /// may do that at different entries, since each one forgets by its own time and its broker's
    /// memory. A forgotten producer is judged like an unknown one.
    public init(producersMax: Int = 20_000) {
        self.producersMax = producersMax
    }

    /// Goes on with what was committed before.
    init(
        producersMax: Int,
        committed: [Int64: Producer] = [:],
        lostIndex: UInt64 = 0,
        transactions: TransactionHistory
    ) {
        self.producersMax = producersMax
        self.committed = committed
        self.lostIndex = lostIndex
        self.transactions = transactions
    }

    /// The number of producers with committed batches.
    public var count: Int { committed.count }

    /// Judges a batch before it is appended.
    ///
    /// - Parameters:
    ///   - usesTransactionsV2: whether the producer begins each transaction with a new epoch.
    ///     Then its first batch here must have sequence 0.
    ///   - isOldest: whether the producer has no earlier batch to send; asked only if no batch
    ///     of it is known and it does not begin with sequence 0.
    public func check(
        _ batch: ProducerBatch,
        usesTransactionsV2: Bool = false,
        isOldest: @autoclosure () -> Bool = true
    ) -> Verdict {
        let known = committed[batch.producerID]
        var standing = known.map(Standing.init)
        var isInFlight = false
        var repetition = known?.repetition(of: batch)
        for inFlight in overlay where inFlight.batch.producerID == batch.producerID {
            if inFlight.batch == batch { repetition = .duplicateInFlight }
            if inFlight.batch.kind == .marker, batch.kind == .transactional, repetition != nil {
                repetition = batch.epoch < inFlight.batch.epoch ? .epochFenced : .sequenceReused
            }
            standing = inFlight.standing(after: standing)
            isInFlight = true
        }
        if let repetition { return repetition }
        guard let standing else {
            if usesTransactionsV2, batch.firstSequence != 0, lostIndex == 0 { return .outOfOrder }
            if batch.firstSequence > 0, !isOldest() { return .mayOvertake }
            return batch.kind == .transactional ? .unconfirmed : .accept
        }
        if batch.epoch < standing.epoch { return .epochFenced }
        let isNewer = batch.epoch > standing.epoch
        let expected = isNewer ? 0 : ProducerBatch.add(standing.lastSequence, 1)
        if batch.firstSequence > 0, !isNewer, standing.lastSequence < 0, !usesTransactionsV2 {
            // A marker says nothing of sequence numbers: the batches before it may have gone to a
            // deleted topic of the same name, or may be forgotten.
            guard isOldest() else { return .mayOvertake }
        } else if batch.firstSequence != expected {
            guard !isInFlight, let known, known.index < lostIndex else { return .outOfOrder }
            // A lost batch may explain a gap, but not a sequence number that goes back.
            guard batch.distance(from: standing.lastSequence) < 1 << 30 else { return .outOfOrder }
        }
        guard batch.kind == .transactional else {
            return standing.isOpen ? .outsideTransaction : .accept
        }
        return standing.isOpen && !isNewer ? .accept : .unconfirmed
    }

    /// Where a producer stands; nil if nothing is known of it.
    func standing(of producerID: Int64) -> Standing? {
        var standing = committed[producerID].map(Standing.init)
        for inFlight in overlay where inFlight.batch.producerID == producerID {
            standing = inFlight.standing(after: standing)
        }
        return standing
    }
}

extension ProducerState.Producer {
    /// Whether its very first batch is all that it has written here, and no marker has come.
    fileprivate var hasWrittenOnce: Bool {
        batches.count == 1 && batches[0].firstSequence == 0 && epoch == 0 && coordinatorEpoch < 0
    }

    /// The verdict for a batch with the sequence numbers of a committed one; else nil.
    fileprivate func repetition(of batch: ProducerBatch) -> ProducerState.Verdict? {
        guard batch.epoch == epoch else { return nil }
        for old in batches where old.firstSequence == batch.firstSequence {
            let isOpen = transactionStart.map { $0.rawValue <= old.baseOffset } ?? false
            if batch.kind == .transactional, !isOpen { return .sequenceReused }
            guard old.lastSequence == batch.lastSequence else { continue }
            return .duplicate(baseOffset: old.baseOffset)
        }
        return nil
    }
}

extension ProducerState.Standing {
    fileprivate init(_ producer: ProducerState.Producer) {
        epoch = producer.epoch
        lastSequence = producer.batches.last?.lastSequence ?? -1
        coordinatorEpoch = producer.coordinatorEpoch
        isOpen = producer.transactionStart != nil
    }
}

extension ProducerState.InFlight {
    /// Where the producer stands after this batch.
    fileprivate func standing(after last: ProducerState.Standing?) -> ProducerState.Standing {
        var standing = last ?? ProducerState.Standing(epoch: batch.epoch)
        if standing.epoch != batch.epoch {
            standing.epoch = batch.epoch
            standing.lastSequence = -1
        }
        if batch.firstSequence >= 0 { standing.lastSequence = batch.lastSequence }
        switch batch.kind {
        case .plain: break
        case .transactional: standing.isOpen = true
        case .marker:
            standing.isOpen = false
            standing.coordinatorEpoch = coordinatorEpoch
        }
        return standing
    }
}

// MARK: What happens to the log

extension ProducerState {
    /// Remembers a batch that was handed to the log, before it has an index.
    ///
    /// - Parameter coordinatorEpoch: of a marker, the term that it names.
    public mutating func propose(_ batch: ProducerBatch, coordinatorEpoch: Int32 = -1) {
        overlay.append(
            InFlight(
                batch: batch,
                index: nil,
                baseOffset: -1,
                coordinatorEpoch: coordinatorEpoch
            )
        )
        proposals += 1
    }

    /// Forgets the latest proposed batch, which the log refused at once.
    public mutating func retractProposal(_ batch: ProducerBatch) {
        guard let place = overlay.lastIndex(where: { $0.index == nil && $0.batch == batch })
        else { return }
        overlay.remove(at: place)
        proposals -= 1
    }

    /// Forgets all batches that were proposed and did not reach the log: leadership is gone.
    public mutating func dropProposals() {
        overlay.removeLast(proposals)
        proposals = 0
    }

    /// A batch has entered the log at `index`.
    ///
    /// - Parameter coordinatorEpoch: of a marker, the term that it names.
    public mutating func append(
        _ batch: ProducerBatch,
        index: UInt64,
        baseOffset: Int64,
        coordinatorEpoch: Int32 = -1
    ) {
        let place = overlay.count - proposals
        let inFlight = InFlight(
            batch: batch,
            index: index,
            baseOffset: baseOffset,
            coordinatorEpoch: coordinatorEpoch
        )
        if proposals > 0, overlay[place].batch == batch {
            overlay[place] = inFlight
            proposals -= 1
        } else {
            // It comes from another leader. Our proposals stay behind it until `dropProposals`.
            overlay.insert(inFlight, at: place)
        }
    }

    /// The log was cut: nothing from `index` on is in it any more.
    public mutating func truncate(from index: UInt64) {
        overlay.removeAll { $0.index.map { $0 >= index } ?? false }
    }

    /// A batch at `index` is lost: any producer that was known before may have sent it.
    public mutating func lose(index: UInt64) {
        lostIndex = max(lostIndex, index)
        if overlay.first?.index == index { overlay.removeFirst() }
    }

    /// A batch is committed at `index`; not a marker.
    ///
    /// - Parameters:
    ///   - timestamp: its largest one; only shown.
    ///   - bytesBefore: as in `TransactionHistory.Open`.
    public mutating func commit(
        _ batch: ProducerBatch,
        index: UInt64,
        baseOffset: Int64,
        timestamp: Int64 = -1,
        bytesBefore: UInt64 = 0
    ) {
        var known = takeKnown(batch, index: index)
        if batch.firstSequence >= 0 {
            if known.batches.count == Self.batchesMax { known.batches.removeFirst() }
            known.batches.append(
                Remembered(
                    firstSequence: batch.firstSequence,
                    lastSequence: batch.lastSequence,
                    baseOffset: baseOffset
                )
            )
        }
        known.timestamp = timestamp
        if batch.kind == .transactional, known.transactionStart == nil {
            known.transactionStart = Offset(baseOffset)
            transactions.begin(
                TransactionHistory.Open(
                    producerID: batch.producerID,
                    firstOffset: Offset(baseOffset),
                    startTime: timestamp,
                    bytesBefore: bytesBefore
                )
            )
        }
        keep(known, of: batch.producerID)
    }

    /// A marker is committed at `index`; it is not checked again, since the log has decided.
    mutating func commit(_ marker: TransactionMarker, index: UInt64, offset: Offset) {
        var known = takeKnown(ProducerBatch(marker), index: index)
        let isSameTerm = known.coordinatorEpoch == marker.coordinatorEpoch
        known.markerNumber = max(isSameTerm ? known.markerNumber : 0, marker.number)
        known.coordinatorEpoch = marker.coordinatorEpoch
        if let start = known.transactionStart {
            known.transactionStart = nil
            transactions.end(from: start, to: offset, isCommit: marker.isCommit)
        }
        keep(known, of: marker.producerID)
    }

    /// Takes a producer out, so that a change of it copies nothing; `keep` puts it back.
    private mutating func takeKnown(_ batch: ProducerBatch, index: UInt64) -> Producer {
        if overlay.first?.index == index { overlay.removeFirst() }
        guard var known = committed.removeValue(forKey: batch.producerID) else {
            return Producer(epoch: batch.epoch, batches: [], index: index)
        }
        known.index = index
        if known.epoch != batch.epoch {
            known.epoch = batch.epoch
            known.batches.removeAll(keepingCapacity: true)
        }
        return known
    }

    private mutating func keep(_ producer: Producer, of id: Int64) {
        committed[id] = producer
        if committed.count > producersMax { forgetOldest(oneIn: 10) }
    }

    /// Learns that the log begins at an offset now.
    mutating func trim(before start: Offset) { transactions.trim(before: start) }

    /// Learns that no aborted record is left before an offset; as in `TransactionHistory`.
    mutating func forgetAborted(before end: Offset, keeping kept: Int) -> Bool {
        transactions.forgetAborted(before: end, keeping: kept)
    }

    /// Forgets a part of the producers at once, so that the costly search is rare.
    ///
    /// There are two kinds: producers that have written once, and the others. Only the larger kind
    /// loses some: those that have been silent longest. So a client that makes a producer for each
    /// message pushes out only its own kind.
    mutating func forgetOldest(oneIn parts: Int) {
        var once: [UInt64] = []
        var others: [UInt64] = []
        for producer in committed.values where producer.transactionStart == nil {
            if producer.hasWrittenOnce {
                once.append(producer.index)
            } else {
                others.append(producer.index)
            }
        }
        let mostWroteOnce = once.count >= others.count
        let indexes = (mostWroteOnce ? once : others).sorted()
        guard !indexes.isEmpty else { return }
        let before = committed.count
        forget(
            through: indexes[indexes.count / parts],
            sparing: { $0.hasWrittenOnce != mostWroteOnce }
        )
        forgottenCount += before - committed.count
    }

    /// Forgets the producers that were silent for a whole period of `expiry`, and begins the next.
    ///
    /// - Parameter isEarly: whether the period was a short one. Then those stay that have had
    ///   markers: a late one must not end their next transaction.
    mutating func forgetExpired(isEarly: Bool = false) {
        let indexes = committed.values.map(\.index).sorted()
        guard let old = expiry.beginPeriod(lastIndex: indexes.last ?? 0, isShort: isEarly),
            let notKept = indexes.dropLast(ProducerExpiry.keptCount).last
        else { return }
        forget(through: min(old, notKept), sparing: { isEarly && $0.coordinatorEpoch >= 0 })
    }

    /// Forgets producers whose last batch is not after an index, unless their transaction is open.
    private mutating func forget(through limit: UInt64, sparing isSpared: (Producer) -> Bool) {
        committed = committed.filter {
            $0.value.transactionStart != nil || $0.value.index > limit || isSpared($0.value)
        }
    }
}
