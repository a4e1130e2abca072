import Compression
import KafkaProtocol
import Model
import NIOCore
import RecordBatch
import Synchronization
import Testing
import ToolSupport

@testable import KafkaClient
@testable import MirrorVerb

/// What `martlet mirror` and `martlet restore` are made of.
@Suite struct CopyTests {
    private static let place = PartitionName("orders", 0)

    /// A batch as a broker has it.
    private static func batch(
        _ values: [String],
        at offset: Int64,
        attributes: RecordBatchHeader.Attributes = [],
        producer: Int64 = -1,
        codec: CompressionCodec = .none
    ) throws -> [UInt8] {
        var builder = RecordBatchBuilder()
        builder.attributes = attributes
        if producer >= 0 { builder.producer = (producer, 0, 0) }
        for (place, value) in values.enumerated() {
            builder.append(key: nil, value: Array(value.utf8), timestamp: 1_000 + Int64(place))
        }
        let bytes = try builder.build(codec: codec.rawValue) { records throws(CompressionError) in
            try codec.compress(records)
        }
        var header = try #require(RecordBatchHeader(bytes))
        header.baseOffset = Offset(offset)
        return header.batch(of: Array(bytes[RecordBatchHeader.size...]))
    }

    /// The end of a transaction: 0 aborts it, 1 commits it.
    private static func marker(_ kind: UInt8, at offset: Int64, producer: Int64) throws -> [UInt8] {
        var builder = RecordBatchBuilder()
        builder.attributes = [.control, .transactional]
        builder.producer = (producer, 0, -1)
        builder.append(key: [0, 0, 0, kind], value: [0, 0, 0, 0, 0, 0], timestamp: 1)
        var header = try #require(RecordBatchHeader(builder.build()))
        header.baseOffset = Offset(offset)
        return header.batch(of: Array(builder.build()[RecordBatchHeader.size...]))
    }

    private static func values(_ copy: BatchCopy) throws -> [String] {
        try FetchedBatch(copy.bytes, of: place, from: 0).records().map {
            String(decoding: $0.value ?? [], as: UTF8.self)
        }
    }

    // MARK: Batches

    @Test(arguments: CompressionCodec.allCases)
    func `a whole batch is copied as it is, without its producer`(_ codec: CompressionCodec) throws
    {
        let bytes = try Self.batch(
            ["a", "b"],
            at: 7,
            attributes: .transactional,
            producer: 5,
            codec: codec
        )
        let copy = try #require(try BatchCopy(FetchedBatch(bytes, of: Self.place, from: 0)))
        #expect(copy.bytes[RecordBatchHeader.size...] == bytes[RecordBatchHeader.size...])
        #expect(copy.offsets == [7..<9])
        let header = try copy.bytes.withUnsafeBytes { try RecordBatchHeader.validate($0).get() }
        #expect(!header.hasProducer && !header.attributes.contains(.transactional))
        #expect(header.attributes.codec == codec.rawValue)
        #expect(try Self.values(copy) == ["a", "b"])
    }

    @Test func `a batch of which only the end is wanted is packed anew`() throws {
        let bytes = try Self.batch(["a", "b", "c"], at: 7, codec: .gzip)
        let fetched = try FetchedBatch(bytes, of: Self.place, from: 8)
        let copy = try #require(try BatchCopy(fetched))
        #expect(copy.offsets == [8..<10])
        #expect(try Self.values(copy) == ["b", "c"])
        #expect(try BatchCopy(fetched, from: 9).map(Self.values) == ["c"])
        #expect(try BatchCopy(fetched, from: 10) == nil)
        let header = try copy.bytes.withUnsafeBytes { try RecordBatchHeader.validate($0).get() }
        #expect(header.attributes.codec == CompressionCodec.gzip.rawValue)
    }

