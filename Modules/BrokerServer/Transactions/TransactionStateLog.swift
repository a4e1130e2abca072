import Model
import RaftHost

/// What the transactional ids of one partition of `__transaction_state` may ask of its replica.
///
/// - Thread: the event loop of the partition's Raft group.
protocol TransactionStateLog: AnyObject {
    /// Who leads the partition; only `isConfirmed` leaders coordinate.
    var leadership: Leadership { get }

    /// Appends one whole record batch (built by `RecordBatchBuilder`) and waits for its commit.
    ///
    /// The batch reaches `TransactionsPartition.replay` before `completion` is called with `.done`.
    func append(_ batch: [UInt8], completion: @escaping (ProposalOutcome) -> Void)

    /// Asks a majority whether this replica still leads; see `Replica.readBarrier`.
    func readBarrier(_ completion: @escaping (Bool) -> Void)
}

extension Partition: TransactionStateLog {}
