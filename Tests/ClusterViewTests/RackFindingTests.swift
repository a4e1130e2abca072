import Model
import Testing

@testable import ClusterView
@testable import KafkaClient

@Suite struct RackFindingTests {
    /// One partition, and a broker for each letter, which names its rack.
    private func report(_ racks: String, on ids: [Int32], leaving: [Int32] = []) -> ClusterReport {
        let brokers = zip(1..., racks).map { (id: Int, rack: Character) in
            var broker = BrokerDescription(id: Int32(id), address: Address(host: "h", port: id))
            broker.rack = String(rack)
            return broker
        }
        let partition = PartitionDescription(
            id: 0,
            leader: 1,
            leaderEpoch: 1,
            replicas: ids,
            inSync: ids,
            offline: []
        )
        let topics = [
            TopicDescription(name: "t", id: .zero, isInternal: false, partitions: [partition])
        ]
        return ClusterReport(
            cluster: ClusterDescription(controllerID: 1, brokers: brokers, topics: topics),
            moves: [],
            controllers: .failure(.closed),
            copiesMin: [:],
            leavingBrokers: leaving,
            addresses: [:]
        )
    }

    private func warns(_ report: ClusterReport) -> Bool {
        Finding.all(report).contains { $0.what.contains("share a rack in 1 partition of t:") }
    }

    @Test func `a partition that would stop with one rack is named`() {
        #expect(warns(report("aabc", on: [1, 2, 3])))
        #expect(warns(report("aabcd", on: [1, 2, 3, 4])))
        #expect(warns(report("aaabbc", on: [1, 2, 3, 4, 6])))
        #expect(!warns(report("aabc", on: [1, 3, 4])))
        #expect(!warns(report("aabbcd", on: [1, 2, 3, 4, 5])))
    }

    @Test func `no balance is advised that would not help`() {
        #expect(!warns(report("aabb", on: [1, 2, 3])))
        #expect(!warns(report("aabc", on: [1, 2])))
        #expect(!warns(report("aabbcc", on: [1, 2, 3, 5])))
        #expect(!warns(report("aabc", on: [1, 2, 3], leaving: [4])))
        #expect(!warns(report("aabc", on: [1, 2, 9])))
    }

    @Test func `more copies are advised beside those that are there`() {
        let beside = Finding.all(report("aaaaaaa", on: [1, 7])).last?.advice
        #expect(beside == "martlet cluster reassign t --to 1,2,7")
        let spread = Finding.all(report("aabbcc", on: [1, 6])).last?.advice
        #expect(spread == "martlet cluster reassign t --to 1,3,6")
    }

    @Test(arguments: [("aabbcc", "1,3,5"), ("aaab", "1,2,4"), ("aaaa", "1,2,3")])
    func `more copies are advised in different racks`(racks: String, target: String) {
        let advice = Finding.all(report(racks, on: [1])).last?.advice
        #expect(advice == "martlet cluster reassign t --to \(target)")
    }
}
