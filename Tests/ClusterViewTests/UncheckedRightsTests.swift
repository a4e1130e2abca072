import Model
import Testing

@testable import ClusterView
@testable import KafkaClient

@Suite struct UncheckedRightsTests {
    private func finding(_ checks: [Bool?]) -> String? {
        let brokers = zip(checks, 1...).map { checksRights, id -> BrokerDescription in
            var broker = BrokerDescription(id: Int32(id), address: Address(host: "h", port: id))
            broker.condition = BrokerCondition()
            broker.condition?.checksRights = checksRights
            return broker
        }
        let report = ClusterReport(
            cluster: ClusterDescription(controllerID: 1, brokers: brokers, topics: []),
            moves: [],
            controllers: .failure(.closed),
            copiesMin: [:],
            leavingBrokers: [],
            addresses: [:]
        )
        return Finding.all(report).map(\.what).first { $0.hasPrefix("Rights are not checked") }
    }

    @Test func `a broker that checks no rights is named if another one does`() {
        #expect(finding([true, false, nil])?.contains("on broker 2, unlike") == true)
        #expect(finding([true, true, nil]) == nil)
        #expect(finding([false, false, nil]) == nil)
    }
}
