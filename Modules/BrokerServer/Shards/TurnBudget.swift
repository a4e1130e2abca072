import DequeModule
import NIOCore

/// Limits how many steps of some work begin before the event loop looks at its sockets again.
///
/// It counts steps where most of their cost comes later: when their entries are written and
/// applied. Other work is timed, and each microsecond counts as a step.
///
/// - Thread: one event loop.
/// - Invariant: while there is no room, the next turn has been asked for.
final class TurnBudget {
    private let nextTurn: NextTurn
    private let stepsMax: Int
    private var steps = 0
    private var waiting: Deque<() -> Void> = []
    private var isTurnScheduled = false

    init(_ nextTurn: NextTurn, stepsMax: Int) {
        self.nextTurn = nextTurn
        self.stepsMax = stepsMax
    }

    /// A budget for ``runTimed(_:)``.
    convenience init(_ nextTurn: NextTurn, timeMax: TimeAmount) {
        self.init(nextTurn, stepsMax: Int(timeMax.nanoseconds / 1_000))
    }

    /// Whether another step may begin in this turn.
    var hasRoom: Bool { steps < stepsMax }

    /// Counts steps that have begun.
    func spend(_ count: Int) {
        steps += count
        // The next turn is asked for early, so that usually nothing has to wait for it.
        guard steps >= stepsMax / 2, !isTurnScheduled else { return }
        isTurnScheduled = true
        nextTurn.run(beginTurn)
    }

    /// Does one step: at once if there is room, and else after those that wait already.
    func run(_ step: @escaping () -> Void) {
        guard hasRoom else { return waiting.append(step) }
        step()
        spend(1)
    }

    /// Does some work as ``run(_:)`` does, and counts the time that it takes.
    func runTimed(_ work: @escaping () -> Void) {
        run { [self] in
            let start = nextTurn.eventLoop.now
            work()
            spend(Int((nextTurn.eventLoop.now - start).nanoseconds / 1_000))
        }
    }

    private func beginTurn() {
        (steps, isTurnScheduled) = (0, false)
        while hasRoom, let step = waiting.popFirst() { run(step) }
    }
}
