import InterBroker
import KafkaProtocol
import Logging
import Model

/// How transactions are refused until all daemons of the cluster know them.
///
/// The error must make the client give up at once. After most errors clients ask again, for a
/// minute or for ever.
enum TransactionRefusals {
    /// What people read, in their client's exception or in the journal.
    static let notServed = """
        transactions are not served until the whole cluster is upgraded to 0.8.0, see martlet \
        cluster upgrade; leave transactional.id out until then
        """

    /// Why a batch of a transaction is refused in a request that names none.
    static let missingID = "a transaction's batch came without a transactional id"

    /// The only error that ends every client's search for a coordinator.
    ///
    /// - Source: librdkafka's `rd_kafka_txn_handle_FindCoordinator` and
    ///   `rd_kafka_idemp_check_error`, the Java client's `TransactionManager`, kafka-python's and
    ///   aiokafka's likewise.
    static let error = KafkaError.transactionalIDAuthorizationFailed

    /// The error for a search: Java's client ends at others as well, and shows the words that come
    /// with them only then.
    static func searchError(for softwareName: String) -> KafkaError {
        softwareName == "apache-kafka-java" ? .unsupportedVersion : error
    }
}

extension Broker {
    /// Says in the log that a client wants transactions: most clients do not show the reason.
    func refuseTransactions(of client: KafkaConnection) {
        guard let unlogged = clientLines.take(.findCoordinator) else { return }
        BrokerLogLines.transactionsRefused(client.peer, unlogged, logger)
    }
}
