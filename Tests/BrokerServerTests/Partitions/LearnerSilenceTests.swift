import Model
import Testing

@testable import BrokerServer

@Suite struct LearnerSilenceTests {
    /// Whether a move counts as stalled at any of 200 looks.
    private func stalls(_ state: (Int) -> (match: LogIndex, isActive: Bool, isLevel: Bool)) -> Bool
    {
        var silence = LearnerSilence()
        for look in 0..<200 {
            let (match, isActive, isLevel) = state(look)
            if silence.look(match: match, isActive: isActive, hasCaughtUp: isLevel) { return true }
        }
        return false
    }

    @Test func `a new copy that stores nothing stalls its move, even if it answers at times`() {
        let isSilent = stalls { _ in (0, false, false) }
        let flickers = stalls { look in (0, look.isMultiple(of: 5), false) }
        #expect(isSilent && flickers)
    }

    @Test func `one that answers, gets on or has caught up does not`() {
        let answers = stalls { _ in (0, true, false) }
        let getsOn = stalls { look in (look < 40 ? 1 : 2, look >= 80, false) }
        let isLevel = stalls { look in (7, look.isMultiple(of: 5), look.isMultiple(of: 5)) }
        #expect(!answers && !getsOn && !isLevel)
    }
}
