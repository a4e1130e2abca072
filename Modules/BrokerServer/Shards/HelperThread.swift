import Disk
import Logging
import Synchronization

/// A thread that computes for an event loop, and is started by its first job.
///
/// While the system gives no thread, the caller does each job itself.
/// - Thread: one event loop, so that the jobs keep their order.
final class HelperThread: DiskExecutor {
    private let name: String
    private let start: @Sendable (_ name: String) -> (any DiskExecutor)?
    private let thread = Mutex<(any DiskExecutor)?>(nil)
    private let hasWarned = Atomic(false)

    init(
        name: String,
        start: @escaping @Sendable (_ name: String) -> (any DiskExecutor)? = {
            ThreadExecutor.tryToStart(name: $0)
        }
    ) {
        self.name = name
        self.start = start
    }

    func run(_ job: @escaping @Sendable () -> Void) {
        let started = thread.withLock { thread in
            if thread == nil { thread = start(name) }
            return thread
        }
        if let started { return started.run(job) }
        if !hasWarned.exchange(true, ordering: .relaxed) {
            BrokerLogLines.noThread(for: name, Logger(label: "martlet.brokerd"))
        }
        job()
    }
}

extension BrokerLogLines {
    fileprivate static func noThread(for name: String, _ logger: Logger) {
        logger.warning(
            """
            The system gives no thread for "\(name)". Until it does, an event loop does that work, \
            and its clients may wait: raise TasksMax= of the unit, or the limit of its user's \
            processes
            """
        )
    }
}
