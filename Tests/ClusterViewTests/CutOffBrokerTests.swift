import Metadata
import Model
import Testing

@testable import ClusterView
@testable import KafkaClient

/// Broker 3 hears no controllers, and its copy of partition 0 of t is not in sync.
@Suite struct CutOffBrokerTests {
    /// - Parameter held: the topic of the only copy on broker 3; nil if that does not tell.
    private func report(held: String?, isSecondFull: Bool = true) -> ClusterReport {
        let brokers = [1, 2, 3].map { (id: Int32) in
            var broker = BrokerDescription(id: id, address: Address(host: "h", port: Int(id)))
            broker.condition = BrokerCondition(diskState: isSecondFull && id == 2 ? 2 : 0)
            broker.condition?.lacksControllers = id == 3
            return broker
        }
        let partition = PartitionDescription(
            id: 0,
            leader: 1,
            leaderEpoch: 1,
            replicas: [1, 2, 3],
            inSync: [1, 2],
            offline: []
        )
        let topics = [
            TopicDescription(name: "t", id: .zero, isInternal: false, partitions: [partition])
        ]
        let quorum = QuorumDescription(leader: 1, epoch: 1, committed: 9, controllers: [])
        var report = ClusterReport(
            cluster: ClusterDescription(controllerID: 1, brokers: brokers, topics: topics),
            moves: [],
            controllers: .success(quorum),
            copiesMin: [:],
            leavingBrokers: [],
            addresses: [:]
        )
        if let held {
            let directory = DirectoryDescription(
                broker: 3,
                path: "/data",
                isMissing: false,
                copies: [PartitionName(held, 0): 9]
            )
            report.noteCopiesOfCutOffBrokers([directory])
        }
        return report
    }

    @Test func `a copy that was never made has no room`() {
        let found = report(held: "older")
        #expect(!found.health.isServing)
        #expect(found.health.withoutRoom == 1)
        let advice: [String] = Finding.all(found).map(\.advice)
        #expect(advice.contains("Make room on the disk of broker 2."))
        #expect(advice.contains { $0.hasPrefix("New copies are made only when broker 3 hears") })
    }

    @Test func `a copy that may be catching up raises no alarm`() {
        #expect(report(held: "t").health.withoutRoom == 0)
        #expect(report(held: nil).health.withoutRoom == 0)
    }

    @Test func `two copies with room do without the third`() {
        #expect(report(held: "older", isSecondFull: false).health.withoutRoom == 0)
    }
}
