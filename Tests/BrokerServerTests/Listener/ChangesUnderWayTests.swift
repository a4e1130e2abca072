import KafkaProtocol
import Testing

@testable import BrokerServer

@Suite struct ChangesUnderWayTests {
    private func waits(_ later: ApiKey, behind earlier: ApiKey) -> Bool {
        var changes = ChangesUnderWay()
        changes.begin(earlier)
        let waits = changes.holdBack(later.rawValue)
        changes.end(earlier)
        #expect(!changes.holdBack(later.rawValue))
        return waits
    }

    @Test func `what may build on a change waits for it`() {
        #expect(waits(.createTopics, behind: .deleteTopics))
        #expect(waits(.metadata, behind: .createTopics))
        #expect(waits(.incrementalAlterConfigs, behind: .incrementalAlterConfigs))
        #expect(waits(.deleteGroups, behind: .offsetCommit))
    }

    @Test func `batches, commits and new topics do not wait for their like`() {
        for api: ApiKey in [.produce, .offsetCommit, .createTopics] {
            #expect(!waits(api, behind: api))
        }
        #expect(!waits(.heartbeat, behind: .offsetCommit))
    }
}
