import FoundationEssentials
import KafkaClient
import Model
import Synchronization
import ToolSupport

/// The topic of the target in which mirrors note how far they are.
///
/// - Shape: compacted; the key is `CLUSTER/TOPIC/PARTITION` with the id of the source, the value a
///   ``CopyPosition`` as JSON.
struct PositionTopic {
    static let name = "martlet-mirror-positions"
    private static let partition = PartitionName(name, 0)

    private let client: ClusterClient
    /// The source, since a cluster may have several mirrors.
    private let sourceID: String

    /// Creates the topic if it is missing.
    init(in client: ClusterClient, sourceID: String) async throws {
        self.client = client
        self.sourceID = sourceID
        let cluster = try await client.describe(topics: [Self.name])
        guard cluster.topics.first?.error != .topicAuthorizationFailed else {
            throw ToolFailure(
                .refused,
                "the user has no rights for topic '\(Self.name)' here",
                advice: "A mirror creates, reads and writes it to note how far it is."
            )
        }
        guard cluster.topics.first?.isUnknown ?? true else { return }
        let topic = NewTopic(
            name: Self.name,
            partitions: 1,
            replicationFactor: 3,
            configs: [("cleanup.policy", "compact")]
        )
        let outcome = try await client.create(topic, orFitTo: cluster.brokers.count) { _ in }
        switch outcome?.error {
        case nil, .refused(.topicAlreadyExists, _): break
        case let error?: throw error
        }
    }

    /// What earlier starts have noted.
    func load() async throws -> [PartitionName: CopyPosition] {
        let start = try await client.offset(of: Self.partition, at: .earliest)
        let end = try await client.offset(of: Self.partition, at: .latest)
        let records = Mutex<[String: FetchedRecord]>([:])
        try await client.read([Self.partition: start..<max(start, end)]) { batch in
            for record in try batch.records() {
                let key = String(decoding: record.key ?? [], as: UTF8.self)
                records.withLock { $0[key] = record }
            }
        }
        var found: [PartitionName: CopyPosition] = [:]
        for (key, record) in records.withLock({ $0 }) {
            guard let value = record.value else { continue }
            let parts = key.split(separator: "/")
            guard parts.count == 3, parts[0] == sourceID, let partition = Int32(parts[2]) else {
                continue
            }
            let name = PartitionName(String(parts[1]), partition)
            do {
                try value.withUnsafeBytes { try JSONNesting.validate($0) }
                var position = try JSONDecoder().decode(CopyPosition.self, from: Data(value))
                position.time = position.time ?? record.timestamp
                found[name] = position
            } catch {
                throw ToolFailure(
                    .refused,
                    "topic '\(Self.name)' holds nonsense for \(name)",
                    advice:
                        "Is another program writing there? Without the topic all is copied anew."
                )
            }
        }
        return found
    }

    /// The record that notes a position.
    func record(of name: PartitionName, _ position: CopyPosition) throws -> OutgoingRecord {
        OutgoingRecord(
            partition: Self.partition,
            key: Array("\(sourceID)/\(name.topic)/\(name.partition)".utf8),
            value: Array(try JSONEncoder().encode(position)),
            timestamp: Terminal.wallClockMilliseconds
        )
    }
}
