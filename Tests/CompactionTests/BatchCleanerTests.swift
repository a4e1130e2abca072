import Compression
import Model
import RaftLog
import RecordBatch
import Testing

@testable import Compaction

/// A record of a drawn log.
struct StoredRecord: Equatable {
    var offset: Int64
    var key: String?
    var value: String?
    var timestamp: Int64
}

/// Batches end to end, as a partition holds them.
struct StoredLog {
    var batches: [[UInt8]] = []
    var nextOffset: Int64 = 0

    /// Appends a batch at the log's end, stamped as a leader does.
    mutating func append(
        _ records: [(key: String?, value: String?)],
        codec: CompressionCodec = .none,
        timestamp: Int64 = 1_000,
        producer: Int64 = 7,
        attributes: RecordBatchHeader.Attributes = []
    ) throws {
        var builder = RecordBatchBuilder()
        builder.producer = (producer, 1, Int32(truncatingIfNeeded: nextOffset))
        builder.attributes = attributes
        for (place, record) in records.enumerated() {
            builder.append(
                key: record.key.map { Array($0.utf8) },
                value: record.value.map { Array($0.utf8) },
                headers: place % 2 == 0 ? [] : [.init(key: [1], value: nil)],
                timestamp: timestamp + Int64(place)
            )
        }
        let built = try builder.build(codec: codec.rawValue) { bytes in
            try codec.compress(bytes)
        }
        var header = try #require(RecordBatchHeader(built))
        header.baseOffset = Offset(nextOffset)
        header.leaderEpoch = 3
        batches.append(header.batch(of: Array(built[RecordBatchHeader.size...])))
        nextOffset += Int64(records.count)
    }

    /// Appends the marker of a producer's transaction.
    mutating func end(_ producer: Int64, commits: Bool) throws {
        var builder = RecordBatchBuilder()
        builder.producer = (producer, 1, -1)
        builder.attributes = [.transactional, .control]
        builder.append(
            key: [0, 0, 0, commits ? 1 : 0],
            value: [0, 0, 0, 0, 0, 3],
            timestamp: 1_000
        )
        let built = builder.build()
        var header = try #require(RecordBatchHeader(built))
        header.baseOffset = Offset(nextOffset)
        batches.append(header.batch(of: Array(built[RecordBatchHeader.size...])))
        nextOffset += 1
    }

    /// Cleans all batches; those from `dirty` on were not cleaned before.
    mutating func clean(
        dirty: Int = 0,
        start: Int64 = 0,
        keysMax: Int = 1_000,
        deleteRetention: Int64 = 100,
        now: Int64 = 0,
        aborted: [BatchCleaner.Plan.Aborted] = []
    ) throws -> BatchCleaner.Tally {
        let cleaner = BatchCleaner(
            BatchCleaner.Plan(
                start: Offset(start),
                end: Offset(nextOffset),
                keysMax: keysMax,
                deleteRetention: deleteRetention,
                now: now,
                aborted: aborted
            )
        )
        for batch in batches[dirty...] { guard try cleaner.scan(batch) else { break } }
        batches = try batches.compactMap { batch in
            switch try cleaner.clean(batch) {
            case .whole: return batch
            case .smaller(let smaller, let maxTimestamp):
                let (old, new) = (RecordBatchHeader(batch), RecordBatchHeader(smaller))
                #expect(new?.maxTimestamp == maxTimestamp)
                #expect(new?.baseOffset == old?.baseOffset && new?.lastOffset == old?.lastOffset)
                #expect(new?.producerID == old?.producerID)
                #expect(new?.baseSequence == old?.baseSequence)
                #expect(new?.leaderEpoch == old?.leaderEpoch)
                #expect(new?.attributes.codec == old?.attributes.codec)
                #expect(new?.batchSize == smaller.count)
                #expect(crc32c(Array(smaller[21...])) == new?.crc)
                return smaller
            case .nothing: return nil
            }
        }
        return cleaner.tally
    }

