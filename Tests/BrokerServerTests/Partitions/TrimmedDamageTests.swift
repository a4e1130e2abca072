import Disk
import KafkaProtocol
import LogCapture
import Model
import NIOCore
import RaftHost
import RaftLog
import Testing

@testable import BrokerServer

/// After a trim, an only copy's log begins behind what it has lost: new copies are filled from
/// there.
@Suite struct TrimmedDamageTests {
    private func ask<Value: Sendable>(
        _ broker: TestBroker,
        _ body: @escaping @Sendable (Partition) -> Value?
    ) async throws -> Value {
        let value = try await broker.reference.run {
            $0.shard.table.partition("t", 0).flatMap(body)
        }
        return try #require(value)
    }

    private func wipe(_ range: Range<Int>, of ending: String, in files: MemoryFiles) throws {
        let path = try #require(files.paths.first { $0.hasSuffix(ending) })
        var bytes = try #require(files.contents(of: path))
        for place in range { bytes[place] = 0 }
        #expect(files.replaceContents(of: path, with: bytes))
    }

    /// Writes eight records, and starts again without the batches and rows of the offsets 2 to 4.
    private func damaged(_ first: TestBroker) async throws -> TestBroker {
        let client = try await first.client()
        var rowEnds: [Int] = []
        for sequence in Int32(0)..<8 {
            let batch = testBatch(["value \(sequence)"], producer: (7, 0, sequence))
            #expect(try await ServingTests.produce(client, "t", batch).errorCode == 0)
            let index: LogIndex = try await ask(first) { $0.replica?.log.lastIndex }
            // A file of rows has a header of 128 bytes.
            rowEnds.append(128 + Int(index.rawValue) * EntryRow.diskBytes)
        }
        try await first.stop()
        let size = testBatch(["value 0"], producer: (7, 0, 0)).readableBytes
        try wipe(rowEnds[1]..<rowEnds[4], of: ".entries", in: first.files)
        try wipe((2 * size)..<(5 * size), of: ".log", in: first.files)
        let broker = try await TestBroker.start(after: first)
        try await eventually { try await ask(broker) { $0.isConfirmedLeader } }
        return broker
    }

    private func expectTrimHelps(_ broker: TestBroker) async throws {
        let client = try await broker.client()
        let lost = try await ServingTests.fetch(client, ServingTests.fetchRequest("t", 3))
        #expect(lost.errorCode == KafkaError.corruptMessage.rawValue)
        try await broker.reference.run { broker in
            guard let partition = broker.shard.table.partition("t", 0) else { return }
            partition.deleteRecords(before: 5) { _ in }
        }
        try await eventually("the log begins behind the damage") {
            try await ask(broker) { $0.replica?.log.entriesStartOffset == 5 }
        }
        let later = try await ServingTests.fetch(client, ServingTests.fetchRequest("t", 5))
        #expect(testValues(later.records) == ["value 5", "value 6", "value 7"])
    }

    @Test func `a trim helps if rows are lost with their batches`() async throws {
        let first = try await TestBroker.start()
        try await first.createTopic("t")
        let broker = try await damaged(first)
        try await expectTrimHelps(broker)
        try await broker.stop()
    }

    @Test func `the journal advises a trim that deletes something`() async throws {
        let first = try await TestBroker.start()
        try await first.createTopic("t")
        let broker = try await damaged(first)
        let client = try await broker.client()
        _ = try await ServingTests.fetch(client, ServingTests.fetchRequest("t", 3))
        try await eventually("the trim is advised") {
            broker.log.texts.contains { $0.contains("topic trim t --partition 0 --before ") }
        }
        try await broker.stop()
    }

    @Test func `a start does not name trimmed damage again`() async throws {
        let first = try await TestBroker.start()
        try await first.createTopic("t")
        let broker = try await damaged(first)
        try await expectTrimHelps(broker)
        try await broker.stop()
        let again = try await TestBroker.start(after: broker)
        try await eventually("the log begins behind the damage") {
            try await ask(again) { $0.replica?.log.entriesStartOffset == 5 }
        }
        let lines = again.log.texts.filter { $0.contains("is damaged in") }
        #expect(lines.isEmpty)
        try await again.stop()
    }

