import Captures
import Controller
import Disk
import FoundationEssentials
import JournalHistory
import Metadata
import Model
import RecordBatch
import Settings
import Systemd

@testable import BrokerServer

/// What is text: metadata, settings, journals.
extension FuzzTarget {
    private static let id = UniqueID(high: 7, low: 9)

    /// Commands that give a cluster a broker, a topic, and a change of where that lies.
    private static var commands: [MetadataCommand] {
        let broker = BrokerRegistration(
            id: 1,
            session: SessionID(id),
            directoryID: DirectoryID(id),
            clientHost: "h",
            clientPort: 9_092,
            peerAddress: "h:9192"
        )
        var commands: [MetadataCommand] = [
            .setClusterID(ClusterID(id)), .controllerJoined(1), .registerBroker(broker),
        ]
        if let name = TopicName("t") {
            let configs = TopicConfigs([ConfigEntry("retention.ms", "1")])
            commands.append(
                .createTopic(
                    TopicCreation(
                        name: name,
                        topicID: TopicID(id),
                        assignments: [[1], [1]],
                        configs: configs
                    )
                )
            )
        }
        let node = NodeID(owner: 1, incarnation: 1)
        return commands + [
            .createPartitions(
                PartitionCreation(topicID: TopicID(id), first: 2, assignments: [[1]])
            ),
            .replicasStarted([ReplicaReference(group: 1_001, node: node)]),
            .reassignPartition(PartitionReassignment(group: 1_001, brokers: [1])),
            .membersChanged(GroupMembers(group: 1_001, version: 7, voters: [node])),
            .replaceReplicas([ReplicaReference(group: 1_002, node: node)]),
            .allocateProducerIDs(1_000),
            .changeBrokerConfigs(
                ConfigDelta(set: TopicConfigs([ConfigEntry("log.retention.ms", "1")]))
            ),
            .changeGroupConfigs(
                GroupConfigChange(
                    group: "g",
                    configs: ConfigDelta(
                        set: TopicConfigs([
                            ConfigEntry("share.auto.offset.reset", "by_duration:P1DT1.5S")
                        ])
                    )
                )
            ),
            .changeClientQuota(
                ClientQuotaChange(
                    entity: QuotaEntity(user: .others, clientID: QuotaSubject(name: "c")),
                    limits: ConfigDelta(
                        set: TopicConfigs([ConfigEntry("producer_byte_rate", "1")]),
                        removed: ["x"]
                    )
                )
            ),
            .changeAccessRules(
                AccessRuleChange(
                    added: [AccessRule(.allow, "User:a", .read, .topic("t"), pattern: .prefixed)],
                    removed: [AccessRule(.deny, "User:*", .all, .cluster)]
                )
            ),
            .changeUser(
                UserChange(
                    name: "u",
                    set: [Samples.credential],
                    removed: [.scramSHA512],
                    loginSecret: SecretBytes([1])
                )
            ),
            .brokerOffline(BrokerRun(broker: 1, registrationEpoch: 3)),
            .releaseBroker(BrokerRun(broker: 1, registrationEpoch: 3)),
            .decommissionBroker(1),
            .deleteTopic(TopicID(id)),
        ]
    }

    /// The metadata after all but the last of the commands.
    private static let cluster: ClusterMetadata = {
        var metadata = ClusterMetadata()
        for command in commands.dropLast() {
            _ = metadata.apply(command, at: metadata.version + 1)
        }
        return metadata
    }()

    /// Commands and whole metadata as JSON, and what they do to a cluster.
    static let metadata = FuzzTarget("metadata") {
        commands.map(\.json) + [cluster.json]
    } _: { bytes in
        let batch = RecordBatchBuilder.single(key: nil, value: bytes, timestamp: 1)
        _ = try? MetadataRecord.read(batch)
        if let command = try? MetadataCommand(json: bytes) {
            var metadata = cluster
            _ = metadata.apply(command, at: metadata.version + 1)
            return 1 + command.json.count
        }
        guard var read = try? ClusterMetadata(json: bytes) else { return 0 }
        for command in commands where read.version.rawValue < .max {
            _ = read.apply(command, at: read.version + 1)
        }
        return 100_000 + read.json.count
    }

