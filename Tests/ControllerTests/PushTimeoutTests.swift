import InterBrokerProtocol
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
}
