import InterBrokerProtocol
import Model
import Testing

@testable import BrokerServer

/// How brokers learn of leaders from each other.
@Suite struct LeaderPollTests {
    @Test func `it begins after a while without controllers, and ends a while after`() {
        var poll = LeaderPoll()
        let running = "xx.xxx...x......".map { look in
            poll.look(unreported: look == "x" ? [2, 3] : [3])
            return poll.targets.contains(2) ? "r" : "."
        }
        #expect(running.joined() == ".....rrrrrrrrr..")
        #expect(poll.targets == [3])
    }

    @Test func `a list travels only when it changes, and counts only for its sender`() {
        var polled = PolledLeaders()
        let node = NodeID(broker: 2, incarnation: 1)
        func ask(_ broker: BrokerID, term: Term) -> Bool {
            let request = ListLeadersRequest(digest: polled.digest(of: broker))
            let leaders = [LeaderReport(group: 1001, term: term, node: node)]
            return polled.take(ListLeadersHandler.answer(request, with: leaders), of: broker)
        }
        let changes = [ask(2, term: 5), ask(2, term: 5), ask(2, term: 6), ask(3, term: 7)]
        #expect(changes == [true, false, true, true])
        #expect(polled.leads(2) && !polled.leads(3))
        _ = polled.take(nil, of: 2)
        #expect(!polled.leads(2) && polled.digest(of: 2) == nil)
    }
}
