import DequeModule
import KafkaProtocol
import LogCapture
import Metadata
import Model
import NIOCore
import RaftHost
import RaftLog
import RecordBatch
import Testing

@testable import BrokerServer

/// When logs of compacted partitions are cleaned, and what clients see of it.
@Suite struct CompactionTests {
    private static let hour: Int64 = 3_600_000

    private static func end(
        _ configs: [ConfigEntry],
        _ history: LogHistory,
        cleaned: Offset = 0,
        learnt: Offset? = nil,
        goal: Offset = 0,
        bytesLeft: UInt64 = 0,
        hours: Int64
    ) -> Offset? {
        let policy = ConfigEntry("cleanup.policy", "compact")
        return CompactionRules(TopicConfigs([policy] + configs))?.end(
            of: history,
            cleaned: cleaned,
            learnt: learnt ?? cleaned,
            goal: goal,
            bytesLeft: bytesLeft,
            now: hours * hour
        )
    }

    @Test func `a log is cleaned when enough of it is new`() {
        #expect(CompactionRules(.defaults) == nil)
        // Segments end at 100, 200, ..., one in an hour.
        let history = RetentionTests.history(segments: 5, bytes: 100)
        #expect(Self.end([], history, hours: 6) == 500)
        #expect(Self.end([], history, cleaned: 500, hours: 6) == nil)
        #expect(Self.end([], history, cleaned: 300, bytesLeft: 200, hours: 6) == nil)
        #expect(Self.end([], history, cleaned: 300, bytesLeft: 199, hours: 6) == 500)
        let tenth = [ConfigEntry("min.cleanable.dirty.ratio", "0.1")]
        #expect(Self.end(tenth, history, cleaned: 400, bytesLeft: 800, hours: 6) == 500)
        #expect(Self.end(tenth, history, cleaned: 400, bytesLeft: 900, hours: 6) == nil)
    }

    @Test func `what there was no memory for is due however little it is, unless it is young`() {
        let history = RetentionTests.history(segments: 5, bytes: 100)
        func end(_ configs: [ConfigEntry], cleaned: Offset, learnt: Offset, goal: Offset) -> Offset?
        {
            Self.end(
                configs,
                history,
                cleaned: cleaned,
                learnt: learnt,
                goal: goal,
                bytesLeft: 1 << 40,
                hours: 6
            )
        }
        #expect(end([], cleaned: 500, learnt: 499, goal: 0) == 500)
        #expect(end([], cleaned: 400, learnt: 400, goal: 0) == nil)
        #expect(end([], cleaned: 400, learnt: 400, goal: 500) == 500)
        #expect(end([], cleaned: 500, learnt: 500, goal: 500) == nil)
        let young = [ConfigEntry("min.compaction.lag.ms", "\(3 * Self.hour)")]
        #expect(end(young, cleaned: 500, learnt: 350, goal: 500) == nil)
        #expect(end(young, cleaned: 500, learnt: 250, goal: 500) == 300)
    }

    @Test func `young records are left alone, and old ones are cleaned in any case`() {
        let history = RetentionTests.history(segments: 5, bytes: 100)
        let young = [ConfigEntry("min.compaction.lag.ms", "\(3 * Self.hour)")]
        #expect(Self.end([], history, hours: 0) == 500, "by default no age is asked for")
        #expect(Self.end(young, history, hours: 3) == nil)
        #expect(Self.end(young, history, hours: 5) == 200)
        let old = [ConfigEntry("max.compaction.lag.ms", "\(3 * Self.hour)")]
        // The segment after offset 400 began at 4 o'clock.
        #expect(Self.end(old, history, cleaned: 400, bytesLeft: 1 << 40, hours: 6) == nil)
        #expect(Self.end(old, history, cleaned: 400, bytesLeft: 1 << 40, hours: 7) == 500)
    }

    @Test func `the first segment does not wait until its newest record is old`() {
        let history = RetentionTests.history(segments: 1, bytes: 100)
        let never = ConfigEntry("min.cleanable.dirty.ratio", "1")
        let lag = ConfigEntry("max.compaction.lag.ms", "\(Self.hour)")
        #expect(Self.end([never], history, hours: 1) == nil)
        #expect(Self.end([never, lag], history, hours: 1) == 100)
    }

