import NIOCore
import Synchronization
import Telemetry

/// The answers to `/metrics`: all requests of one turn of an event loop get the same.
///
/// The text takes milliseconds to make, and Raft runs on the same loops.
///
/// - Thread: any event loop.
final class MetricsAnswers: Sendable {
    private let metrics: MetricsRegistry
    private let byLoop = Mutex<[ObjectIdentifier: ConsoleResponse]>([:])

    init(_ metrics: MetricsRegistry) { self.metrics = metrics }

    /// The answer of this turn of the loop.
    func answer(on loop: any EventLoop) -> ConsoleResponse {
        let key = ObjectIdentifier(loop)
        if let made = byLoop.withLock({ $0[key] }) { return made }
        let type = "text/plain; version=0.0.4; charset=utf-8"
        let made = ConsoleResponse(type: type, text: metrics.prometheusText())
        byLoop.withLock { $0[key] = made }
        loop.execute { self.byLoop.withLock { $0[key] = nil } }
        return made
    }
}
