import Compression
import Disk
import KafkaProtocol
import Metadata
import Model
import NIOCore
import NIOEmbedded
import RecordBatch
import Testing

@testable import BrokerServer

/// A batch with a right checksum whose records are whatever `bytes` say.
func batch(
    claiming count: Int,
    records bytes: [UInt8],
    codec: CompressionCodec = .none
) throws -> ByteBuffer {
    var builder = RecordBatchBuilder()
    for _ in 0..<count { builder.append(key: nil, value: [1], timestamp: 1_000) }
    return ByteBuffer(bytes: builder.build(codec: codec.rawValue) { _ in bytes })
}

/// A sound batch, compressed.
func testBatch(
    _ values: [String],
    codec: CompressionCodec,
    producer: (id: Int64, epoch: Int16, baseSequence: Int32)? = nil,
    timestamp: Int64 = 1_000
) throws -> ByteBuffer {
    var builder = RecordBatchBuilder()
    builder.producer = producer
    for (place, value) in values.enumerated() {
        builder.append(key: nil, value: Array(value.utf8), timestamp: timestamp + Int64(place))
    }
    let bytes = try builder.build(codec: codec.rawValue) { bytes throws(CompressionError) in
        try codec.compress(bytes)
    }
    return ByteBuffer(bytes: bytes)
}

@Suite struct RecordRulesTests {
    private func refusal(
        _ batch: ByteBuffer,
        _ rules: RecordRules = RecordRules(),
        now: Int64 = 0
    ) throws -> ProduceRefusal? {
        let header = try #require(batch.withUnsafeReadableBytes { RecordBatchHeader($0) })
        switch rules.admit(batch, header, now: now) {
        case .success(let admitted):
            #expect(admitted.recompressed == nil && admitted.maxTimestamp == nil)
            return nil
        case .failure(let refusal): return refusal
        }
    }

    @Test(arguments: CompressionCodec.allCases)
    func `sound batches pass and garbage does not, whatever the codec`(
        codec: CompressionCodec
    ) throws {
        #expect(try refusal(testBatch(["a", "b"], codec: codec)) == nil)
        let garbage = try codec.compress(Array("no records at all".utf8))
        let refused = try refusal(batch(claiming: 2, records: garbage, codec: codec))
        #expect(refused?.error == .invalidRecord)
        #expect(refused?.records == [0])
        guard codec != .none else { return }
        let torn = try refusal(batch(claiming: 2, records: [1, 2, 3], codec: codec))
        #expect(torn == ProduceRefusal(.invalidRecord, "damaged \(codec.name) stream"))
    }

    @Test func `framing at which consumers stop or lose records is refused`() throws {
        let whole = RecordBatchBuilder.single(key: nil, value: [1], timestamp: 1_000)
        let record = Array(whole[RecordBatchHeader.size...])
        let (gzip, lz4) = (CompressionCodec.gzip, CompressionCodec.lz4)
        let skipped: [UInt8] = [0x50, 0x2a, 0x4d, 0x18, 0, 0, 0, 0]
        var emptyBlock = try lz4.compress(record)
        emptyBlock.insert(contentsOf: [0, 0, 0, 0x80], at: 7)
        var snappy = try CompressionCodec.snappy.compress(record)
        snappy[11] = 0
        let streams: [(CompressionCodec, [UInt8])] = try [
            (gzip, gzip.compress([]) + gzip.compress(record)),
            (lz4, lz4.compress([]) + lz4.compress(record)),
            (lz4, skipped + lz4.compress(record)), (lz4, emptyBlock), (.snappy, snappy),
        ]
        for (codec, stream) in streams {
            let refused = try refusal(batch(claiming: 1, records: stream, codec: codec))
            #expect(refused?.error == .invalidRecord, "\(codec)")
            #expect(try codec.decompress(stream, limit: 100) == record)
        }
    }

