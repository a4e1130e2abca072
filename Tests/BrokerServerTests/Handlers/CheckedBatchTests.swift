import Model
import NIOCore
import RaftLog
import Testing

@testable import BrokerServer

/// What the log keeps of a request.
@Suite struct CheckedBatchTests {
    @Test func `a small batch does not hold on to a large request`() {
        var records = testBatch(["a"])
        records.reserveCapacity(1 << 20)
        let stamp = BatchStamp(baseOffset: 0, epoch: 1)
        let payload = CheckedBatch(records: records).payload(stamp: stamp)
        #expect(payload.count == records.readableBytes)
        #expect(payload.body.storageCapacity < 1_024)
    }
}
