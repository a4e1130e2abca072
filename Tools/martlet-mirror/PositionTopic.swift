import FoundationEssentials
import KafkaClient
import Model
import NIOCore
import Synchronization
import ToolSupport

/// The topic of the target in which mirrors note how far they are.
///
/// - Shape: compacted; the key is `CLUSTER/TOPIC/PARTITION` with the id of the source, the value a
///   ``CopyPosition`` as JSON, whose first field `writer` stands for the process. With `overrides`
///   in place of the partition, the value is an ``Overrides/Note``; mirrors before 0.10.34 skip it.
struct PositionTopic {
    static let name = "martlet-mirror-positions"
    private static let partition = PartitionName(name, 0)
    private static let overridesKey = "overrides"

    /// Asks the cluster here.
    let client: ClusterClient
    /// The source, since a cluster may have several mirrors.
    let sourceID: String
    /// The id of the topic that has this mirror's notes; zero if it is not known.
    private var id = UniqueID.zero
    /// Tells this mirror's notes from those of others.
    private let writer = Int32.random(in: 0...Int32.max)
    /// The offset up to which the notes have been read.
    var readEnd: Int64 = 0

    private init(existingIn client: ClusterClient, sourceID: String) {
        self.client = client
        self.sourceID = sourceID
    }

    /// Creates the topic if it is missing.
    init(in client: ClusterClient, sourceID: String) async throws {
        self.init(existingIn: client, sourceID: sourceID)
        let cluster = try await client.describe(topics: [Self.name])
        guard cluster.topics.first?.error != .topicAuthorizationFailed else {
            throw ToolFailure(
                .refused,
                "the user has no rights for topic '\(Self.name)' here",
                advice: "A mirror creates, reads and writes it to note how far it is."
            )
        }
        _ = try await createIfMissing()
    }

    /// Fails if the topic was deleted: a mirror with nothing to note would not find that out.
    func checkPresence() async throws(KafkaClientError) {
        guard let topic = try await client.describe(topics: [Self.name]).topics.first else {
            return
        }
        if topic.isUnknown || isAnother(topic) { throw .unknownTopic(Self.name) }
    }

    /// Whether the topic was made anew, as by a mirror from another source that missed it first.
    private func isAnother(_ topic: TopicDescription) -> Bool {
        id != .zero && topic.id != .zero && topic.id != id
    }

    /// Creates the topic, also when somebody has deleted it; false if the same one is still there.
    mutating func createIfMissing() async throws(KafkaClientError) -> Bool {
        let cluster = try await client.describe(topics: [Self.name])
        if let present = cluster.topics.first, !present.isUnknown {
            let isNew = isAnother(present)
            if present.id != .zero { id = present.id }
            return isNew
        }
        let topic = NewTopic(
            name: Self.name,
            partitions: 1,
            replicationFactor: 3,
            configs: [("cleanup.policy", "compact")]
        )
        var wait = QuotaWait(of: client, tool: "martlet mirror")
        var outcome: TopicOutcome?
        repeat {
            outcome = try await client.create(topic, orFitTo: cluster.brokers.count) { _ in }
        } while await wait.pause(after: outcome?.error)
        switch outcome?.error {
        case nil, .refused(.topicAlreadyExists, _):
            id = try await client.describe(created: [Self.name]).first?.id ?? .zero
            return true
        case let error?: throw error
        }
    }

    /// What mirrors from one source have noted in a cluster; it creates nothing there.
    static func positions(
        in client: ClusterClient,
        from sourceID: String
    ) async throws -> [PartitionName: CopyPosition] {
        guard let topic = try await client.describe(topics: [name]).topics.first, topic.error == nil
        else { return [:] }
        return try await Self(existingIn: client, sourceID: sourceID).load().positions
    }

