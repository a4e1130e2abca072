import Model
import RaftHost

/// What the groups of one partition of `__consumer_offsets` may ask of its replica.
///
/// - Thread: the event loop of its shard.
protocol OffsetsLog: AnyObject {
    /// Who leads the partition; only `isConfirmed` leaders coordinate.
    var leadership: Leadership { get }

    /// Appends one whole record batch (built by `RecordBatchBuilder`) and waits for its commit.
    ///
    /// The batch reaches `OffsetsPartition.replay` before `completion` is called with `.done`.
    func append(_ batch: [UInt8], completion: @escaping (ProposalOutcome) -> Void)

    /// Makes sure that a transaction is open, so that its records may enter the log.
    ///
    /// `completion` gets nil, and what it appends in the same turn of the loop belongs to the
    /// transaction; or it gets the reason against it.
    func confirm(
        _ transaction: OffsetsTransaction,
        completion: @escaping (KafkaError?) -> Void
    )

    /// Asks a majority whether this replica still leads; see `Replica.readBarrier`.
    func readBarrier(_ completion: @escaping (Bool) -> Void)
}
