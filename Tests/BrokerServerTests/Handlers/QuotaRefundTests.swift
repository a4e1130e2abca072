import NIOCore
import Testing

@testable import BrokerServer

@Suite struct QuotaRefundTests {
    @Test func `many refunds in a row do not wrap around`() {
        let bucket = QuotaBucket(rate: 0.1)
        let now = NIODeadline.uptimeNanoseconds(1_000_000_000_000)
        // Each costs a day, and 2^63 nanoseconds are 106,752 days.
        let charges = (0..<110_000).map { _ in bucket.charge(10_000, at: now) }
        for charge in charges { charge.refund() }
        #expect(bucket.use(0, at: now) == .zero)
    }

    @Test(arguments: [1, 2])
    func `refunds leave an earlier debt as it was`(count: Int) {
        let bucket = QuotaBucket(rate: 0.1)
        let now = NIODeadline.uptimeNanoseconds(1_000_000_000_000)
        #expect(bucket.use(10, at: now) == .seconds(90))
        let charges = (0..<count).map { _ in bucket.charge(10_000, at: now) }
        #expect(bucket.use(0, at: now) == .hours(24))
        for charge in charges { charge.refund() }
        #expect(bucket.use(0, at: now) == .seconds(90))
    }
}