    /// What earlier starts have noted, and the positions of mirrors from other sources.
    ///
    /// Positions that this mirror has noted itself are left out: one that was frozen notes an old
    /// position when it wakes up, which would hide the newer one of another mirror.
    ///
    /// - Parameters:
    ///   - offset: where to begin; `end` is where a later call can go on.
    ///   - needsWriter: leaves out the positions of mirrors before 0.10.54, which make no claims.
    func load(from offset: Int64 = 0, needsWriter: Bool = false) async throws -> (
        positions: [PartitionName: CopyPosition], overrides: Overrides, others: [CopyPosition],
        end: Int64
    ) {
        let first = try await client.offset(of: Self.partition, at: .earliest)
        let start = max(first, offset)
        let end = try await client.offset(of: Self.partition, at: .latest)
        let records = Mutex<[String: FetchedRecord]>([:])
        let ownStart = self.ownStart
        try await client.read([Self.partition: start..<max(start, end)]) { batch in
            for record in try batch.records() where record.value?.starts(with: ownStart) != true {
                let key = String(decoding: record.key ?? [], as: UTF8.self)
                records.withLock { $0[key] = record }
            }
        }
        var found: [PartitionName: CopyPosition] = [:]
        var overrides: [String: Overrides.Note] = [:]
        var others: [CopyPosition] = []
        for (key, record) in records.withLock({ $0 }) {
            let parts = key.split(separator: "/").map(String.init)
            guard let value = record.value, parts.count == 3 else { continue }
            if parts[0] != sourceID {
                let position = try? Self.decode(CopyPosition.self, from: value, about: key)
                if let position { others.append(position) }
            } else if let partition = Int32(parts[2]) {
                if needsWriter, !value.starts(with: Self.writerField.utf8) { continue }
                let name = PartitionName(parts[1], partition)
                var position = try Self.decode(CopyPosition.self, from: value, about: "\(name)")
                position.time = position.time ?? record.timestamp
                found[name] = position
            } else if parts[2] == Self.overridesKey {
                overrides[parts[1]] = try Self.decode(Overrides.Note.self, from: value, about: key)
            }
        }
        return (found, Overrides(overrides, store: self), others, end)
    }

    /// How the value of each position begins that this mirror notes; readers skip the field.
    private var ownStart: [UInt8] { Array("\(Self.writerField)\(writer),".utf8) }
    private static let writerField = "{\"writer\":"

    private static func decode<Value: Decodable>(
        _ type: Value.Type,
        from bytes: [UInt8],
        about subject: String
    ) throws -> Value {
        do {
            try bytes.withUnsafeBytes { try JSONNesting.validate($0) }
            return try JSONDecoder().decode(type, from: Data(bytes))
        } catch {
            throw ToolFailure(
                .refused,
                "topic '\(name)' holds nonsense for \(printable(subject))",
                advice: "Is another program writing there? Without the topic all is copied anew."
            )
        }
    }

    /// Notes the overrides of a topic, or that it has none, and waits until that is stored.
    func write(_ note: Overrides.Note?, of topic: String) async throws(KafkaClientError) {
        let record = OutgoingRecord(
            partition: Self.partition,
            key: Array("\(sourceID)/\(topic)/\(Self.overridesKey)".utf8),
            // A note has only strings, which can always be encoded.
            value: note.flatMap { try? Array(JSONEncoder().encode($0)) },
            timestamp: Terminal.wallClockMilliseconds
        )
        var options = ProducerOptions()
        options.deliveryTimeout = max(client.options.deadline, options.deliveryTimeout)
        let failure = Mutex<KafkaClientError?>(nil)
        let producer = await Producer(client, options: options) { _, report in
            failure.withLock { $0 = report.error }
        }
        try await producer.send([record])
        await producer.flush()
        await producer.close()
        if let error = failure.withLock({ $0 }) { throw error }
    }

    /// The record that notes a position.
    func record(of name: PartitionName, _ position: CopyPosition) throws -> OutgoingRecord {
        // Without its opening brace.
        let fields = Array(try JSONEncoder().encode(position).dropFirst())
        return OutgoingRecord(
            partition: Self.partition,
            key: Array("\(sourceID)/\(name.topic)/\(name.partition)".utf8),
            value: ownStart + fields,
            timestamp: Terminal.wallClockMilliseconds
        )
    }
}
