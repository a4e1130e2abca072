import DequeModule
import Disk
import Glibc
import KafkaProtocol
import LogCapture
import Logging
import Metadata
import Model
import NIOCore
import RaftHost
import RaftLog
import Testing

@testable import BrokerServer

/// When segments end and records go, and what a partition's saved state holds.
@Suite struct RetentionTests {
    static let day: Int64 = 86_400_000

    /// A history of segments that end an hour apart, each with 100 offsets and `bytes`.
    static func history(segments: Int, bytes: UInt64, maxTimestamp: Int64? = nil) -> LogHistory {
        let ended = (1...segments).map { number in
            LogHistory.Segment(
                end: Offset(Int64(number) * 100),
                bytes: bytes,
                maxTimestamp: maxTimestamp ?? Int64(number) * 3_600_000 - 5,
                time: Int64(number) * 3_600_000
            )
        }
        let last = ended[segments - 1]
        let open = LogHistory.Segment(end: last.end, bytes: 0, maxTimestamp: -1, time: last.time)
        return LogHistory(start: 0, ended: .init(ended), open: open)
    }

    static func command(
        _ configs: [ConfigEntry],
        _ history: LogHistory,
        hours: Int64
    ) -> LogCommand? {
        let now = hours * 3_600_000
        return Retention(TopicConfigs(configs), place: 0)
            .command(for: history, now: now, noticed: now - 60_000)
    }

    @Test func `nothing goes unless a topic says so`() {
        #expect(Self.command([], Self.history(segments: 9, bytes: 1 << 40), hours: 1 << 20) == nil)
    }

    @Test func `old segments go, whole and in order`() {
        let history = Self.history(segments: 5, bytes: 10)
        let twoHours = [ConfigEntry("retention.ms", "7200000")]
        #expect(Self.command(twoHours, history, hours: 3) == .trim(100))
        #expect(Self.command(twoHours, history, hours: 5) == .trim(300))
        #expect(Self.command(twoHours, history, hours: 100) == .trim(500))
        #expect(Self.command(twoHours, history, hours: 2) == nil)
    }

