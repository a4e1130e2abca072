import InterBrokerProtocol
import Metadata
import Model
import Testing

@testable import Controller

@Suite struct PushTimeoutTests {
    @Test(arguments: [(0, 1), (499, 1), (3_000, 7), (50_000, 10)])
    func `a push with many leaders has more time`(leaders: Int, seconds: Int) {
        var request = MetadataChangedRequest(version: 1, fromVersion: 1)
        let report = LeaderReport(group: 1001, term: 2, node: 5)
        request.leaders = Array(repeating: report, count: leaders)
        let push = PushTable.Push(request: request, revision: 1)
        #expect(push.timeout(short: .seconds(1)) == .seconds(seconds))
    }

    @Test func `a push that has run out of time gets more at the next attempt`() {
        let (store, leaders) = (MetadataStore(), LeaderTable())
        var table = PushTable()
        let first = table.begin(to: 1, store, leaders, at: .zero)
        #expect(first?.timeout(short: .seconds(1)) == .seconds(1))
        table.fail(to: 1, at: .seconds(1))
        let second = table.begin(to: 1, store, leaders, at: .seconds(2))
        #expect(second?.timeout(short: .seconds(1)) == .seconds(3))
    }
}
