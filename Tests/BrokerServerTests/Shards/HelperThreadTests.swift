import Disk
import Synchronization
import Testing

@testable import BrokerServer

@Suite struct HelperThreadTests {
    @Test func `the caller does the jobs until the system gives a thread`() {
        let thread = ManualExecutor()
        let starts = Mutex(0)
        let done = Mutex<[Int]>([])
        let helper = HelperThread(name: "test") { _ in
            let count = starts.withLock { count in
                count += 1
                return count
            }
            return count > 2 ? thread : nil
        }
        for job in 1...4 { helper.run { done.withLock { $0.append(job) } } }
        let byCaller = done.withLock { $0 }
        thread.runAll()
        let (all, startCount) = (done.withLock { $0 }, starts.withLock { $0 })
        #expect(byCaller == [1, 2])
        #expect(all == [1, 2, 3, 4])
        #expect(startCount == 3)
    }
}
