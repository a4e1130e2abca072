import Model
import Testing

@testable import ClusterView
@testable import KafkaClient

@Suite struct WaitingMoveTests {
    /// What is said of moves while all partitions of a topic go from brokers 1, 2, 3 to a target.
    private func findings(
        to target: [Int32],
        away: [Int32],
        full: [Int32] = [],
        unreached: [Int32] = [],
        leader: Int32 = 1,
        partitions: Int32 = 1
    ) -> [Finding] {
        let before: [Int32] = [1, 2, 3]
        let adding = target.filter { !before.contains($0) }
        let all = before + adding
        let described = (0..<partitions).map { number in
            PartitionDescription(
                id: number,
                leader: leader,
                leaderEpoch: 1,
                replicas: all,
                inSync: before.filter { !away.contains($0) },
                offline: away
            )
        }
        let moves = described.map { partition in
            ReassignmentDescription(
                partition: PartitionName("t", partition.id),
                replicas: all,
                adding: adding,
                removing: before.filter { !target.contains($0) }
            )
        }
        let brokers = all.filter { !away.contains($0) }.map { (id: Int32) in
            var broker = BrokerDescription(id: id, address: Address(host: "h", port: Int(id)))
            broker.condition = BrokerCondition(diskState: full.contains(id) ? 2 : 0)
            return broker
        }
        let topic = TopicDescription(name: "t", id: .zero, isInternal: false, partitions: described)
        var cluster = ClusterDescription(controllerID: 1, brokers: brokers, topics: [topic])
        cluster.unreachedBrokers = unreached
        let quorum = QuorumDescription(leader: 1, epoch: 1, committed: 9, controllers: [])
        let report = ClusterReport(
            cluster: cluster,
            moves: moves,
            controllers: .success(quorum),
            copiesMin: [:],
            leavingBrokers: [],
            addresses: [:]
        )
        return Finding.all(report).filter { $0.advice.contains("choose other brokers") }
    }

    @Test func `a list of topics does not miss the new copy of a move`() {
        let partitions = [[1, 2, 3], [1, 2, 4]].enumerated().map { (number, inSync: [Int32]) in
            PartitionDescription(
                id: Int32(number),
                leader: 1,
                leaderEpoch: 1,
                replicas: [1, 2, 3, 4],
                inSync: inSync,
                offline: []
            )
        }
        let topic = TopicDescription(
            name: "t",
            id: .zero,
            isInternal: false,
            partitions: partitions
        )
        func summary(lostCopies: Int) -> TopicSummary {
            let moves = partitions.map {
                ReassignmentDescription(
                    partition: PartitionName("t", $0.id),
                    replicas: $0.replicas,
                    adding: [4],
                    removing: [3],
                    lostCopies: lostCopies
                )
            }
            let byName = Dictionary(uniqueKeysWithValues: moves.map { ($0.partition, $0) })
            return TopicSummary(topic, Activity([:]), moves: byName)
        }
        #expect(summary(lostCopies: 0).replicas == 3)
        #expect(summary(lostCopies: 0).underReplicated == 1)
        // A new copy in the place of a lost one is missed.
        #expect(summary(lostCopies: 1).underReplicated == 2)
    }

    @Test func `a move to a broker that is away is named, with the ways out`() throws {
        let finding = try #require(findings(to: [1, 2, 4], away: [4]).first)
        #expect(finding.what == "A move waits while broker 4 is away: t: partition 0.")
        #expect(finding.advice.hasPrefix("Bring back broker 4. Or"))
        #expect(finding.advice.contains("martlet cluster reassign t/0 --to BROKERS"))
        #expect(finding.advice.hasSuffix("martlet cluster reassign t/0 --cancel"))
        let many = findings(to: [1, 4, 5], away: [5], partitions: 3).map(\.what)
        #expect(many == ["Moves wait while broker 5 is away: t: partitions 0-2."])
    }

    @Test func `copies that are filled anew after a recovery are not to be cancelled`() throws {
        let finding = try #require(findings(to: [1, 2, 3], away: [2, 3]).first)
        #expect(finding.advice.hasPrefix("Bring back broker 2,3, with an empty disk if its own"))
        #expect(finding.advice.hasSuffix("martlet cluster reassign t/0 --to BROKERS"))
    }