    /// What a consumer reads.
    func read() throws -> [StoredRecord] {
        try batches.flatMap { batch in
            let header = try #require(RecordBatchHeader(batch))
            let codec = try #require(CompressionCodec(rawValue: header.attributes.codec))
            let bytes = try codec.decompress(
                Array(batch[RecordBatchHeader.size...]),
                limit: 1 << 20
            )
            var records = RecordIterator(bytes, count: header.recordCount)
            var read: [StoredRecord] = []
            while let record = records.next() {
                read.append(
                    StoredRecord(
                        offset: header.baseOffset.rawValue + Int64(record.offsetDelta),
                        key: record.key.map { String(decoding: $0, as: UTF8.self) },
                        value: record.value.map { String(decoding: $0, as: UTF8.self) },
                        timestamp: header.baseTimestamp + record.timestampDelta
                    )
                )
            }
            #expect(!records.isDamaged && read.count == Int(header.recordCount))
            return read
        }
    }

    /// The value of each key that is not deleted.
    func table() throws -> [String: String] {
        var table: [String: String] = [:]
        for record in try read() { if let key = record.key { table[key] = record.value } }
        return table
    }
}

@Suite struct BatchCleanerTests {
    @Test func `what is decompressed is counted`() throws {
        var log = StoredLog()
        try log.append([("a", String(repeating: "x", count: 100_000))], codec: .zstd)
        let cleaner = BatchCleaner(.init(start: 0, end: 1, keysMax: 9, deleteRetention: 0, now: 0))
        _ = try cleaner.scan(log.batches[0])
        _ = try cleaner.clean(log.batches[0])
        #expect(cleaner.bytesUnpacked / 100_000 == 2)
    }

    @Test(arguments: CompressionCodec.allCases)
    func `the latest record of each key stays as it was`(codec: CompressionCodec) throws {
        var log = StoredLog()
        try log.append([("a", "1"), ("b", "1"), ("a", "2")], codec: codec)
        try log.append([("b", "2"), ("b", "3")], codec: codec)
        try log.append([("c", "1")], codec: codec)
        let before = try log.read()
        let tally = try log.clean()
        #expect(tally == .init(records: 6, removed: 3, keyless: 0, unreadable: 0))
        #expect(try log.read() == [before[2], before[4], before[5]])
        // Nothing is left to do.
        let batches = log.batches
        _ = try log.clean(dirty: 3)
        #expect(log.batches == batches)
    }

    @Test func `records of an aborted transaction go, and replace nothing`() throws {
        var log = StoredLog()
        try log.append([("a", "1"), ("b", "1")])
        try log.append([("a", "2"), ("c", "2")], producer: 8, attributes: .transactional)
        try log.append([("b", "3")], producer: 9, attributes: .transactional)
        try log.end(8, commits: false)
        try log.end(9, commits: true)
        // The same producer's next one counts.
        try log.append([("c", "4")], producer: 8, attributes: .transactional)
        try log.end(8, commits: true)
        let tally = try log.clean(aborted: [.init(8, 2...5)])
        #expect(tally.records == 6 && tally.removed == 3)
        #expect(try log.read().map(\.offset) == [0, 4, 5, 6, 7, 8])
    }

    @Test func `a marker that says "committed" goes some time after its records`() throws {
        var log = StoredLog()
        try log.append([("a", "1")], producer: 8, attributes: .transactional)
        try log.end(8, commits: true)
        try log.append([("b", "1")], producer: 9, attributes: .transactional)
        try log.end(9, commits: false)
        try log.append([("a", "2")])
        func clean(now: Int64) throws -> [Int64] {
            _ = try log.clean(deleteRetention: 100, now: now, aborted: [.init(9, 2...3)])
            return try log.read().map(\.offset)
        }
        // A reader may be among the records that go now.
        #expect(try clean(now: 0) == [1, 3, 4])
        #expect(try clean(now: 1_000) == [1, 3, 4])
        let marker = try #require(RecordBatchHeader(log.batches[0]))
        #expect(marker.deleteHorizon == 1_100 && marker.attributes.contains(.control))
        #expect(try log.read()[0].timestamp == 1_000)
        #expect(try clean(now: 1_099) == [1, 3, 4])
        // The other one stays: readers are told of its transaction.
        #expect(try clean(now: 1_100) == [3, 4])
    }

    @Test func `batches without a record that stays go`() throws {
        var log = StoredLog()
        try log.append([("a", "1")])
        try log.append([("a", "2")])
        #expect(try log.clean().removed == 1)
        #expect(log.batches.count == 1)
    }

