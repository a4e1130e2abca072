import Model

/// How far a transactional id has come, with Kafka's names and numbers.
enum TransactionState: Int8, CaseIterable, Sendable {
    /// It has a producer, and no transaction yet.
    case empty = 0
    /// A transaction is under way.
    case ongoing = 1
    /// The transaction is committed, whatever happens; its partitions are being told.
    case prepareCommit = 2
    /// The transaction is aborted, whatever happens; its partitions are being told.
    case prepareAbort = 3
    /// All partitions know that the transaction is committed.
    case completeCommit = 4
    /// All partitions know that the transaction is aborted.
    case completeAbort = 5
    /// Kafka's name for an id that is being forgotten; never stored.
    case dead = 6
    /// Kafka's name for the way to an abort that fences a producer; never stored, since one record
    /// does both here.
    case prepareEpochFence = 7

    /// The name that clients are told.
    var name: String {
        switch self {
        case .empty: "Empty"
        case .ongoing: "Ongoing"
        case .prepareCommit: "PrepareCommit"
        case .prepareAbort: "PrepareAbort"
        case .completeCommit: "CompleteCommit"
        case .completeAbort: "CompleteAbort"
        case .dead: "Dead"
        case .prepareEpochFence: "PrepareEpochFence"
        }
    }

    /// Whether the outcome is decided and not every partition knows it.
    var isPrepared: Bool { self == .prepareCommit || self == .prepareAbort }
}

/// A producer's id and epoch: of two epochs the higher one is the producer that counts.
struct ProducerIdentity: Equatable, Sendable {
    var id: Int64
    var epoch: Int16
}

/// Partitions by the names of their topics.
typealias PartitionsByTopic = [String: Set<Int32>]

/// What is stored of a transactional id: one record of `__transaction_state`.
///
/// - Invariant: every change is a new record, which counts once it is committed.
struct TransactionMetadata: Equatable, Sendable {
    /// The producer that may write now; its epoch is 32,767 only while no client may know it.
    var producer: ProducerIdentity
    /// The former producer id, if the last change has given a new one; else -1.
    var previousProducerID: Int64 = -1
    /// The id from the end of this transaction on, if the epochs of the present one are used up;
    /// else -1.
    var nextProducerID: Int64 = -1
    /// The epoch that the same client had before its last change, by which a repeated request is
    /// recognised; -1 if another client has taken the id over.
    var lastEpoch: Int16 = -1
    /// After so long a transaction is aborted.
    var timeoutMilliseconds: Int32
    var state = TransactionState.empty
    /// The partitions of the transaction.
    var partitions: PartitionsByTopic = [:]
    /// When this was written; Unix milliseconds.
    var updated: Int64
    /// When the transaction began; Unix milliseconds, or -1.
    var started: Int64 = -1
    /// 2 if each transaction has an epoch of its own (KIP-890), else 0.
    var clientVersion: Int16 = 0
    /// The user from whose share the id takes its room; nil if that one needed no rights.
    var creator: String?
    /// The highest Raft group among `partitions`; 0 if none is known.
    ///
    /// Metadata from before that group may give one of the names to a deleted topic.
    var newestGroup: RaftGroupID = 0

    /// The highest epoch that a client may get: one more must be left to fence it.
    static let epochMax = Int16.max - 1

    /// About what `partitions` take in the record, in bytes.
    var listBytes: Int { partitions.reduce(0) { $0 + $1.key.utf8.count + 4 * $1.value.count + 16 } }

    /// What ends the transaction in its partitions.
    ///
    /// - Parameter term: the term in which its coordinator leads.
    func marker(term: Term) -> TransactionMarker {
        TransactionMarker(
            producerID: producer.id,
            producerEpoch: producer.epoch,
            coordinatorEpoch: term.leaderEpoch,
            isCommit: state == .prepareCommit,
            transactionVersion: clientVersion >= 2 ? 2 : 1
        )
    }

    /// What each of its partitions is to be told.
    func endings(of id: String, with marker: TransactionMarker) -> [TransactionEnding] {
        var endings: [TransactionEnding] = []
        for (topic, numbers) in partitions.sorted(by: { $0.key < $1.key }) {
            for number in numbers.sorted() {
                let ending = TransactionEnding(
                    transactionalID: id,
                    marker: marker,
                    topic: topic,
                    partition: number,
                    newestGroup: newestGroup
                )
                endings.append(ending)
            }
        }
        return endings
    }

    /// The record that follows this one once all partitions know the outcome.
    func completed(at now: Int64) -> TransactionMetadata {
        var next = self
        next.state = state == .prepareCommit ? .completeCommit : .completeAbort
        next.partitions = [:]
        next.newestGroup = 0
        next.updated = now
        if nextProducerID >= 0 {
            next.previousProducerID = producer.id
            next.producer = ProducerIdentity(id: nextProducerID, epoch: 0)
            next.nextProducerID = -1
        }
        return next
    }
}
