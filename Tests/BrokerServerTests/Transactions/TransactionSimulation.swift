import Captures
import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model
import NIOCore
import RaftHost
import Testing

@testable import BrokerServer

/// A defect that is put in on purpose: a simulation that misses it proves nothing.
enum TransactionSabotage: String, CaseIterable, CustomTestStringConvertible {
    /// Partitions take every batch of a transaction without asking its coordinator, as Kafka did
    /// before KIP-890: a late one opens a transaction that nobody ends.
    case unverifiedBatches
    /// Now and then a marker counts as committed that its partition has never seen.
    case forgottenMarkers
    /// Offsets of aborted transactions count.
    case offsetsOfAborted

    var testDescription: String { rawValue }
}

/// Whole brokers and transactional clients in one thread, from one seed.
final class TransactionSimulation: SimulatedCluster {
    static let output = "out"
    static let input = "in"
    static let outputPartitions: Int32 = 4
    static let workerCount = 4
    private static let stormLength: UInt64 = 20_000_000

    let checker = TransactionChecker()
    private let sabotage: TransactionSabotage?
    /// The latest process of each worker.
    private var producers: [SimulatedProducer] = []
    private var readers: [CommittedReader] = []
    /// Whether producers end after the transaction that they are in.
    private(set) var isEnding = false

    init(seed: UInt64, sabotage: TransactionSabotage? = nil) throws {
        self.sabotage = sabotage
        try super.init(seed: seed)
    }

    override var violation: String? { checker.violation }

    override func fail(_ violation: String) { checker.fail(violation) }

    override func started(_ broker: Broker) {
        guard sabotage == .unverifiedBatches else { return }
        broker.shard.transactionVerifier = CredulousVerifier(broker.shard.transactionVerifier)
    }

    override func look(at broker: Broker) {
        for number in 0..<Self.outputPartitions {
            guard let partition = broker.shard.table.partition(Self.output, number) else {
                continue
            }
            checker.tops[number] = max(
                checker.tops[number] ?? 0,
                partition.highWatermark.rawValue
            )
        }
    }

    override func strikeClient() {
        let number = random.below(producers.count)
        // Half of the old processes go on, and do not know that they are not alone.
        if random.oneIn(2) { producers[number].die() }
        producers[number] = startProducer(number)
    }

    override func spoiled(_ marker: EndedTransaction) -> EndedTransaction? {
        var marker = marker
        switch sabotage {
        case .forgottenMarkers where random.oneIn(10): return nil
        case .offsetsOfAborted:
            let topic = controllers.cluster.partition(marker.group)?.topic
            if topic == .consumerOffsets { marker.isCommit = true }
        default: break
        }
        return marker
    }

    /// Runs a storm and a calm; returns the first broken promise.
    func run() throws -> String? {
        defer { for host in hosts { host.tearDown() } }
        for host in hosts { start(host) }
        try controllers.create(TopicName.transactionState, partitions: 2)
        try controllers.create(TopicName.consumerOffsets, partitions: 2)
        try createTopics()
        pass(3_000_000)
        for number in 0..<Self.workerCount { producers.append(startProducer(number)) }
        readers = (0..<Self.outputPartitions).map { CommittedReader(self, partition: $0) }
        for reader in readers { reader.read() }
        after(1_000_000) { [unowned self] in self.strike() }
        pass(Self.stormLength)
        calmDown()
        // Requests of the storm may still be on their way, and transactions of the dead are open.
        pass(20_000_000)
        checker.isCalm = true
        let before = (0..<Self.workerCount).map { checker.committed(by: $0) }
        until(60_000_000, "every worker goes on") { [checker] in
            before.indices.allSatisfy { checker.committed(by: $0) >= before[$0] + 5 }
        }
        isEnding = true
        until(60_000_000, "every transaction ends") { [unowned self] in
            self.producers.allSatisfy { !$0.isRunning } && self.hosts.allSatisfy(self.isAtRest)
        }
        let ends = Dictionary(
            uniqueKeysWithValues: (0..<Self.outputPartitions).map { ($0, checker.tops[$0] ?? 0) }
        )
        until(10_000_000, "every record is read") { [readers] in
            readers.allSatisfy { $0.offset >= ends[$0.partition] ?? 0 }
        }
        if checker.violation == nil { checker.judge() }
        return checker.violation
    }

    private func createTopics() throws {
        guard let output = TopicName(Self.output), let input = TopicName(Self.input) else {
            preconditionFailure("no names")
        }
        try controllers.create(output, partitions: Int(Self.outputPartitions))
        try controllers.create(input, partitions: Self.workerCount)
    }

    /// Whether a broker knows of no transaction that is still open.
    private func isAtRest(_ host: SimulatedBroker) -> Bool {
        guard let table = host.broker?.shard.table else { return false }
        return (0..<Self.outputPartitions).allSatisfy { number in
            guard let partition = table.partition(Self.output, number) else { return false }
            return partition.openTransactions.isEmpty
                && partition.lastStableOffset == partition.highWatermark
        }
    }
}

// MARK: Clients

extension TransactionSimulation {
    private func startProducer(_ number: Int) -> SimulatedProducer {
        let producer = SimulatedProducer(self, worker: number, usesEpochs: number % 2 == 1)
        after(UInt64(random.below(200_000))) { producer.begin() }
        return producer
    }

    /// Whether no later process of its worker has begun.
    func isLatest(_ producer: SimulatedProducer) -> Bool { producers[producer.worker] === producer }

    /// Learns that a process of a worker has ended by itself; another one begins.
    func ended(_ producer: SimulatedProducer) {
        guard !isEnding, isLatest(producer) else { return }
        producers[producer.worker] = startProducer(producer.worker)
    }
}

/// Confirms everything that older clients write, and asks nobody.
private final class CredulousVerifier: TransactionVerifier {
    private let honest: (any TransactionVerifier)?

    init(_ honest: (any TransactionVerifier)?) { self.honest = honest }

    func verify(
        _ transactionalID: String,
        producerID: Int64,
        epoch: Int16,
        topic: String,
        partition: Int32,
        addsPartition: Bool,
        completion: @escaping (KafkaError) -> Void
    ) {
        guard addsPartition else { return completion(.none) }
        honest?.verify(
            transactionalID,
            producerID: producerID,
            epoch: epoch,
            topic: topic,
            partition: partition,
            addsPartition: addsPartition,
            completion: completion
        )
    }
}
