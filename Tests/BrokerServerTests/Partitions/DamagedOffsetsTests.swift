import Disk
import KafkaProtocol
import LogCapture
import Model
import Testing

@testable import BrokerServer

/// The only copy of a partition of `__consumer_offsets` has a damaged batch.
@Suite struct DamagedOffsetsTests {
    private let name = "__consumer_offsets"

    private func isDamaged(_ broker: TestBroker) async throws -> Bool {
        try await broker.reference.run { broker in
            broker.shard.table.all.contains { $0.isDamagedCoordinator }
        }
    }

    @Test func `a trim ends the damage and keeps the offsets`() async throws {
        let first = try await RetentionTests.broker()
        try await first.createTopic("t")
        try await first.createTopic(name)
        var client = try await first.client()
        for offset in Int64(1)...3 { try await RetentionTests.commit(offset, client) }
        let refused = try await RetentionTests.delete(client, name, before: -1)
        #expect(refused.error == KafkaError.invalidTopicException.rawValue)
        try await first.stop()
        // The other topic has no records.
        let path = first.files.paths.first { path in
            let bytes = first.files.contents(of: path) ?? []
            return path.hasSuffix(".log") && bytes.contains { $0 != 0 }
        }
        #expect(first.files.flipBit(of: try #require(path), at: 66 * 8))

        let second = try await RetentionTests.broker(after: first)
        client = try await second.client()
        try await RetentionTests.waitForOffset(3, client)
        #expect(try await isDamaged(second))
        #expect(second.log.texts.contains { $0.contains("--partition 0 --before end") })
        #expect(try await RetentionTests.delete(client, name, before: -1) == (3, 0))
        try await eventually("the damage is gone") { try await !isDamaged(second) }
        try await second.stop()

        let third = try await RetentionTests.broker(after: second)
        client = try await third.client()
        try await RetentionTests.waitForOffset(3, client)
        #expect(try await !isDamaged(third))
        try await third.stop()
    }
}
