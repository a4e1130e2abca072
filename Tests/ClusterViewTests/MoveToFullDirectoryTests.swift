import Model
import Testing

@testable import ClusterView
@testable import KafkaClient

/// Partition 0 of t moves from brokers 1, 2 to 1, 4; broker 4 has the disks /full and /roomy.
@Suite struct MoveToFullDirectoryTests {
    private func findings(
        copyIn path: String,
        inSync: [Int32] = [1, 2],
        adding: [Int32] = [4],
        removing: [Int32] = [2]
    ) -> [Finding] {
        let name = PartitionName("t", 0)
        var brokers = [1, 2, 4].map { (id: Int) in
            BrokerDescription(id: Int32(id), address: Address(host: "h", port: id))
        }
        brokers[2].condition = BrokerCondition(diskState: 2)
        brokers[2].condition?.crowdedDirectories = ["/full"]
        let replicas: [Int32] = [1, 2] + adding
        let partition = PartitionDescription(
            id: 0,
            leader: 1,
            leaderEpoch: 1,
            replicas: replicas,
            inSync: inSync,
            offline: []
        )
        let topics = [
            TopicDescription(name: "t", id: .zero, isInternal: false, partitions: [partition])
        ]
        let move = ReassignmentDescription(
            partition: name,
            replicas: replicas,
            adding: adding,
            removing: removing
        )
        let quorum = QuorumDescription(leader: 1, epoch: 1, committed: 9, controllers: [])
        var report = ClusterReport(
            cluster: ClusterDescription(controllerID: 1, brokers: brokers, topics: topics),
            moves: [move],
            controllers: .success(quorum),
            copiesMin: [:],
            leavingBrokers: [],
            addresses: [:]
        )
        let directory = DirectoryDescription(
            broker: 4,
            path: path,
            isMissing: false,
            copies: [name: 9]
        )
        report.noteFullDisks(among: [directory])
        return Finding.all(report)
    }

    @Test func `a move that waits for room is named with the full directory`() throws {
        let all = findings(copyIn: "/full")
        let waiting = all.first { $0.what.hasPrefix("A move waits") }
        let finding = try #require(waiting)
        let what = "A move waits while the disk of /full on broker 4 is full: t: partition 0."
        #expect(finding.what == what)
        #expect(finding.advice.hasPrefix("Make room on the disk of /full on broker 4. "))
        #expect(finding.advice.hasSuffix("martlet cluster reassign t/0 --cancel"))
    }

    @Test func `a copy on the other disk, or one that is filled, does not wait`() {
        let all = findings(copyIn: "/roomy") + findings(copyIn: "/full", inSync: [1, 2, 4])
        let waiting = all.filter { $0.what.hasPrefix("A move waits") }
        #expect(waiting.isEmpty)
    }

    @Test func `a thin topic is not to be reassigned while it is being moved`() {
        let moving = findings(copyIn: "/roomy").last
        #expect(moving?.what.hasPrefix("Topic t has only 2 copies") == true)
        #expect(moving?.advice.hasPrefix("It is being moved: ") == true)
        let refilled = findings(copyIn: "/roomy", adding: [], removing: []).last
        #expect(refilled?.advice == "martlet cluster reassign t --to 1,2,4")
    }
}
