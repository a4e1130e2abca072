import NIOCore
import NIOEmbedded
import Testing

@testable import BrokerServer

@Suite struct PendingAnswersTests {
    @Test func `answers are given once, in the order of their places`() {
        let loop = EmbeddedEventLoop()
        var given: [[String]] = []
        let pending = PendingAnswers<String>(count: 2) { given.append($0) }
        pending.settle(1, "b")
        pending.started(atMost: .seconds(2), on: loop, late: "late")
        #expect(given.isEmpty)
        pending.settle(0, "a")
        loop.advanceTime(by: .seconds(3))
        #expect(given == [["a", "b"]])
    }

    @Test func `an answer that comes after the time limit is ignored`() {
        let loop = EmbeddedEventLoop()
        var given: [[String]] = []
        let pending = PendingAnswers<String>(count: 2) { given.append($0) }
        pending.started(atMost: .seconds(2), on: loop, late: "late")
        pending.settle(1, "b")
        loop.advanceTime(by: .seconds(3))
        pending.settle(0, "a")
        #expect(given == [["late", "b"]])
    }
}