    @Test func `a segment ends in time for its records to be cleaned`() {
        let open = LogHistory.Segment(end: 900, bytes: 9, maxTimestamp: 5, time: 5)
        let history = LogHistory(start: 0, ended: [], open: open)
        let configs = TopicConfigs([
            ConfigEntry("cleanup.policy", "compact"),
            ConfigEntry("max.compaction.lag.ms", "\(Self.hour)"),
        ])
        var retention = Retention(configs, place: 0)
        #expect(retention.command(for: history, now: Self.hour, noticed: 5) == nil)
        let late = Self.hour + 5
        #expect(retention.command(for: history, now: late, noticed: 5) == .endSegment(time: late))
        // And before it has more keys than there is memory for.
        retention.recordsMax = 901
        #expect(retention.command(for: history, now: 9, noticed: 5) == nil)
        retention.recordsMax = 900
        #expect(retention.command(for: history, now: 9, noticed: 5) == .endSegment(time: 9))
    }

    @Test func `retention counts the bytes that are left`() {
        let history = RetentionTests.history(segments: 5, bytes: 100)
        #expect(history.cleaned(before: 0, leaving: []) == history)
        let cleaned = history.cleaned(before: 300, leaving: [(100, 10), (200, 20), (300, 0)])
        #expect(cleaned.ended.map(\.bytes) == [10, 20, 0, 100, 100] && cleaned.bytes == 230)
        #expect(cleaned.ended.map(\.end) == history.ended.map(\.end))
        let kept = [ConfigEntry("retention.bytes", "215")]
        #expect(RetentionTests.command(kept, history, hours: 5) == .trim(200))
        #expect(RetentionTests.command(kept, cleaned, hours: 5) == .trim(100))
        // What is not known counts for nothing.
        #expect(history.cleaned(before: 200, leaving: []).bytes == 300)
        // Two segments were joined since they were measured, and the next is cleaned in part.
        let parts = history.cleaned(before: 150, leaving: [(50, 1), (100, 2), (150, 4)])
        #expect(parts.ended.map(\.bytes) == [3, 4, 100, 100, 100])
    }

    @Test func `what retention has forgotten counts no more, though it is still on the disk`() {
        var history = RetentionTests.history(segments: 100, bytes: 100)
        let kept = [ConfigEntry("retention.bytes", "2900")]
        let parts: [LogHistory.CleanedPart] = history.ended.map { ($0.end, 30) }
        func command() -> LogCommand? {
            let cleaned = history.cleaned(before: 10_000, leaving: parts)
            return RetentionTests.command(kept, cleaned, hours: 100)
        }
        #expect(command() == .trim(300))
        history.apply(.trim(300), at: 10_000)
        #expect(command() == nil)
    }

    @Test func `a time is found in a batch that was cleaned`() throws {
        var builder = RecordBatchBuilder()
        for time in [10, 20, 30] as [Int64] {
            builder.append(key: [UInt8(time)], value: [], timestamp: time)
        }
        let whole = builder.build()
        var header = try #require(RecordBatchHeader(whole))
        // Only the last record is left, and the base timestamp is a delete horizon.
        header.baseTimestamp = 1_000
        header.attributes.insert(.deleteHorizon)
        header.recordCount = 1
        var record: [UInt8] = [0]
        Varint.append(-970, to: &record)
        Varint.append(2, to: &record)
        record += [2, 30, 1, 0]
        var records: [UInt8] = []
        Varint.append(Int64(record.count), to: &records)
        let batch = ByteBuffer(bytes: header.batch(of: records + record))
        for time in [0, 15, 30] as [Int64] {
            let found = ListOffsetsHandler.firstRecord(at: time, in: batch)
            #expect(found?.offset == 2 && found?.timestamp == 30, "at \(time)")
        }
        header.attributes.insert(.logAppendTime)
        header.maxTimestamp = 500
        let stamped = ByteBuffer(bytes: header.batch(of: records + record))
        let found = ListOffsetsHandler.firstRecord(at: 400, in: stamped)
        #expect(found?.offset == 2 && found?.timestamp == 500)
    }

