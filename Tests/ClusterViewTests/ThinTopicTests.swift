import Model
import Testing

@testable import ClusterView
@testable import KafkaClient

@Suite struct ThinTopicTests {
    @Test func `a topic that gets copies by itself need not be reassigned`() {
        let brokers = [1, 2, 3].map { (id: Int) in
            BrokerDescription(id: Int32(id), address: Address(host: "h", port: id))
        }
        let partition = PartitionDescription(
            id: 0,
            leader: 1,
            leaderEpoch: 1,
            replicas: [1],
            inSync: [1],
            offline: []
        )
        let topics = [
            TopicDescription(name: "t", id: .zero, isInternal: false, partitions: [partition])
        ]
        var report = ClusterReport(
            cluster: ClusterDescription(controllerID: 1, brokers: brokers, topics: topics),
            moves: [],
            controllers: .failure(.closed),
            copiesMin: [:],
            leavingBrokers: [],
            addresses: [:]
        )
        #expect(Finding.all(report).last?.advice == "martlet cluster reassign t --to 1,2,3")
        report.growingTopics = ["t"]
        #expect(Finding.all(report).last?.advice.hasPrefix("Wait: ") == true)
    }
}
