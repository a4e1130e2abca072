import Model
import Testing

@testable import ClusterView
@testable import KafkaClient

@Suite struct LoopbackTests {
    private func remarks(_ hosts: String...) -> [String] {
        let brokers = zip(hosts, 1...).map { host, id in
            var broker = BrokerDescription(id: Int32(id), address: Address(host: host, port: id))
            broker.condition = BrokerCondition()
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
        return report.remarks.flatMap { $0.remarks }
    }

    @Test func `a broker on the loopback needs attention if others are not there`() {
        let remark = "it advertises 127.0.0.1:1, which other machines cannot reach"
        #expect(remarks("127.0.0.1", "10.0.0.2").contains(remark))
        #expect(!remarks("127.0.0.1", "localhost").contains(remark))
    }
}
