import Compression
import KafkaProtocol
import Model
import NIOCore
import NIOPosix
import Testing

@testable import KafkaClient

@Suite struct ClusterClientTests {
    /// A broker with a topic, and a client of it that gives up after a while.
    static func setUp(
        partitions: Int = 1,
        deadline: TimeAmount = .seconds(20),
        requestTimeout: TimeAmount = ClientOptions().requestTimeout,
        clock: ManualClock? = nil
    ) async throws -> (FakeBroker, ClusterClient) {
        let broker = try await FakeBroker.start()
        await broker.create("orders", partitions: partitions)
        var options = ClientOptions()
        (options.deadline, options.requestTimeout) = (deadline, requestTimeout)
        options.retryPause = .milliseconds(5)
        if let clock { options.now = { clock.read() } }
        return (broker, ClusterClient(bootstrap: [broker.address], options: options))
    }

    @Test(arguments: [false, true])
    func `the place of a time is not behind a record that comes meanwhile`(
        asksForMany: Bool
    ) async throws {
        let (broker, client) = try await Self.setUp()
        let name = PartitionName("orders", 0)
        _ = try await client.describe(topic: "orders")
        await broker.with { state in
            state.mischief = { [unowned state] api, number in
                if api == .listOffsets, number == 2 { state.topics["orders"]?[0].nextOffset = 1 }
                return .none
            }
        }
        if asksForMany {
            #expect(try await client.offsets(of: [name], at: .timestamp(5)) == [name: 0])
        } else {
            #expect(try await client.offset(of: name, at: .timestamp(5)) == 0)
        }
        await client.close()
        await broker.stop()
    }

