import FoundationEssentials
import KafkaClient
import Model
import NIOCore
import RecordBatch
import Synchronization

/// A message that a visitor writes.
struct NewMessage: Decodable {
    struct Header: Decodable {
        let name: String
        let value: String?
    }

    /// Where a message lies.
    struct Place: Encodable {
        let partition: Int32
        /// -1 for a message that waits.
        let offset: Int64
    }

    let topic: String
    /// Nil chooses by the key as Kafka's clients do, and any one without a key.
    let partition: Int32?
    let key: String?
    /// Nil is a tombstone.
    let value: String?
    let headers: [Header]?

    /// Writes it with `acks=all` to a topic that exists.
    func write(with client: ClusterClient) async throws -> Place {
        let topic = try PageRequest.topicName(topic)
        let count = Int32(clamping: try await client.describe(topic: topic).partitions.count)
        guard count > 0, (0..<count).contains(partition ?? 0) else {
            throw KafkaClientError.unknownPartition(topic: topic, partition: partition ?? 0)
        }
        let key = key.map { Array($0.utf8) }
        let chosen = partition ?? key.map { KeyPartitioner.partition(forKey: $0, of: count) }
        let record = OutgoingRecord(
            partition: PartitionName(topic, chosen ?? .random(in: 0..<count)),
            key: key,
            value: value.map { Array($0.utf8) },
            headers: (headers ?? []).map { header in
                Record.Header(
                    key: Array(header.name.utf8),
                    value: header.value.map { Array($0.utf8) }
                )
            },
            timestamp: Int64(Date().timeIntervalSince1970 * 1_000)
        )
        var options = ProducerOptions()
        options.deliveryTimeout = .seconds(10)
        let outcome = Outcome()
        let producer = await Producer(client, options: options) { _, report in
            outcome.report.withLock { $0 = report }
        }
        try? await producer.send([record])
        await producer.flush()
        await producer.close()
        guard let report = outcome.report.withLock({ $0 }) else { throw KafkaClientError.closed }
        if let error = report.error {
            // A user who may write to no topic is refused earlier, when the producer wants its id.
            if case .refused(.clusterAuthorizationFailed, _) = error {
                throw PageFailure(403, "this needs the right to write to topic '\(topic)'")
            }
            guard report.mayExist else { throw error }
            throw PageFailure(504, "the message may have been written, or not: \(error)")
        }
        return Place(partition: report.partition.partition, offset: report.baseOffset)
    }

    private final class Outcome: Sendable {
        let report = Mutex<DeliveryReport?>(nil)
    }
}
