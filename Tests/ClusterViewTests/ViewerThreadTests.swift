import Dispatch
import KafkaClient
import Testing

@testable import ClusterView

@Suite struct ViewerThreadTests {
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

    @Test func `the tasks of a viewer run where it is told, and not in the task pool`() async throws
    {
        let queue = Queue()
        #expect(try await within(.seconds(3_600), on: queue) { queue.isCurrent })
        #expect(try await SharedAnswer<Bool>(on: queue).value { (queue.isCurrent, .zero) })
    }
}