    @Test func `a deletion stays until its horizon has passed`() throws {
        var log = StoredLog()
        try log.append([("a", "1"), ("b", "1")])
        try log.append([("a", nil), ("c", "1")])
        let kept = try log.read()[1...]
        _ = try log.clean(deleteRetention: 100, now: 5_000)
        #expect(try log.read() == Array(kept), "times stay although the base is another one")
        let header = try #require(RecordBatchHeader(log.batches[1]))
        #expect(header.deleteHorizon == 5_100)
        // Later cleanings do not put it off.
        try log.append([("c", "2")])
        _ = try log.clean(dirty: 2, deleteRetention: 100, now: 5_099)
        #expect(try log.read().map(\.key) == ["b", "a", "c"])
        try log.append([("c", "3")])
        _ = try log.clean(dirty: 3, deleteRetention: 100, now: 5_100)
        #expect(try log.read().map(\.key) == ["b", "c"])
    }

    @Test(arguments: [false, true])
    func `a horizon makes no batch too large for the next cleaning`(losesRecord: Bool) throws {
        // The records have 7 bytes less than the limit; with a horizon each would grow by 9.
        let length = BatchCleaner.recordBytesMax - (losesRecord ? 40 : 32)
        let large = String(decoding: [UInt8](repeating: 0x78, count: length), as: UTF8.self)
        var records: [(key: String?, value: String?)] = [("a", nil), ("b", large)]
        if losesRecord { records.append(("a", nil)) }
        var log = StoredLog()
        try log.append(records, codec: .zstd)
        let first = try log.clean(now: 3 << 61)
        #expect(first.removed == (losesRecord ? 1 : 0))
        try log.append([("b", nil)])
        let second = try log.clean(dirty: 1, now: 3 << 61)
        try #require(second.unreadable == 0)
        #expect(try log.read().map(\.key) == ["a", "b"])
        #expect(try log.table().isEmpty)
    }

    @Test func `records without a key go`() throws {
        var log = StoredLog()
        try log.append([("a", "1"), (nil, "1"), (nil, "2")])
        try log.append([(nil, "3")])
        #expect(try log.clean() == .init(records: 4, removed: 3, keyless: 3, unreadable: 0))
        #expect(try log.read().map(\.offset) == [0])
    }

    @Test func `records that are forgotten or too young are left alone`() throws {
        var log = StoredLog()
        try log.append([("a", "1")])
        try log.append([("b", "1"), ("b", "2")])
        let cleaner = BatchCleaner(
            .init(start: 1, end: 2, keysMax: 9, deleteRetention: 0, now: 0)
        )
        #expect(try cleaner.scan(log.batches[0]))
        #expect(try !cleaner.scan(log.batches[1]))
        #expect(try cleaner.clean(log.batches[0]) == .nothing)
        #expect(try cleaner.clean(log.batches[1]) == .whole)
    }

    @Test func `without memory for all keys no deleted key comes back`() throws {
        var log = StoredLog()
        try log.append([("x", "old"), ("y", "old")])
        _ = try log.clean()
        // There is room for one key: that of x is not learnt, nor will it ever be.
        try log.append([("y", "new")])
        try log.append([("x", nil), ("z", "1")])
        _ = try log.clean(dirty: 1, keysMax: 1, deleteRetention: 0)
        #expect(try log.table() == ["y": "new", "z": "1"])
        let count = log.batches.count
        try log.append([("z", "2")])
        try log.append([("z", "3")])
        _ = try log.clean(dirty: count, deleteRetention: 0, now: 1 << 40)
        #expect(try log.table() == ["y": "new", "z": "3"])
    }

    @Test func `a deletion goes although the last offsets of its batch are empty`() throws {
        var log = StoredLog()
        try log.append([("x", "old")])
        try log.append([("x", nil)])
        var header = try #require(RecordBatchHeader(log.batches[1]))
        header.lastOffsetDelta += 1
        log.batches[1] = header.batch(of: Array(log.batches[1][RecordBatchHeader.size...]))
        log.nextOffset += 1
        _ = try log.clean(deleteRetention: 100)
        #expect(try log.read().map(\.offset) == [1])
        try log.append([("y", "1")])
        _ = try log.clean(dirty: 1, now: 100)
        #expect(try log.read().map(\.key) == ["y"])
    }

