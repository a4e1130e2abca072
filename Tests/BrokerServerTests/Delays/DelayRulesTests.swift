import Captures
import Compression
import Metadata
import Model
import NIOCore
import RecordBatch
import Testing

@testable import BrokerServer

/// What headers ask for, and what a partition keeps of it.
@Suite struct DelayRulesTests {
    private let now: Int64 = 1_800_000_000_000
    private let rules = DelayRules(backoff: RetryBackoff(first: 100, last: 300), retryMax: 3)

    private func request(_ headers: [String: String]) throws -> DelayRules.Request {
        var record = Record(key: nil, value: nil, headers: SampleRecord("", headers).recordHeaders)
        return try rules.request(of: &record, now: now)
    }

    private func admit(_ batch: ByteBuffer) throws -> Result<AdmittedBatch, ProduceRefusal> {
        var all = RecordRules()
        (all.delays, all.messageBytesMax) = (rules, 10_000)
        let header = try #require(batch.withUnsafeReadableBytes { RecordBatchHeader($0) })
        return all.admit(batch, header, now: now)
    }

    @Test func `times are read with their units, and none lies in the past`() throws {
        for (text, wait) in [("0", 0), ("15", 15), ("15ms", 15), ("2s", 2_000), ("1h", 3_600_000)] {
            #expect(try request(["martlet-delay": text]) == .hold(.delayed, due: now + Int64(wait)))
        }
        #expect(try request(["martlet-delay": "5min"]) == .hold(.delayed, due: now + 300_000))
        #expect(try request(["martlet-deliver-at": "\(now + 5)"]) == .hold(.delayed, due: now + 5))
        #expect(try request(["martlet-deliver-at": "\(now - 5)"]) == .hold(.delayed, due: now))
        #expect(
            try request(["martlet-prepare": "a", "martlet-delay": "1m"])
                == .hold(.prepared, due: now + 60_000, name: "a")
        )
    }

    /// To compare it as text would take minutes.
    @Test func `a delay of half a million combining marks is refused unread`() throws {
        let marks = ["\u{301}", "\u{316}"].map { String(repeating: $0, count: 240_000) }.joined()
        #expect(throws: DelayRules.HeaderFlaw.self) { try request(["martlet-delay": "a" + marks]) }
    }

    @Test(arguments: [
        ["martlet-delay": ""], ["martlet-delay": "-1"], ["martlet-delay": "1.5s"],
        ["martlet-delay": "367d"], ["martlet-delay": "99999999999999999999d"],
        ["martlet-deliver-at": "1800000000"], ["martlet-deliver-at": "9223372036854775807"],
        ["martlet-deliver-at": "0"], ["martlet-deliver-at": "99999999999"],
        ["martlet-delay": "1", "martlet-deliver-at": "1800000000000"],
        ["martlet-prepare": ""], ["martlet-prepare": "a;b"], ["martlet-commit": "a\n"],
        ["martlet-commit": "a", "martlet-rollback": "a"],
        ["martlet-commit": "a", "martlet-delay": "1"],
        ["martlet-retry": "", "martlet-prepare": "a"],
        ["martlet-retry": "", "martlet-delivery-count": "0"],
    ])
    func `a bad header is refused by its name and its record`(headers: [String: String]) throws {
        let batch = try SampleRecord.batch([SampleRecord("good"), SampleRecord("bad", headers)])
        let refusal = try #require(throws: ProduceRefusal.self) { try admit(batch).get() }
        #expect(refusal.error == .invalidRecord && refusal.records == [1])
        #expect(headers.keys.contains { refusal.reason.contains($0) })
    }

    @Test func `retries are counted and wait longer each time, until the message is dead`() throws {
        var record = Record(key: nil, value: nil)
        var requests: [DelayRules.Request] = []
        for number in 1...4 {
            record.headers.append(Record.Header(name: "martlet-retry", text: "fault\n\(number)"))
            requests.append(try rules.request(of: &record, now: now))
        }
        let waits: [DelayRules.Request] = [100, 200, 300].map { .hold(.delayed, due: now + $0) }
        #expect(requests == waits + [.hold(.dead, due: now)])
        #expect(record.headers.count == 3)
        #expect(record.headers.text(of: "martlet-delivery-count") == "4")
        let history = (1...4).map { "\(now) fault \($0)" }.joined(separator: "\n")
        #expect(record.headers.text(of: "martlet-retry-history") == history)
        #expect(RetryBackoff(first: 1 << 34, last: 5).milliseconds(afterDelivery: .max) == 1 << 34)
    }

    @Test(arguments: [(CompressionCodec.gzip, 6), (.lz4, 2), (.lz4, 9), (.zstd, 9)])
    func `due messages are not compressed at slow levels`(codec: CompressionCodec, quick: Int) {
        #expect(DueMessageWriter.level(for: codec, wanted: quick) == quick)
        #expect(DueMessageWriter.level(for: codec, wanted: quick + 1) == nil)
    }

    @Test(arguments: CompressionCodec.allCases)
    func `plain records keep their offsets and their codec`(codec: CompressionCodec) throws {
        let later = ["martlet-delay": "1s"]
        let records = [SampleRecord("a", later), SampleRecord("b"), SampleRecord("c", later)]
        let admitted = try admit(SampleRecord.batch(records, codec: codec)).get()
        let (plain, next) = try SampleRecord.read(admitted.recompressed)
        #expect(plain.map(\.value) == ["b"] && plain.map(\.offset) == [1] && next == 3)
        let header = admitted.recompressed?.withUnsafeReadableBytes { RecordBatchHeader($0) }
        #expect(header?.attributes.codec == codec.rawValue)
        #expect(admitted.held?.records.note.steps.count == 2)
        let other = [SampleRecord("martlet-delay", ["martlet-due-at": "1"])]
        #expect(try admit(SampleRecord.batch(other, codec: codec)).get().bytesMade == 0)
    }

    @Test func `transactions, and messages that are too large, are refused`() throws {
        let small = SampleRecord("a", ["martlet-delay": "1"])
        let batch = try SampleRecord.batch([small], producer: (1, 0, 0), attributes: .transactional)
        #expect(throws: ProduceRefusal.self) { try admit(batch).get() }
        let large = SampleRecord(String(repeating: "a", count: 20_000), small.headers)
        let refusal = #expect(throws: ProduceRefusal.self) {
            try admit(SampleRecord.batch([large], codec: .gzip)).get()
        }
        #expect(refusal?.error == .messageTooLarge)
    }

    @Test(arguments: ["martlet-delay", "martlet-retry", "martlet-prepare"])
    func `the largest message that is taken fits its topic when it is due`(header: String) throws {
        var largest: [UInt8] = []
        for count in 9_700...10_000 {
            let record = SampleRecord(String(repeating: "a", count: count), [header: "1"])
            guard case .success(let admitted) = try admit(SampleRecord.batch([record])) else {
                break
            }
            largest = admitted.held?.records.bytes ?? []
        }
        let held = HeldMessage(id: 1, .delayed, due: now, entry: 1, position: 0, length: 0)
        let read = ReadMessage(message: held, bytes: largest)
        let size = DueMessageWriter.batch(of: [read], RecordRules(), now: now).count
        #expect((9_998...10_000).contains(size))
    }

    @Test func `headers and histories without end are not read into memory`() throws {
        var many = SampleRecord("a", ["martlet-due-at": "1"])
        for number in 0..<DelayRules.headersMax { many.headers["\(number)"] = "" }
        #expect(try admit(SampleRecord.batch([many])).get().held == nil)
        many.headers["martlet-commit"] = "a"
        let large = SampleRecord(String(repeating: "a", count: 20_000), ["martlet-commit": "a"])
        for (record, words) in [(many, "1000 headers"), (large, "more than 10000")] {
            let refusal = #expect(throws: ProduceRefusal.self) {
                try admit(SampleRecord.batch([record], codec: .gzip)).get()
            }
            #expect(refusal?.reason.hasSuffix(words) == true)
        }
        let history = "early" + String(repeating: "\n", count: 5_000) + "late"
        let failed = SampleRecord("", ["martlet-retry": "x", "martlet-retry-history": history])
        var record = Record(key: nil, value: nil, headers: failed.recordHeaders)
        _ = try rules.request(of: &record, now: now)
        #expect(record.headers.text(of: "martlet-retry-history") == "late\n\(now) x")
    }
}

