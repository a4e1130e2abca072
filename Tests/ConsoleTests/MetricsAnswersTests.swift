import NIOCore
import NIOEmbedded
import Telemetry
import Testing

@testable import Console

@Suite struct MetricsAnswersTests {
    @Test(arguments: [(10, false), (1 << 20, true)])
    func `only a long text is kept, and for a second`(labelBytes: Int, isKept: Bool) {
        let (metrics, loop) = (MetricsRegistry(), EmbeddedEventLoop())
        let label = String(repeating: "x", count: labelBytes)
        let counter = metrics.counter(.httpRequests, ["path": label])
        let answers = MetricsAnswers(metrics)
        let first = answers.answer(on: loop).body
        counter.add()
        loop.advanceTime(by: .milliseconds(999))
        let isSame = answers.answer(on: loop).body == first
        #expect(isSame == isKept)
        loop.advanceTime(by: .milliseconds(1))
        let isNew = answers.answer(on: loop).body != first
        #expect(isNew)
        loop.advanceTime(by: .seconds(1))
    }
}
