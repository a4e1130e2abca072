import KafkaClient
import RecordBatch
import Testing

@testable import ConsumeVerb

/// What `martlet consume --exit` does with the events of its consumer.
@Suite(.timeLimit(.minutes(1))) struct PrintingTests {
    private let done = PartitionName("t", 0)
    private let silent = PartitionName("t", 1)

    @Test func `it gives up on a silent partition, whatever comes behind the end of another`()
        async throws
    {
        let printing = Printing(
            format: try RecordFormat(""),
            limit: 2,
            ends: [done: 1, silent: 1],
            isCommittedOnly: true
        )
        let bytes = RecordBatchBuilder.single(key: nil, value: [1], timestamp: 1)
        for _ in 0..<2 { printing.take(.batch(try FetchedBatch(bytes, of: done, from: 0))) }
        try await printing.giveUpWhenNothingComes(for: .zero)
        let failure = await printing.finished()
        #expect(failure as? KafkaClientError == .timedOut("t-1 brings nothing more"))
    }

    @Test func `it waits for records that are on their way`() async throws {
        let format = try RecordFormat("")
        let printing = Printing(format: format, limit: nil, ends: [done: 1], isCommittedOnly: true)
        let bytes = RecordBatchBuilder.single(key: nil, value: [1], timestamp: 1)
        let batch = try FetchedBatch(bytes, of: done, from: 0)
        try await printing.giveUpWhenNothingComes(for: .zero) { printing.take(.batch(batch)) }
        let failure = await printing.finished()
        #expect(failure == nil)
    }
}
