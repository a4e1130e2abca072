import Model
import RecordBatch
import Testing
import ToolSupport

@testable import KafkaClient
@testable import MirrorVerb

/// How a mirror goes on after a crash if the copy has been compacted meanwhile.
@Suite(.timeLimit(.minutes(1))) struct CompactedCopyTests {
    /// Records such as "a1", whose first letter is the key; "-" is an offset without a record.
    private static func records(_ words: [String]) -> [FetchedRecord] {
        words.enumerated().filter { $0.element != "-" }.map { offset, word in
            FetchedRecord(
                offset: Int64(offset),
                timestamp: 1,
                key: Array(word.utf8.prefix(1)),
                value: Array(word.utf8),
                packedHeaders: PackedHeaders()
            )
        }
    }

    /// The offsets in the copy of those records of the source that count as copied.
    private static func places(of source: [String], in copy: [String]) -> [Int64] {
        var tail = CopiedTail(of: 0..<Int64(copy.count))
        tail.add(records(copy))
        var keys = tail.keys(from: 0)
        keys.add(records(source))
        tail.passOver(keys)
        var places: [Int64] = []
        for record in records(source) {
            guard let place = tail.find(record) else { break }
            places.append(place)
        }
        return places
    }

    @Test func `records that compaction has replaced in the copy count as copied`() {
        let copy = ["-", "b1", "a2"]
        #expect(Self.places(of: ["a1", "b1", "a2", "a3"], in: copy) == [0, 1, 2])
        #expect(Self.places(of: ["-", "b1", "a2", "a3"], in: copy) == [0, 2])
        #expect(Self.places(of: ["a2", "b1", "a2", "a2"], in: copy) == [0, 1, 2])
    }

    @Test func `a newer value is not taken for one that compaction has replaced`() {
        #expect(Self.places(of: ["-", "-", "a3"], in: ["-", "a2"]).isEmpty)
        // The last record is equal to a copied one, which is gone there.
        #expect(Self.places(of: ["-", "-", "-", "a3", "b1"], in: ["-", "b1", "a2"]).isEmpty)
        #expect(Self.places(of: ["-", "-", "c1", "a2"], in: ["-", "a2"]).isEmpty)
    }

    /// Copies records, and then takes away the note of that, as if the mirror had been killed.
    private func copyAndCrash(_ words: [String], _ two: TwoClusters) async throws {
        for broker in [two.there, two.here] {
            await broker.with { $0.clusterSettings["cleanup.policy"] = "compact" }
        }
        try await send(words, over: two.source)
        var loop = try await two.mirror()
        loop.pauses.note = .seconds(3_600)
        try await loop.run()
        await two.here.with { state in
            guard let last = state.topics[PositionTopic.name]?[0].batches.popLast(),
                let header = RecordBatchHeader(last)
            else { return }
            state.topics[PositionTopic.name]?[0].nextOffset = header.baseOffset.rawValue
        }
    }

    /// Writes each record in a batch of its own.
    private func send(_ words: [String], over client: ClusterClient) async throws {
        let producer = await Producer(client) { _, report in #expect(report.error == nil) }
        for word in words {
            var record = ClusterClientTests.record(word)
            record.key = Array(word.utf8.prefix(1))
            try await producer.send([record])
            await producer.flush()
        }
        await producer.close()
    }

    @Test func `a mirror doubles nothing in a copy that was compacted after a crash`() async throws
    {
        try await TwoClusters.run { two in
            try await copyAndCrash(["a1", "b1", "a2"], two)
            await two.here.with { state in _ = state.topics["orders"]?[0].batches.remove(at: 0) }
            try await send(["a3"], over: two.source)
            var loop = try await two.mirror()
            try await loop.run()
            #expect(await two.here.values("orders") == ["b1", "a2", "a3"])
        }
    }

    @Test func `a mirror tells of doubles if a record is gone without a newer one`() async throws {
        try await TwoClusters.run { two in
            try await copyAndCrash(["a1", "b1"], two)
            await two.here.with { state in _ = state.topics["orders"]?[0].batches.remove(at: 0) }
            var loop = try await two.mirror()
            let failure = await #expect(throws: ToolFailure.self) { try await loop.run() }
            #expect(failure?.message.hasSuffix("are here twice") == true)
            #expect(two.count("come here twice") == 1)
            #expect(await two.here.values("orders") == ["b1", "a1", "b1"])
        }
    }
}
