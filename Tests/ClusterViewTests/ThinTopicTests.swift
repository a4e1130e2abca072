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

    @Test(arguments: [
        ([1, 1, 1], "Topic t has only 1 copy: "),
        ([3, 1, 3], "Topic t has only 1 copy in 1 of 3 partitions: "),
        ([2, 2, 3], "Topic t has only 2 copies in 2 of 3 partitions: "),
    ])
    func `the partitions with few copies are counted if others have more`(
        copies: [Int],
        beginning: String
    ) {
        let brokers = [1, 2, 3].map { (id: Int) in
            BrokerDescription(id: Int32(id), address: Address(host: "h", port: id))
        }
        let partitions = copies.enumerated().map { place, count in
            let replicas = Array(1...Int32(count))
            return PartitionDescription(
                id: Int32(place),
                leader: 1,
                leaderEpoch: 1,
                replicas: replicas,
                inSync: replicas,
                offline: []
            )
        }
        let topic = TopicDescription(
            name: "t",
            id: .zero,
            isInternal: false,
            partitions: partitions
        )
        let cluster = ClusterDescription(controllerID: 1, brokers: brokers, topics: [topic])
        #expect(Finding.all(ClusterReport(of: cluster)).last?.what.hasPrefix(beginning) == true)
    }
}