    @Test func `streams that Java's client cannot read are refused`() throws {
        // Both are sound streams, of no bytes.
        let zlib: [UInt8] = [0x78, 0x9c, 3, 0, 0, 0, 0, 1]
        let linked: [UInt8] = [0x04, 0x22, 0x4d, 0x18, 0x40, 0x40, 0xc0, 0, 0, 0, 0]
        let gzip = try refusal(batch(claiming: 1, records: zlib, codec: .gzip))
        #expect(gzip == ProduceRefusal(.invalidRecord, "a zlib stream is marked as gzip"))
        let lz4 = try refusal(batch(claiming: 1, records: linked, codec: .lz4))
        #expect(lz4 == ProduceRefusal(.invalidRecord, "lz4 blocks must not depend on each other"))
        // What an earlier release has stored is still read.
        #expect(try CompressionCodec.gzip.decompress(zlib, limit: 1).isEmpty)
        #expect(try CompressionCodec.lz4.decompress(linked, limit: 1).isEmpty)
    }

    @Test(arguments: [CompressionCodec.gzip, .snappy, .lz4, .zstd])
    func `a batch that grows beyond the limit is refused by it`(codec: CompressionCodec) throws {
        var rules = RecordRules()
        rules.decompressedBytesMax = 100_000
        let zeros = try codec.compress([UInt8](repeating: 0, count: 1_000_000))
        let refused = try refusal(batch(claiming: 1, records: zeros, codec: codec), rules)
        #expect(refused?.error == .messageTooLarge)
        #expect(refused?.message.contains("more than 100000 bytes") == true)
    }

    @Test func `a bomb of a thousand to one does not pass`() throws {
        let limit = RecordRules(.defaults, messageBytesMax: 1 << 20).decompressedBytesMax
        #expect(limit < 1_000 << 20)
        let larger = RecordRules(.defaults, messageBytesMax: 100 << 20)
        #expect(larger.decompressedBytesMax == 100 << 20)
    }

    @Test func `a topic's settings for keys and times are kept`() throws {
        let configs = TopicConfigs([
            ConfigEntry("cleanup.policy", "compact"),
            ConfigEntry("message.timestamp.before.max.ms", "500"),
            ConfigEntry("message.timestamp.after.max.ms", "100"),
        ])
        var rules = RecordRules(configs, messageBytesMax: 1 << 20)
        #expect(rules.limitsTimes)
        let keyless = try refusal(testBatch(["a"], codec: .none), rules, now: 1_000)
        #expect(keyless?.error == .invalidRecord && keyless?.records == [0])
        rules.needsKeys = false
        // The second record is of 1,001.
        let two = try testBatch(["a", "b"], codec: .zstd)
        for (now, record) in [(900, 1), (901, nil), (1_500, nil), (1_501, 0)] as [(Int64, Int32?)] {
            let refused = try refusal(two, rules, now: now)
            #expect(refused?.records == record.map { [$0] }, "at \(now)")
            #expect(refused == nil || refused?.error == .invalidTimestamp)
        }
        #expect(!RecordRules(.defaults, messageBytesMax: 1).limitsTimes)
    }

    @Test(arguments: [Int64.min, Int64.min + 999])
    func `the earliest times are too old for a topic with a limit`(time: Int64) throws {
        let old = try testBatch(["a"], codec: .none, timestamp: time)
        let header = try #require(old.withUnsafeReadableBytes { RecordBatchHeader($0) })
        var rules = RecordRules()
        _ = try rules.admit(old, header, now: 1_000).get()
        rules.pastMax = 500
        #expect(try refusal(old, rules, now: 1_000)?.error == .invalidTimestamp)
    }

    @Test func `a header that tells another greatest time than the records is found out`() throws {
        for codec in CompressionCodec.allCases {
            let batch = try testBatch(["a", "b"], codec: codec)
            var header = try #require(batch.withUnsafeReadableBytes { RecordBatchHeader($0) })
            #expect(try RecordRules().admit(batch, header, now: 0).get().maxTimestamp == nil)
            for wrong in [Int64.max, 0] {
                header.maxTimestamp = wrong
                let admitted = try RecordRules().admit(batch, header, now: 0).get()
                #expect(admitted.maxTimestamp == 1_001)
            }
        }
    }

