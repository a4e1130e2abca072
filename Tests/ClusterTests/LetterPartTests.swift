import KafkaClient
import RecordBatch
import Testing

@testable import DeadLettersVerb

/// How much `martlet dead-letters` holds at a time.
@Suite struct LetterPartTests {
    @Test(arguments: [true, false])
    func `keys and headers fill a part as values do`(isKey: Bool) throws {
        let long = [UInt8](repeating: 1, count: 1 << 20)
        let header = Record.Header(key: [1], value: isKey ? nil : long)
        var builder = RecordBatchBuilder()
        builder.append(key: isKey ? long : nil, value: nil, headers: [header], timestamp: 1)
        let batch = try FetchedBatch(builder.build(), of: PartitionName("t", 0), from: 0)
        #expect(throws: LetterPart.Full.self) { try LetterPart(0..<9).add(batch) }
    }
}