    @Test func `a timestamp in the future keeps a segment no longer than its end does`() {
        let history = Self.history(segments: 3, bytes: 10, maxTimestamp: .max)
        #expect(
            Self.command([ConfigEntry("retention.ms", "60000")], history, hours: 3) == .trim(200)
        )
    }

    @Test func `what is kept is never less than asked for`() {
        let history = Self.history(segments: 5, bytes: 100)
        for (kept, start) in [(500, nil), (401, nil), (400, 100), (250, 200), (0, 500), (-2, nil)]
            as [(Int, Int64?)]
        {
            let command = Self.command(
                [ConfigEntry("retention.bytes", "\(kept)")],
                history,
                hours: 5
            )
            #expect(command == start.map { .trim(Offset($0)) }, "\(kept)")
        }
    }

    @Test func `if no bytes are kept, the open segment goes after a minute`() {
        let none = [ConfigEntry("retention.bytes", "0")]
        let retention = Retention(TopicConfigs(none), place: 0)
        let open = LogHistory.Segment(end: 9, bytes: 100, maxTimestamp: 0, time: 0)
        var log = LogHistory(start: 0, ended: [], open: open)
        let compacted = [ConfigEntry("cleanup.policy", "compact")] + none
        #expect(Self.command(compacted, log, hours: 1) == nil)
        #expect(Self.command([ConfigEntry("retention.bytes", "1")], log, hours: 1) == nil)
        #expect(retention.command(for: log, now: 59_999, noticed: 0) == nil)
        #expect(retention.command(for: log, now: 60_000, noticed: 0) == .endSegment(time: 60_000))
        log.apply(.endSegment(time: 60_000), at: 9)
        #expect(Self.command(none, log, hours: 1) == .trim(9))
        log.apply(.trim(9), at: 9)
        log.appendNote(bytes: 100, isOfShares: true)
        #expect(retention.command(for: log, now: 200_000, noticed: 60_000, hasNotes: true) == nil)
    }

    @Test func `a time is looked for from the first segment on that may have it`() {
        var history = Self.history(segments: 3, bytes: 10)
        let hour: Int64 = 3_600_000
        #expect([0, hour - 5, hour, 3 * hour - 5].map(history.place) == [0, 0, 100, 200])
        #expect(history.place(of: 3 * hour) == nil)
        // Times may go back, and the log may begin later.
        history = LogHistory(
            start: 150,
            ended: history.ended,
            open: .init(end: 350, bytes: 1, maxTimestamp: hour, time: 0)
        )
        #expect(history.place(of: hour + 1) == 150)
        history = LogHistory(start: 250, ended: [], open: history.open)
        #expect([hour, hour + 1].map(history.place) == [250, nil])
    }

    @Test func `a segment with an open transaction stays, and all behind it`() {
        let history = Self.history(segments: 5, bytes: 10)
        let retention = Retention(TopicConfigs([ConfigEntry("retention.ms", "7200000")]), place: 0)
        let now: Int64 = 5 * 3_600_000
        let cases: [(stable: Offset, trimmed: LogCommand?)] = [
            (99, nil), (100, .trim(100)), (299, .trim(200)), (300, .trim(300)), (500, .trim(300)),
        ]
        for (stable, trimmed) in cases {
            let command = retention.command(for: history, now: now, noticed: now, stable: stable)
            #expect(command == trimmed, "\(stable)")
        }
        let ofState = Retention.ofState
        #expect(ofState.command(for: history, now: now, noticed: now, stable: 299) == .trim(200))
        #expect(ofState.command(for: history, now: now, noticed: now) == .trim(500))
    }

    @Test func `segments end when they are large or old enough`() {
        var history = Self.history(segments: 1, bytes: 10)
        func judge(_ key: String, _ value: String, hours: Int64) -> LogCommand? {
            Self.command([ConfigEntry(key, value)], history, hours: hours)
        }
        #expect(judge("segment.ms", "3600000", hours: 9) == nil, "an empty one never ends")
        history = LogHistory(
            start: 0,
            ended: [],
            open: .init(end: 9, bytes: 2_000_000, maxTimestamp: .max, time: 3_600_000)
        )
        #expect(judge("segment.ms", "7200000", hours: 2) == nil)
        #expect(judge("segment.ms", "7200000", hours: 3) == .endSegment(time: 10_800_000))
        #expect(judge("segment.bytes", "2000001", hours: 1) == nil)
        #expect(judge("segment.bytes", "2000000", hours: 1) == .endSegment(time: 3_600_000))
        // By default a quarter of what is kept.
        #expect(judge("retention.ms", "14400000", hours: 2) == .endSegment(time: 7_200_000))
    }

    @Test func `a saved state is read as it was written`() throws {
        var producers = ProducerState()
        for id in 0..<3 as Range<Int64> {
            let batch = ProducerBatch(producerID: id, epoch: 2, firstSequence: 5, recordCount: 3)
            producers.commit(batch, index: UInt64(id) + 10, baseOffset: id * 7)
        }
        producers.lose(index: 4)
        var state = PartitionState(
            highWatermark: 500,
            acceptedTarget: 8,
            history: Self.history(segments: 4, bytes: 77),
            producers: producers
        )
        state.coordinatorRecords = { [[1, 2, 3], []] }
        let bytes = state.encoded()
        let read = try #require(PartitionState(bytes, producersMax: 20_000))
        #expect(read.encoded() == bytes)
        #expect(read.history == state.history)
        #expect(read.producers.committed == producers.committed)
        #expect(read.coordinatorRecords() == [[1, 2, 3], []])
        for count in 0..<bytes.count {
            // Without the last batches the rest is whole.
            guard count != bytes.count - 4, count != bytes.count - 11 else { continue }
            #expect(PartitionState(Array(bytes.prefix(count)), producersMax: 9) == nil, "\(count)")
        }
    }

    @Test func `one line tells of all deletions of some minutes`() {
        var expired = ExpiredRecords()
        func part(_ partition: Int32, _ start: Offset, _ bytes: UInt64) -> ExpiredRecords.Part {
            ExpiredRecords.Part(topic: "t", partition: partition, start: start, bytes: bytes)
        }
        #expect(expired.take(now: 0).isEmpty)
        expired.add(part(0, 10, 500), of: 1001)
        #expect(expired.take(now: 1000) == [part(0, 10, 500)])
        expired.add(part(0, 20, 500), of: 1001)
        expired.add(part(1, 5, 700), of: 1002)
        expired.add(part(0, 30, 400), of: 1001)
        let next = 1000 + ExpiredRecords.periodMilliseconds
        #expect(expired.take(now: next - 1).isEmpty)
        #expect(expired.take(now: next) == [part(0, 30, 900), part(1, 5, 700)])
        // A clock that was set back does not silence it.
        expired.add(part(1, 6, 1), of: 1002)
        #expect(expired.take(now: 5) == [part(1, 6, 1)])
        let log = LogCapture()
        BrokerLogLines.recordsExpired((0..<12).map { part($0, 7, 3) }, log.logger)
        let text = log.texts.first ?? ""
        #expect(text.hasPrefix("Retention has deleted 36 bytes of old records: t-0 before"))
        #expect(text.hasSuffix("t-9 before offset 7 (3 bytes), 2 more partitions"))
    }

    // MARK: A whole broker

    static func broker(
        after other: TestBroker? = nil,
        segmentBytes: Int = 1 << 30
    ) async throws -> TestBroker {
        let broker = try await TestBroker.start(after: other, segmentBytes: segmentBytes)
        try await broker.reference.run { broker in
            let controller = broker.controllers as? TestController
            controller?.commit(.setFeatureLevel(FeatureLevel.newest))
        }
        return broker
    }

    static func delete(
        _ client: TestClient,
        _ topic: String,
        before offset: Int64
    ) async throws -> (start: Int64, error: Int16) {
        var partition = DeleteRecordsRequest.DeleteRecordsTopic.DeleteRecordsPartition()
        partition.offset = offset
        var named = DeleteRecordsRequest.DeleteRecordsTopic()
        named.name = topic
        named.partitions = [partition]
        var request = DeleteRecordsRequest()
        request.topics = [named]
        request.timeoutMs = 10_000
        let answer = try await client.call(.deleteRecords, 2, request, DeleteRecordsResponse.self)
        let result = try #require(answer.topics.first?.partitions.first)
        return (result.lowWatermark, result.errorCode)
    }

    @Test func `the parts of a long deletion do not each wait for the whole timeout`() {
        #expect(DeleteRecordsHandler.waitingTime(asked: 30_000, isLate: false) == .seconds(30))
        #expect(DeleteRecordsHandler.waitingTime(asked: 30_000, isLate: true) == .seconds(1))
        #expect(DeleteRecordsHandler.waitingTime(asked: -1, isLate: true) == .zero)
    }

    @Test func `deleted records are gone for clients, and after a restart`() async throws {
        let broker = try await Self.broker()
        try await broker.createTopic("t")
        let client = try await broker.client()
        for number in 0..<5 {
            let batch = testBatch(["\(number)"], timestamp: Int64(number) * 10)
            #expect(try await ServingTests.produce(client, "t", batch).errorCode == 0)
        }
        #expect(try await Self.delete(client, "t", before: 3) == (3, 0))
        #expect(try await Self.delete(client, "t", before: 2) == (3, 0))
        let line = "has deleted the records of partition t-0 before offset 3"
        let lines = broker.log.texts.filter { $0.contains("has deleted") }
        #expect(lines == ["User:ANONYMOUS at 127.0.0.1 \(line)"], "only what has deleted any")
        #expect(try await Self.delete(client, "t", before: 9) == (-1, 1))
        #expect(try await Self.delete(client, "nobody", before: 1).error == 3)
        for offset in 0..<3 as Range<Int64> {
            let request = ServingTests.fetchRequest("t", offset)
            #expect(try await ServingTests.fetch(client, request).errorCode == 1)
        }
        let request = ServingTests.fetchRequest("t", 3)
        #expect(testValues(try await ServingTests.fetch(client, request).records) == ["3", "4"])
        await client.close()
        try await broker.stop()
        let again = try await Self.broker(after: broker)
        let other = try await again.client()
        try await eventually("the log still begins at offset 3") {
            let fetched = try await ServingTests.fetch(other, ServingTests.fetchRequest("t", 0))
            return fetched.errorCode == 1 && fetched.logStartOffset == 3
        }
        // All of them: the segment goes, too, and the next record has the next offset.
        #expect(try await Self.delete(other, "t", before: -1) == (5, 0))
        #expect(try await ServingTests.produce(other, "t", testBatch(["5"])).baseOffset == 5)
        await other.close()
        try await again.stop()
    }

    /// The files of a broker's segments and states.
    static func files(_ broker: TestBroker) -> [String] {
        broker.files.paths.filter { $0.contains("/partitions/") }
    }

    /// Writes two records, deletes them, and waits until their files are gone.
    private func writeAndDeleteTwo(_ client: TestClient, _ broker: TestBroker) async throws {
        #expect(try await ServingTests.produce(client, "t", testBatch(["0", "1"])).errorCode == 0)
        #expect(try await Self.delete(client, "t", before: -1) == (2, 0))
        // Files alone do not tell: there are none while the records are in the write-ahead log.
        try await eventually("the log begins after the records") {
            try await broker.reference.run {
                $0.shard.table.partition("t", 0)?.replica?.log.entriesStartOffset == 2
            }
        }
        try await eventually("the segment is removed") {
            Self.files(broker).allSatisfy { $0.hasSuffix(".state") }
        }
    }

    @Test func `files go when all of their records are deleted, also after a restart`() async throws
    {
        let broker = try await Self.broker()
        try await broker.createTopic("t")
        // That needs no controllers: they may wait for this very room.
        try await broker.reference.run { $0.shard.awaitControllers() }
        let client = try await broker.client()
        try await writeAndDeleteTwo(client, broker)
        await client.close()
        try await broker.stop()
        let again = try await Self.broker(after: broker)
        let other = try await again.client()
        try await eventually("the next record has the next offset") {
            // It may not lead yet.
            let answer = try await ServingTests.produce(other, "t", testBatch(["2"]))
            #expect(answer.errorCode != 0 || answer.baseOffset == 2)
            return answer.errorCode == 0
        }
        await other.close()
        try await again.stop()
    }

    @Test func `files go also when there was no room for the state at first`() async throws {
        let broker = try await Self.broker()
        try await broker.createTopic("t")
        let client = try await broker.client()
        for _ in 0..<3 { broker.files.fail(.write, path: ".state", code: ENOSPC) }
        try await writeAndDeleteTwo(client, broker)
        await client.close()
        try await broker.stop()
    }

    @Test func `records that are older than commands go by their segment files`() async throws {
        let bytes = 1 << 20
        // Releases without commands saved no states.
        let old = try await TestBroker.start(
            host: { ($0.stateEntries, $0.stateEntryBytes) = (.max, .max) },
            segmentBytes: bytes
        )
        try await old.createTopic("t")
        let client = try await old.client()
        let value = String(repeating: "x", count: 600_000)
        for _ in 0..<9 {
            #expect(try await ServingTests.produce(client, "t", testBatch([value])).errorCode == 0)
        }
        await client.close()
        try await old.stop()
        func segments(_ broker: TestBroker) -> [String] {
            Self.files(broker).filter { $0.hasSuffix(".log") }.sorted()
        }
        let before = segments(old)
        #expect(before.count > 3)
        let broker = try await Self.broker(after: old, segmentBytes: bytes)
        let other = try await broker.client()
        _ = try await ServingTests.untilLeader {
            try await ServingTests.produce(other, "t", testBatch(["new"]))
        }
        let history = try await broker.reference.run { broker in
            broker.shard.table.all.first { $0.topic == "t" }?.history
        }
        #expect(history?.ended.count ?? 0 >= 3)
        #expect(history?.bytes ?? 0 > 5_400_000)
        // In the middle of the block.
        #expect(try await Self.delete(other, "t", before: 5) == (5, 0))
        try await eventually("the files before that are removed") {
            !segments(broker).contains(before[0]) && !segments(broker).contains(before[1])
        }
        #expect(segments(broker).contains { before.contains($0) })
        let fetched = try await ServingTests.fetch(other, ServingTests.fetchRequest("t", 5))
        #expect(fetched.errorCode == 0 && fetched.logStartOffset == 5)
        await other.close()
        try await broker.stop()
    }

    @Test func `what is too much goes while it is written, however fast that is`() async throws {
        let broker = try await Self.broker()
        try await broker.createTopic("t")
        try await CompactionTests.configure(broker, [ConfigEntry("retention.bytes", "4194304")])
        let client = try await broker.client()
        let value = String(repeating: "x", count: 600_000)
        var most: UInt64 = 0
        // Much more than is kept, in less than the second after which brokers look by themselves.
        for _ in 0..<40 {
            #expect(try await ServingTests.produce(client, "t", testBatch([value])).errorCode == 0)
            let bytes = try await broker.reference.run {
                $0.shard.table.partition("t", 0)?.history.bytes
            }
            most = max(most, bytes ?? 0)
        }
        #expect(most > 4 << 20)
        #expect(most < 8 << 20)
        try await eventually("the journal tells of it") {
            broker.log.last("Retention has deleted ")?.metadata["MARTLET_TOPIC"] == "t"
        }
        let line = try #require(broker.log.last("Retention has deleted "))
        #expect(line.level == .info)
        #expect(line.text.contains("bytes of old records: t-0 before offset "))
        await client.close()
        try await broker.stop()
    }

    @Test func `segments that nobody has dated end before the next one does`() {
        func open(_ end: Offset, _ maxTimestamp: Int64) -> LogHistory.Segment {
            LogHistory.Segment(end: end, bytes: 9, maxTimestamp: maxTimestamp, time: -1)
        }
        let ended = Self.history(segments: 1, bytes: 10).ended
        var history = LogHistory(start: 0, ended: ended, open: open(200, .max))
        history.endOldSegment()
        #expect(history.open.time == -1)
        let hour = [ConfigEntry("retention.ms", "3600000")]
        #expect(Self.command(hour, history, hours: 1000) == .trim(100))
        history = LogHistory(start: 0, ended: history.ended, open: open(250, 5))
        history.apply(.endSegment(time: 72_000_000), at: 250)
        #expect(history.ended.map(\.time) == [3_600_000, 72_000_000, 72_000_000])
        #expect(Self.command(hour, history, hours: 1000) == .trim(250))
    }

    @Test func `records of unknown age are found by time after an empty segment has ended`() {
        let unknown = LogHistory.Segment(end: 5, bytes: 0, maxTimestamp: .max, time: -1)
        var history = LogHistory(start: 0, ended: [], open: unknown)
        history.apply(.endSegment(time: 9), at: 5)
        #expect(history.place(of: 7) == 0)
        var empty = LogHistory()
        empty.apply(.endSegment(time: 9), at: 0)
        #expect(empty.place(of: 7) == nil)
    }

    @Test func `an only copy goes on without its first state`() async throws {
        let broker = try await Self.broker()
        try await broker.createTopic("t")
        let client = try await broker.client()
        try await writeAndDeleteTwo(client, broker)
        #expect(try await ServingTests.produce(client, "t", testBatch(["2"])).errorCode == 0)
        await client.close()
        try await broker.stop()
        for path in Self.files(broker) where path.hasSuffix(".state") {
            #expect(broker.files.flipBit(of: path, at: 999))
        }
        let again = try await Self.broker(after: broker)
        #expect(again.log.texts.contains { $0.contains("goes on with a blank state") })
        try await eventually("it asks for attention") {
            try await again.reference.run { $0.troubles == [.lostState(topic: "t", partition: 0)] }
        }
        let other = try await again.client()
        // It has to lead first.
        try await eventually("the record is read") {
            let fetched = try await ServingTests.fetch(other, ServingTests.fetchRequest("t", 2))
            return testValues(fetched.records) == ["2"]
        }
        await other.close()
        try await again.stop()
    }

    /// Commits for the group "g" in partition 0 of "t".
    static func commit(_ offset: Int64, _ client: TestClient, note: String? = nil) async throws {
        let request = OffsetCommitRequest.sample(offset, note: note)
        let answer = try await client.call(.offsetCommit, 7, request, OffsetCommitResponse.self)
        #expect(answer.topics.first?.partitions.first?.errorCode == 0)
    }

    static func waitForOffset(_ offset: Int64, _ client: TestClient) async throws {
        try await eventually("the group is at its offset") {
            let request = OffsetFetchRequest.sample()
            let answer = try await client.call(.offsetFetch, 5, request, OffsetFetchResponse.self)
            return answer.topics.first?.partitions.first?.committedOffset == offset
        }
    }

    @Test func `committed offsets outlive the records that told them`() async throws {
        let broker = try await Self.broker()
        try await broker.createTopic("t")
        let client = try await broker.client()
        var find = FindCoordinatorRequest()
        find.key = "g"
        _ = try await client.call(.findCoordinator, 1, find, FindCoordinatorResponse.self)
        // More than a segment of group records holds.
        let note = String(repeating: "n", count: 4_000)
        for number in 0..<200 as Range<Int64> {
            try await Self.commit(number, client, note: note)
        }
        try await eventually("the records before a state are forgotten") {
            try await broker.reference.run { broker in
                broker.shard.table.all.contains { $0.keepsState && $0.logStartOffset > 0 }
            }
        }
        await client.close()
        try await broker.stop()
        let again = try await Self.broker(after: broker)
        let other = try await again.client()
        try await Self.waitForOffset(199, other)
        await other.close()
        try await again.stop()
    }

    @Test func `before every daemon can read it nothing is deleted`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let client = try await broker.client()
        #expect(try await Self.delete(client, "t", before: 0).error == 35)
        await client.close()
        try await broker.stop()
    }
}
