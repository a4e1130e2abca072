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
}
