import NIOCore
import Synchronization
import Telemetry

/// The answers to `/metrics`: all requests of one turn of an event loop get the same.
///
/// The text takes milliseconds to make, and Raft runs on the same loops. Long names of groups can
/// make that a tenth of a second, so a long text is kept for a second.
///
/// - Thread: any event loop.
final class MetricsAnswers: Sendable {
    private static let longBytes = 512 << 10

    private let metrics: MetricsRegistry
    private let byLoop = Mutex<[ObjectIdentifier: ConsoleResponse]>([:])

    init(_ metrics: MetricsRegistry) { self.metrics = metrics }

    /// The answer of this turn of the loop, or a long one of the last second.
    func answer(on loop: any EventLoop) -> ConsoleResponse {
        let key = ObjectIdentifier(loop)
        if let made = byLoop.withLock({ $0[key] }) { return made }
        let type = "text/plain; version=0.0.4; charset=utf-8"
        let made = ConsoleResponse(type: type, text: metrics.prometheusText())
        byLoop.withLock { $0[key] = made }
        let forget: @Sendable () -> Void = { self.byLoop.withLock { $0[key] = nil } }
        if made.body.readableBytes > Self.longBytes {
            loop.scheduleTask(in: .seconds(1), forget)
        } else {
            loop.execute(forget)
        }
        return made
    }
}
