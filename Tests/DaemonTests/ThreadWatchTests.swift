import Testing

@testable import Daemon

@Suite struct ThreadWatchTests {
    private let watch = ThreadWatch()

    /// What so many looks say while there is no beat.
    private func looks(_ count: Int, getsThread: Bool) -> [Bool] {
        (0..<count).map { _ in watch.isStarved { getsThread } }
    }

    @Test func `a daemon without beats and without threads is given up`() {
        let answers = looks(20, getsThread: false)
        #expect(answers.firstIndex(of: true) == ThreadWatch.starvedLooksMax)
    }

    @Test func `a daemon that gets on without new threads is left alone`() {
        for _ in 0..<5 {
            watch.beat()
            #expect(!looks(ThreadWatch.starvedLooksMax, getsThread: false).contains(true))
        }
    }

    @Test func `a daemon that stands still for another reason is left to the watchdog`() {
        for _ in 0..<5 {
            #expect(!looks(20, getsThread: true).contains(true))
            #expect(!looks(ThreadWatch.starvedLooksMax - 1, getsThread: false).contains(true))
        }
    }
}
