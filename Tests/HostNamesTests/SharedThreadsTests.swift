import NIOCore
import Testing

@testable import HostNames

/// How many threads are started for those who bring none.
@Suite struct SharedThreadsTests {
    @Test func `hundreds of cores get no more threads than eight do`() {
        let counts = [0, 1, 2, 8, 256, 1_100].map { SharedThreads.threadCount(cores: $0) }
        #expect(counts == [1, 1, 2, 8, 8, 8])
    }

    @Test func `there is a loop for each thread`() {
        let loops = Array(SharedThreads.loops.makeIterator()).count
        #expect(loops == SharedThreads.count)
    }
}
