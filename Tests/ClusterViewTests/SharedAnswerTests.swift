import Dispatch
import KafkaClient
import Synchronization
import Testing

@testable import ClusterView

@Suite struct SharedAnswerTests {
    private final class Queue: TaskExecutor {
        private let queue = DispatchQueue(label: "viewer")
        private let key = DispatchSpecificKey<Bool>()

        init() { queue.setSpecific(key: key, value: true) }

        var isCurrent: Bool { DispatchQueue.getSpecific(key: key) == true }

        func enqueue(_ job: consuming ExecutorJob) {
            let job = UnownedJob(job)
            queue.async { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
        }
    }

    @Test func `an answer is fetched once for all who ask, and a failure is not kept`() async throws
    {
        let (answer, calls) = (SharedAnswer<Int>(), Counter())
        await #expect(throws: KafkaClientError.closed) {
            try await answer.value { () throws(KafkaClientError) in throw .closed }
        }
        let values = await Array(0..<20).mapTogether { _ in
            try? await answer.value { (calls.next(), .seconds(3_600)) }
        }
        #expect(Set(values) == [1])
    }

    @Test func `nobody waits for what never ends`() async {
        let (never, end) = AsyncStream<Int>.makeStream()
        // Like a request on its way, a task of its own does not end when its caller is cancelled.
        let request = Task { await never.first { _ in true } }
        await #expect(throws: KafkaClientError.self) {
            try await within(.milliseconds(10)) { await request.value }
        }
        end.finish()
    }

    private final class Counter: Sendable {
        private let count = Atomic(0)
        func next() -> Int { count.add(1, ordering: .relaxed).newValue }
    }

    @Test func `the tasks of a viewer run where it is told, and not in the task pool`() async throws
    {
        let queue = Queue()
        #expect(try await within(.seconds(3_600), on: queue) { queue.isCurrent })
        #expect(try await SharedAnswer<Bool>(on: queue).value { (queue.isCurrent, .zero) })
    }
}
