import Compression
import Disk
import InterBrokerProtocol
import KafkaProtocol
import LogCapture
import Metadata
import Model
import NIOCore
import RaftHost
import RaftLog
import RecordBatch
import Synchronization
import Testing

@testable import BrokerServer

/// Delays, retries and half messages at a whole broker.
@Suite(.timeLimit(.minutes(2))) struct DelayServingTests {
    let inAnHour = ["martlet-delay": "1h"]

    func create(
        _ name: String,
        _ configs: [String: String] = [:],
        at broker: TestBroker
    ) async throws {
        let all = configs.merging(["martlet.delay.enable": "true"]) { own, _ in own }
        try await broker.createTopic(name, configs: all)
    }

    /// Sets the broker's clock two hours ahead.
    private func skipTime(at broker: TestBroker) async throws {
        try await broker.reference.all {
            let now = $0.shard.delays.now
            $0.shard.delays.now = { now() + 7_200_000 }
        }
    }

    /// Lets the disk count as full, while it has room for the broker's own entries.
    private func fillDisk(of broker: TestBroker, _ client: TestClient) async throws {
        struct AtOnce: DiskExecutor {
            func run(_ job: @escaping @Sendable () -> Void) { job() }
        }
        let files = broker.files
        files.setCapacity(1 << 30)
        try await broker.reference.run {
            $0.manager.watchDisk(
                DiskLimits(lowPercent: 100, fullPercent: 100),
                reserve: DiskReserve(in: TestBroker.path, bytes: 0, files),
                on: AtOnce()
            )
        }
        #expect(try await write([SampleRecord("refused")], client).error == 56)
    }

    @discardableResult
    func write(
        _ records: [SampleRecord],
        _ client: TestClient,
        sequence: Int32? = nil
    ) async throws -> (error: Int16, offset: Int64) {
        let batch = try SampleRecord.batch(
            records,
            producer: sequence.map { (7, 0, $0) },
            codec: .lz4
        )
        let answer = try await ServingTests.produce(client, "t", batch)
        return (answer.errorCode, answer.baseOffset)
    }

    /// Reads until there are so many records.
    private func read(
        _ count: Int,
        of topic: String = "t",
        from start: Int64 = 0,
        _ client: TestClient
    ) async throws -> [SampleRecord] {
        var (records, offset) = ([SampleRecord](), start)
        repeat {
            let request = ServingTests.fetchRequest(topic, offset, wait: count == 0 ? 0 : 1_000)
            let (more, next) = try SampleRecord.read(
                await ServingTests.fetch(client, request).records
            )
            (records, offset) = (records + more, next ?? offset)
        } while records.count < count
        return records
    }

    func list(_ client: TestClient) async throws -> ListDelayedMessagesResponse {
        var request = ListDelayedMessagesRequest()
        (request.topicName, request.countMax) = ("t", 10)
        return try await client.call(
            .listDelayedMessages,
            0,
            request,
            ListDelayedMessagesResponse.self
        )
    }

    func decide(
        _ action: Int8,
        ids: [Int64] = [],
        names: [String] = [],
        _ client: TestClient
    ) async throws -> Int32 {
        typealias Response = DecideDelayedMessagesResponse
        var request = DecideDelayedMessagesRequest()
        (request.topicName, request.action) = ("t", action)
        (request.messageIds, request.names) = (ids, names)
        return try await client.call(.decideDelayedMessages, 0, request, Response.self).messageCount
    }

    @Test(arguments: [1, 3])
    func `messages wait over a restart, and a producer's repetition adds none`(shards: Int)
        async throws
    {
        var broker = try await TestBroker.start(shards: shards)
        try await create("t", at: broker)
        var client = try await broker.client()
        let mixed = [
            SampleRecord("late", ["martlet-delay": "90m", "own": "x"]), SampleRecord("now"),
        ]
        let held = [SampleRecord("early", inAnHour), SampleRecord("cancelled", inAnHour)]
        for _ in 1...2 {
            #expect(try await write(mixed, client, sequence: 0) == (0, 0))
            #expect(try await write(held, client, sequence: 2) == (0, -1))
            try await broker.stop()
            broker = try await TestBroker.start(after: broker, shards: shards)
            await broker.waitForLeaders(of: "t")
            client = try await broker.client()
        }
        #expect(try await write([SampleRecord("next")], client, sequence: 4) == (0, 2))
        #expect(try await read(2, client).map(\.offset) == [1, 2])
        let waiting = try await list(client).messages
        #expect(
            waiting.map { $0.key.map { String(buffer: $0) } } == ["late", "early", "cancelled"]
        )
        let last = try #require(waiting.last).messageId
        #expect(try await decide(0, ids: [last, last, 5], client) == 1)
        try await skipTime(at: broker)
        let due = try await read(2, from: 3, client)
        #expect(due.map(\.value) == ["early", "late"])
        #expect(due[1].headers == ["own": "x", "martlet-due-at": "\(waiting[0].dueTime)"])
        #expect(try await list(client).delayedCount == 0)
        try await broker.stop()
    }

    @Test func `without the setting headers are only headers`() async throws {
        let broker = try await TestBroker.start()
        try await create("t", ["martlet.delay.enable": "false"], at: broker)
        let client = try await broker.client()
        try await write([SampleRecord("a", inAnHour)], client)
        #expect(try await read(1, client).map(\.headers) == [inAnHour])
        try await broker.stop()
    }

    @Test func `a message that is to wait is not taken before the settings are known`() async throws
    {
        let first = try await TestBroker.start()
        try await create("t", at: first)
        let cluster = try await first.reference.run { $0.metadata.cluster }
        try await first.stop()
        try first.files.replace(MetadataJournal.name, in: TestBroker.path, with: [])
        let broker = try await TestBroker.start(after: first, answers: false)
        let client = try await broker.client()
        let notLeader = KafkaError.notLeaderOrFollower.rawValue
        while try await write([SampleRecord("plain")], client).error == notLeader {}
        #expect(try await write([SampleRecord("late", inAnHour)], client).error == notLeader)
        try await broker.reference.run { TestController(cluster).begin(with: $0) }
        #expect(try await write([SampleRecord("late", inAnHour)], client) == (0, -1))
        #expect(try await read(1, client).map(\.value) == ["plain"])
        try await broker.stop()
    }

    @Test(arguments: [("delete", false), ("compact", false), ("delete", true)])
    func `a message outlives its segment, whose files go`(policy: String, isFull: Bool) async throws
    {
        var broker = try await TestBroker.start()
        let configs = ["cleanup.policy": policy, "min.cleanable.dirty.ratio": "0"]
        try await create("t", configs, at: broker)
        var client = try await broker.client()
        try await write([SampleRecord("kept", inAnHour), SampleRecord("old")], client)
        let index = LogIndex(
            UInt64(try #require(await list(client).messages.first).messageId) >> 20
        )
        if isFull { try await fillDisk(of: broker, client) }
        try await broker.reference.run { broker in
            (broker.controllers as? TestController)?.commit(.setFeatureLevel(FeatureLevel.newest))
            let partition = broker.shard.table.partition("t", 0)
            partition?.endSegment(now: broker.unixMilliseconds)
            if policy == "delete" { partition?.deleteRecords(before: -1) { _ in } }
        }
        while try await broker.reference.run({
            let partition = $0.shard.table.partition("t", 0)
            // A cleaning that comes before the move would be tried again only after a pause.
            partition?.cleaning.notBefore = 0
            return partition?.replica?.log.firstIndex ?? 0 <= index
        }) {
            try await Task.sleep(for: .milliseconds(5))
        }
        // A replica that gets a blank state must learn of the message, too.
        let count = try await broker.reference.run { broker in
            let blank = broker.shard.table.partition("t", 0)?.blankState(
                after: index,
                at: 2,
                from: 2
            )
            let section = blank.flatMap { PartitionState($0, producersMax: 10) }?.sections[.delays]
            return section.flatMap { HeldMessages.read($0()) }?.messages.count
        }
        #expect(count == 1)
        try await broker.stop()
        broker = try await TestBroker.start(after: broker)
        await broker.waitForLeaders(of: "t")
        client = try await broker.client()
        // Nor do reads that fail for a moment cost the message.
        for _ in 0..<4 { broker.files.failRead(path: ".side") }
        try await skipTime(at: broker)
        #expect(try await read(1, from: 2, client).map(\.value) == ["kept"])
        try await broker.stop()
    }

    @Test func `damage in the only copy costs one message, which is named`() async throws {
        let broker = try await TestBroker.start()
        try await create("t", at: broker)
        let client = try await broker.client()
        try await write([SampleRecord("hit", inAnHour), SampleRecord("whole", inAnHour)], client)
        // That reads them, and so they are in their file.
        #expect(try await list(client).delayedCount == 2)
        let path = try #require(broker.files.paths.first { $0.hasSuffix(".side") })
        let place = try #require(broker.files.contents(of: path)?.firstRange(of: Array("hit".utf8)))
        #expect(broker.files.flipBit(of: path, at: place.lowerBound * 8))
        #expect(try await list(client).messages.map(\.isUnreadable) == [true, false])
        try await skipTime(at: broker)
        #expect(try await read(1, client).map(\.value) == ["whole"])
        #expect(try await list(client).delayedCount == 1, "the read may only have gone wrong")
        try await skipTime(at: broker)
        try await eventually { try await list(client).delayedCount == 0 }
        #expect(broker.log.texts.contains { $0.contains(" is lost: there is no other copy") })
        try await broker.stop()
    }

    @Test(arguments: [1, 3])
    func `a message that fails too often waits for its dead letter topic`(shards: Int) async throws
    {
        let broker = try await TestBroker.start(shards: shards)
        let configs = [
            "martlet.retry.max": "2", "martlet.retry.backoff.ms": "5",
            "martlet.dead.letter.topic": "dead",
        ]
        try await create("t", configs, at: broker)
        let client = try await broker.client()
        try await write([SampleRecord("job", ["own": "x"])], client)
        for offset in Int64(0)...2 {
            var got = try await read(1, from: offset, client)[0]
            #expect(got.headers["martlet-delivery-count"] == (offset == 0 ? nil : "\(offset + 1)"))
            got.headers["martlet-retry"] = "fault \(offset)"
            #expect(try await write([got], client) == (0, -1))
        }
        #expect(try await list(client).deadCount == 1)
        try await create("dead", at: broker)
        let letter = try await read(1, of: "dead", client)[0]
        let told = try #require(DeadLetter(letter.recordHeaders))
        #expect(told.reason == "fault 2" && told.deliveries == 3 && told.topic == "t")
        #expect(letter.value == "job" && letter.headers["martlet-retry"] == nil)
        #expect(letter.headers["martlet-retry-history"]?.split(separator: "\n").count == 3)
        while try await list(client).deadCount > 0 { await Task.yield() }
        #expect(try await read(0, from: 3, client).isEmpty)
        try await broker.stop()
    }

    @Test func `half messages are seen when they are committed, and never else`() async throws {
        let broker = try await TestBroker.start()
        try await create("t", at: broker)
        let client = try await broker.client()
        try await write(
            ["a", "b", "c", "a"].map { SampleRecord($0, ["martlet-prepare": $0]) },
            client
        )
        #expect(try await list(client).messages.map(\.name) == ["a", "b", "c", "a"])
        #expect(try await read(0, client).isEmpty)
        let decisions = [
            ["martlet-rollback": "b"], ["martlet-commit": "b"], ["martlet-commit": "a"],
        ]
        #expect(try await write(decisions.map { SampleRecord("", $0) }, client) == (0, -1))
        #expect(try await decide(1, names: ["c", "b"], client) == 1)
        #expect(try await read(3, client).map(\.value) == ["a", "a", "c"])
        #expect(try await list(client).messages.isEmpty)
        try await broker.stop()
    }

    @Test func `the broker asks about half messages, and decides in the end`() async throws {
        final class Asked: Sendable { let attempts = Mutex<[Int]>([]) }
        let asked = Asked()
        let broker = try await TestBroker.start(change: {
            $0.delays.checks["shop"] = { question, answer in
                if question.name == "silent" {
                    asked.attempts.withLock { $0.append(question.attempt) }
                }
                let isYes = question.name == "yes" && question.attempt == 2
                answer(isYes ? .commit : question.name == "no" ? .rollback : .unknown("no idea"))
            }
        })
        let configs = [
            "martlet.half.check": "shop", "martlet.half.check.ms": "100",
            "martlet.half.check.max": "3", "martlet.dead.letter.topic": "dead",
        ]
        try await create("dead", at: broker)
        try await create("t", configs, at: broker)
        let client = try await broker.client()
        try await write(
            ["no", "yes", "silent"].map { SampleRecord($0, ["martlet-prepare": $0]) },
            client
        )
        let letter = try await read(1, of: "dead", client)[0]
        #expect(DeadLetter(letter.recordHeaders)?.reason.hasSuffix("half message silent") == true)
        #expect(try await read(1, client).map(\.value) == ["yes"])
        #expect(asked.attempts.withLock { $0 } == [1, 2, 3])
        for words in [
            "no of t-0 is rolled back", "yes of t-0 is committed", "a dead letter: 3 checks",
        ] {
            #expect(broker.log.texts.contains { $0.contains(words) }, "\(words)")
        }
        try await broker.stop()
    }

    @Test(arguments: [false, true])
    func `a late answer does not decide a later message of its name`(joins: Bool) async throws {
        final class Asked: Sendable { let answers = Mutex<[@Sendable (HalfAnswer) -> Void]>([]) }
        let asked = Asked()
        let broker = try await TestBroker.start(change: {
            $0.delays.checks["shop"] = { _, answer in asked.answers.withLock { $0.append(answer) } }
        })
        try await create(
            "t",
            ["martlet.half.check": "shop", "martlet.half.check.ms": "100"],
            at: broker
        )
        let client = try await broker.client()
        try await write([SampleRecord("first", ["martlet-prepare": "x"])], client)
        while asked.answers.withLock({ $0.isEmpty }) { try await Task.sleep(for: .milliseconds(5)) }
        if joins { try await write([SampleRecord("second", ["martlet-prepare": "x"])], client) }
        try await broker.reference.run {
            var bytes: [UInt8] = []
            StoredMessage.append(Record(key: nil, value: [1]), to: &bytes)
            let steps: [DelayNote.Step] = [
                .decide(name: "x", .rollback),
                .add(.prepared, due: 0, name: "x", length: bytes.count),
            ]
            // The answer comes when these are appended, and not applied yet.
            asked.answers.withLock { $0[0] }(.rollback)
            if !joins { $0.shard.table.partition("t", 0)?.propose(steps, bytes) { _ in } }
        }
        let words = joins ? "x of t-0 is rolled back" : "has no half message x to decide"
        while !broker.log.texts.contains(where: { $0.contains(words) }) {
            try await Task.sleep(for: .milliseconds(5))
        }
        #expect(try await list(client).preparedCount == 1)
        try await broker.stop()
    }

    @Test func `half messages from a clock that was ahead are decided in time`() async throws {
        let broker = try await TestBroker.start()
        let configs = [
            "martlet.half.check.max": "1", "martlet.half.outcome": "rollback",
            "martlet.half.check.ms": "100",
        ]
        try await create("t", configs, at: broker)
        let client = try await broker.client()
        try await broker.reference.run {
            var (note, bytes) = (DelayNote(time: $0.unixMilliseconds + 86_400_000), [UInt8]())
            StoredMessage.append(Record(key: nil, value: [1]), to: &bytes)
            note.steps = [.add(.prepared, due: 0, name: "ahead", length: bytes.count)]
            let replica = $0.shard.table.partition("t", 0)?.replica
            #expect(replica?.append(.note(note.head() + bytes)) == nil)
        }
        try await write([SampleRecord("b", ["martlet-prepare": "behind"])], client)
        while try await list(client).preparedCount > 0 {
            try await Task.sleep(for: .milliseconds(5))
        }
        #expect(broker.log.texts.contains { $0.contains("ahead of t-0 is rolled back") })
        try await broker.stop()
    }

    @Test func `a letter without a key gets one in a compacted topic`() async throws {
        let broker = try await TestBroker.start()
        try await create("dead", ["cleanup.policy": "compact"], at: broker)
        try await create(
            "t",
            ["martlet.retry.max": "0", "martlet.dead.letter.topic": "dead"],
            at: broker
        )
        let client = try await broker.client()
        var builder = RecordBatchBuilder()
        for key in [nil, nil, Array("own".utf8)] {
            let headers = [Record.Header(name: "martlet-retry", text: "")]
            builder.append(key: key, value: [1], headers: headers, timestamp: 1)
        }
        _ = try await ServingTests.produce(client, "t", ByteBuffer(bytes: builder.build()))
        let keys = try await read(3, of: "dead", client).compactMap(\.key)
        #expect(Set(keys).count == 3 && keys.last == "own")
        #expect(keys.count { $0.hasPrefix("martlet-no-key/t/0/") && $0.hasSuffix("/1") } == 2)
        try await broker.stop()
    }

    @Test func `large messages reach the limit sooner`() async throws {
        let broker = try await TestBroker.start(change: { $0.delays.messagesMax = 20 })
        try await create("t", at: broker)
        let client = try await broker.client()
        let large = SampleRecord(String(repeating: "a", count: 41_000), ["martlet-prepare": "a"])
        #expect(try await write([large], client).error == 0)
        #expect(try await write([large], client).error == KafkaError.policyViolation.rawValue)
        try await write([SampleRecord("", ["martlet-rollback": "a"])], client)
        #expect(
            try await broker.reference.run { $0.shard.table.partition("t", 0)?.delays?.held.weight }
                == 0
        )
        try await broker.stop()
    }

    @Test func `above its limit a broker takes only what makes room`() async throws {
        let broker = try await TestBroker.start(change: { $0.delays.messagesMax = 10 })
        try await create("t", at: broker)
        let client = try await broker.client()
        let half = [SampleRecord("a", ["martlet-prepare": "a"])]
        for _ in 1...2 { #expect(try await write(half, client, sequence: 0).error == 0) }
        let later = [SampleRecord("b", inAnHour)]
        #expect(try await write(later, client).error == KafkaError.policyViolation.rawValue)
        #expect(try await write([SampleRecord("plain")], client).error == 0)
        #expect(try await write([SampleRecord("", ["martlet-rollback": "a"])], client).error == 0)
        #expect(try await write(later, client).error == 0)
        try await broker.stop()
    }

    @Test func `who names a dead letter topic must be allowed to write there`() async throws {
        let broker = try await TestBroker.start(change: { $0.superUsers = [] })
        let rights: [(String, AccessOperation)] = [("t", .all), ("open", .write), ("shut", .read)]
        let rules = rights.map { AccessRule(.allow, "User:*", $1, .topic($0)) }
        try await broker.reference.run {
            let change = AccessRuleChange(added: rules, removed: [])
            _ = ($0.controllers as? TestController)?.commit(.changeAccessRules(change))
        }
        let client = try await broker.client()
        let cases: [(String, KafkaError)] = [
            ("shut", .topicAuthorizationFailed), ("t", .invalidConfig), ("open", .none),
        ]
        for (target, error) in cases {
            var topic = CreateTopicsRequest.CreatableTopic()
            (topic.name, topic.numPartitions, topic.replicationFactor) = ("t", 1, 1)
            topic.configs = [.init()]
            (topic.configs[0].name, topic.configs[0].value) = ("martlet.dead.letter.topic", target)
            var request = CreateTopicsRequest()
            request.topics = [topic]
            let answer = try await client.call(.createTopics, 5, request, CreateTopicsResponse.self)
            #expect(answer.topics.first?.errorCode == error.rawValue)
        }
        for (target, error) in cases {
            var resource = IncrementalAlterConfigsRequest.AlterConfigsResource()
            (resource.resourceType, resource.resourceName, resource.configs) = (2, "t", [.init()])
            resource.configs[0].name = "martlet.dead.letter.topic"
            resource.configs[0].value = target
            var request = IncrementalAlterConfigsRequest()
            request.resources = [resource]
            typealias Response = IncrementalAlterConfigsResponse
            let answer = try await client.call(.incrementalAlterConfigs, 1, request, Response.self)
            #expect(answer.responses.first?.errorCode == error.rawValue)
        }
        try await broker.stop()
    }

    @Test func `a topic can name only a check-back that the broker has`() async throws {
        let broker = try await TestBroker.start(change: {
            $0.delays.checks["shop"] = { _, answer in answer(.commit) }
        })
        let client = try await broker.client()
        for (check, error) in [("shpo", KafkaError.invalidConfig), ("shop", .none)] {
            var topic = CreateTopicsRequest.CreatableTopic()
            (topic.name, topic.numPartitions, topic.replicationFactor) = ("t", 1, 1)
            topic.configs = [.init()]
            (topic.configs[0].name, topic.configs[0].value) = ("martlet.half.check", check)
            var request = CreateTopicsRequest()
            request.topics = [topic]
            let answer = try await client.call(.createTopics, 5, request, CreateTopicsResponse.self)
            #expect(answer.topics.first?.errorCode == error.rawValue)
        }
        var resource = IncrementalAlterConfigsRequest.AlterConfigsResource()
        (resource.resourceType, resource.resourceName, resource.configs) = (2, "t", [.init()])
        (resource.configs[0].name, resource.configs[0].value) = ("martlet.half.check", "shpo")
        var request = IncrementalAlterConfigsRequest()
        request.resources = [resource]
        typealias Response = IncrementalAlterConfigsResponse
        let answer = try await client.call(.incrementalAlterConfigs, 1, request, Response.self)
        #expect(answer.responses.first?.errorMessage?.hasSuffix("has shop.") == true)
        try await broker.stop()
    }
}
