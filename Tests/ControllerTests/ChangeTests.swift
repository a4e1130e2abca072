import InterBrokerProtocol
import LogCapture
import Metadata
import Model
import Testing

@testable import Controller

/// Who changed what: the line in the journal, and what the controllers keep.
@Suite struct ChangeTests {
    private let alice = Requester(Principal("alice"), address: "10.0.0.7")

    private func history(
        _ world: World,
        after version: MetadataVersion = 0
    ) async throws -> ControllerDescribeChangesResponse {
        try await world.controller.describeChanges(ControllerDescribeChangesRequest(after: version))
    }

    private func cluster() async throws -> World {
        let world = await World()
        try await world.registerAll()
        _ = try await world.log.propose(.setFeatureLevel(FeatureLevel.newest))
        return world
    }

    @Test func `the line about a change says who wanted it, and so does the history`() async throws
    {
        let world = try await cluster()
        _ = try await Requester.$current.withValue(alice) {
            try await world.createTopic("orders", partitions: 2)
        }
        let text = """
            Created topic orders with 2 partitions and replication factor 3 \
            (User:alice at 10.0.0.7)
            """
        #expect(world.capture.texts.count { $0.hasPrefix("Created topic orders") } == 1)
        let line = try #require(world.capture.last(text))
        #expect(line.metadata["MARTLET_PRINCIPAL"] == "User:alice")
        #expect(line.metadata["MARTLET_ADDRESS"] == "10.0.0.7")
        #expect(line.metadata["MARTLET_RESOURCE"] == "Topic orders")
        #expect(line.metadata["MARTLET_TOPIC"] == "orders")
        let changes = try await history(world).changes.map { try ChangeRecord(json: $0) }
        let change = try #require(changes.last)
        #expect(change.text == text && change.principal == "User:alice")
        #expect(line.metadata["MARTLET_CHANGE"] == "\(change.version)")
        #expect(change.time == world.clock.unixMilliseconds)
        // What the cluster does afterwards, such as starting the groups, is its own.
        let others = world.capture.lines.filter { $0.metadata["MARTLET_CHANGE"] == nil }
        #expect(others.allSatisfy { $0.metadata["MARTLET_PRINCIPAL"] == nil })
        #expect(try await history(world, after: change.version).changes.isEmpty)
    }

    @Test func `no rule can be hidden among many: the audit names each one`() async throws {
        let world = try await cluster()
        let name = String(repeating: "t", count: 200)
        let rules = (0..<100).map { AccessRule(.allow, "User:\($0)", .read, .topic(name)) }
        let controller = world.controller
        let request = AlterAccessRulesRequest(added: rules, removed: [])
        _ = try await world.whileTicking { try await controller.alterAccessRules(request) }
        let texts = try await history(world).changes.map { try ChangeRecord(json: $0).text }
        let start = "Added access rules: "
        let lines = texts.filter { $0.hasPrefix(start) }
        #expect(lines.count == 2 && lines.allSatisfy { world.capture.last($0) != nil })
        let named = lines.flatMap { $0.dropFirst(start.count).split(separator: ", ") }
        let areAllNamed = named.map(String.init) == rules.map(\.description)
        #expect(areAllNamed)
    }

    @Test func `a move has its own line, which names the user as well`() async throws {
        let world = try await cluster()
        _ = try await world.createTopic("orders", partitions: 1, replicas: 1)
        let topic = try #require(world.log.store.metadata.topics.first)
        let partition = try #require(topic.partitions.first)
        let other = try #require(ids(1...3).first { $0 != partition.preferredLeader.owner })
        _ = try await Requester.$current.withValue(alice) {
            try await world.log.propose(
                .reassignPartition(
                    PartitionReassignment(group: partition.group, brokers: [BrokerID(other)])
                )
            )
        }
        let line = try #require(world.capture.last("Moving partition orders-0"))
        #expect(line.metadata["MARTLET_PRINCIPAL"] == "User:alice")
        let kept = try await history(world).changes.last.map { try ChangeRecord(json: $0) }
        #expect(kept?.kind == .clusterChanged && kept?.principal == "User:alice")
        #expect(kept.map { "\($0.version)" } == line.metadata["MARTLET_CHANGE"])
    }

    @Test func `before every daemon knows it, nothing is kept and the gap is known`() async throws {
        let world = await World()
        try await world.registerAll()
        _ = try await world.createTopic("orders")
        let early = try await history(world)
        #expect(early.changes.isEmpty && early.forgotten > 0)
        _ = try await world.log.propose(.setFeatureLevel(FeatureLevel.newest))
        _ = try await world.createTopic("more")
        let later = try await history(world)
        #expect(later.changes.count == 1 && later.forgotten == early.forgotten)
    }

    @Test func `one wrong clock forgets nothing`() async throws {
        let world = try await cluster()
        let now = world.clock.unixMilliseconds
        let day: Int64 = 86_400_000
        func note(_ time: Int64) async {
            let version = world.log.store.version + 1
            let command = MetadataCommand.changeBrokerConfigs(
                ConfigDelta(set: TopicConfigs([ConfigEntry("log.retention.ms", "\(version)")]))
            )
            let (effects, change) = world.log.store.apply(
                command,
                command.jsonText,
                at: version,
                from: CommandOrigin(time: time)
            )
            await world.controller.handle(.applied(effects, change: change))
        }
        await note(now - 91 * day)
        await note(now - 89 * day)
        #expect(try await history(world).changes.count == 2, "they are two days apart")
        await note(now + 5_000 * day)
        #expect(try await history(world).changes.count == 2, "only what is too old here goes")
        await note(now)
        #expect(try await history(world).changes.count == 3)
    }

    @Test func `the log names the user, and brokers do not get the name`() throws {
        let command = MetadataCommand.allocateProducerIDs(7)
        let batch = MetadataRecord.write(command, unixMilliseconds: 5, for: alice)
        let read = try MetadataRecord.read(batch)
        #expect(read.command == command && read.text == command.jsonText)
        #expect(read.origin == CommandOrigin(time: 5, requester: alice))
        let own = try MetadataRecord.read(MetadataRecord.write(command, unixMilliseconds: 5))
        #expect(own.origin.requester == nil)
    }
}
