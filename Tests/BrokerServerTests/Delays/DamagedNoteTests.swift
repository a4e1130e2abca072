import Disk
import KafkaProtocol
import Model
import RaftHost
import RaftLog
import RecordBatch
import Testing

@testable import BrokerServer

/// A start keeps the whole messages of a damaged entry in an only copy.
@Suite(.timeLimit(.minutes(2))) struct DamagedNoteTests {
    private static let length = 40

    /// An entry with three messages of equal length.
    private func payload(_ steps: [DelayNote.Step]) -> [UInt8] {
        var bytes = [UInt8](repeating: 255, count: DelayNote.start)
        bytes += DelayNote(time: 5, steps: steps).head()
        for number in UInt8(1)...3 {
            let rest = [UInt8](repeating: number, count: Self.length - 4)
            let checksum: UInt32 = crc32c(rest)
            withUnsafeBytes(of: checksum.bigEndian) { bytes += $0 }
            bytes += rest
        }
        return bytes
    }

    private var adds: [DelayNote.Step] {
        let step = DelayNote.Step.add(.delayed, due: 9, name: "", length: Self.length)
        return [step, step, step]
    }

    @Test func `new messages are believed only if the damage lies behind the head`() {
        let whole = payload(adds)
        let checksum: UInt32 = crc32c(whole)
        let first: Int = whole.count - 3 * Self.length
        for place in whole.indices {
            var bytes = whole
            bytes[place] ^= 1
            let found = DelayNote.salvage(bytes, checksum: checksum, held: HeldMessages())
            // Without the first message's checksum nothing shows where the damage begins.
            let expected: [DelayNote.Step]? = place < first + 4 ? nil : adds
            #expect(found?.note.steps == expected, "byte \(place)")
        }
    }

    @Test func `a damaged step of a move costs no other message`() {
        var held = HeldMessages()
        held.take(DelayNote(time: 5, steps: adds), headBytes: 0, at: 7, term: 1) { _ in }
        let base: UInt64 = 7 << 20
        let ids: [UInt64] = [base, base + 1, base + 2]
        let moves = ids.map { DelayNote.Step.move(id: $0, length: Self.length) }
        let whole = payload(moves)
        let checksum: UInt32 = crc32c(whole)
        for place in (DelayNote.start + DelayNote.fixedBytes)..<whole.count {
            var bytes = whole
            bytes[place] ^= 0x80
            let steps = DelayNote.salvage(bytes, checksum: checksum, held: held)?.note.steps ?? []
            let right: Int = zip(steps, moves).filter { $0.0 == $0.1 }.count
            #expect(right >= 2, "byte \(place)")
        }
    }

    @Test func `a wrong id gives no message the bytes of another`() {
        var held = HeldMessages()
        let note = DelayNote(time: 5, steps: adds + adds + adds)
        held.take(note, headBytes: 0, at: 7, term: 1) { _ in }
        let base: UInt64 = 7 << 20
        let ids: [UInt64] = [base + 3, base + 4, base + 5]
        let moves = ids.map { DelayNote.Step.move(id: $0, length: Self.length) }
        let checksum: UInt32 = crc32c(payload(moves))
        let others: [UInt64] = [0, 1, 2, 6, 7, 8]
        for place in moves.indices {
            for other in others {
                var steps: [DelayNote.Step] = moves
                steps[place] = .move(id: base + other, length: Self.length)
                let found = DelayNote.salvage(payload(steps), checksum: checksum, held: held)
                steps[place] = .move(id: 0, length: Self.length)
                #expect(found?.note.steps == steps, "step \(place) names \(other)")
            }
        }
    }

    private func messages(_ broker: TestBroker) async throws -> [HeldMessage] {
        try await broker.reference.run { broker -> [HeldMessage] in
            var messages: [HeldMessage] = []
            broker.shard.table.partition("t", 0)?.delays?.held.messages.visit { message in
                messages.append(message)
                return true
            }
            return messages
        }
    }

    private func move(_ messages: [HeldMessage], in broker: TestBroker) async throws {
        try await broker.reference.run { broker in
            guard let partition = broker.shard.table.partition("t", 0) else { return }
            partition.read(messages) { (found: [ReadMessage]) -> [UInt8] in
                found.flatMap { $0.bytes }
            } completion: { bytes, _ in
                let steps = messages.map { DelayNote.Step.move(id: $0.id, length: $0.length) }
                partition.propose(steps, bytes ?? []) { _ in }
            }
        }
        try await eventually("they are moved") { try await self.messages(broker) != messages }
    }

    @Test(arguments: [false, true])
    func `a start finds the messages beside a damaged one`(areMoved: Bool) async throws {
        let first = try await TestBroker.start()
        try await first.createTopic("t", configs: ["martlet.delay.enable": "true"])
        let client = try await first.client()
        let values: [String] = ["stricken", "second", "third"]
        let records: [SampleRecord] = values.map { SampleRecord($0, ["martlet-delay": "1h"]) }
        let batch = try SampleRecord.batch(records, producer: (7, 0, 0))
        #expect(try await ServingTests.produce(client, "t", batch).errorCode == 0)
        try await eventually { try await messages(first).count == 3 }
        let added = try await messages(first)
        if areMoved { try await move(added, in: first) }
        let before = try await messages(first)
        try await first.stop()

        let path = try #require(first.files.paths.first { $0.hasSuffix(".side") })
        var bytes = try #require(first.files.contents(of: path))
        let place = try #require(bytes.ranges(of: Array("stricken".utf8)).last)
        bytes[place.lowerBound] = 0
        #expect(first.files.replaceContents(of: path, with: bytes))

        let broker = try await TestBroker.start(after: first)
        try await eventually("all are held") { try await messages(broker).count == 3 }
        // The producer may not have heard the answer: its repetition adds nothing.
        let again = try await broker.client()
        try await eventually("the repetition is answered") {
            try await ServingTests.produce(again, "t", batch).errorCode == 0
        }
        let after = try await messages(broker)
        #expect(after.map { $0.id } == before.map { $0.id })
        // The leader may have moved the whole ones again by now.
        #expect(after.first == before.first)
        try await broker.stop()
    }
}
