import Model
import Testing

@testable import ClusterView
@testable import KafkaClient

/// Partitions of t move from brokers 1, 2 to 1, 4; broker 3 has no part in that.
@Suite struct StallWatchTests {
    private struct Scene {
        var watch = StallWatch()
        var conditions: [Int32: BrokerCondition] = [:]
        var online: [Int32] = [1, 2, 3, 4]
        var leader: Int32 = 1
        var isLed = true
        /// The size of the old copies, to which producers add.
        var written: Int64 = 1_000

        /// What is said after looks that find the new copies with these sizes, one per partition.
        mutating func look(_ sizes: [Int64], times: Int = 1) -> [String] {
            var said: [String] = []
            for _ in 0..<times { said += lookOnce(sizes).map(\.what) }
            return said
        }

        private mutating func lookOnce(_ sizes: [Int64]) -> [Finding] {
            written += 1
            var brokers: [BrokerDescription] = []
            for id in online {
                var broker = BrokerDescription(id: id, address: Address(host: "h", port: Int(id)))
                broker.condition = conditions[id]
                brokers.append(broker)
            }
            var topic = TopicDescription(name: "t", id: .zero, isInternal: false, partitions: [])
            var moves: [ReassignmentDescription] = []
            var old = DirectoryDescription(broker: 1, path: "/a", isMissing: false, copies: [:])
            var new = DirectoryDescription(broker: 4, path: "/b", isMissing: false, copies: [:])
            for (number, size) in sizes.enumerated() {
                let name = PartitionName("t", Int32(number))
                let partition = PartitionDescription(
                    id: Int32(number),
                    leader: leader,
                    leaderEpoch: 1,
                    replicas: [1, 2, 4],
                    inSync: [1, 2],
                    offline: []
                )
                topic.partitions.append(partition)
                let move = ReassignmentDescription(
                    partition: name,
                    replicas: [1, 2, 4],
                    adding: [4],
                    removing: [2]
                )
                moves.append(move)
                old.copies[name] = written
                new.copies[name] = size
            }
            let quorum = QuorumDescription(leader: 1, epoch: 1, committed: 9, controllers: [])
            var controllers: Result<QuorumDescription, KafkaClientError> = .success(quorum)
            if !isLed { controllers = .failure(.timedOut("silence")) }
            let cluster = ClusterDescription(controllerID: 1, brokers: brokers, topics: [topic])
            let directories: [DirectoryDescription] = online.contains(4) ? [old, new] : [old]
            return watch.note(
                moves,
                in: cluster,
                controllers: controllers,
                directories: directories
            )
        }
    }

    @Test func `a full directory is named once, when the copy in it stops growing`() {
        var scene = Scene()
        var condition = BrokerCondition(diskState: 2)
        condition.crowdedDirectories = ["/b"]
        scene.conditions[4] = condition
        var early: [String] = scene.look([10, 10])
        early += scene.look([20, 20])
        #expect(early.isEmpty)
        let said: [String] = scene.look([30, 20])
        #expect(said == ["A move waits while the disk of /b on broker 4 is full: t: partition 1."])
        let later: [String] = scene.look([40, 20])
        #expect(later.isEmpty)
    }

    @Test func `a broker that is away is named, and nothing is guessed beside it`() {
        var scene = Scene()
        scene.online = [1, 2, 3]
        let said: [String] = scene.look([0], times: 20)
        #expect(said == ["A move waits while broker 4 is away: t: partition 0."])
    }

    @Test func `the lack of a controller leader is named`() {
        var scene = Scene()
        scene.isLed = false
        let said: [String] = scene.look([10], times: 20)
        #expect(said.count == 1)
        #expect(said.first?.hasPrefix("No controller leads") == true)
    }

    @Test func `without a certain reason, what is wrong on the brokers of the move is told`() {
        var scene = Scene()
        scene.conditions[1] = BrokerCondition(damagedCopies: 1)
        scene.conditions[3] = BrokerCondition(damagedCopies: 1)
        let early: [String] = scene.look([10], times: StallWatch.stillLooksMax)
        #expect(early.isEmpty)
        let said: [String] = scene.look([10], times: 20)
        let expected: [String] = [
            "No progress is seen for 30 s: t: partition 0.",
            "This may be why: Broker 1 has unreadable or damaged data in 1 copy.",
        ]
        #expect(said == expected)
    }

    @Test func `a move that may only wait for its turn is not named`() {
        var scene = Scene()
        var said: [String] = []
        for size in 0..<20 { said += scene.look([Int64(size), 0]) }
        #expect(said.isEmpty)
    }

    @Test func `a partition without a leader is left to the tool`() {
        var scene = Scene()
        scene.leader = -1
        let said: [String] = scene.look([10], times: 20)
        #expect(said.isEmpty)
    }
}
