import KafkaProtocol
import Logging
import Metadata
import Model
import NIOCore
import RaftHost
import Telemetry

/// Coordinates the transactions of those ids whose partition of `__transaction_state` this broker
/// leads.
///
/// - Thread: the event loop of its shard only.
final class TransactionCoordinator {
    private let settings: TransactionCoordinatorSettings
    /// How many partitions `__transaction_state` has; nil while it does not exist.
    private let partitionCount: () -> Int32?
    private let surroundings: TransactionsPartition.Surroundings
    private let troubles: Troubles
    private let logger: Logger
    private let committed: CounterMetric
    private let aborted: CounterMetric
    private var partitions: [PartitionID: TransactionsPartition] = [:]
    /// The work that the searches of one tick may do, counted in ids that are sorted.
    static let sortedPerTick = 50_000

    init(
        settings: TransactionCoordinatorSettings,
        partitionCount: @escaping () -> Int32?,
        surroundings: TransactionsPartition.Surroundings,
        metrics: MetricsRegistry,
        troubles: Troubles,
        logger: Logger
    ) {
        self.settings = settings
        self.partitionCount = partitionCount
        self.surroundings = surroundings
        self.troubles = troubles
        self.logger = logger
        committed = metrics.counter(.transactions, ["result": "committed"])
        aborted = metrics.counter(.transactions, ["result": "aborted"])
    }

    /// Makes the coordinator of a broker's shard.
    convenience init(_ broker: Broker) {
        let shard = broker.shard
        self.init(
            settings: broker.options.transactions,
            partitionCount: { [unowned broker] in
                broker.metadata.partitionCount(of: TopicName.transactionState.text)
            },
            surroundings: TransactionsPartition.Surroundings(
                clock: { [unowned shard] in
                    CoordinatorTime(
                        uptime: shard.eventLoop.now,
                        unixMilliseconds: shard.clusterTime,
                        retentionTime: shard.retentionTime
                    )
                },
                allocateProducerID: { [unowned broker] in
                    broker.nextProducerID(for: .transactions, $0)
                },
                markers: broker.markers
            ),
            metrics: broker.metrics.registry,
            troubles: shard.shared.limits.troubles,
            logger: broker.logger
        )
    }

    /// Makes one partition of `__transaction_state`.
    ///
    /// Called once when the replica is set up, before anything is replayed. `log` is held weakly.
    func makePartition(_ number: PartitionID, log: any CoordinatorLog) -> TransactionsPartition {
        let partition = TransactionsPartition(
            partition: number,
            log: log,
            settings: settings,
            surroundings: surroundings
        )
        let logger = logger
        partition.loaded = {
            let ids = "\($0.store.count) transactional ids"
            BrokerLogLines.coordinating(ids, of: .transactionState, $0, logger)
        }
        partition.lackedRoom = { [troubles] in troubles.note(.transactionalIDs(number)) }
        let (committed, aborted) = (committed, aborted)
        partition.completed = { ($0 == .completeCommit ? committed : aborted).add() }
        partition.timedOut = { BrokerLogLines.transactionTimedOut($0, $1, logger) }
        let audit = AuditLog(logger)
        partition.takenOver = { audit.transactionAborted($0, producer: $1.producer.id, by: $2) }
        partitions[number] = partition
        return partition
    }

    /// Watches over time-outs and requests that wait; called ten times a second.
    func tick() {
        var credit = Self.sortedPerTick
        for partition in partitions.values { partition.tick(credit: &credit) }
    }

    /// Takes a request for a transactional id.
    ///
    /// - Parameter completion: called once, perhaps before this returns.
    func perform(
        _ request: TransactionRequest,
        of id: String,
        trustedSince: NIODeadline? = nil,
        requester: Requester? = nil,
        completion: @escaping (TransactionAnswer) -> Void
    ) {
        switch partition(of: id) {
        case .failure(let error): completion(.refused(error))
        case .success(let partition):
            partition.perform(
                request,
                of: id,
                trustedSince: trustedSince,
                requester: requester,
                completion: completion
            )
        }
    }

    /// The partition that an id belongs to; `notCoordinator` if it is not hosted here.
    private func partition(of id: String) -> Result<TransactionsPartition, KafkaError> {
        guard TransactionRules.isValid(id: id) else { return .failure(.invalidRequest) }
        guard let count = partitionCount(), count > 0 else {
            return .failure(.coordinatorNotAvailable)
        }
        let number = PartitionID(coordinatorPartition(for: id, of: count))
        guard let partition = partitions[number] else { return .failure(.notCoordinator) }
        return partition.admits(id) ? .success(partition) : .failure(.invalidRequest)
    }

    /// What is stored of an id, with the partitions that are still part of its transaction.
    func describe(_ id: String) -> Result<TransactionMetadata, KafkaError> {
        partition(of: id).flatMap { partition in
            if let error = partition.unavailable { return .failure(error) }
            guard var metadata = partition.store[id] else {
                return .failure(.transactionalIDNotFound)
            }
            metadata.partitions = partition.openPartitions(of: id)
            return .success(metadata)
        }
    }

    /// What is stored of all ids here, and whether some are not known yet.
    var listing: (stored: [NameTable<TransactionMetadata>], isLoading: Bool) {
        let sorted = partitions.values.sorted { $0.partition < $1.partition }
        return (
            sorted.filter { $0.unavailable == nil }.map(\.store),
            sorted.contains { $0.phase == .loading }
        )
    }
}

extension Broker {
    /// Has the coordinator on this broker answer, on whichever shard it is.
    func coordinate(
        _ request: TransactionRequest,
        of id: String,
        trustedSince: NIODeadline? = nil,
        requester: Requester? = nil,
        completion: @escaping (TransactionAnswer) -> Void
    ) {
        ask(shard(coordinating: id, in: .transactionState)) { broker, answer in
            broker.transactions.perform(
                request,
                of: id,
                trustedSince: trustedSince,
                requester: requester,
                completion: answer
            )
        } then: {
            completion($0)
        }
    }
}

extension BrokerLogLines {
    static func transactionTimedOut(
        _ id: String,
        _ metadata: TransactionMetadata,
        _ logger: Logger
    ) {
        logger.notice(
            """
            Aborted the transaction of \(quoted(id)), producer \(metadata.producer.id): it was not \
            ended within \(metadata.timeoutMilliseconds) ms
            """
        )
    }

    static func transactionNotEnded(
        _ ending: TransactionEnding,
        _ reason: String,
        _ unlogged: Int,
        _ logger: Logger
    ) {
        logger.warning(
            """
            Partition \(ending.topic)-\(ending.partition) has not ended the transaction of \
            \(quoted(ending.transactionalID)), producer \(ending.marker.producerID), yet: \
            \(reason). It is asked again until it has; committed readers see nothing behind it \
            before that\(more(unlogged))
            """,
            metadata: [
                "MARTLET_TOPIC": "\(ending.topic)", "MARTLET_PARTITION": "\(ending.partition)",
            ]
        )
    }
}