    @Test func `the base timestamp is not taken for the time of the first record`() throws {
        var builder = RecordBatchBuilder()
        builder.append(key: [1], value: [], timestamp: 10)
        let header = try #require(RecordBatchHeader(builder.build()))
        var record: [UInt8] = [0]
        Varint.append(20, to: &record)
        record += [0, 2, 1, 1, 0]
        var records: [UInt8] = []
        Varint.append(Int64(record.count), to: &records)
        let batch = ByteBuffer(bytes: header.batch(of: records + record))
        let found = ListOffsetsHandler.firstRecord(at: 5, in: batch)
        #expect(found?.offset == 0 && found?.timestamp == 30)
    }

    // MARK: A whole broker

    /// A batch of keys with values; a nil deletes.
    private static func batch(_ records: [(key: String, value: String?)]) -> ByteBuffer {
        var builder = RecordBatchBuilder()
        for record in records {
            builder.append(
                key: Array(record.key.utf8),
                value: record.value.map { Array($0.utf8) },
                timestamp: 1_000
            )
        }
        return ByteBuffer(bytes: builder.build())
    }

    static func configure(_ broker: TestBroker, _ entries: [ConfigEntry]) async throws {
        try await broker.reference.run { broker in
            let controller = broker.controllers as? TestController
            guard let id = broker.metadata.topic(named: "t")?.topicID else { return }
            let change = TopicConfigChange(topicID: id, configs: TopicConfigs(entries))
            controller?.commit(.setTopicConfigs(change))
        }
    }

    /// Reads to the end, as a consumer does: the keys with their last values, and how much came.
    private static func read(
        _ client: TestClient
    ) async throws -> (table: [String: String], count: Int, bytes: Int) {
        var (table, count, bytes, offset) = ([String: String](), 0, 0, Int64(0))
        while true {
            let part = try await ServingTests.fetch(client, ServingTests.fetchRequest("t", offset))
            #expect(part.errorCode == 0)
            guard offset < part.highWatermark else { return (table, count, bytes) }
            var rest = part.records ?? ByteBuffer()
            let before = offset
            while let length = rest.getInteger(at: rest.readerIndex + 8, as: Int32.self),
                let batch = rest.readBytes(length: Int(length) + 12),
                let header = RecordBatchHeader(batch)
            {
                var records = RecordIterator(
                    Array(batch[RecordBatchHeader.size...]),
                    count: header.recordCount
                )
                while let record = records.next() {
                    let key = String(decoding: record.key ?? [], as: UTF8.self)
                    table[key] = record.value.map { String(decoding: $0, as: UTF8.self) }
                    count += 1
                }
                bytes += batch.count
                offset = header.lastOffset.rawValue + 1
            }
            try #require(offset > before, "nothing leads on from offset \(before)")
        }
    }

    /// A broker with a topic whose segments end after 20 records.
    private static func broker(after other: TestBroker? = nil) async throws -> TestBroker {
        let broker = try await TestBroker.start(after: other) {
            $0.compactionMemoryBytes = 40 * 32
        }
        try await broker.reference.run { broker in
            let controller = broker.controllers as? TestController
            controller?.commit(.setFeatureLevel(FeatureLevel.newest))
        }
        return broker
    }

    private static func endSegment(_ broker: TestBroker, now: Int64 = 2_000) async throws {
        try await broker.reference.run { broker in
            guard let partition = broker.shard.table.partition("t", 0) else { return }
            partition.endSegment(now: now)
        }
    }

    /// Makes the topic a compacted one, and waits until so many records are left.
    private static func compact(
        _ broker: TestBroker,
        _ configs: [ConfigEntry] = [],
        until count: Int,
        _ client: TestClient
    ) async throws {
        try await configure(broker, [ConfigEntry("cleanup.policy", "compact")] + configs)
        try await eventually {
            // The broker does so once a second.
            try await broker.reference.run { $0.shard.upkeep.cleanLogs() }
            return try await read(client).count == count
        }
        try await waitForEndOfCleaning(broker)
    }

    /// Readers may see the cleaned records before the partition knows of them.
    static func waitForEndOfCleaning(_ broker: TestBroker) async throws {
        try await eventually("the cleaning has ended") {
            try await broker.reference.run { !$0.shard.upkeep.isCleaning }
        }
    }