    @Test func `a batch that is too large is divided if each record fits`() throws {
        let bytes = try Self.batch(["a", "b", "c", "d", "e", "f"], at: 7)
        let fetched = try FetchedBatch(bytes, of: Self.place, from: 0)
        let limit = try Self.batch(["a", "b"], at: 0).count
        let parts = try BatchCopy.parts(of: fetched, from: 8, bytesMax: limit)
        #expect(try parts.map { try Self.values($0.copy) } == [["b", "c"], ["d"], ["e", "f"]])
        #expect(parts.map { $0.next } == [10, 11, 13])
        for limit in [1, bytes.count] {
            let whole = try BatchCopy.parts(of: fetched, bytesMax: limit)
            #expect(whole.map { $0.copy.recordCount } == [6])
        }
    }

    @Test func `a batch whose lz4 blocks depend on each other is packed anew`() throws {
        let sound = try Self.batch(["a", "b"], at: 7, codec: .lz4)
        let header = try #require(RecordBatchHeader(sound))
        var linked = Array(sound[RecordBatchHeader.size...])
        // The frame's flags, the size of its blocks, and the checksum of both.
        linked.replaceSubrange(4..<7, with: [0x40, 0x40, 0xc0])
        let fetched = try FetchedBatch(header.batch(of: linked), of: Self.place, from: 0)
        let copy = try #require(try BatchCopy(fetched))
        #expect(copy.offsets == [7..<9])
        #expect(copy.bytes[RecordBatchHeader.size...] == sound[RecordBatchHeader.size...])
    }

    @Test func `times that a broker gave become the records' own`() throws {
        let bytes = try Self.batch(["a", "b"], at: 0, attributes: .logAppendTime)
        let fetched = try FetchedBatch(bytes, of: Self.place, from: 0)
        let copy = try #require(try BatchCopy(fetched))
        let records = try FetchedBatch(copy.bytes, of: Self.place, from: 0).records()
        #expect(records.map(\.timestamp) == [1_001, 1_001])
        _ = try copy.bytes.withUnsafeBytes { try RecordBatchHeader.validate($0).get() }
    }

    @Test(arguments: CompressionCodec.allCases)
    func `a batch that has not the records of its header is found`(codec: CompressionCodec) throws {
        let sound = try Self.batch(["a", "b"], at: 5, codec: codec)
        #expect(FetchedBatch.flaw(inRecordsOf: sound) == nil)
        var header = try #require(RecordBatchHeader(sound))
        for count in Int32(0)...3 where count != 2 {
            header.recordCount = count
            let batch = header.batch(of: Array(sound[RecordBatchHeader.size...]))
            let flaw = FetchedBatch.flaw(inRecordsOf: batch)
            #expect(flaw?.contains("\(count) records") == true)
        }
        #expect(FetchedBatch.flaw(inRecordsOf: Array(sound.prefix(60))) != nil)
    }

    @Test func `a damaged batch gets no new checksum`() throws {
        var bytes = try Self.batch(["a", "b"], at: 0)
        bytes[bytes.count - 2] ^= 1
        let fetched = try FetchedBatch(bytes, of: Self.place, from: 0)
        #expect(throws: KafkaClientError.self) { try BatchCopy(fetched) }
    }

    @Test func `what was aborted is left out, up to the end of its transaction`() throws {
        let parts = try [
            Self.batch(["kept"], at: 0, attributes: .transactional, producer: 1),
            Self.batch(["aborted"], at: 1, attributes: .transactional, producer: 2),
            Self.batch(["plain"], at: 2, producer: 2),
            Self.marker(1, at: 3, producer: 1),
            Self.marker(0, at: 4, producer: 2),
            Self.batch(["again"], at: 5, attributes: .transactional, producer: 2),
        ]
        var listed = AbortedTransactions.Listed()
        (listed.producerId, listed.firstOffset) = (2, 1)
        let batches = try FetchedBatch.split(
            ByteBuffer(bytes: parts.joined()),
            partition: Self.place,
            start: 0,
            highWatermark: 6,
            aborted: [listed]
        )
        let copies = try batches.map { try BatchCopy($0) }
        #expect(copies.map { $0 == nil } == [false, true, false, true, true, false])
        #expect(try copies.compactMap { $0 }.flatMap(Self.values) == ["kept", "plain", "again"])
    }

    // MARK: Offsets

