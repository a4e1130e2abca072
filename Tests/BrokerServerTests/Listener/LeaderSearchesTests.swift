import KafkaProtocol
import NIOCore
import Testing

@testable import BrokerServer

@Suite struct LeaderSearchesTests {
    @Test(arguments: [ApiKey.fetch, .metadata])
    func `only a reader stops waiting for a coordinator that stays away`(api: ApiKey) {
        var searches = LeaderSearches()
        searches.note(api)
        searches.note(.findCoordinator)
        #expect(searches.coordinatorWait(isLed: false) > .zero)
        searches.lacksCoordinator = true
        #expect((searches.coordinatorWait(isLed: false) == .zero) == (api == .fetch))
    }

    @Test func `a fetch from a former leader does not end a search, but a served one does`() {
        var searches = LeaderSearches()
        searches.vainCount = 3
        searches.note(.fetch)
        searches.noteVainFetch()
        #expect(searches.vainCount == 3)
        searches.note(.fetch)
        #expect(searches.vainCount == 0)
        searches.note(.fetch)
        searches.noteVainFetch()
        #expect(searches.vainCount == 0)
    }

    @Test func `a client counts as reading for longer than a search waits`() {
        var searches = LeaderSearches()
        let start = NIODeadline.uptimeNanoseconds(1)
        #expect(!searches.isReading(at: start))
        searches.noteServedFetch(at: start)
        #expect(searches.isReading(at: start + searches.coordinatorWait(isLed: true)))
        #expect(!searches.isReading(at: start + .seconds(10)))
    }

    @Test func `a reader that only searches does not use up its vain searches at once`() {
        var searches = LeaderSearches()
        searches.note(.fetch)
        searches.lacksCoordinator = true
        searches.vainCount = 2
        #expect(searches.coordinatorWait(isLed: true) == .zero)
        searches.note(.findCoordinator)
        #expect(searches.coordinatorWait(isLed: false) > .zero)
        searches.note(.fetch)
        #expect(searches.coordinatorWait(isLed: false) == .zero)
    }
}
