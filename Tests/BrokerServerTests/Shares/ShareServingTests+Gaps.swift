import Compression
import KafkaProtocol
import Model
import NIOCore
import RecordBatch
import Testing

@testable import BrokerServer

// Batches in which some offsets have no record.
extension ShareServingTests {
    /// Records with these values; an empty one waits, and so leaves a gap.
    private func batch(_ values: [String], _ codec: CompressionCodec) throws -> ByteBuffer {
        let records = values.map { SampleRecord($0, $0.isEmpty ? ["martlet-delay": "1h"] : [:]) }
        return try SampleRecord.batch(records, codec: codec)
    }

    /// The offsets that a member gets when it asks for so many records.
    private func acquire(_ count: Int32, for member: ShareMember) async throws -> [Int64] {
        let response = try await member.call(member.requests.fetch(records: count, isExact: true))
        let ranges = response.responses.flatMap(\.partitions).flatMap(\.acquiredRecords)
        return ranges.flatMap { $0.firstOffset...$0.lastOffset }
    }

    private func lag(_ broker: TestBroker) async throws -> Int64? {
        try await broker.reference.run { broker in
            guard let partition = broker.shard.table.partition("t", 0) else { return nil }
            return partition.shares.groups["g"]?.lag(behind: partition.highWatermark.rawValue)
        }
    }

    @Test(arguments: [CompressionCodec.none, .zstd])
    func `empty offsets do not count towards an exact limit`(codec: CompressionCodec) async throws {
        let (broker, client) = try await start(topic: ["martlet.delay.enable": "true"])
        try await produce(client, batch(["", "", "a", "", "", "b", "c", "d", ""], codec))
        let member = try await ShareMember("1", broker)
        #expect(try await acquire(2, for: member) == [2, 5])
        #expect(try await acquire(3, for: member) == [6, 7])
        try await eventually { try await lag(broker) == 4 }
        #expect(try await member.say(.init(2, .release), .init(5...7, .accept)) == KafkaError.none)
        #expect(try await acquire(1, for: member) == [2])
        #expect(try await member.say(.init(2, .accept)) == KafkaError.none)
        try await eventually { try await lag(broker) == 0 }
        try await broker.stop()
    }

    @Test func `no member gets only empty offsets`() async throws {
        let (broker, client) = try await start(
            group: ["share.partition.max.record.locks": "2"],
            topic: ["martlet.delay.enable": "true"]
        )
        try await produce(client, batch(["", "", "a", ""], .none))
        let member = try await ShareMember("1", broker)
        let response = try await member.call(member.requests.fetch(isExact: false))
        #expect(ShareMember.got(response) == ["ax1"])
        try await eventually { try await lag(broker) == 1 }
        try await broker.stop()
    }

    @Test func `the empty offsets of a large batch are passed, too`() async throws {
        let (broker, client) = try await start(
            group: ["share.partition.max.record.locks": "2"],
            topic: ["martlet.delay.enable": "true"]
        )
        let large = String(repeating: "a", count: ShareBatch.openedBytesMax)
        try await produce(client, batch(["", "", large, ""], .zstd))
        let member = try await ShareMember("1", broker)
        let response = try await member.call(member.requests.fetch(isExact: false))
        let ranges = response.responses.flatMap(\.partitions).flatMap(\.acquiredRecords)
        #expect(ranges.flatMap { $0.firstOffset...$0.lastOffset } == [2])
        try await eventually { try await lag(broker) == 1 }
        try await broker.stop()
    }
}

extension ShareRulesTests {
    @Test func `only the wanted parts of a batch are listed`() throws {
        let bytes = testBatch(["a", "b"])
        var header = try #require(bytes.recordBatches.first).header
        header.lastOffsetDelta = 4
        let whole = ShareBatch(first: 0, last: 4)
        var room = ShareBatch.openedBytesMax
        let later = whole.withoutGaps(header, bytes, from: 1, partsMax: 1, room: &room)
        #expect(later.first == ShareBatch(first: 1, last: 1) && later.count == 2)
        let end = whole.withoutGaps(header, bytes, from: 2, room: &room)
        #expect(end == [ShareBatch(first: 0, last: 4, isSkipped: true)])
        // What was left out must not pass for an empty end.
        let cut = whole.withoutGaps(header, bytes, partsMax: 0, room: &room)
        #expect(cut.isEmpty)
    }

    @Test func `a batch with gaps stays whole if it is too large or cannot be read`() throws {
        let bytes = testBatch(["a", "b"])
        var header = try #require(bytes.recordBatches.first).header
        header.lastOffsetDelta = 4
        let whole = ShareBatch(first: 0, last: 4)
        var room = bytes.readableBytes - RecordBatchHeader.size + 1
        let parts = whole.withoutGaps(header, bytes, room: &room)
        let end = ShareBatch(first: 2, last: 4, isSkipped: true)
        #expect(parts == [ShareBatch(first: 0, last: 1), end] && room == 1)
        let large = whole.withoutGaps(header, bytes, room: &room)
        #expect(large == [whole] && room == 0)
        (header.recordCount, room) = (3, ShareBatch.openedBytesMax)
        let damaged = whole.withoutGaps(header, bytes, room: &room)
        #expect(damaged == [whole])
    }
}