    @Test func `a single batch has room for all of its keys`() throws {
        var log = StoredLog()
        try log.append([("x", "old"), ("y", "old")])
        try log.append([("x", "new"), ("y", nil), ("z", "1")])
        try log.append([("a", "1"), ("b", "1")])
        // The last one finds no room behind it.
        let tally = try log.clean(dirty: 1, keysMax: 1, deleteRetention: 0)
        #expect(tally.lacksMemory && tally.removed == 2)
        #expect(try log.read().map(\.offset) == [2, 3, 4, 5, 6])
        let next = try log.clean(dirty: 1, keysMax: 2)
        #expect(!next.lacksMemory)
        #expect(try log.table() == ["x": "new", "z": "1", "a": "1", "b": "1"])
    }

    @Test func `a batch that cannot be read stays, with the deletions after it`() throws {
        var log = StoredLog()
        try log.append([("a", "1"), ("b", "1")], codec: .zstd)
        log.batches[0][RecordBatchHeader.size + 6] ^= 0xff
        let damaged = log.batches[0]
        try log.append([("a", nil), ("b", "2")])
        #expect(try log.clean(deleteRetention: 0).unreadable == 1)
        try log.append([("c", "1"), ("c", "2")])
        _ = try log.clean(dirty: 2, deleteRetention: 0, now: 1 << 40)
        #expect(log.batches[0] == damaged)
        log.batches.removeFirst()
        #expect(try log.read().map(\.key) == ["a", "b", "c"])
    }

    /// Logs of a few keys that grow and are cleaned in turn mean the same as ones never cleaned.
    @Test(arguments: 0..<40)
    func `cleaning changes no key's value`(seed: UInt64) throws {
        var random = SeededNumbers(state: seed)
        var (log, whole) = (StoredLog(), StoredLog())
        var now: Int64 = 0
        for _ in 0..<12 {
            let dirty = log.batches.count
            for _ in 0..<Int.random(in: 1...6, using: &random) {
                let records = (0..<Int.random(in: 1...5, using: &random)).map { _ in
                    (
                        Optional("\(Int.random(in: 0..<9, using: &random))"),
                        Int.random(in: 0..<3, using: &random) == 0
                            ? nil : "\(Int.random(in: 0..<999, using: &random))"
                    )
                }
                let codec = CompressionCodec.allCases.randomElement(using: &random) ?? .none
                try log.append(records, codec: codec, timestamp: now)
                try whole.append(records, codec: codec, timestamp: now)
            }
            now += Int64.random(in: 0...50, using: &random)
            _ = try log.clean(
                dirty: dirty,
                keysMax: Int.random(in: 1...12, using: &random),
                deleteRetention: .random(in: 0...60, using: &random),
                now: now
            )
            #expect(try log.table() == whole.table())
            // What stays is as it was, in order, up to the end.
            let (left, all) = (try log.read(), try whole.read())
            #expect(left.allSatisfy { all[Int($0.offset)] == $0 })
            #expect(left.map(\.offset) == left.map(\.offset).sorted())
            #expect(left.last?.offset == all.last?.offset)
        }
        #expect(try log.read().count < whole.read().count)
    }

    @Test func `no bytes trap`() throws {
        var log = StoredLog()
        try log.append([("a", "1"), ("a", nil), ("b", "2")])
        try log.append([("a", "1"), ("a", nil), ("b", "2")], codec: .lz4)
        var random = SeededNumbers(state: 1)
        for _ in 0..<20_000 {
            var batch = log.batches[Int.random(in: 0...1, using: &random)]
            for _ in 0..<Int.random(in: 1...4, using: &random) {
                batch[Int.random(in: 0..<batch.count, using: &random)] =
                    .random(in: 0...255, using: &random)
            }
            if Bool.random(using: &random) {
                batch.removeLast(Int.random(in: 0...90, using: &random))
            }
            let cleaner = BatchCleaner(
                .init(start: 0, end: .init(Int64.max), keysMax: 2, deleteRetention: 1, now: 1)
            )
            _ = try cleaner.scan(batch)
            _ = try cleaner.clean(batch)
        }
    }
}

/// The same numbers for the same seed.
struct SeededNumbers: RandomNumberGenerator {
    var state: UInt64

    mutating func next() -> UInt64 {
        state &+= 0x9e37_79b9_7f4a_7c15
        var word = state
        word = (word ^ word >> 30) &* 0xbf58_476d_1ce4_e5b9
        word = (word ^ word >> 27) &* 0x94d0_49bb_1331_11eb
        return word ^ word >> 31
    }
}
