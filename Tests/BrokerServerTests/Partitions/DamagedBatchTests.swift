import Disk
import KafkaProtocol
import LogCapture
import Model
import NIOCore
import RaftHost
import Testing

@testable import BrokerServer

/// A partition with one copy and a damaged batch: clients lose that batch and nothing else.
@Suite struct DamagedBatchTests {
    /// A topic with so many batches of one record each, whose file was then changed.
    private func broker(
        _ count: Int32,
        change: (inout [UInt8]) -> Void
    ) async throws -> TestBroker {
        let first = try await TestBroker.start()
        try await first.createTopic("t")
        let client = try await first.client()
        for sequence in 0..<count {
            let batch = testBatch(["value \(sequence)"], producer: (7, 0, sequence))
            #expect(try await ServingTests.produce(client, "t", batch).errorCode == 0)
        }
        try await first.stop()
        let path = try #require(first.files.paths.first { $0.hasSuffix(".log") })
        var bytes = try #require(first.files.contents(of: path))
        change(&bytes)
        #expect(first.files.replaceContents(of: path, with: bytes))
        return try await TestBroker.start(after: first)
    }

    private func size() -> Int { testBatch(["value 0"], producer: (7, 0, 0)).readableBytes }

    @Test(arguments: [8, 66])
    func `only the damaged batch answers an error, and producing goes on`(
        place: Int
    ) async throws {
        // In the header, which the start reads, or among the records.
        let start = 2 * size()
        let broker = try await broker(5) { $0[start + place] ^= 0x10 }
        let client = try await broker.client()
        let next = try await ServingTests.untilLeader {
            let batch = testBatch(["value 5"], producer: (7, 0, 5))
            return try await ServingTests.produce(client, "t", batch)
        }
        #expect(next.errorCode == 0)
        #expect(next.baseOffset == 5)
        var codes: [Int16] = []
        for offset in Int64(0)..<6 {
            let request = ServingTests.fetchRequest("t", offset)
            let found = try await ServingTests.fetch(client, request)
            codes.append(found.errorCode)
            guard found.errorCode == 0 else { continue }
            #expect(found.highWatermark == 6)
            let bytes = found.records?.readableBytes ?? 0
            // What comes before it is given as a whole, and nothing behind it.
            #expect(bytes >= size() && bytes % size() == 0)
            if offset < 2 { #expect(bytes == Int(2 - offset) * size()) }
        }
        #expect(codes == [0, 0, KafkaError.corruptMessage.rawValue, 0, 0, 0])
        let lines = broker.log.lines.filter { $0.text.contains("offsets 2 to 2") }
        #expect(lines.count == 1)
        #expect(lines.first?.metadata["MARTLET_OFFSET"] == "2")
        try await broker.stop()
    }

    /// - Parameter isLarge: whether a state is saved because the entries are large, not many.
    @Test(arguments: [false, true])
    func `a damaged batch before the newest state is still known after a restart`(
        isLarge: Bool
    ) async throws {
        // Even the first state lies behind the damaged batch: there may be no time for a second.
        let bytes = UInt64(7 * size())
        let host = { @Sendable (options: inout RaftHostOptions) in
            if isLarge { options.stateEntryBytes = bytes } else { options.stateEntries = 7 }
        }
        let first = try await TestBroker.start(host: host)
        try await first.createTopic("t")
        var client = try await first.client()
        for sequence in Int32(0)..<9 {
            let batch = testBatch(["value \(sequence)"], producer: (7, 0, sequence))
            #expect(try await ServingTests.produce(client, "t", batch).errorCode == 0)
        }
        try await first.stop()
        #expect(first.files.paths.contains { $0.hasSuffix(".recent") })
        let path = try #require(first.files.paths.first { $0.hasSuffix(".log") })
        #expect(first.files.flipBit(of: path, at: (size() + 66) * 8))
        func isDamaged(_ broker: TestBroker) async throws -> Bool {
            try await broker.reference.run { broker in
                broker.shard.table.all.contains { $0.replica?.lacksEntries == true }
            }
        }
        let second = try await TestBroker.start(after: first, host: host)
        #expect(try await !isDamaged(second))
        client = try await second.client()
        _ = try await ServingTests.untilLeader {
            try await ServingTests.produce(client, "t", testBatch(["value 9"]))
        }
        let found = try await ServingTests.fetch(client, ServingTests.fetchRequest("t", 1))
        #expect(found.errorCode == KafkaError.corruptMessage.rawValue)
        #expect(try await isDamaged(second))
        try await second.stop()
        let third = try await TestBroker.start(after: second, host: host)
        #expect(try await isDamaged(third))
        try await third.stop()
    }

    @Test func `a batch that the disk refuses to read is not called lost`() async throws {
        let broker = try await broker(5) { _ in }
        await broker.waitForLeaders(of: "t")
        let client = try await broker.client()
        let path = try #require(broker.files.paths.first { $0.hasSuffix(".log") })
        broker.files.breakSector(of: path, at: 0)
        let request = ServingTests.fetchRequest("t", 2)
        let refused = try await ServingTests.fetch(client, request)
        #expect(refused.errorCode == KafkaError.kafkaStorageError.rawValue)
        let old = try await ServingTests.fetch(client, request, version: 5)
        #expect(old.errorCode == KafkaError.notLeaderOrFollower.rawValue)
        // The bad sector moves behind the end of the file.
        broker.files.breakSector(of: path, at: 1 << 30)
        #expect(try await ServingTests.fetch(client, request).errorCode == 0)
        try await broker.stop()
        let again = try await TestBroker.start(after: broker)
        #expect(!(broker.log.texts + again.log.texts).contains { $0.contains("topic trim") })
        try await again.stop()
    }
}
