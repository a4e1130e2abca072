import Logging
import Model
import RaftHost

/// What a coordinator keeps in one partition of `__consumer_offsets` or `__transaction_state`.
///
/// - Thread: the event loop of its shard.
protocol CoordinatorPartition: AnyObject {
    var partition: PartitionID { get }
    var phase: CoordinatorPhase { get }
    var unreadableRecords: Int { get }

    /// Takes a committed batch.
    func replay(_ batch: [UInt8], baseOffset: Offset)
    /// The batches that lead to what is stored now; they can be made on any thread.
    func captureRecords() -> @Sendable () -> [[UInt8]]
    /// Replaces what is stored by what such batches say.
    func restore(_ batches: [[UInt8]])
    /// Starts or stops coordinating.
    func leadershipChanged(_ leadership: Leadership)
    /// Forgets everything: the replica is stopped.
    func stopped()
}

/// Whether this broker coordinates what a partition keeps.
enum CoordinatorPhase: Equatable {
    /// Another broker does, or none.
    case away
    /// This one leads, but does not know yet what is committed.
    case loading
    /// This one does, in this term.
    case active(Term)
}

extension CoordinatorPartition {
    /// About how large the batches of a saved state are.
    static var savedBatchBytesMax: Int { 1 << 20 }

    /// Why nothing can be answered here at present; nil if everything can.
    var unavailable: KafkaError? {
        switch phase {
        case .away: .notCoordinator
        case .loading: .coordinatorLoadInProgress
        case .active: nil
        }
    }
}

/// What a `CoordinatorPartition` may ask of its replica.
protocol CoordinatorLog: AnyObject {
    /// Who leads the partition; only `isConfirmed` leaders coordinate.
    var leadership: Leadership { get }

    /// Appends one whole record batch (built by `RecordBatchBuilder`) and waits for its commit.
    ///
    /// The batch reaches `CoordinatorPartition.replay` before `completion` is called with `.done`.
    func append(_ batch: [UInt8], completion: @escaping (ProposalOutcome) -> Void)

    /// Asks a majority whether this replica still leads; see `Replica.readBarrier`.
    func readBarrier(_ completion: @escaping (Bool) -> Void)
}

/// The log of consumer groups, which takes part in transactions.
protocol OffsetsLog: CoordinatorLog {
    /// Makes sure that a transaction is open, so that its records may enter the log.
    ///
    /// `completion` gets nil, and what it appends in the same turn of the loop belongs to the
    /// transaction; or it gets the reason against it.
    func confirm(_ transaction: OffsetsTransaction, completion: @escaping (KafkaError?) -> Void)
}

extension ProposalOutcome {
    /// What the client of a coordinator is told of a write; one in another term has failed.
    func coordinatorError(in term: Term) -> KafkaError? {
        switch self {
        case .done(_, _, term): nil
        case .done, .notLeader: .notCoordinator
        case .refused, .uncopied: .coordinatorNotAvailable
        }
    }
}

extension BrokerLogLines {
    static func coordinating(
        _ what: String,
        of topic: TopicName,
        _ partition: some CoordinatorPartition,
        _ logger: Logger
    ) {
        let place = "\(topic.text)-\(partition.partition)"
        let metadata: Logger.Metadata = [
            "MARTLET_TOPIC": "\(topic.text)", "MARTLET_PARTITION": "\(partition.partition)",
        ]
        logger.info("Coordinating \(what) of \(place)", metadata: metadata)
        guard partition.unreadableRecords > 0 else { return }
        logger.error(
            """
            Cannot read \(partition.unreadableRecords) records of \(place): written by a newer \
            release, or damaged
            """,
            metadata: metadata
        )
    }
}
