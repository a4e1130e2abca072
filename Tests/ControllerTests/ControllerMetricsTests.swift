import Metadata
import Telemetry
import Testing

@testable import Controller

@Suite struct ControllerMetricsTests {
    @Test func `writes and reads that hang are a trouble, so that an alert fires`() {
        let registry = MetricsRegistry()
        let metrics = ControllerMetrics(registry)
        var health = ClusterHealth()
        for value in [1, 0] {
            health.hasHangingDisk = value == 1
            metrics.show(health, failsToRead: value == 0)
            let lines = registry.prometheusText().split(separator: "\n").map { String($0) }
            #expect(lines.contains("martlet_troubles{kind=\"hanging_writes\"} \(value)"))
            #expect(lines.contains("martlet_troubles{kind=\"hanging_reads\"} \(1 - value)"))
        }
    }
}
