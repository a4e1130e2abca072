import DequeModule
import Model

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
    /// With so many bytes on their way to one broker, no further letters are made for it.
    static let sentBytesMax = 16 << 20
    /// The pause after letters could not be written, in ticks: one second.
    static let pauseTicks = 10
    /// The most pauses that end in one tick: each of 200 groups may pause in every partition.
    static let resumedPerTick = 1_000

    private var waiting: Deque<Work> = []
    /// Work that pauses, with the tick at which its pause ends; the oldest first.
    private var paused: Deque<(end: Int, work: Work)> = []
    private var ticks = 0
    /// How many ticks each turn has lasted, by its number.
    private var running: [Int: Int] = [:]
    /// The bytes of letters that each broker has not answered yet.
    private var sentBytes: [BrokerID: Int] = [:]
    /// What waits for a slow broker stands aside, so that letters for the others go on.
    private var aside: [BrokerID: Deque<Work>] = [:]
    private var count = 0
    private var isStarting = false

    /// Does some work now, or after all that wait already.
    func add(_ work: @escaping Work) {
        waiting.append(work)
        start()
    }

    /// Does some work after a pause.
    func addAfterPause(_ work: @escaping Work) {
        paused.append((ticks + Self.pauseTicks, work))
    }

    /// Whether more letters may be made for a broker.
    func hasRoom(at broker: BrokerID) -> Bool {
        sentBytes[broker, default: 0] < Self.sentBytesMax
    }

    /// Does some work when a broker has room again, before all that have not waited for room.
    func add(whenRoomAt broker: BrokerID, _ work: @escaping Work) {
        aside[broker, default: []].append(work)
        start()
    }

    /// Counts letters as on their way, until the function that it returns is called.
    func noteSent(bytes: Int, to broker: BrokerID) -> () -> Void {
        sentBytes[broker, default: 0] += bytes
        return { [self] in
            sentBytes[broker, default: 0] -= bytes
            start()
        }
    }

    /// Ends pauses, and the turns that take too long; called ten times a second.
    func tick() {
        ticks += 1
        for _ in 0..<Self.resumedPerTick {
            guard let next = paused.first, next.end <= ticks else { break }
            waiting.append(paused.removeFirst().work)
        }
        guard !running.isEmpty || !waiting.isEmpty else { return }
        running = running.mapValues { $0 + 1 }.filter { $0.value < Self.ticksMax }
        start()
    }

    private func takeNext() -> Work? {
        guard let broker = aside.first(where: { !$0.value.isEmpty && hasRoom(at: $0.key) })?.key
        else { return waiting.popFirst() }
        return aside[broker]?.popFirst()
    }

    private func start() {
        // Many turns that end at once would else fill the stack.
        guard !isStarting else { return }
        isStarting = true
        defer { isStarting = false }
        while running.count < Self.runningMax, let work = takeNext() {
            count += 1
            running[count] = 0
            work { [self, count] in
                running[count] = nil
                start()
            }
        }
    }
}