    @Test func `of each key the latest record stays, also after a restart`() async throws {
        let broker = try await Self.broker()
        try await broker.createTopic("t")
        let client = try await broker.client()
        var table: [String: String] = [:]
        for round in 0..<30 {
            let records = (0..<10).map { key in
                (key: "\(key)", value: (round + key) % 7 == 0 ? nil : "\(round)")
            }
            for record in records { table[record.key] = record.value }
            let produced = try await ServingTests.produce(client, "t", Self.batch(records))
            #expect(produced.errorCode == 0)
        }
        #expect(try await Self.read(client).count == 300)
        // A topic that is there already, with all that it holds.
        try await Self.configure(broker, [ConfigEntry("cleanup.policy", "compact")])
        try await eventually { try await Self.read(client).count <= 40 }
        try await Self.waitForEndOfCleaning(broker)
        #expect(try await Self.read(client).table == table)
        #expect(broker.log.texts.contains { $0.hasPrefix("Compacted partition t-0: ") })
        await client.close()
        try await broker.stop()
        let again = try await Self.broker(after: broker)
        let other = try await again.client()
        try await eventually {
            let request = ServingTests.fetchRequest("t", 0)
            return try await ServingTests.fetch(other, request).errorCode == 0
        }
        #expect(try await Self.read(other).table == table)
        let next = try await ServingTests.produce(other, "t", Self.batch([("0", "new")]))
        #expect(next.baseOffset == 300)
        await other.close()
        try await again.stop()
    }

    @Test func `a compacted record is not listed with the epoch of later ones`() async throws {
        let broker = try await Self.broker()
        try await broker.createTopic("t")
        let client = try await broker.client()
        _ = try await ServingTests.produce(client, "t", Self.batch([("k", "old"), ("k", "new")]))
        try await Self.endSegment(broker)
        try await Self.compact(broker, until: 1, client)
        let earliest = try await DescribeDataTests.offset(client, at: -2)
        #expect(earliest.offset == 0 && earliest.leaderEpoch == -1)
        let byTime = try await DescribeDataTests.offset(client, at: 0)
        #expect(byTime.offset == 1 && byTime.leaderEpoch == -1)
        await client.close()
        try await broker.stop()
    }

    @Test func `the size of a partition is what cleaning has left and what came later`()
        async throws
    {
        let broker = try await Self.broker()
        try await broker.createTopic("t")
        let client = try await broker.client()
        // Many small records of which none stays, then a large one: offsets say nothing of bytes.
        let large = String(repeating: "x", count: 5_000)
        for (count, value) in [(100, "small"), (1, large)] {
            let records = (0..<count).map { _ in (key: "k", value: value as String?) }
            let other = [(key: "first \(count)", value: "" as String?)]
            _ = try await ServingTests.produce(client, "t", Self.batch(other + records))
            try await Self.endSegment(broker)
        }
        try await Self.compact(broker, until: 3, client)
        // It stays cleaned if the topic is compacted no more.
        try await Self.configure(broker, [ConfigEntry("cleanup.policy", "delete")])
        _ = try await ServingTests.produce(client, "t", Self.batch([("k", "later")]))
        let bytes = try await Self.read(client).bytes
        var request = DescribeLogDirsRequest()
        request.topics = nil
        let answer = try await client.call(
            .describeLogDirs,
            4,
            request,
            DescribeLogDirsResponse.self
        )
        let topic = answer.results.first?.topics.first { $0.name == "t" }
        #expect(topic?.partitions.first?.partitionSize == Int64(bytes))
        let shown = try await broker.reference.run { broker in
            var activity = TopicActivity()
            activity.look(at: broker.shard.table)
            return activity.logBytes
        }
        #expect(shown == UInt64(bytes))
        await client.close()
        try await broker.stop()
    }

    /// Three large records are followed by many of one key, which once had few bytes or many.
    @Test(arguments: [1, 200])
    func `retention by size keeps as much of a cleaned log as it should`(length: Int) async throws {
        let broker = try await Self.broker()
        try await broker.createTopic("t")
        let client = try await broker.client()
        let segments = [("a", 1, 5_000), ("b", 1, 5_000), ("c", 1, 5_000), ("d", 100, length)]
        for (key, count, length) in segments {
            let record = (key: key, value: String(repeating: "x", count: length) as String?)
            let batch = Self.batch(Array(repeating: record, count: count))
            #expect(try await ServingTests.produce(client, "t", batch).errorCode == 0)
            try await Self.endSegment(broker)
        }
        let eager = [ConfigEntry("min.cleanable.dirty.ratio", "0")]
        try await Self.compact(broker, eager, until: 4, client)
        try await Self.configure(
            broker,
            [
                ConfigEntry("cleanup.policy", "compact,delete"),
                ConfigEntry("retention.bytes", "8000"),
            ]
        )
        func start() async throws -> Offset {
            try await broker.reference.run { broker in
                broker.shard.upkeep.tendLogs()
                return broker.shard.table.partition("t", 0)?.logStartOffset ?? 0
            }
        }
        try await eventually { try await start() > 0 }
        #expect(try await start() == 1)
        await client.close()
        try await broker.stop()
    }

