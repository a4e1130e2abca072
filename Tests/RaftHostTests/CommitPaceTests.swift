import Testing

@testable import RaftHost

/// How much replicas that lag get while clients write.
@Suite struct CommitPaceTests {
    private static let millisecond: Int64 = 1_000_000

    /// Lets a period go by in which 100 commits have taken so many milliseconds each.
    private func pass(
        _ pace: inout CommitPace,
        milliseconds: Int64,
        commits: Int = 100,
        isFilling: Bool
    ) {
        var times = CommitTimes()
        for _ in 0..<commits { times.record(milliseconds * Self.millisecond) }
        pace.note(times, isFilling: isFilling)
        for _ in 0..<CommitPace.periodTicks { pace.tick() }
    }

    @Test func `nothing is held back while nobody writes`() {
        var pace = CommitPace()
        pass(&pace, milliseconds: 5, commits: 0, isFilling: true)
        #expect(pace.share == 1)
        pass(&pace, milliseconds: 500, commits: 3, isFilling: true)
        #expect(pace.share == 1 && !pace.isStrained)
    }

    @Test func `filling begins slowly, gets faster, and gives way when commits take longer`() {
        var pace = CommitPace()
        for _ in 0..<20 { pass(&pace, milliseconds: 4, isFilling: false) }
        #expect(pace.share == CommitPace.firstShare)
        for _ in 0..<10 { pass(&pace, milliseconds: 5, isFilling: true) }
        #expect(pace.share == 1 && !pace.isStrained)
        pass(&pace, milliseconds: 12, isFilling: true)
        #expect(pace.share == 0.5 && pace.isStrained)
        for _ in 0..<10 { pass(&pace, milliseconds: 12, isFilling: true) }
        #expect(pace.share == CommitPace.leastShare)
        for _ in 0..<20 { pass(&pace, milliseconds: 4, isFilling: true) }
        #expect(pace.share == 1)
    }

    @Test func `what stays slower becomes usual, so that nothing is held up for ever`() {
        for isFilling in [false, true] {
            var pace = CommitPace()
            pass(&pace, milliseconds: 2, isFilling: false)
            pass(&pace, milliseconds: 20, isFilling: isFilling)
            #expect(pace.isStrained)
            var periods = 0
            while pace.isStrained, periods < 200 {
                pass(&pace, milliseconds: 20, isFilling: isFilling)
                periods += 1
            }
            #expect(periods < (isFilling ? 120 : 30))
        }
    }
}
