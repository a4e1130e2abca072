import Model
import Testing

@testable import ClusterView
@testable import KafkaClient

@Suite struct RoomAdviceTests {
    /// Four brokers, and a topic with one copy.
    private func report(full: [Int32] = [], leaving: [Int32] = [], leader: Int32 = 1)
        -> ClusterReport
    {
        let brokers = [1, 2, 3, 4].map { (id: Int32) in
            var broker = BrokerDescription(id: id, address: Address(host: "h", port: Int(id)))
            broker.condition = BrokerCondition(diskState: full.contains(id) ? 2 : 0)
            return broker
        }
        let partition = PartitionDescription(
            id: 0,
            leader: leader,
            leaderEpoch: 1,
            replicas: [1],
            inSync: [1],
            offline: []
        )
        let topic = TopicDescription(
            name: "t",
            id: .zero,
            isInternal: false,
            partitions: [partition]
        )
        return ClusterReport(
            cluster: ClusterDescription(controllerID: 1, brokers: brokers, topics: [topic]),
            moves: [],
            controllers: .failure(.closed),
            copiesMin: [:],
            leavingBrokers: leaving,
            addresses: [:]
        )
    }

    @Test func `a full disk is not left to a balance, which only counts copies`() throws {
        let findings = Finding.all(report(full: [4]))
        let advice = try #require(findings.first { $0.what.hasPrefix("Broker 4: ") }).advice
        #expect(advice.contains("martlet cluster reassign"))
        #expect(!advice.contains("balance"))
    }

    @Test func `more copies are advised only for the time when the topic has leaders`() {
        let advice = Finding.all(report(full: [4], leader: -1)).last?.advice
        #expect(advice == "First get its leaders back. Then: martlet cluster reassign t --to 1,2,3")
    }

    @Test func `more copies are not advised on brokers that leave or are full`() {
        func advice(_ report: ClusterReport) -> String? { Finding.all(report).last?.advice }
        #expect(advice(report(leaving: [3])) == "martlet cluster reassign t --to 1,2,4")
        #expect(advice(report(full: [2])) == "martlet cluster reassign t --to 1,3,4")
        #expect(advice(report(full: [2], leaving: [3]))?.hasSuffix("--to BROKERS") == true)
    }
}