/// The index of held messages.
@Suite struct HeldMessagesTests {
    private func take(_ note: DelayNote, at index: LogIndex, _ held: inout HeldMessages) throws {
        let head = note.head()
        let read = try #require(DelayNote.read((head + [1, 2, 3])[...]))
        #expect(read.note == note && read.headBytes == head.count)
        held.take(note, headBytes: head.count, at: index, term: 2) { _ in }
    }

    @Test func `a note counts with its own batch and no other, also over a saved state`() throws {
        var before = HeldMessages()
        let step = DelayNote.Step.add(.prepared, due: 5, name: "n", length: 20)
        try take(DelayNote(time: 1, batchChecksum: 77, steps: [step]), at: 10, &before)
        #expect(before.messages.count == 0 && before.firstNeededEntry == 10)
        let batches: [(UInt32, LogIndex, Term, Int)] = [
            (77, 11, 2, 1), (78, 11, 2, 0), (77, 12, 2, 0), (77, 11, 3, 0),
        ]
        for (checksum, index, term, count) in batches {
            var held = try #require(HeldMessages.read(before.encoded()))
            held.takeBatch(checksum: checksum, at: index, term: term) { _ in }
            #expect(held.count(.prepared) == count && !held.awaitsBatch)
        }
    }

    @Test func `half messages that are decided leave no memory behind`() throws {
        var held = HeldMessages()
        let names = (0..<100).map { "n\($0)" }
        let added = names.map { DelayNote.Step.add(.prepared, due: 1, name: $0, length: 20) }
        try take(DelayNote(time: 1, steps: added), at: 10, &held)
        let decided = names.map { DelayNote.Step.decide(name: $0, .rollback) }
        try take(DelayNote(time: 1, steps: decided), at: 11, &held)
        #expect(held.halves.capacity <= 16 && held.names.capacity <= 16)
    }