    @Test func `a hidden topic is not taken for a missing one`() async throws {
        let (broker, client) = try await Self.setUp()
        await broker.with { $0.hiddenTopics = ["hidden"] }
        try await client.requireVisible(topics: ["orders", "missing"])
        await #expect(throws: KafkaClientError.self) {
            try await client.requireVisible(topics: ["orders", "hidden"])
        }
        await client.close()
        await broker.stop()
    }

    @Test func `topics are created, described and deleted`() async throws {
        let (broker, client) = try await Self.setUp()
        let created = try await client.create(topics: [
            NewTopic(name: "new", partitions: 3, replicationFactor: 1),
            NewTopic(name: "orders", partitions: 1),
        ])
        #expect(created.map(\.name) == ["new", "orders"])
        #expect(created[0].error == nil)
        #expect(created[1].error == .refused(.topicAlreadyExists, message: "it is there"))
        let topic = try await client.describe(topic: "new")
        #expect(topic.partitions.map(\.id) == [0, 1, 2])
        #expect(try await client.describe(topics: nil).topics.map(\.name) == ["new", "orders"])
        let deleted = try await client.delete(topics: ["new", "absent"])
        #expect(deleted[0].error == nil)
        #expect(deleted[1].error == .refused(.unknownTopicOrPartition, message: nil))
        await #expect(throws: KafkaClientError.unknownTopic("new")) {
            try await client.describe(topic: "new")
        }
        await client.close()
        await broker.stop()
    }

    @Test(.timeLimit(.minutes(1)))
    func `a broker that accepts connections and says nothing is given up early`() async throws {
        let broker = try await FakeBroker.start()
        await broker.with { $0.holdsAnswers = true }
        var options = ClientOptions()
        options.connectTimeout = .milliseconds(100)
        options.requestTimeout = .hours(1)
        options.deadline = .zero
        let client = ClusterClient(bootstrap: [broker.address], options: options)
        await #expect(throws: KafkaClientError.self) { try await client.describe(topics: nil) }
        await client.close()
        await broker.stop()
    }

    @Test(.timeLimit(.minutes(1)))
    func `a machine that is off does not keep the client from the next one`() async throws {
        // While a listener's queue is full, the kernel drops further calls without a word.
        let group = MultiThreadedEventLoopGroup.singleton
        let listener = try await ServerBootstrap(group: group)
            .serverChannelOption(.backlog, value: 1)
            .serverChannelOption(.autoRead, value: false)
            .bind(host: "127.0.0.1", port: 0).get()
        let off = Address(host: "127.0.0.1", port: try #require(listener.localAddress?.port))
        var channels = [listener]
        for _ in 0..<2 {
            let call = ClientBootstrap(group: group).connect(host: off.host, port: off.port)
            channels.append(try await call.get())
        }
        let broker = try await FakeBroker.start()
        var options = ClientOptions()
        options.connectTimeout = .seconds(90)
        let client = ClusterClient(bootstrap: [off, broker.address], options: options)
        #expect(try await client.describe(topics: nil).topics.isEmpty)
        await client.close()
        await broker.stop()
        for channel in channels { channel.close(promise: nil) }
    }

    @Test func `a broker that has not joined a cluster is passed over, or named`() async throws {
        let (member, stranger) = (try await FakeBroker.start(), try await FakeBroker.start())
        await member.create("orders", partitions: 1)
        await stranger.with {
            $0.mischief = { api, _ in api == .metadata ? .refuse(.rebootstrapRequired) : .none }
        }
        var options = ClientOptions()
        options.retryPause = .milliseconds(5)
        let client = ClusterClient(bootstrap: [stranger.address, member.address], options: options)
        #expect(try await client.describe(topics: nil).topics.map(\.name) == ["orders"])
        options.deadline = .zero
        let alone = ClusterClient(bootstrap: [stranger.address], options: options)
        await #expect(throws: KafkaClientError.noCluster(address: stranger.address.description)) {
            try await alone.describe(topics: nil)
        }
        for client in [client, alone] { await client.close() }
        for broker in [member, stranger] { await broker.stop() }
    }

    @Test func `a broker that tells its versions and then closes is passed over`() async throws {
        let (member, closing) = (try await FakeBroker.start(), try await FakeBroker.start())
        await member.create("orders", partitions: 1)
        await closing.with { $0.mischief = { api, _ in api == .metadata ? .drop : .none } }
        var options = ClientOptions()
        options.retryPause = .milliseconds(5)
        options.deadline = .seconds(10)
        let client = ClusterClient(bootstrap: [closing.address, member.address], options: options)
        #expect(try await client.describe(topics: nil).topics.map(\.name) == ["orders"])
        let asked = await closing.with { $0.requests[.metadata, default: 0] }
        #expect(asked <= 1)
        await client.close()
        for broker in [member, closing] { await broker.stop() }
    }

    @Test func `the only address that was given is left for a broker that it named`() async throws {
        let (cutOff, client) = try await Self.setUp()
        let other = try await FakeBroker.start(id: 1)
        await other.create("news")
        await cutOff.with { $0.clusterBrokers[1] = other.address }
        #expect(try await client.describe(topics: nil).topics.map(\.name) == ["orders"])
        await cutOff.with { $0.mischief = { api, _ in api == .metadata ? .drop : .none } }
        #expect(try await client.describe(topics: nil).topics.map(\.name) == ["news"])
        await client.close()
        for broker in [cutOff, other] { await broker.stop() }
    }

    @Test func `where no leader can be asked, nobody knows who is in sync`() async throws {
        let (broker, client) = try await Self.setUp()
        #expect(
            try await client.describeByLeaders(topics: ["orders"])[0].partitions[0].inSync == [0]
        )
        // What it advertises is not reached from here.
        await broker.with { $0.clusterBrokers = [0: Address(host: "127.0.0.1", port: 1)] }
        for names in [["orders"], nil] {
            let topic = try #require(try await client.describeByLeaders(topics: names).first)
            #expect(topic.partitions[0].leader == 0 && topic.partitions[0].inSync.isEmpty)
        }
        await client.close()
        await broker.stop()
    }

    @Test func `what only the first broker has heard is no checked survey`() async throws {
        let (broker, client) = try await Self.setUp()
        let reached = try await client.describe(topics: nil)
        #expect(await client.survey(checking: reached, topics: nil)?.topics.count == 1)
        await broker.with { $0.clusterBrokers = [0: Address(host: "127.0.0.1", port: 1)] }
        let heard = try await client.describe(topics: nil)
        #expect(await client.survey(checking: heard, topics: nil) == nil)
        await client.close()
        await broker.stop()
    }

    @Test(arguments: [false, true])
    func `a broker that does not say how it is has a trouble`(isOld: Bool) async throws {
        let (broker, client) = try await Self.setUp()
        await broker.with { state in
            state.range = { isOld && $0 == .describeCluster ? nil : KafkaVersions.advertised($0) }
            state.mischief = { api, _ in api == .describeCluster ? .drop : .none }
        }
        let condition = try await client.survey().brokers.first?.condition
        let isTroubled = condition?.isSilent == true && condition?.troubles.count == 1
        #expect(isTroubled != isOld)
        await client.close()
        await broker.stop()
    }

    @Test func `another broker is asked while the one for administration is gone`() async throws {
        let (broker, client) = try await Self.setUp(deadline: .zero)
        await broker.with { $0.clusterBrokers = [0: Address(host: "127.0.0.1", port: 1)] }
        #expect(try await client.delete(topics: ["orders"]).map(\.error) == [nil])
        await client.close()
        await broker.stop()
    }

    @Test(.timeLimit(.minutes(1)))
    func `a frozen broker is not waited for where any other will do`() async throws {
        let listener = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .serverChannelOption(.autoRead, value: false)
            .bind(host: "127.0.0.1", port: 0).get()
        let frozen = Address(host: "127.0.0.1", port: try #require(listener.localAddress?.port))
        let broker = try await FakeBroker.start()
        await broker.create("orders", partitions: 1)
        // It is the first address, and the broker for administration.
        await broker.with { $0.clusterBrokers = [0: frozen] }
        var options = ClientOptions()
        options.connectTimeout = .seconds(90)
        let client = ClusterClient(bootstrap: [frozen, broker.address], options: options)
        #expect(try await client.delete(topics: ["orders"]).map(\.error) == [nil])
        await client.close()
        await broker.stop()
        listener.close(promise: nil)
    }

    @Test func `a topic that an earlier try has created counts as created`() async throws {
        let (broker, client) = try await Self.setUp()
        await broker.with {
            $0.mischief = { api, count in api == .createTopics && count == 1 ? .doAndDrop : .none }
        }
        let topics = ["new", "orders"].map { NewTopic(name: $0, partitions: 1) }
        let exists = KafkaClientError.refused(.topicAlreadyExists, message: "it is there")
        let twice = try await client.create(topics: topics, missing: ["new"])
        #expect(twice.map(\.error) == [nil, exists])
        let once = try await client.create(topics: topics, missing: ["new"])
        #expect(once.map(\.error) == [exists, exists])
        await client.close()
        await broker.stop()
    }

    @Test func `a topic that an earlier try has deleted counts as deleted`() async throws {
        let (broker, client) = try await Self.setUp()
        await broker.with {
            $0.mischief = { api, count in api == .deleteTopics && count == 1 ? .doAndDrop : .none }
        }
        let twice = try await client.delete(topics: ["orders", "none"], present: ["orders"])
        #expect(twice.map { $0.error == nil } == [true, false])
        #expect(try await client.delete(topics: ["orders"], present: ["orders"])[0].error != nil)
        await client.close()
        await broker.stop()
    }

    @Test func `partitions that an earlier try has added count as added`() async throws {
        let (broker, client) = try await Self.setUp()
        await broker.create("larger", partitions: 5)
        await broker.with {
            $0.mischief = { $0 == .createPartitions && $1 == 1 ? .doAndDrop : .none }
        }
        let twice = try await client.createPartitions(of: ["orders", "larger"], count: 3)
        #expect(twice.map { $0.error == nil } == [true, false])
        #expect(try await client.createPartitions(of: ["orders"], count: 3)[0].error != nil)
        await client.close()
        await broker.stop()
    }

    @Test func `a broker that is away is told from a wrong address`() async throws {
        let (broker, client) = try await Self.setUp()
        await broker.with { $0.clusterBrokers = [0: Address(host: "off", port: 1)] }
        _ = try await client.describe(topics: [])
        let away = KafkaClientError.unreachable(addresses: ["off:1"], reason: "")
        #expect(await client.isAboutOneBroker(away))
        #expect(await !client.isAboutOneBroker(.unreachable(addresses: ["other:1"], reason: "")))
        await client.close()
        #expect(await !client.isAboutOneBroker(away))
        await broker.stop()
    }

    @Test func `validating creates nothing`() async throws {
        let (broker, client) = try await Self.setUp()
        let outcome = try await client.create(
            topics: [NewTopic(name: "new", partitions: 1)],
            validateOnly: true
        )
        #expect(outcome[0].error == nil)
        #expect(try await client.describe(topics: nil).topics.map(\.name) == ["orders"])
        await client.close()
        await broker.stop()
    }

    @Test func `who is not the controller is asked no longer`() async throws {
        let (broker, client) = try await Self.setUp()
        await broker.with { state in
            state.mischief = { api, number in
                api == .createTopics && number <= 2 ? .refuse(.notController) : .none
            }
        }
        let outcome = try await client.create(topics: [NewTopic(name: "new", partitions: 1)])
        #expect(outcome[0].error == nil)
        #expect(await broker.with { $0.requests[.createTopics] } == 3)
        await client.close()
        await broker.stop()
    }

    @Test func `moves are ordered, listed and taken back`() async throws {
        let (broker, client) = try await Self.setUp(partitions: 2)
        #expect(try await client.reassignments().isEmpty)
        let partition = PartitionName("orders", 1)
        let outcomes = try await client.reassign([
            (partition, [1, 2]), (PartitionName("orders", 7), [1]), (PartitionName("new", 0), nil),
        ])
        #expect(outcomes.map(\.partition.partition) == [1, 7, 0])
        #expect(outcomes[0].error == nil)
        #expect(outcomes[1].error == .refused(.unknownTopicOrPartition, message: nil))
        #expect(
            try await client.reassignments() == [
                ReassignmentDescription(
                    partition: partition,
                    replicas: [0, 1, 2],
                    adding: [1, 2],
                    removing: [0]
                )
            ]
        )
        #expect(try await client.reassign([(partition, nil)])[0].error == nil)
        #expect(
            try await client.reassign([(partition, nil)])[0].error
                == .refused(.noReassignmentInProgress, message: "nothing moves")
        )
        await broker.with { state in
            state.mischief = { api, _ in
                api == .alterPartitionReassignments ? .refuse(.policyViolation) : .none
            }
        }
        await #expect(throws: KafkaClientError.refused(.policyViolation, message: nil)) {
            try await client.reassign([(partition, [1])])
        }
        await client.close()
        await broker.stop()
    }

    @Test func `copies that are to go do not count for the replication factor`() async throws {
        let (broker, client) = try await Self.setUp()
        var topics = try await client.describe(topics: nil).topics
        #expect(await client.replicationFactors(of: topics) == ["orders": 1])
        #expect(await broker.with { $0.requests[.listPartitionReassignments, default: 0] } == 0)
        _ = try await client.reassign([(PartitionName("orders", 0), [1, 2])])
        topics[0].partitions[0].replicas = [0, 1, 2]
        #expect(await client.replicationFactors(of: topics) == ["orders": 2])
        // Without the list of moves, all count.
        await broker.with { $0.mischief = { _, _ in .drop } }
        #expect(await client.replicationFactors(of: topics) == ["orders": 3])
        await client.close()
        await broker.stop()
    }

    @Test func `controllers are added, described and removed`() async throws {
        let (broker, client) = try await Self.setUp()
        for id: Int32 in [1, 2, 3] {
            try await client.addController(id, at: Address(host: "c\(id)", port: 9190))
        }
        let quorum = try await client.describeControllers()
        #expect(quorum.leader == 1 && quorum.epoch == 3 && quorum.committed == 50)
        #expect(quorum.controllers.map(\.id) == [1, 2, 3])
        #expect(quorum.controllers.map(\.isVoter) == [true, true, false])
        #expect(quorum.controllers.map(\.end) == [50, 50, 20])
        // A leader is there, whether or not anybody has heard it.
        #expect(quorum.controllers.map(\.isActive) == [true, false, true])
        #expect(quorum.controllers[1].address == Address(host: "c2", port: 9190))
        try await client.removeController(3)
        #expect(try await client.describeControllers().controllers.map(\.id) == [1, 2])
        await #expect(
            throws: KafkaClientError.refused(.voterNotFound, message: "there is no controller 3")
        ) {
            try await client.removeController(3)
        }
        // While the controllers elect a leader, who waits asks again, and who does not is told.
        await broker.with { state in
            let first = state.requests[.describeQuorum] ?? 0
            state.mischief = { api, count in
                api == .describeQuorum && count <= first + 2 ? .refuse(.requestTimedOut) : .none
            }
        }
        await #expect(throws: KafkaClientError.refused(.requestTimedOut, message: nil)) {
            try await client.describeControllers(patiently: false)
        }
        #expect(try await client.describeControllers().leader == 1)
        await client.close()
        await broker.stop()
    }

    @Test func `a dead address is passed over, and named when all are dead`() async throws {
        let dead = Address(host: "127.0.0.1", port: 1)
        let (broker, other) = try await Self.setUp()
        await other.close()
        let client = ClusterClient(bootstrap: [dead, broker.address])
        #expect(try await client.describe(topics: []).clusterID == "fake")
        await client.close()
        await broker.stop()
        var options = ClientOptions()
        options.deadline = .milliseconds(100)
        let lost = ClusterClient(bootstrap: [dead], options: options)
        do {
            _ = try await lost.describe(topics: [])
            Issue.record("nobody is there")
        } catch {
            #expect(error.isUnreachable)
            #expect(error.description.hasPrefix("no broker answers at 127.0.0.1:1: "))
        }
        await lost.close()
    }

    @Test func `a version that is only answered for old clients is never sent`() async throws {
        let (broker, client) = try await Self.setUp()
        await broker.with { state in
            state.range = { $0 == .listOffsets ? 0...0 : KafkaVersions.advertised($0) }
        }
        await #expect(throws: KafkaClientError.unsupported(.listOffsets)) {
            try await client.offset(of: PartitionName("orders", 0), at: .latest)
        }
        await client.close()
        await broker.stop()
    }

    @Test func `an old broker is spoken to in its own versions`() async throws {
        let (broker, client) = try await Self.setUp()
        await broker.with { state in
            // Kafka 2.1's ranges, before flexible versions and before ApiVersions 3.
            state.range = { api in
                let top: [ApiKey: Int16] = [
                    .produce: 7, .fetch: 10, .listOffsets: 4, .metadata: 7, .apiVersions: 2,
                    .createTopics: 3, .initProducerID: 1,
                ]
                return top[api].map { 0...$0 }
            }
        }
        try await Self.send(["a", "b"], over: client)
        #expect(await broker.values("orders") == ["a", "b"])
        #expect(try await client.offset(of: PartitionName("orders", 0), at: .latest) == 2)
        await #expect(throws: KafkaClientError.unsupported(.deleteTopics)) {
            try await client.delete(topics: ["orders"])
        }
        await client.close()
        await broker.stop()
    }

    @Test func `offsets are found by place and by time`() async throws {
        let (broker, client) = try await Self.setUp()
        try await Self.send(["a", "b", "c"], over: client)
        let name = PartitionName("orders", 0)
        #expect(try await client.offset(of: name, at: .earliest) == 0)
        #expect(try await client.offset(of: name, at: .latest) == 3)
        #expect(try await client.offset(of: name, at: .offset(7)) == 7)
        // Nothing is that young.
        #expect(try await client.offset(of: name, at: .timestamp(Int64.max)) == 3)
        await client.close()
        await broker.stop()
    }

    /// Sends values to partition 0 and checks that all were written.
    static func send(
        _ values: [String],
        over client: ClusterClient,
        options: ProducerOptions = ProducerOptions()
    ) async throws {
        let reports = Reports()
        let producer = await Producer(client, options: options) { reports.add($1) }
        try await producer.send(values.enumerated().map { record($1, tag: UInt64($0)) })
        await producer.flush()
        #expect(reports.failures.isEmpty)
        #expect(reports.tags == Array(0..<UInt64(values.count)))
        await producer.close()
    }

    static func record(_ value: String, tag: UInt64 = 0) -> OutgoingRecord {
        OutgoingRecord(
            partition: PartitionName("orders", 0),
            value: Array(value.utf8),
            timestamp: 1_700_000_000_000,
            tag: tag
        )
    }
}
