import NIOCore

/// Gives turns to requests that name so many things that each takes the event loop for a while.
///
/// One of them does no harm. But the loop serves all sockets that are ready before it looks at its
/// timers, so a hundred at once would hold up heartbeats for seconds. Together they get at most
/// three quarters of the loop's time. Beyond that they wait, and their clients' addresses take
/// turns.
///
/// - Thread: one event loop.
final class WideTurns {
    /// From this size on a request is wide, unless it carries records.
    static let requestBytesMin = 8 << 10
    /// With so many partitions a fetch is wide, however short its request is.
    static let partitionsMin = 256
    /// With fewer partitions a waiting fetch is woken without a turn.
    static let wakePartitionsMin = 16
    /// Wide requests may owe other work so much time before they wait.
    private static let burst = TimeAmount.milliseconds(5)
    /// No work counts for more than this: the whole process may have stood still.
    private static let costMax = TimeAmount.milliseconds(100)

    private let nextTurn: NextTurn
    private var waiting = AddressQueue<() -> Void>()
    /// When other work will have had its quarter of the time.
    private var evenAt = NIODeadline.distantPast
    private var isTurnScheduled = false

    init(_ nextTurn: NextTurn) { self.nextTurn = nextTurn }

    private var eventLoop: any EventLoop { nextTurn.eventLoop }
    private var hasTime: Bool { evenAt <= eventLoop.now + Self.burst }

    /// Does some work if it need not wait, and says whether it did.
    func runNow(_ work: () -> Void) -> Bool {
        guard waiting.count == 0, hasTime else { return false }
        run(work)
        return true
    }

    /// Does some work in a later turn of the loop.
    func runLater(for address: String, _ work: @escaping () -> Void) {
        waiting.append(work, for: address)
        scheduleTurn()
    }

    private func run(_ work: () -> Void) {
        let start = eventLoop.now
        let before = max(evenAt, start)
        work()
        let time = eventLoop.now - start
        evenAt = before + time + .nanoseconds(min(time, Self.costMax).nanoseconds / 3)
    }

    private func scheduleTurn() {
        guard !isTurnScheduled, waiting.count > 0 else { return }
        isTurnScheduled = true
        nextTurn.run(after: evenAt, takeTurn)
    }

    private func takeTurn() {
        while hasTime, let work = waiting.popFirst() { run(work) }
        isTurnScheduled = false
        scheduleTurn()
    }
}