    @Test func `every record at fault is named, up to a limit, and one without time is none`()
        throws
    {
        var rules = RecordRules()
        rules.pastMax = 10
        var builder = RecordBatchBuilder()
        for time: Int64 in [100, 50, 95, -1, 60] {
            builder.append(key: nil, value: [1], timestamp: time)
        }
        let refused = try refusal(ByteBuffer(bytes: builder.build()), rules, now: 100)
        #expect(refused?.error == .invalidTimestamp && refused?.records == [1, 4])
        #expect(
            refused?.message == "records 1, 4: its time is further from now than the topic allows"
        )
        let many = try testBatch(Array(repeating: "", count: 5_000), codec: .zstd)
        #expect(try refusal(many, rules, now: 1 << 40)?.records == Array(0..<100))
    }

    @Test(arguments: CompressionCodec.allCases, CompressionCodec.allCases)
    func `a batch gets the topic's codec and keeps the rest`(
        from source: CompressionCodec,
        to target: CompressionCodec
    ) throws {
        let type = target.rawValue == 0 ? "uncompressed" : target.name
        let configs = TopicConfigs([ConfigEntry("compression.type", type)])
        var rules = RecordRules(configs, messageBytesMax: 1 << 20)
        rules.checksRecords = false
        let values = (0..<50).map { "a value \($0) that compresses" }
        let batch = try testBatch(values, codec: source, producer: (7, 2, 30))
        let old = try #require(batch.withUnsafeReadableBytes { RecordBatchHeader($0) })
        guard let changed = try rules.admit(batch, old, now: 0).get().recompressed else {
            #expect(source == target)
            return
        }
        let new = try changed.withUnsafeReadableBytes { try RecordBatchHeader.validate($0).get() }
        var expected = old
        expected.length = Int32(changed.readableBytes - 12)
        expected.crc = new.crc
        expected.attributes = RecordBatchHeader.Attributes(rawValue: Int16(target.rawValue))
        #expect(new == expected && source != target)
        let packed = Array(changed.readableBytesView.dropFirst(RecordBatchHeader.size))
        let plain = try testBatch(values, codec: .none, producer: (7, 2, 30))
        #expect(
            try target.decompress(packed, limit: 1 << 20)
                == Array(plain.readableBytesView.dropFirst(RecordBatchHeader.size))
        )
        // It must fit in its new form, too.
        rules.messageBytesMax = changed.readableBytes - 1
        #expect(throws: ProduceRefusal.self) { try rules.admit(batch, old, now: 0).get() }
    }
}

@Suite struct RecordInspectorTests {
    private final class Connection {}

    private let loop = EmbeddedEventLoop()
    private let thread = ManualExecutor()

    /// - Parameter dense: its second thread; by default it has only one.
    private func makeInspector(
        dense: ManualExecutor? = nil,
        madeBytesMax: Int = 32 << 20,
        turnTimeMax: Duration = .milliseconds(50)
    ) -> RecordInspector {
        let dense = dense ?? thread
        return RecordInspector(
            eventLoop: loop,
            executor: thread,
            denseExecutor: dense,
            madeBytesMax: madeBytesMax,
            turnTimeMax: turnTimeMax
        )
    }

    private func inspect(
        _ inspector: RecordInspector,
        _ buffer: ByteBuffer,
        of connection: Connection,
        from address: String = "",
        rules: RecordRules = RecordRules(),
        _ completion: @escaping (ProduceRefusal?) -> Void
    ) throws {
        let header = try #require(buffer.withUnsafeReadableBytes { RecordBatchHeader($0) })
        let batch = RecordInspector.Batch(buffer, header, rules)
        inspector.inspect(batch, of: ObjectIdentifier(connection), from: address) { result in
            switch result {
            case .success: completion(nil)
            case .failure(let refusal): completion(refusal)
            }
        }
    }