    @Test func `offsets are translated across gaps, and never too far`() {
        var map = OffsetMap()
        #expect(map.translate(5) == nil)
        map.add(10..<20, at: 0)
        map.add(20..<25, at: 10)
        #expect(map.stretches.count == 1)
        map.add(30..<40, at: 15)
        for (source, target) in [(0, 0), (10, 0), (24, 14), (25, 15), (29, 15), (31, 16), (99, 25)]
        {
            #expect(map.translate(Int64(source)) == Int64(target), "\(source)")
        }
    }

    @Test func `a map of many gaps stays small, survives as JSON and never skips a record`() throws
    {
        var map = OffsetMap()
        var places: [Int64: Int64] = [:]
        for number in 0..<5_000 {
            let source = Int64(number) * 3
            map.add(source..<source + 2, at: Int64(number) * 2)
            places[source] = Int64(number) * 2
            places[source + 1] = Int64(number) * 2 + 1
        }
        #expect(map.stretches.count <= OffsetMap.stretchesMax)
        let copy = try JSONText.roundTrip(map)
        #expect(copy == map)
        for (source, target) in places {
            let found = try #require(map.translate(source))
            #expect(found <= target)
            #expect(target - found <= (15_000 - source) / 10, "the further back, the coarser")
            // The newest ones are exact.
            if source > 14_980 { #expect(found == target) }
        }
        #expect(throws: (any Error).self) { try JSONText.decode(OffsetMap.self, "[5,5,5,0,0,1]") }
    }

    // MARK: Going on

    private static func record(_ value: String, _ offset: Int64) -> FetchedRecord {
        FetchedRecord(
            offset: offset,
            timestamp: 1,
            key: nil,
            value: Array(value.utf8),
            packedHeaders: PackedHeaders()
        )
    }

    @Test func `after a crash only what is missing is copied, whoever else has written`() {
        var tail = CopiedTail()
        tail.add([Self.record("a", 7), Self.record("stranger", 8), Self.record("b", 9)])
        #expect(tail.find(Self.record("a", 0)) == 7)
        #expect(tail.find(Self.record("b", 1)) == 9)
        #expect(tail.isEmpty)
        var other = CopiedTail()
        other.add([Self.record("a", 7), Self.record("b", 8)])
        #expect(other.find(Self.record("missing", 0)) == nil)
        #expect(other.isEmpty, "what comes behind a missing record is missing, too")
    }

    @Test func `progress counts what is written, in order`() throws {
        var progress = CopyProgress(source: 5, target: 0)
        let first = try #require(
            try BatchCopy(FetchedBatch(Self.batch(["a", "b"], at: 5), of: Self.place, from: 0))
        )
        let second = try #require(
            try BatchCopy(FetchedBatch(Self.batch(["c"], at: 8), of: Self.place, from: 0))
        )
        progress.send(first, next: 7)
        // A marker at offset 7.
        progress.skip(to: 8)
        progress.send(second, next: 9)
        #expect(progress.source == 5)
        progress.written(at: 0)
        #expect((progress.source, progress.target) == (8, 2))
        // Somebody else has written two records.
        progress.written(at: 4)
        #expect((progress.source, progress.target) == (9, 5))
        #expect([5, 6, 7, 8, 9].map { progress.translate($0) } == [0, 1, 2, 4, 5])
    }

    @Test(arguments: [Int64(-1), 2, 3, 4, 5])
    func `a copy that uses its offsets again gets everything once more`(_ place: Int64) throws {
        var progress = CopyProgress(source: 0, target: 2)
        for (source, target) in [(Int64(0), Int64(2)), (2, place), (4, 7)] {
            let bytes = try Self.batch(["a", "b"], at: source)
            let batch = try FetchedBatch(bytes, of: Self.place, from: 0)
            progress.send(try #require(try BatchCopy(batch)), next: batch.next)
            progress.written(at: target)
        }
        let noted = try JSONText.roundTrip(CopyPosition(progress, topics: []))
        let start = CopyStart(after: noted, topics: [], source: 0..<6, target: 0..<9)
        if place == 2 || place == 3 {
            #expect(start.source == 0 && start.remark == .startedOver)
        } else {
            #expect(start.source == 6 && start.remark == nil)
        }
    }

    @Test func `a start goes on behind the last note, or begins anew when a topic is another one`()
    {
        var position = CopyPosition(CopyProgress(source: 50, target: 40), topics: ["s", "t"])
        func start(_ topics: [String], _ source: Range<Int64>, _ target: Range<Int64>) -> CopyStart
        {
            CopyStart(after: position, topics: topics, source: source, target: target)
        }
        let next = start(["s", "t"], 0..<60, 0..<45)
        #expect((next.source, next.tail, next.remark) == (50, 40..<45, nil))
        #expect(start(["s", ""], 0..<60, 0..<45) == next, "a broker may not tell ids")
        #expect(start(["s", "t"], 55..<60, 0..<40).remark == .missed(5))
        for other in [
            start(["s", "new"], 0..<60, 0..<45), start(["s", "t"], 0..<49, 0..<45),
            start(["s", "t"], 0..<60, 0..<39),
        ] {
            #expect((other.source, other.remark) == (0, .startedOver))
            #expect(other.tail.isEmpty)
        }
        position.source = -1
        #expect(start(["s", "t"], 0..<60, 0..<45).remark == .startedOver)
        let new = CopyStart(after: nil, topics: [], source: 3..<9, target: 0..<2)
        #expect((new.source, new.tail, new.remark) == (3, 2..<2, .appended))
        #expect(CopyStart(after: nil, topics: [], source: 3..<9, target: 2..<2).remark == nil)
    }

    @Test func `a start goes back to where the source uses offsets again`() {
        var map = OffsetMap()
        map.add(0..<30, at: 0)
        map.add(40..<50, at: 30)
        let position = CopyPosition(CopyProgress(source: 50, target: 40, map: map), topics: [])
        func start(_ source: Range<Int64>) -> CopyStart {
            CopyStart(after: position, topics: [], source: source, target: 0..<45, reused: 20)
        }
        for next in [start(20..<25), start(0..<90)] {
            #expect((next.source, next.tail) == (20, 45..<45))
            #expect(next.remark == .reused(from: 20, missed: 0))
        }
        #expect(start(23..<90).remark == .reused(from: 20, missed: 3))
        map = start(20..<90).map
        map.add(20..<90, at: 45)
        #expect([19, 20, 41].map { map.translate($0) } == [19, 45, 66])
    }

    @Test func `a mirror that ends behind a gap and before new records warns`() async throws {
        let (there, source) = try await ClusterClientTests.setUp(partitions: 2)
        let (here, target) = try await ClusterClientTests.setUp(partitions: 2)
        await there.with { $0.clusterID = "other" }
        try await ClusterClientTests.send(["a", "b", "c"], over: source)
        var loop = try await MirrorLoop.ofAll(from: source, to: target)
        // At 0 there is no gap, and at 2 nothing follows.
        for offset in Int64(0)...2 {
            let batch = try FetchedBatch(Self.batch(["a"], at: offset), of: Self.place, from: 0)
            var progress = CopyProgress(source: 0, target: 0)
            progress.read(batch, now: 0)
            progress.skip(to: batch.next)
            await confirmation(expectedCount: offset == 1 ? 1 : 0) { warned in
                loop.say = { _ in warned() }
                await loop.warnOfReplacedKeys([Self.place: progress])
            }
        }
        for client in [source, target] { await client.close() }
        for broker in [there, here] { await broker.stop() }
    }

    @Test func `a gap behind copied records tells how long the pause was`() throws {
        var progress = CopyProgress(source: 0, target: 0)
        func copy(at offset: Int64, now: Int64) throws {
            let batch = try FetchedBatch(Self.batch(["a"], at: offset), of: Self.place, from: 0)
            progress.read(batch, now: now)
            progress.send(try #require(try BatchCopy(batch)), next: batch.next)
        }
        try copy(at: 5, now: 50_000)
        try copy(at: 9, now: 50_010)
        #expect(progress.lagAtGap == 10, "what was compacted before the first copy does no harm")
        try copy(at: 10, now: 90_000)
        #expect(progress.lagAtGap == 10, "nor does a pause without a gap")
        try copy(at: 12, now: 90_000)
        #expect(progress.lagAtGap == 40_000)
        let noted = try JSONText.roundTrip(CopyPosition(progress, topics: []))
        #expect(CopyStart(after: noted, topics: [], source: 0..<13, target: 0..<0).time == 50_000)
        progress.time = 86_400_000
        try copy(at: 13, now: 100_000)
        try copy(at: 15, now: 200_000)
        #expect(progress.lagAtGap == 100_000, "a clock that was ahead hides no later pause")
    }

    @Test func `the same dead letters wait in a copy, and those that came meanwhile`() throws {
        var progress = CopyProgress(source: 100, target: 0)
        // Others write the offsets 0 and 3.
        for (source, target) in [(Int64(100), Int64(1)), (102, 4), (104, 6)] {
            let batch = try FetchedBatch(
                Self.batch(["a", "b"], at: source),
                of: Self.place,
                from: 0
            )
            progress.send(try #require(try BatchCopy(batch)), next: batch.next)
            progress.written(at: target)
        }
        let saved = GroupOffset(offset: 105, note: "103")
        #expect(progress.translate(saved, ofGroup: "other") == GroupOffset(offset: 7, note: "103"))
        let letters = RetriedLetters(progress.translate(saved, ofGroup: RetriedLetters.group))
        func waiting(_ letters: RetriedLetters, isHalf: Bool) -> [Int64] {
            (letters.start..<8).filter { letters.waits($0, isHalf: isHalf) }
        }
        #expect(waiting(letters, isHalf: false) == [0, 3, 7])
        #expect(waiting(letters, isHalf: true) == [0, 3, 5, 6, 7])
        #expect(waiting(letters.advanced(to: 2, without: []), isHalf: true) == [3, 5, 6, 7])
        #expect(waiting(letters.advanced(to: 8, without: [0, 6]), isHalf: true) == [0, 6, 7])
        #expect(letters.advanced(to: 8, without: []).committed == GroupOffset(offset: 8, note: "8"))
    }

    // MARK: Through a broker

    @Test func `whole batches go from one topic to another one`() async throws {
        let (broker, client) = try await ClusterClientTests.setUp()
        await broker.create("copy")
        let values = (0..<300).map { "value \($0)" }
        var options = ProducerOptions()
        options.batchBytesMax = 500
        options.codec = .gzip
        try await ClusterClientTests.send(values, over: client, options: options)
        let copies = Mutex<[BatchCopy]>([])
        try await client.read([Self.place: 0..<300]) { batch in
            let copy = try BatchCopy(batch)
            copies.withLock { $0 += copy.map { [$0] } ?? [] }
        }
        let offsets = Mutex<[Int64]>([])
        let producer = await Producer(client) { _, report in
            #expect(report.error == nil)
            offsets.withLock { $0.append(report.baseOffset) }
        }
        let all = copies.withLock { $0 }
        #expect(all.count > 3)
        for copy in all { try await producer.send(copy, to: PartitionName("copy", 0)) }
        await producer.flush()
        #expect(offsets.withLock { $0 } == all.map { $0.offsets[0].lowerBound })
        let read = Mutex<[String]>([])
        try await client.read([PartitionName("copy", 0): 250..<300]) { batch in
            let records = try batch.records()
            read.withLock { $0 += records.map { String(decoding: $0.value ?? [], as: UTF8.self) } }
        }
        #expect(read.withLock { $0 } == Array(values[250...]))
        await producer.close()
        await client.close()
        await broker.stop()
    }

    @Test func `a reader that is paused asks for nothing more until it goes on`() async throws {
        let (broker, client) = try await ClusterClientTests.setUp()
        _ = try await client.describe(topic: "orders")
        let seen = Mutex<Int>(0)
        let consumer = await Consumer(client, from: [(Self.place, 0)]) { event in
            if case .batch(let batch) = event {
                seen.withLock { $0 += Int(batch.header.recordCount) }
            }
        }
        consumer.pause(true)
        consumer.pause(false)
        try await ClusterClientTests.send(["a", "b"], over: client)
        while seen.withLock({ $0 }) < 2 { try await Task.sleep(for: .milliseconds(5)) }
        await consumer.stop()
        await client.close()
        await broker.stop()
    }
}
