import NIOCore
import NIOEmbedded
import Testing

@testable import KafkaClient

@Suite struct RenewalTests {
    @Test func `failures during one pause share one renewal of the metadata`() {
        let loop = EmbeddedEventLoop()
        let core = ClientCore(loop: loop, bootstrap: [], options: ClientOptions())
        // Renewals wait behind this one, where they can be counted.
        core.isRefreshing = true
        let consumer = LoopConsumer(core: core, options: ConsumerOptions()) { _ in }
        for (index, topic) in ["orders", "payments"].enumerated() {
            // No leader is known, so each start fails.
            for number: Int32 in 0..<3 { consumer.start([(PartitionName(topic, number), 0)]) }
            loop.advanceTime(by: core.options.retryPause)
            #expect(core.refreshWaiters.count == index + 1)
        }
        core.refreshWaiters = []
    }
}
