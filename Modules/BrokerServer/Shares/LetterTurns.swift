import DequeModule

/// Lets only a few share groups of a shard make dead letters at a time.
///
/// Each of them holds a megabyte of the log or more, and needs the thread for long requests.
/// - Thread: the shard's event loop.
final class LetterTurns {
    /// What is done in a turn; it calls `done` at its end, perhaps before it returns.
    typealias Work = (_ done: @escaping () -> Void) -> Void

    /// The most turns at a time.
    static let runningMax = 4
    /// After so many ticks a turn counts no more: a disk that hangs must not stop all letters.
    static let ticksMax = 20

    private var waiting: Deque<Work> = []
    /// How many ticks each turn has lasted, by its number.
    private var running: [Int: Int] = [:]
    private var count = 0
    private var isStarting = false

    /// Does some work now, or after all that wait already.
    func add(_ work: @escaping Work) {
        waiting.append(work)
        start()
    }

    /// Ends the turns that take too long; called ten times a second.
    func tick() {
        guard !running.isEmpty else { return }
        running = running.mapValues { $0 + 1 }.filter { $0.value < Self.ticksMax }
        start()
    }

    private func start() {
        // Many turns that end at once would else fill the stack.
        guard !isStarting else { return }
        isStarting = true
        defer { isStarting = false }
        while running.count < Self.runningMax, let work = waiting.popFirst() {
            count += 1
            running[count] = 0
            work { [self, count] in
                running[count] = nil
                start()
            }
        }
    }
}