    @Test func `a delayed message from before the damage is moved behind it`() async throws {
        let first = try await TestBroker.start()
        try await first.createTopic("t", configs: ["martlet.delay.enable": "true"])
        let client = try await first.client()
        let batch = try SampleRecord.batch([SampleRecord("a", ["martlet-delay": "1h"])])
        #expect(try await ServingTests.produce(client, "t", batch).errorCode == 0)
        let broker = try await damaged(first)
        try await expectTrimHelps(broker)
        let needed: LogIndex = try await ask(broker) { $0.firstNeededEntry }
        let start: LogIndex = try await ask(broker) { $0.replica?.log.firstIndex }
        #expect(needed >= start)
        try await broker.stop()
    }

    /// Reads all delayed messages, as a list does, and gives their ids.
    private func readMessages(_ broker: TestBroker) async throws -> [UInt64] {
        try await ask(broker) { partition -> [UInt64]? in
            var messages: [HeldMessage] = []
            partition.delays?.held.messages.visit { message in
                messages.append(message)
                return true
            }
            partition.read(messages) { found in
                found.count
            } completion: { _, _ in
            }
            return messages.map { $0.id }
        }
    }

    @Test func `damaged delayed messages that nobody has read are named, too`() async throws {
        let first = try await TestBroker.start()
        try await first.createTopic("t", configs: ["martlet.delay.enable": "true"])
        let client = try await first.client()
        for value in ["stricken", "whole", "broken", "ruined"] {
            let batch = try SampleRecord.batch([SampleRecord(value, ["martlet-delay": "1h"])])
            #expect(try await ServingTests.produce(client, "t", batch).errorCode == 0)
        }
        try await first.stop()
        let broker = try await TestBroker.start(after: first)
        try await eventually { try await ask(broker) { $0.isConfirmedLeader } }
        let path = try #require(broker.files.paths.first { $0.hasSuffix(".side") })
        let bytes = try #require(broker.files.contents(of: path))
        for value in ["stricken", "broken", "ruined"] {
            let place = try #require(bytes.firstRange(of: Array(value.utf8)))
            try wipe(place, of: ".side", in: broker.files)
        }

        // Of this read the replica hears only the first failure.
        var ids = try await readMessages(broker)
        try #require(ids.count == 4)
        ids.remove(at: 1)
        let expected = Trouble.damagedMessages(topic: "t", partition: 0, ids: ids)
        try await eventually("all three are named") {
            try await broker.reference.run { $0.shard.shared.limits.troubles.current() }
                == [expected]
        }
        try await broker.stop()
    }

    @Test func `a damaged delayed message that holds up new copies is named`() async throws {
        let first = try await TestBroker.start()
        try await first.createTopic("t", configs: ["martlet.delay.enable": "true"])
        let client = try await first.client()
        for value in ["whole", "stricken"] {
            let batch = try SampleRecord.batch([SampleRecord(value, ["martlet-delay": "1h"])])
            #expect(try await ServingTests.produce(client, "t", batch).errorCode == 0)
        }
        try await first.stop()
        let broker = try await TestBroker.start(after: first)
        try await eventually { try await ask(broker) { $0.isConfirmedLeader } }
        let path = try #require(broker.files.paths.first { $0.hasSuffix(".side") })
        let bytes = try #require(broker.files.contents(of: path))
        let place = try #require(bytes.firstRange(of: Array("stricken".utf8)))
        try wipe(place, of: ".side", in: broker.files)

        let ids = try await readMessages(broker)
        let id = try #require(ids.last)
        let expected = Trouble.damagedMessages(topic: "t", partition: 0, ids: [id])
        try await eventually("the message is named") {
            try await broker.reference.run { $0.shard.shared.limits.troubles.current() }
                == [expected]
        }
        #expect(expected.what.hasSuffix("would hold up new copies"))
        #expect(expected.advice.hasSuffix("martlet delayed cancel t/0 \(id)"))

        try await broker.reference.run { broker in
            guard let partition = broker.shard.table.partition("t", 0) else { return }
            partition.delays?.leader?.cancel([id]) { _, _ in }
        }
        try await eventually("the log begins behind the damage") {
            try await ask(broker) { $0.replica?.lacksEntries == false }
        }
        let left = try await readMessages(broker)
        #expect(left == Array(ids.prefix(1)))
        try await broker.stop()
    }
}
