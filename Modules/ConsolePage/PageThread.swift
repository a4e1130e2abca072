import Dispatch
import Synchronization

/// Runs the page's tasks one at a time: they take one core at most, and none of Raft's loops.
///
/// It has a thread only while there is work.
final class PageThread: TaskExecutor {
    private let queue = DispatchQueue(label: "console")

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        queue.async { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }
}

/// Lets a few tasks do something at the same time; the others wait in their order.
///
/// A turn that ends goes to another visitor, if one waits. The caller limits the number of tasks.
final class Turns: Sendable {
    private typealias Waiter = (
        holder: RequestPlaces.Holder, turn: CheckedContinuation<Void, Never>
    )

    private let state: Mutex<(free: Int, waiting: [Waiter])>

    init(count: Int) { state = Mutex((count, [])) }

    var waitingCount: Int { state.withLock { $0.waiting.count } }

    func take<Value>(for holder: RequestPlaces.Holder, _ body: () async throws -> Value)
        async rethrows -> Value
    {
        await withCheckedContinuation { continuation in
            state.withLock { state in
                guard state.free > 0 else { return state.waiting.append((holder, continuation)) }
                state.free -= 1
                continuation.resume()
            }
        }
        defer {
            state.withLock { state in
                if state.waiting.isEmpty {
                    state.free += 1
                } else {
                    let next = state.waiting.firstIndex { $0.holder != holder } ?? 0
                    state.waiting.remove(at: next).turn.resume()
                }
            }
        }
        return try await body()
    }
}
