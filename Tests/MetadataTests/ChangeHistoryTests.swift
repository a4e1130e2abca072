import Model
import Testing

@testable import Metadata

/// Who changed what, as the controllers keep it.
@Suite struct ChangeHistoryTests {
    private let alice = CommandOrigin(
        time: 1_000,
        requester: Requester(Principal("alice"), address: "10.0.0.7")
    )

    private func record(_ version: UInt64, at time: Int64 = 0) -> ChangeRecord {
        ChangeRecord(
            version: MetadataVersion(version),
            kind: .topicCreated,
            from: CommandOrigin(time: time),
            .create,
            .topic("t"),
            "Created topic t\(version)"
        )
    }

    private func versions(_ history: ChangeHistory) throws -> [UInt64] {
        try history.page(after: 0, since: 0, bytesMax: .max).changes.map {
            try ChangeRecord(json: $0).version.rawValue
        }
    }

    @Test func `a command tells what it changes, and for whom`() throws {
        var cluster = Cluster.withBrokers(3)
        try cluster.createTopic("orders", 1, [[1, 2, 3], [2, 3, 1]])
        let topic = try #require(cluster.metadata.topic(name("orders")))
        func text(_ command: MetadataCommand, _ origin: CommandOrigin = CommandOrigin()) -> String?
        {
            command.record(in: cluster.metadata, version: 9, from: origin)?.text
        }
        let deleted = try #require(
            MetadataCommand.deleteTopic(topic.topicID)
                .record(in: cluster.metadata, version: 9, from: alice)
        )
        #expect(deleted.text == "Deleted topic orders with 2 partitions (User:alice at 10.0.0.7)")
        #expect(deleted.principal == "User:alice" && deleted.address == "10.0.0.7")
        #expect(deleted.operation == "Delete" && deleted.resource == "Topic orders")
        #expect(deleted.kind == .topicDeleted && deleted.topic == "orders" && deleted.time == 1_000)
        let grown = PartitionCreation(topicID: topic.topicID, first: 2, assignments: [[1, 2, 3]])
        #expect(text(.createPartitions(grown)) == "Topic orders has 3 partitions now instead of 2")
        let configs = TopicConfigs([ConfigEntry("retention.ms", "5")])
        let configured = TopicConfigChange(topicID: topic.topicID, configs: configs)
        #expect(
            text(.setTopicConfigs(configured)) == """
                Changed the settings of topic orders: retention.ms is 5 instead of the default
                """
        )
        let delta = ConfigDelta(set: configs, removed: ["x"])
        #expect(
            text(.changeBrokerConfigs(delta))
                == "Changed the settings of all brokers: retention.ms is 5, x is not set"
        )
        #expect(text(.allocateProducerIDs(1), alice) == nil, "nobody asks who did that")
    }

    @Test func `of users it says which passwords are new, and none of them`() throws {
        var cluster = Cluster()
        func text(_ change: UserChange) -> String? {
            MetadataCommand.changeUser(change)
                .record(in: cluster.metadata, version: 9, from: CommandOrigin())?.text
        }
        let credential = ScramCredential(
            mechanism: .scramSHA256,
            iterations: 4_096,
            salt: SecretBytes([1, 2, 3]),
            storedKey: SecretBytes([UInt8](repeating: 7, count: 32)),
            serverKey: SecretBytes([UInt8](repeating: 8, count: 32))
        )
        let bob = UserChange(name: "bob", set: [credential])
        #expect(text(bob) == "Created user bob: a new password for SCRAM-SHA-256")
        #expect(cluster.apply(.changeUser(bob)) == [.userChanged("bob")])
        #expect(text(bob) == "Changed user bob: a new password for SCRAM-SHA-256")
        #expect(text(UserChange(name: "bob", removed: [.scramSHA256])) == "Deleted user bob")
    }

    @Test func `what the cluster also does by itself is told only of users`() throws {
        var cluster = Cluster.withBrokers(3)
        let topic = try cluster.createTopic("orders", 1, [[1, 2]])
        let group = try #require(topic.partitions.first).group
        let move = MetadataCommand.reassignPartition(
            PartitionReassignment(group: group, brokers: [3, 2])
        )
        #expect(move.record(in: cluster.metadata, version: 9, from: CommandOrigin()) == nil)
        let record = try #require(move.record(in: cluster.metadata, version: 9, from: alice))
        #expect(record.kind == .clusterChanged && record.resource == "Topic orders")
        let words = "Began to move partition orders-0 to brokers 3, 2 (User:alice"
        #expect(record.text.hasPrefix(words))
    }

    @Test func `a recovery is told, and a replacement by the cluster itself is not`() throws {
        var cluster = Cluster.withBrokers(3)
        let info = try #require(try cluster.createTopic("orders", 1, [[1, 2]]).partitions.first)
        let lost = ReplicaReference(group: info.group, node: info.replicas[1].node)
        let command = MetadataCommand.replaceReplicas([lost])
        #expect(command.record(in: cluster.metadata, version: 9, from: CommandOrigin()) == nil)
        let record = try #require(command.record(in: cluster.metadata, version: 9, from: alice))
        #expect(record.text.contains("orders-0 to recover it: on broker 2 (User:alice"))
    }

    @Test func `the history is read page by page`() throws {
        var history = ChangeHistory()
        for version in 1...10 { history.append(record(UInt64(version * 2), at: Int64(version))) }
        let one = record(2).json.utf8.count
        var (after, pages): (MetadataVersion, [Int]) = (0, [])
        while true {
            let page = history.page(after: after, since: 4, bytesMax: 3 * one)
            pages.append(page.changes.count)
            after = page.last
            guard page.hasMore else { break }
        }
        #expect(pages == [3, 3, 1] && after == 20)
        #expect(history.page(after: 99, since: 0, bytesMax: 1).changes.isEmpty)
    }

    @Test func `the oldest changes go, and it is known up to where`() throws {
        let one = record(1).json.utf8.count
        var history = ChangeHistory(bytesMax: 16 * one)
        for version in 1...9 { history.append(record(UInt64(version), at: Int64(version))) }
        #expect(history.forgotten == 0)
        history.forget(before: 4)
        #expect(try versions(history) == Array(4...9))
        #expect(history.forgotten == 3)
        for version in 10...60 { history.append(record(UInt64(version), at: 60)) }
        let kept = try versions(history)
        #expect(kept.last == 60 && kept.count > 8 && kept.count <= 16)
        #expect(kept.first.map { $0 - 1 } == history.forgotten.rawValue)
        history.forget(before: .max)
        #expect(history.count == 0 && history.forgotten == 60)
    }

    @Test func `a flood of changes pushes out only its own, and is named`() throws {
        var history = ChangeHistory(bytesMax: 8 << 10)
        func change(_ version: UInt64, by user: String, _ kind: ChangeRecord.Kind) {
            var record = record(version, at: Int64(version))
            (record.principal, record.kind) = ("User:\(user)", kind)
            history.append(record)
        }
        for version in 1...5 as ClosedRange<UInt64> { change(version, by: "alice", .topicDeleted) }
        change(6, by: "eve", .accessRulesChanged)
        for version in 7...500 as ClosedRange<UInt64> { change(version, by: "eve", .topicDeleted) }
        change(501, by: "alice", .topicDeleted)
        let kept = try versions(history)
        #expect(kept.prefix(6) == [1, 2, 3, 4, 5, 6] && kept.suffix(2) == [500, 501])
        let last = kept[6] - 1
        let loss = DroppedChanges(principal: "User:eve", count: Int64(last - 6), time: Int64(last))
        #expect(history.dropped == [loss] && history.forgotten.rawValue == last && last > 400)
        var cluster = Cluster.withBrokers(1)
        try cluster.createTopic("orders", 1, [[1]])
        let snapshot = history.snapshot(with: cluster.metadata)
        #expect(try ChangeHistory(snapshot: snapshot, bytesMax: 8 << 10) == history)
        history.forget(before: 3)
        #expect(history.forgotten.rawValue == last, "it never goes back")
        history.forget(before: 500)
        #expect(history.dropped.isEmpty, "they would be too old by now")
    }

    @Test func `a snapshot keeps it behind the metadata, which read the same`() throws {
        var cluster = Cluster.withBrokers(2)
        try cluster.createTopic("orders", 1, [[1, 2]])
        var history = ChangeHistory()
        #expect(try ChangeHistory(snapshot: history.snapshot(with: cluster.metadata)) == history)
        history.append(record(1))
        history.append(record(2, at: 5))
        let snapshot = history.snapshot(with: cluster.metadata)
        #expect(try ClusterMetadata(json: snapshot) == cluster.metadata)
        #expect(try ChangeHistory(snapshot: snapshot) == history)
        let old = try ChangeHistory(snapshot: cluster.metadata.json)
        #expect(old.count == 0 && old.forgotten == cluster.metadata.version, "it knows nothing")
    }

    @Test func `a kind of a later release is no reason to refuse a record`() throws {
        let json = record(7).json.replacing("topicCreated", with: "moonChanged")
        #expect(try ChangeRecord(json: json).kind == .clusterChanged)
        #expect(throws: MetadataError.self) { try ChangeRecord(json: "{}") }
    }
}