    @Test func `short batches that become long ones take several turns`() throws {
        let inspector = makeInspector(turnTimeMax: .seconds(999))
        var rules = RecordRules()
        rules.codec = CompressionCodec.none
        let zeros = String(repeating: "0", count: RecordInspector.turnBytesMax)
        #expect(try order(inspector, testBatch([zeros], codec: .snappy), rules) == [0, 1, 9, 2])
    }

    private func denseBatch() throws -> ByteBuffer {
        try testBatch([String(repeating: "0", count: 100_000)], codec: .zstd)
    }

    @Test func `dense batches delay no usual ones, and their addresses take turns`() throws {
        let second = ManualExecutor()
        let inspector = makeInspector(dense: second, turnTimeMax: .seconds(999))
        let connections = (0..<6).map { _ in Connection() }
        let (dense, usual) = (try denseBatch(), try testBatch(["x"], codec: .zstd))
        var done: [Int] = []
        func send(_ batch: ByteBuffer, _ number: Int, on place: Int, from address: String) throws {
            try inspect(inspector, batch, of: connections[place], from: address) { refusal in
                #expect(refusal == nil)
                done.append(number)
            }
        }
        for place in 0..<4 { try send(dense, place, on: place, from: "greedy") }
        try send(dense, 4, on: 4, from: "modest")
        try send(usual, 40, on: 4, from: "modest")
        try send(usual, 5, on: 5, from: "greedy")
        while thread.runOne() { loop.run() }
        #expect(done == [5])
        while second.runOne() || thread.runOne() { loop.run() }
        #expect(done == [5, 0, 1, 4, 40, 2, 3])
    }

    @Test(arguments: [-1, 9])
    func `a batch that may be slow to compress delays no usual ones`(level: Int) throws {
        let second = ManualExecutor()
        let inspector = makeInspector(dense: second)
        var rules = RecordRules()
        (rules.codec, rules.compressionLevel) = (.gzip, level)
        let connections = [Connection(), Connection()]
        var done: [Int] = []
        for (place, size) in [100_000, 100].enumerated() {
            let plain = try testBatch([String(repeating: "0", count: size)], codec: .none)
            try inspect(inspector, plain, of: connections[place], rules: rules) { refusal in
                if refusal == nil { done.append(place) }
            }
        }
        while thread.runOne() { loop.run() }
        #expect(done == (level == 9 ? [1] : [0, 1]))
        while second.runOne() { loop.run() }
        #expect(done.sorted() == [0, 1])
    }

    @Test func `batches that have waited for too long are refused without a look`() throws {
        let second = ManualExecutor()
        let inspector = makeInspector(dense: second, turnTimeMax: .zero)
        let connections = [Connection(), Connection()]
        var errors: [KafkaError?] = []
        for connection in connections + connections {
            try inspect(inspector, try denseBatch(), of: connection) { errors.append($0?.error) }
        }
        while thread.runOne() { loop.run() }
        loop.advanceTime(by: WorkTurns.waitMax)
        while second.runOne() || thread.runOne() { loop.run() }
        #expect(errors == [nil, .requestTimedOut, .requestTimedOut, .requestTimedOut])
        try inspect(inspector, testBatch(["x"]), of: connections[1]) { errors = [$0?.error] }
        #expect(errors == [nil], "nothing waits any more")
    }

    @Test func `a dense batch is recompressed when there is memory for it`() throws {
        let inspector = makeInspector(madeBytesMax: 1)
        var rules = RecordRules()
        rules.codec = .lz4
        let connections = [Connection(), Connection()]
        var count = 0
        for connection in connections {
            try inspect(inspector, try denseBatch(), of: connection, rules: rules) { refusal in
                if refusal == nil { count += 1 }
            }
        }
        while thread.runOne() { loop.run() }
        #expect(count == 1)
        inspector.release(1 << 20)
        while thread.runOne() { loop.run() }
        #expect(count == 2)
    }