    /// Many old segments are cleaned to the end like a single one, though nothing is written.
    @Test(arguments: [1, 20])
    func `an idle topic with ten times more keys than there is memory for is cleaned to the end`(
        segments: Int
    ) async throws {
        let broker = try await Self.broker()
        try await broker.createTopic("t")
        let client = try await broker.client()
        // Each of 400 keys is written twice; there is memory for forty.
        for number in 0..<80 {
            let records = (number * 10..<number * 10 + 10).map {
                (key: "\($0 % 400)", value: "\($0)" as String?)
            }
            let produced = try await ServingTests.produce(client, "t", Self.batch(records))
            #expect(produced.errorCode == 0)
            guard (number + 1) % (80 / segments) == 0 else { continue }
            try await Self.endSegment(broker)
        }
        // One that ends after the first cleaning has begun is too little for another one.
        try await eventually("the last segment has ended") {
            try await broker.reference.run { broker in
                broker.shard.table.partition("t", 0)?.history.ended.last?.end == 800
            }
        }
        try await Self.compact(broker, until: 400, client)
        let values = try await Self.read(client).table.values.compactMap { Int($0) }
        #expect(values.sorted() == Array(400..<800))
        let isDue = try await broker.reference.run { broker in
            broker.shard.table.partition("t", 0)?.cleaningDue(keysMax: 40, now: 1 << 50) != nil
        }
        #expect(!isDue)
        #expect(broker.log.texts.contains { $0.contains("compaction_memory_bytes has no room") })
        await client.close()
        try await broker.stop()
    }

    @Test func `whoever copies the beginning has time for the entries behind it`() async throws {
        /// Since when a cleaning is due, while somebody copies the beginning or nobody does.
        @Sendable func dueSince(_ broker: Broker, isHeld: Bool, now: Int64) -> Int64? {
            guard let partition = broker.shard.table.partition("t", 0) else { return nil }
            partition.replica?.log.isBeginningHeld = isHeld
            let due = partition.cleaningDue(keysMax: 9, now: now)
            return due == nil ? nil : partition.cleaning.dueSince
        }
        // Without the feature level for it, the broker cleans nothing by itself.
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let client = try await broker.client()
        try await Self.configure(broker, [ConfigEntry("cleanup.policy", "compact")])
        let produced = try await ServingTests.produce(client, "t", Self.batch([("a", "1")]))
        #expect(produced.errorCode == 0)
        try await Self.endSegment(broker, now: 1)
        try await eventually {
            try await broker.reference.run { dueSince($0, isHeld: false, now: 10) } == 10
        }
        let times = try await broker.reference.run { broker in
            [(false, 20), (true, 30), (false, 700_000), (false, 700_001), (false, 40)].map {
                dueSince(broker, isHeld: $0.0, now: $0.1)
            }
        }
        #expect(times == [10, nil, 700_000, 700_000, 40])
        await client.close()
        try await broker.stop()
    }

    @Test func `a compacted topic takes no record without a key`() async throws {
        let broker = try await TestBroker.start { $0.checksRecords = false }
        try await broker.createTopic("t")
        let client = try await broker.client()
        try await Self.configure(broker, [ConfigEntry("cleanup.policy", "compact,delete")])
        let refused = try await ServingTests.produce(client, "t", testBatch(["a", "b"]))
        #expect(refused.errorCode == 87)
        #expect(refused.recordErrors.map(\.batchIndex) == [0, 1])
        let taken = try await ServingTests.produce(client, "t", Self.batch([("a", "1")]))
        #expect(taken.errorCode == 0)
        await client.close()
        try await broker.stop()
    }
}
