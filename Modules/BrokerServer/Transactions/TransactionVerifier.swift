import KafkaProtocol
import Model

/// Asks a transaction's coordinator whether a partition belongs to the transaction.
///
/// The leader of a partition asks before the first record of a transaction enters its log: a late
/// batch would otherwise open a transaction that nobody ends.
///
/// - Thread: the partition's event loop.
/// - Source: KIP-890.
protocol TransactionVerifier: AnyObject {
    /// Asks about one partition.
    ///
    /// - Parameters:
    ///   - addsPartition: whether the coordinator is to add the partition (transactions V2), or
    ///     only check that the producer has added it.
    ///   - completion: called once, on the partition's event loop, perhaps before this returns:
    ///     `none` if the transaction is under way and has the partition.
    func verify(
        _ transactionalID: String,
        producerID: Int64,
        epoch: Int16,
        topic: String,
        partition: Int32,
        addsPartition: Bool,
        completion: @escaping (KafkaError) -> Void
    )
}
