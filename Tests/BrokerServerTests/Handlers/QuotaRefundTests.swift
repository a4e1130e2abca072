import NIOCore
import Testing

@testable import BrokerServer

@Suite struct QuotaRefundTests {
    @Test func `many refunds in a row do not wrap around`() {
        let bucket = QuotaBucket(rate: 0.1)
        let now = NIODeadline.uptimeNanoseconds(1_000_000_000_000)
        // Each costs a day, and 2^63 nanoseconds are 106,752 days.
        for _ in 0..<110_000 { _ = bucket.use(10_000, at: now) }
        for _ in 0..<110_000 { bucket.refund(10_000) }
        #expect(bucket.use(0, at: now) == .zero)
    }
}
