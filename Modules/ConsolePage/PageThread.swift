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
/// The caller limits how many tasks there are.
final class Turns: Sendable {
    private let state: Mutex<(free: Int, waiting: [CheckedContinuation<Void, Never>])>

    init(count: Int) { state = Mutex((count, [])) }

    func take<Value>(_ body: () async throws -> Value) async rethrows -> Value {
        await withCheckedContinuation { continuation in
            state.withLock { state in
                guard state.free > 0 else { return state.waiting.append(continuation) }
                state.free -= 1
                continuation.resume()
            }
        }
        defer {
            state.withLock { state in
                if state.waiting.isEmpty {
                    state.free += 1
                } else {
                    state.waiting.removeFirst().resume()
                }
            }
        }
        return try await body()
    }
}
