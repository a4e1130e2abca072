import Logging
import NIOCore
import Synchronization

/// Counts all refusals, and logs only some of each kind so that nobody can fill the journal.
final class RefusalLog: Sendable {
    private let budget = Mutex(LineBudget<PeerRefusal.Reason>())
    private let metrics: CallMetrics
    private let logger: Logger

    init(metrics: CallMetrics, logger: Logger) {
        self.metrics = metrics
        self.logger = logger
    }

    func record(
        _ refusal: PeerRefusal,
        from peer: @autoclosure () -> String,
        now: NIODeadline = .now()
    ) {
        metrics.recordRefusal(refusal.reason)
        if refusal.isExpected {
            return InterBrokerLogLines.refusedAsExpected(refusal, from: peer(), logger)
        }
        guard let unlogged = budget.withLock({ $0.take(refusal.reason, now: now) }) else { return }
        InterBrokerLogLines.refused(refusal, from: peer(), unlogged: unlogged, logger)
    }
}
