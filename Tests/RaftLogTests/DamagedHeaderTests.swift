import Disk
import Model
import Raft
import RecordBatch
import Testing

@testable import RaftLog

/// A start learns of producers and transactions from the headers of batches.
@Suite struct DamagedHeaderTests {
    private static func batch(
        of producer: Int64,
        epoch: Int16 = 0,
        sequence: Int32,
        _ attributes: RecordBatchHeader.Attributes = .transactional
    ) -> [UInt8] {
        var builder = RecordBatchBuilder()
        builder.producer = (producer, epoch, sequence)
        builder.attributes = attributes
        builder.append(key: [1], value: [2], timestamp: 70)
        return builder.build()
    }

    private static func marker(of producer: Int64, epoch: Int16) -> [UInt8] {
        batch(of: producer, epoch: epoch, sequence: -1, [.transactional, .control])
    }

    /// Batches in the order of a log, and whether each follows from those before it.
    private static let log: [(bytes: [UInt8], isExpected: Bool)] = [
        (batch(of: -1, epoch: -1, sequence: -1, []), true),
        (batch(of: 6, sequence: 0), false),
        (batch(of: 7, sequence: 0), false),
        // One bit would make this the next batch of producer 7.
        (batch(of: 6, sequence: 1), false),
        (batch(of: 6, sequence: 2), true),
        (marker(of: 6, epoch: 0), false),
        (batch(of: 6, sequence: 3), true),
        (marker(of: 7, epoch: 1), false),
        // One bit would make this the batch that follows the marker.
        (batch(of: 5, epoch: 1, sequence: 0), false),
        (batch(of: 7, epoch: 1, sequence: 0), false),
        (batch(of: 8, sequence: .max, []), false),
        (batch(of: 8, sequence: 0, []), false),
    ]

    /// What a partition takes from a header.
    private static func meaning(_ bytes: [UInt8]) -> [Int64] {
        guard let header = RecordBatchHeader(bytes), header.hasProducer else { return [] }
        let kind = header.attributes.intersection([.transactional, .control])
        return [
            header.producerID, Int64(header.producerEpoch), Int64(header.baseSequence),
            Int64(header.recordCount), Int64(kind.rawValue),
        ]
    }

    @Test func `the records of a producer's further batches need not be read`() throws {
        var expected = ExpectedHeaders()
        for (place, batch) in Self.log.enumerated() {
            let header = try #require(RecordBatchHeader(batch.bytes))
            #expect(expected.contains(header) == batch.isExpected, "batch \(place)")
            expected.advance(past: header)
        }
    }

    @Test func `no changed bit gives a batch another producer, sequence or kind`() throws {
        let batches = Self.log.map(\.bytes)
        let first = try Harness()
        try first.append(try first.create(1001), term: 1, batches.map { BatchPayload(bytes: $0) })
        try first.close()
        let harness = try Harness(first.files)
        let last = try #require(harness.groups[1001]).lastIndex
        let path = try #require(harness.files.paths.first { $0.hasSuffix(".log") })
        var misleading: [Int] = []
        for bit in 0..<batches.joined().count * 8 {
            #expect(harness.files.flipBit(of: path, at: bit))
            var count = 0
            try harness.directory.scan(
                1001,
                from: 1,
                to: last,
                headersOnly: true,
                passes: { _, _ in true },
                body: { row, bytes in
                    count += 1
                    let written = batches[Int(row.baseOffset.rawValue)]
                    if Self.meaning(bytes) != Self.meaning(written) { misleading.append(bit) }
                }
            )
            #expect(count >= batches.count - 1)
            #expect(harness.files.flipBit(of: path, at: bit))
        }
        #expect(misleading.isEmpty)
    }
}
