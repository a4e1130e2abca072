import Disk
import Synchronization

/// Notices that a thread of a disk stays in one job; a long queue that moves does not count.
///
/// It counts looks and not time, so a process that was paused finds no fault with its disk.
public struct StuckWatch: Sendable {
    /// A thread is stuck after so many more looks at the same job; there is one in a second.
    static let looksMax = 10

    private var threads: [(job: UInt64?, looks: Int)] = []

    /// A watch that has seen nothing yet.
    public init() {}

    /// Whether a thread was stuck at the last look.
    public var isStuck: Bool { threads.contains { $0.looks >= Self.looksMax } }

    /// Notes the job that each thread runs now.
    public mutating func look(at jobs: [UInt64?]) {
        while threads.count < jobs.count { threads.append((nil, 0)) }
        for (place, job) in jobs.enumerated() {
            let isSame = job != nil && job == threads[place].job
            threads[place] = (job, isSame ? threads[place].looks + 1 : 0)
        }
    }
}

extension LogDirectory {
    /// The job of the thread that writes the write-ahead log.
    public var runningWrite: UInt64? { writer.executor.runningJob }

    /// Whether a read for a client or another replica runs now.
    var isReading: Bool { runningReadCount.load(ordering: .relaxed) > 0 }

    /// The job of a controller's reader; nil while that thread does other work, as a checkpoint.
    public var runningRead: UInt64? { isReading ? writer.background.runningJob : nil }

    /// The job of each thread that reads for clients and other replicas.
    public var runningReads: [UInt64?] { writer.readers.map { $0.runningJob } }
}