    @Test func `the first decision counts, and a move brings nothing back`() throws {
        var held = HeldMessages()
        let steps = ["a", "b", "a"].map {
            DelayNote.Step.add(.prepared, due: 1, name: $0, length: 20)
        }
        try take(DelayNote(time: 1, steps: steps), at: 10, &held)
        let decisions: [DelayNote.Step] = [
            .decide(name: "a", .commit), .decide(name: "b", .rollback),
            .decide(name: "a", .rollback), .decide(name: "b", .commit),
        ]
        try take(DelayNote(time: 9, steps: decisions), at: 11, &held)
        let ids = (0..<3).map { UInt64(10 << 20 | $0) }
        let move = DelayNote(time: 9, steps: ids.map { .move(id: $0, length: 20) })
        try take(move, at: 12, &held)
        #expect(ids.map { held.messages[$0]?.due } == [9, nil, 9])
        #expect(held.messages[ids[2]]?.position == UInt32(DelayNote.start + move.head().count + 40))
        #expect(held.firstNeededEntry == 12 && held.weight == 2 && held.names.isEmpty)
    }

    @Test func `what stands in for a lost state leads to the same messages`() throws {
        func half(_ name: String) -> DelayNote.Step {
            .add(.prepared, due: 1, name: name, length: 9)
        }
        let ids = (0..<3).map { UInt64(10 << 20 | $0) }
        let later: [[DelayNote.Step]] = [
            ids.map { .move(id: $0, length: 9) }, [half("a"), half("b")],
            [.decide(name: "a", .commit, last: ids[0]), .decide(name: "c", .rollback)],
        ]
        func replay(_ held: inout HeldMessages) throws {
            for (place, steps) in later.enumerated() {
                try take(DelayNote(time: 1, steps: steps), at: LogIndex(20 + UInt64(place)), &held)
            }
        }
        var held = HeldMessages()
        try take(DelayNote(time: 1, steps: ["a", "b", "c"].map(half)), at: 10, &held)
        try replay(&held)
        #expect(held.count(.delayed) == 1 && held.halves["a"]?.ids == [21 << 20])
        var other = try #require(HeldMessages.read(held.added(through: 15).encoded()))
        #expect(other.messages.count == 2)
        try replay(&other)
        #expect(other.encoded() == held.encoded())
    }

    @Test func `pages and queue do what a plain list does`() {
        var (random, pages, queue) = (SeededRandom(1), HeldPages(), DueQueue())
        var list: [HeldMessage] = []
        for id in UInt64(1)...1_500 {
            let (due, entry) = (Int64(random.below(50)), LogIndex(UInt64(1 + random.below(900))))
            list.append(HeldMessage(id: id, .dead, due: due, entry: entry, position: 1, length: 9))
            _ = pages.append(list[list.count - 1])
            queue.insert(DueQueue.Item(due: due, id: id))
        }
        list.sort { ($0.due, $0.id) > ($1.due, $1.id) }
        while let next = list.popLast() {
            #expect(queue.first?.id == next.id && pages.remove(next.id) == next)
            queue.removeFirst()
            if list.count % 50 == 0 { #expect(pages.oldestEntry == list.map(\.entry).min()) }
        }
        #expect(pages.count == 0 && MemoryLayout<HeldMessage>.stride == 32)
    }

    @Test func `many partitions are looked at twice a second, also at the full second`() {
        let ticks: [UInt64] = Array(1...10)
        #expect(ticks.allSatisfy { DelayService.looks(atTick: $0, partitions: 1_000) })
        #expect(ticks.filter { DelayService.looks(atTick: $0, partitions: 1_001) } == [5, 10])
    }

    @Test func `no delayed message is due before 1970`() {
        #expect(HeldMessage(id: 1, .delayed, due: .min, entry: 1, position: 1, length: 9).due == 0)
    }

    @Test func `no damaged note or state ends the process`() throws {
        var held = HeldMessages()
        let steps: [DelayNote.Step] = [
            .add(.prepared, due: 1, name: "a", length: 9), .remove(id: 1),
        ]
        try take(DelayNote(time: 1, steps: steps), at: 10, &held)
        try take(DelayNote(time: 1, batchChecksum: 1, steps: steps), at: 11, &held)
        let whole = held.encoded()
        #expect(HeldMessages.read(whole)?.encoded() == whole)
        for place in whole.indices {
            var bytes = whole
            bytes[place] = 255
            var read = HeldMessages.read(bytes)
            read?.takeBatch(checksum: 1, at: 12, term: 2) { _ in }
            #expect(HeldMessages.read(Array(whole[..<place]))?.awaitsBatch != true)
        }
    }
}
