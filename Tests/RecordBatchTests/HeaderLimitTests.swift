import RecordBatch
import Testing

@Suite struct HeaderLimitTests {
    @Test func `headers beyond the limit are left out, and the next record is read`() {
        let headers = (0..<UInt8(5)).map { Record.Header(key: [$0], value: nil) }
        var builder = RecordBatchBuilder()
        builder.append(key: nil, value: [1], headers: headers, timestamp: 0)
        builder.append(key: nil, value: [2], timestamp: 0)
        let bytes = Array(builder.build()[RecordBatchHeader.size...])
        var records = RecordIterator(bytes, count: 2, headersMax: 3)
        let (first, second) = (records.next(), records.next())
        #expect(first?.headers == Array(headers.prefix(3)))
        #expect(second?.value == [2] && !records.isDamaged)
    }

    @Test func `packed headers take only their bytes, and are copied as they were`() throws {
        let values: [[UInt8]?] = [nil, [], [7]]
        let headers = values.map { Record.Header(key: [], value: $0) }
        var (builder, copy) = (RecordBatchBuilder(), RecordBatchBuilder())
        builder.append(key: nil, value: [1], headers: headers, timestamp: 0)
        var records = RecordIterator(Array(builder.build()[RecordBatchHeader.size...]), count: 1)
        let found = records.nextPacked()
        let packed = try #require(found?.headers)
        #expect(packed.count == 3 && packed.size == 7)
        #expect(Array(packed) == headers && packed == PackedHeaders(headers))
        copy.append(key: nil, value: [1], packedHeaders: packed, timestamp: 0)
        #expect(copy.build() == builder.build())
    }

    @Test func `packed headers tell the whole history of a dead letter`() {
        let letter = DeadLetter(
            reason: "r",
            deliveries: 2,
            topic: "t",
            partition: 3,
            offset: 4,
            group: "g",
            timestamp: 5
        )
        let older = Record.Header(name: MartletHeader.deadLetterReason, text: "older")
        #expect(DeadLetter(packed: PackedHeaders([older] + letter.headers(after: []))) == letter)
    }
}
