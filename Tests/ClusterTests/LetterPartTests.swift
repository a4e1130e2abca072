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

    @Test(arguments: [true, false])
    func `only a letter of a share group can lack its message`(isShared: Bool) throws {
        let reason = "the file is locked" + DeadLetter.withoutContent
        var said = DeadLetter(reason: reason, deliveries: 1, topic: "t", partition: 0, timestamp: 1)
        if isShared { said.group = "workers" }
        var builder = RecordBatchBuilder()
        builder.append(key: nil, value: nil, headers: said.headers(after: []), timestamp: 1)
        let part = LetterPart(0..<9)
        try part.add(FetchedBatch(builder.build(), of: PartitionName("t", 0), from: 0))
        let letter = try #require(part.letters.first)
        #expect(letter.isWithoutContent == isShared)
    }

    @Test func `a long row of combining marks does not hold a letter up`() throws {
        // To put these in order takes many minutes.
        let marks = ["\u{301}", "\u{316}"].map { String(repeating: $0, count: 200_000) }.joined()
        let said = DeadLetter(reason: marks, deliveries: 0, topic: "t", partition: 0, timestamp: 1)
        let told = Record.Header(name: MartletHeader.retryHistory, text: "x why\nx \(marks)")
        var builder = RecordBatchBuilder()
        builder.append(key: nil, value: nil, headers: said.headers(after: [told]), timestamp: 1)
        let part = LetterPart(0..<9)
        let batch = try FetchedBatch(builder.build(), of: PartitionName("t", 0), from: 0)
        #expect(throws: LetterPart.Full.self) { try part.add(batch) }
        let letter = try #require(part.letters.first)
        #expect(!letter.isHalf && !letter.isWithoutContent)
        let failures = letter.failures
        #expect(failures.count == 2 && failures.first == "- why")
    }
}
