import ArgumentParser
import KafkaClient
import Model
import ToolSupport

/// A transaction that is open in a partition, as its leader knows it.
struct OpenTransaction {
    var producer: PartitionProducer
    /// The offset of its first record there.
    var start: Int64
    /// The transaction as its coordinator knows it; nil if none will end it in this partition.
    var owner: TransactionDescription?

    /// All that are open in a partition, in the order in which they began.
    static func all(
        in partition: PartitionName,
        _ client: ClusterClient
    ) async throws -> [OpenTransaction] {
        // Else one that does not exist would be waited for like one without a leader.
        let topic = try await client.describe(topic: partition.topic)
        guard topic.partitions.contains(where: { $0.id == partition.partition }) else {
            throw KafkaClientError.unknownPartition(
                topic: partition.topic,
                partition: partition.partition
            )
        }
        let found = try await look(in: partition, client, isComplete: false)
        guard found.contains(where: { $0.owner == nil }) else { return found }
        // Only all coordinators together can say that none of them knows it.
        return try await look(in: partition, client, isComplete: true)
    }

    private static func look(
        in partition: PartitionName,
        _ client: ClusterClient,
        isComplete: Bool
    ) async throws -> [OpenTransaction] {
        let first = try await client.producers(of: partition)
            .filter { $0.transactionStart != nil }
        guard !first.isEmpty else { return [] }
        let known = try await client.transactions(
            ofProducers: first.map(\.id),
            isComplete: isComplete
        )
        // One that has ended before the coordinators were asked is none that nobody ends.
        let second = try await client.producers(of: partition)
        return first.compactMap { producer in
            guard let start = producer.transactionStart,
                second.contains(where: { $0.id == producer.id && $0.transactionStart == start })
            else { return nil }
            let owner = known.first {
                $0.isOpen && $0.producerID == producer.id
                    && ($0.partitions.contains(partition) || $0.producerEpoch < 0)
            }
            return OpenTransaction(producer: producer, start: start, owner: owner)
        }.sorted { $0.start < $1.start }
    }
}

extension PartitionName {
    /// Reads `orders/0`; made for `@Option(transform:)`.
    static func parse(_ text: String) throws -> PartitionName {
        let place = try TopicPlace.parse(text)
        guard let number = place.partition else {
            throw ValidationError("'\(text)' is no partition; one looks like orders/0")
        }
        return PartitionName(place.topic, number)
    }
}

extension ClusterClient {
    /// Describes a transaction; one that does not exist is told with what to do.
    func described(_ id: String) async throws -> TransactionDescription {
        do throws(KafkaClientError) {
            return try await describe(transaction: id)
        } catch {
            guard case .refused(.transactionalIDNotFound, _) = error else { throw error }
            throw ToolFailure(
                .refused,
                "nobody has used the transactional id '\(id)'",
                advice: "`martlet txn list --all` shows what there is."
            )
        }
    }
}

extension TransactionDescription {
    /// How long it has been open, in words; nil if it is not.
    func age(_ now: Int64) -> String? { ageMilliseconds(now).map { JournalClock.span($0 * 1_000) } }

    /// How long it has been open; nil if it is not.
    func ageMilliseconds(_ now: Int64) -> Int64? { isOpen ? start.map { max(0, now - $0) } : nil }

    /// How long it may take, in microseconds.
    var timeout: Int64 { Int64(timeoutMilliseconds) * 1_000 }
}

/// What `--json` prints of a transaction; the names of the fields are an interface.
struct TransactionJSON: Encodable {
    struct Partition: Encodable {
        var topic: String
        var partition: Int32
    }

    var transactionalId: String
    var state: String
    var producerId: Int64
    /// Absent where the coordinator did not tell.
    var producerEpoch: Int16?
    var coordinator: Int32
    var timeoutMilliseconds: Int32
    /// Unix milliseconds; absent unless it is open.
    var start: Int64?
    var ageMilliseconds: Int64?
    var partitions: [Partition]

    init(_ transaction: TransactionDescription, now: Int64) {
        transactionalId = transaction.id
        state = transaction.state
        producerId = transaction.producerID
        producerEpoch = transaction.producerEpoch < 0 ? nil : transaction.producerEpoch
        coordinator = transaction.coordinator
        timeoutMilliseconds = transaction.timeoutMilliseconds
        start = transaction.isOpen ? transaction.start : nil
        ageMilliseconds = transaction.ageMilliseconds(now)
        partitions = transaction.partitions.map {
            Partition(topic: $0.topic, partition: $0.partition)
        }
    }
}

/// What `--json` prints of a transaction in a partition; the names of the fields are an interface.
struct OpenTransactionJSON: Encodable {
    var startOffset: Int64
    var producerId: Int64
    var producerEpoch: Int16
    /// Absent if no coordinator knows it.
    var transactionalId: String?
    /// Unix milliseconds; absent if it is not known.
    var lastTimestamp: Int64?

    init(_ transaction: OpenTransaction) {
        startOffset = transaction.start
        producerId = transaction.producer.id
        producerEpoch = transaction.producer.epoch
        transactionalId = transaction.owner?.id
        lastTimestamp = transaction.producer.lastTimestamp
    }
}