    @Test func `what comes behind a heavy batch waits for it, and other connections do not`() throws
    {
        let inspector = makeInspector()
        let (first, second) = (Connection(), Connection())
        var done: [String] = []
        let heavy = try testBatch(["a"], codec: .gzip)
        let light = testBatch(["b"])
        try inspect(inspector, heavy, of: first) { done.append($0 == nil ? "heavy" : "refused") }
        try inspect(inspector, light, of: first) { _ in done.append("behind it") }
        try inspect(inspector, light, of: second) { _ in done.append("another") }
        #expect(done == ["another"])
        thread.runAll()
        #expect(done == ["another"], "completions come on the loop")
        loop.run()
        thread.runAll()
        loop.run()
        #expect(done == ["another", "heavy", "behind it"])
        // Nothing is under way any more: at once.
        try inspect(inspector, light, of: first) { _ in done.append("later") }
        #expect(done.last == "later")
    }

    /// In which order three batches of one connection are done, and one (9) of another that comes
    /// after the first of them.
    private func order(
        _ inspector: RecordInspector,
        _ batch: ByteBuffer,
        _ rules: RecordRules = RecordRules()
    ) throws -> [Int] {
        let (greedy, modest) = (Connection(), Connection())
        var done: [Int] = []
        for number in 0..<3 {
            try inspect(inspector, batch, of: greedy, rules: rules) { _ in done.append(number) }
        }
        _ = thread.runOne()
        loop.run()
        let other = try testBatch(["x"], codec: .lz4)
        try inspect(inspector, other, of: modest) { _ in done.append(9) }
        while thread.runOne() { loop.run() }
        return done
    }

    @Test func `a turn ends after its time, however short its batches are`() throws {
        let batch = try testBatch(["x"], codec: .zstd)
        let patient = makeInspector(turnTimeMax: .seconds(999))
        #expect(try order(patient, batch) == [0, 1, 2, 9])
        let strict = makeInspector(turnTimeMax: .zero)
        #expect(try order(strict, batch) == [0, 1, 9, 2])
    }

    @Test func `batches are recompressed while there is memory for them, and checked always`()
        throws
    {
        let inspector = makeInspector(madeBytesMax: 1)
        var rules = RecordRules()
        rules.codec = .lz4
        let batch = try testBatch(["x"], codec: .gzip)
        let header = try #require(batch.withUnsafeReadableBytes { RecordBatchHeader($0) })
        let connections = (0..<4).map { _ in Connection() }
        var made: [Int] = []
        func runAll() { while thread.runOne() { loop.run() } }
        for connection in connections.dropLast() {
            inspector.inspect(.init(batch, header, rules), of: ObjectIdentifier(connection)) {
                result in
                made.append((try? result.get().recompressed?.readableBytes) ?? 0)
            }
        }
        runAll()
        #expect(made.count == 1 && made[0] > 0)
        var isChecked = false
        try inspect(inspector, batch, of: connections[3]) { _ in isChecked = true }
        runAll()
        #expect(isChecked && made.count == 1)
        for count in 2...3 {
            inspector.release(made[0])
            runAll()
            #expect(made.count == count)
        }
    }

    @Test func `connections take turns`() throws {
        let inspector = makeInspector()
        let (greedy, modest) = (Connection(), Connection())
        var done: [Int] = []
        // Half a turn each.
        let bytes = [UInt8](repeating: 7, count: RecordInspector.turnBytesMax / 2)
        let large = try batch(claiming: 1, records: bytes)
        for number in 0..<6 {
            try inspect(inspector, large, of: greedy) { refusal in
                #expect(refusal?.error == .invalidRecord)
                done.append(number)
            }
        }
        try inspect(inspector, try testBatch(["x"], codec: .lz4), of: modest) { _ in done.append(9)
        }
        while thread.runOne() { loop.run() }
        #expect(done == [0, 9, 1, 2, 3, 4, 5])
    }
}