    @Test func `a full disk holds up the move that brings a copy there`() throws {
        let finding = try #require(findings(to: [1, 2, 4], away: [], full: [4]).first)
        #expect(finding.what == "A move waits while the disk of broker 4 is full: t: partition 0.")
        #expect(finding.advice.hasPrefix("Make room on the disk of broker 4. Or"))
        #expect(findings(to: [1, 2, 4], away: [], full: [3]).isEmpty)
        let both = findings(to: [1, 4, 5], away: [5], full: [4]).first?.what
        #expect(both?.contains("broker 5 is away and the disk of broker 4 is full") == true)
    }

    @Test func `a new controller that is away is named, and a successor only once`() {
        func said(learner: Int32, isActive: Bool) -> [String] {
            let controllers = [
                ControllerDescription(id: 1, isVoter: true, isActive: true, end: 9),
                ControllerDescription(id: learner, isVoter: false, isActive: isActive, end: 0),
            ]
            let quorum = QuorumDescription(
                leader: 1,
                epoch: 1,
                committed: 9,
                controllers: controllers
            )
            let report = ClusterReport(
                cluster: ClusterDescription(controllerID: 1, brokers: [], topics: []),
                moves: [],
                controllers: .success(quorum),
                copiesMin: [:],
                leavingBrokers: [],
                addresses: [:]
            )
            return Finding.all(report).map(\.what)
        }
        let away = said(learner: 2, isActive: false)
        #expect(away == ["Controller 2 is being added, but is away: it has no vote yet."])
        #expect(said(learner: 2, isActive: true).isEmpty)
        #expect(said(learner: 1, isActive: false).isEmpty)
    }

    @Test func `a decommission is named while the broker has copies and none moves`() {
        func said(leaving: Int32, moves: [ReassignmentDescription] = [], emptying: Set<Int32> = [])
            -> [String]
        {
            let partition = PartitionDescription(
                id: 0,
                leader: 1,
                leaderEpoch: 1,
                replicas: [1, 2, 3],
                inSync: [1, 2, 3],
                offline: []
            )
            let topics = [
                TopicDescription(name: "t", id: .zero, isInternal: false, partitions: [partition])
            ]
            let quorum = QuorumDescription(leader: 1, epoch: 1, committed: 9, controllers: [])
            var report = ClusterReport(
                cluster: ClusterDescription(controllerID: 1, brokers: [], topics: topics),
                moves: moves,
                controllers: .success(quorum),
                copiesMin: [:],
                leavingBrokers: [leaving],
                addresses: [:]
            )
            report.emptyingBrokers = emptying
            return Finding.all(report).map(\.what).filter { $0.contains("being decommissioned") }
        }
        let expected =
            "Broker 3 is being decommissioned, but nothing moves away from it: "
            + "it still has 1 copy, and gets no new ones."
        #expect(said(leaving: 3) == [expected])
        #expect(said(leaving: 4).isEmpty)
        #expect(said(leaving: 3, emptying: [3]).isEmpty, "it is between two moves")
        let move = ReassignmentDescription(
            partition: PartitionName("t", 0),
            replicas: [1, 2, 3],
            adding: [],
            removing: [3]
        )
        #expect(said(leaving: 3, moves: [move]).isEmpty)
    }

    @Test func `a copy that stays is waited for only if the target has no majority without it`() {
        #expect(findings(to: [1, 3], away: [3]).count == 1)
        #expect(findings(to: [1, 3, 4], away: [3]).isEmpty)
    }

    @Test func `a move that goes on, or lacks a leader, is not blamed on its target`() {
        #expect(findings(to: [1, 2, 4], away: []).isEmpty)
        #expect(findings(to: [1, 2, 4], away: [3]).isEmpty)
        #expect(findings(to: [1, 2, 4], away: [4], unreached: [4]).isEmpty)
        #expect(findings(to: [1, 2, 4], away: [4], leader: -1).isEmpty)
    }
}
