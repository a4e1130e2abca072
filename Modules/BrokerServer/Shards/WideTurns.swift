import NIOCore

/// Gives turns to requests that name so many things that each takes the event loop for a while.
///
/// One of them does no harm. But the loop serves all sockets that are ready before it looks at its
/// timers, so a hundred at once would hold up heartbeats for seconds. Together they get half of the
/// loop's time. Beyond that they wait, and the addresses of their clients take turns.
///
/// - Thread: one event loop.
final class WideTurns {
    /// From this size on a request is wide, unless it carries records.
    static let requestBytesMin = 8 << 10
    /// With so many partitions a fetch is wide, however short its request is.
    static let partitionsMin = 256
    /// Wide requests may overdraw their half of the time by this much before they wait.
    private static let burst = TimeAmount.milliseconds(10)
    /// No work counts for more than this: the whole process may have stood still.
    private static let costMax = TimeAmount.milliseconds(100)
    /// The shortest pause, in which the loop looks at its sockets.
    private static let pause = TimeAmount.microseconds(100)

    private let eventLoop: any EventLoop
    private var waiting = AddressQueue<() -> Void>()
    /// When other work will have had as much time as wide requests have taken.
    private var evenAt = NIODeadline.distantPast
    private var isTurnScheduled = false

    init(eventLoop: any EventLoop) { self.eventLoop = eventLoop }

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
        evenAt = before + time + min(time, Self.costMax)
    }

    private func scheduleTurn() {
        guard !isTurnScheduled, waiting.count > 0 else { return }
        isTurnScheduled = true
        let bound = NIOLoopBound(self, eventLoop: eventLoop)
        let time = max(evenAt, eventLoop.now + Self.pause)
        eventLoop.scheduleTask(deadline: time) { bound.value.takeTurn() }
    }

    private func takeTurn() {
        while hasTime, let work = waiting.popFirst() { run(work) }
        isTurnScheduled = false
        scheduleTurn()
    }
}