    /// A broker's copy of the metadata; the input is a command in it, and the whole file.
    static let metadataJournal = FuzzTarget("metadata-journal") {
        let snapshot = MetadataFrame.snapshot(cluster.json, at: cluster.version)
        return commands.map(\.json) + [MetadataJournalContent.beginning(with: snapshot)]
    } _: { bytes in
        let files = MemoryFiles()
        func read(_ content: [UInt8]) -> Int {
            do {
                let file = try files.open("/journal", .create)
                try file.truncate(to: 0)
                try file.write(content, at: 0)
                let journal = try MetadataJournalContent(of: file)
                return 1 + Int(journal.end) - (journal.damage == nil ? 0 : 1)
            } catch { return 0 }
        }
        _ = read(bytes)
        var content = MetadataJournalContent.beginning(
            with: .snapshot(cluster.json, at: cluster.version)
        )
        let text = String(decoding: bytes, as: UTF8.self)
        MetadataFrame.command(text, at: cluster.version + 1, after: cluster.version)
            .write(to: &content)
        return read(content)
    }

    /// The files of settings of both daemons; the first byte says whose it is.
    ///
    /// The other daemon would only look for a similar name to each key, which takes long.
    static let settings = FuzzTarget("settings") {
        let folder = #filePath.split(separator: "/").dropLast(4).joined(separator: "/")
        return try ["broker1", "controller1"].enumerated().map { number, name in
            let file = URL(fileURLWithPath: "/\(folder)/configs/\(name).yaml")
            return [UInt8(number)] + Array(try Data(contentsOf: file))
        }
    } _: { bytes in
        let text = String(decoding: bytes.dropFirst(), as: UTF8.self)
        guard bytes.first?.isMultiple(of: 2) == true else {
            guard let controller = try? ControllerSettings.parse(text) else { return 0 }
            return 1 + controller.dataDirectory.utf8.count
        }
        guard let broker = try? BrokerSettings.parse(text) else { return 0 }
        return 1 + broker.advertised.client.port + broker.dataDirectory.utf8.count
    }

    /// What `journalctl -o export` writes, and the history that `martlet why` tells of it.
    static let journalExport = FuzzTarget("journal-export") {
        let reigns = [(1, 3), (2, 4)].map { broker, term in
            """
            __REALTIME_TIMESTAMP=170000000000000\(term)
            _HOSTNAME=b\(broker)
            MESSAGE_ID=\(MessageID.leaderElected)
            MARTLET_BROKER=\(broker)
            MARTLET_FORMER_LEADER=1
            MARTLET_CHANGE=\(term)
            MARTLET_GROUP=1001
            MARTLET_TERM=\(term)
            MARTLET_TOPIC=orders
            MARTLET_PARTITION=0
            MESSAGE=leads


            """
        }
        let lines = reigns.joined()
        let binary: [UInt8] =
            Array("MESSAGE\n".utf8) + [3, 0, 0, 0, 0, 0, 0, 0, 97, 10, 98, 10, 10]
        return [[9] + Array(lines.utf8), [9] + Array(lines.utf8.dropLast()) + binary]
    } _: { bytes in
        var export = JournalExport()
        var entries: [JournalEntry] = []
        for piece in pieces(bytes) {
            export.append(piece)
            while let entry = export.next() { entries.append(entry) }
        }
        if let entry = export.end() { entries.append(entry) }
        let history = LeaderHistory(of: .partition(topic: "orders", number: 0), in: entries)
        let trail = AuditTrail(entries, known: AuditTrail.Known(changes: [], forgotten: 0))
        let found = history.moves.count + trail.lines.count
        return entries.reduce(1_000 * found) { $0 + 1 + $1.message.utf8.count }
    }
}
