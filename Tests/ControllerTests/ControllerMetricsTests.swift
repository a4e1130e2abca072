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

    @Test func `a controller without its data or without a leader has a trouble`() {
        let registry = MetricsRegistry()
        let metrics = ControllerMetrics(registry)
        var (wiped, cutOff) = (ClusterHealth(), ClusterHealth())
        wiped.isMember = false
        cutOff.controllers = .leaderless
        for (health, value) in [(wiped, 1), (ClusterHealth(), 0), (cutOff, 1)] {
            metrics.show(health)
            let lines = registry.prometheusText().split(separator: "\n").map { String($0) }
            #expect(lines.contains("martlet_troubles{kind=\"left_out\"} \(value)"))
        }
    }
}
